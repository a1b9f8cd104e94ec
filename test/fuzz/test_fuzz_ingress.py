"""Traefik's rules and htpasswd files: any text is understood or refused."""

from __future__ import annotations

from contextlib import suppress

from hypothesis import given
from hypothesis import strategies as st

from cloudless.manifest.foreign.traefik_rules import BadRule, parse_rule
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
    ),
    max_leaves=10,
)


@given(RULES)
def test_the_alternatives_of_a_rule_match_what_it_does(rule: tuple[str, set[tuple[str, str]]]) -> None:
    matches = parse_rule(rule[0])
    taken = {(h, path) for h, path in REQUESTS if any(m.name in (None, h) and path_matches(m, path) for m in matches)}
    assert taken == rule[1]


@given(st.lists(st.sampled_from(["Host", "Path", "(", ")", "`a`", "`", '"', ",", "&&", "||", "!"]) | st.text()))
def test_parsed_rule_never_matches_more_than_it_names(parts: list[str]) -> None:
    text = "".join(parts)
    with suppress(BadRule):
        assert all(each.name is not None or each.path in text for each in parse_rule(text))


@given(st.lists(st.sampled_from([b"al", b":", b"\n", b"#", b"{SHA}" + b"a" * 27 + b"=", b"$5$"]) | st.binary()))
def test_users_have_one_line_and_a_hash(parts: list[bytes]) -> None:
    with suppress(passwords.BadUsers):
        for name, hashed in passwords.parse_htpasswd(b"".join(parts)).items():
            assert (name + hashed).isascii()
            assert (name + hashed).split() == [name + hashed]
            assert not passwords.hash_problem(hashed)
