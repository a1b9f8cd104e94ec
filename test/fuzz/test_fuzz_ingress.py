"""Proxies' labels and htpasswd files: any text is understood or refused."""

from __future__ import annotations

import json
import re
from contextlib import suppress

from hypothesis import given
from hypothesis import strategies as st

from cloudless.manifest import Source, parse
from cloudless.manifest.foreign.traefik_rules import BadRule, Match, parse_rule
from cloudless.resources.ingress import passwords
from cloudless.resources.ingress.matching import path_matches

HOSTS, PATHS = ("a", "b"), ("/", "/a", "/ab", "/a/b")
REQUESTS = {(host, path) for host in (*HOSTS, "c") for path in (*PATHS, "/a/", "/abc", "/c")}
# A rule, and the requests that it matches.
MATCHERS = [
    *((f"Host(`{host}`)", {each for each in REQUESTS if each[0] == host}) for host in HOSTS),
    *((f"Path(`{path}`)", {each for each in REQUESTS if each[1] == path}) for path in PATHS),
    *((f"PathPrefix(`{path}`)", {each for each in REQUESTS if each[1].startswith(path)}) for path in PATHS),
]
RULES = st.recursive(
    st.sampled_from(MATCHERS),
    lambda inner: (
        st.builds(lambda a, b: (f"({a[0]} || {b[0]})", a[1] | b[1]), inner, inner)
        | st.builds(lambda a, b: (f"{a[0]} && {b[0]}", a[1] & b[1]), inner, inner)
        | st.builds(lambda a: (f"!({a[0]})", REQUESTS - a[1]), inner)
    ),
    max_leaves=10,
)


def takes(match: Match, host: str, path: str) -> bool:
    tests = (
        bool(re.search(each.regex, path) if each.regex else host in each.values) != each.negate for each in match.when
    )
    return match.name in (None, host) and path_matches(match, path) and all(tests)


@given(RULES)
def test_the_alternatives_of_a_rule_match_what_it_does(rule: tuple[str, set[tuple[str, str]]]) -> None:
    matches = parse_rule(rule[0])
    taken = {(h, path) for h, path in REQUESTS if any(takes(m, h, path) for m in matches)}
    assert taken == rule[1]


@given(st.lists(st.sampled_from(["Host", "Path", "(", ")", "`a`", "`", '"', ",", "&&", "||", "!"]) | st.text()))
def test_parsed_rule_never_matches_more_than_it_names(parts: list[str]) -> None:
    text = "".join(parts)
    with suppress(BadRule):
        assert all(each.name is not None or each.when or each.path in text for each in parse_rule(text))


@given(st.lists(st.sampled_from([b"al", b":", b"\n", b"#", b"{SHA}" + b"a" * 27 + b"=", b"$5$"]) | st.binary()))
def test_users_have_one_line_and_a_hash(parts: list[bytes]) -> None:
    with suppress(passwords.BadUsers):
        for name, hashed in passwords.parse_htpasswd(b"".join(parts)).items():
            assert (name + hashed).isascii()
            assert (name + hashed).split() == [name + hashed]
            assert not passwords.hash_problem(hashed)


def joined(separator: str, words: str) -> st.SearchStrategy[str]:
    return st.lists(st.sampled_from(words.split()) | st.text('a1/*{}("`²', max_size=3), max_size=3).map(separator.join)


KEYS = joined(
    ".",
    "handle handle_path route reverse_proxy header redir rewrite basicauth forward_auth uri abort @m not path import",
)
VALUES = joined(" ", "* /a/* /a @m {{upstreams}} web:80 not path {uri} 301 strip_prefix ~ a.test: a.test")
VARIABLES = st.sampled_from([f"VIRTUAL_{each}" for each in ("HOST", "HOST_MULTIPORTS", "PATH", "DEST", "PORT")])


@given(st.dictionaries(KEYS, VALUES, max_size=5), st.dictionaries(VARIABLES, VALUES))
def test_a_site_gives_a_route_or_a_message(directives: dict[str, str], variables: dict[str, str]) -> None:
    labels = {"caddy": "a.test", **{f"caddy.{key}": value for key, value in directives.items()}}
    web = {"image": "a:1", "labels": labels, "environment": variables}
    parsed = parse([Source("compose.yaml", json.dumps({"name": "p", "services": {"web": web}}))])
    is_skipped = any(re.search("Caddy|not served", each.message) for each in parsed.warnings)
    assert parsed.problems or is_skipped or any(each.kind.name == "Ingress" for each in parsed.documents)
