"""Whatever a route table holds, HAProxy accepts its configuration, and no text of the table is syntax in it."""

from __future__ import annotations

import re
import tempfile
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from hypothesis import Phase, example, given, settings
from hypothesis import strategies as st

from cloudless.agent.ingress import processes
from cloudless.agent.ingress.configuration import config, frontends
from cloudless.agent.ingress.listeners import Listener
from cloudless.agent.ingress.routes import checked
from cloudless.api.v1.ingress_table_pb2 import (
    IngressCertificate,
    IngressChallenge,
    IngressRoute,
    IngressTable,
    IngressUser,
    IngressUserList,
)
from cloudless.resources.ingress import matching
from cloudless.testing.network.certificates import self_signed
from cloudless.testing.network.ingress_node import require_haproxy, route

MARK = "MARK"  # no directive or escape has it
SIGNS = [*" \t\r\n\0\"'\\#$%{}[](),;!*@&<=?é", "${HOME}", "%[src]", "\n.if 0\n", "\nglobal\n", "\\x", "%C3", MARK]
HOSTILE = st.lists(st.sampled_from(SIGNS) | st.text(max_size=2), max_size=5).map(lambda parts: "".join(parts) + MARK)
PEM = {name: value.decode() for name, value in self_signed("x.test").items()}


def mostly(*valid: str) -> st.SearchStrategy[str]:
    """One of these, at times followed by hostile text."""
    return st.builds(str.__add__, st.sampled_from(valid), st.one_of(st.just(""), st.just(""), st.just(""), HOSTILE))


HOSTS = mostly("x.test", "*.x.test", "")
TEXT = st.text(alphabet="a/%'\"\\#${}[](),.*-", max_size=5).map(lambda text: f"/{text}{MARK}") | HOSTILE
NAME = mostly(MARK)


def fields(**strategies: st.SearchStrategy[object]) -> st.SearchStrategy[object]:
    return st.fixed_dictionaries(strategies)


def few(strategy: st.SearchStrategy[object]) -> st.SearchStrategy[object]:
    return st.lists(strategy, min_size=1, max_size=2)


HEADERS = fields(remove=few(NAME), set=st.dictionaries(NAME, TEXT, max_size=1))
LIMIT = fields(requests=st.just(1), by=NAME.map("header:{}".format))
STEPS = st.one_of(
    fields(request_headers=HEADERS),
    fields(response_headers=HEADERS),
    fields(redirect=fields(regex=TEXT, to=TEXT) | fields(to=TEXT) | fields(scheme=mostly("https"))),
    fields(rewrite=fields(regex=TEXT, to=TEXT) | fields(strip_prefixes=few(TEXT)) | fields(strip_regex=TEXT)),
    fields(rewrite=fields(add_prefix=TEXT) | fields(to=TEXT)),
    fields(cors=fields(allow_origins=few(TEXT), allow_headers=few(TEXT)) | fields(allow_origin_regexes=few(TEXT))),
    fields(compress=fields(types=few(TEXT))),
    fields(rate_limit=LIMIT) | fields(in_flight_limit=LIMIT),
)
CONDITIONS = st.one_of(
    fields(type=mostly("header", "query"), name=NAME, values=st.lists(TEXT, max_size=2)),
    fields(type=mostly("path", "host", "method"), regex=TEXT),
)
WITH_OPTIONS = st.one_of(
    fields(middlewares=few(STEPS)),
    fields(when=few(CONDITIONS)),
    fields(sticky_cookie=fields(name=NAME, same_site=mostly("lax")), trusted_proxies=few(mostly("::1"))),
    fields(protocol=st.just("https"), backend_tls=fields(server_name=NAME, insecure_skip_verify=st.just(True))),
    fields(protocol=st.just("passthrough"), deny_from=few(mostly("192.0.2.1"))),
).map(lambda options: route("y.test", id=repr(options), **options))
ROUTES = st.builds(
    lambda path, strips, **fields: IngressRoute(path=path, strip_prefix=path if strips else "", **fields),
    path=st.builds(str.__add__, st.just("/"), st.text(alphabet="a/%20'\"\\#${}[](),MARK", max_size=8) | HOSTILE),
    strips=st.booleans(),
    id=HOSTILE,
    namespace=mostly("shop"),
    ingress=mostly("web"),
    host=HOSTS,
    path_type=mostly("Prefix", "Exact", "StringPrefix"),
    service=HOSTILE,
    protocol=mostly("http", "h2c"),
    redirect_to_https=st.booleans(),
    max_body_size_bytes=st.sampled_from([0, 0, 1, 2**62, 2**63 - 1]),
    timeout_ms=st.sampled_from([0, 1, 2**31 - 1, 2**31]),
    user_list=st.sampled_from(["", "u"]),
    realm=mostly("", "a 'b' #${HOME} %[src] MARK"),
    allow_from=st.lists(mostly("192.0.2.0/24", "::/0", "fe80::1%"), max_size=2),
)
USERS = st.builds(
    IngressUser,
    name=mostly("ann"),
    password_hash=mostly("$1$/hkb6mUi$6QcMcJ.rurMNROri4brtm/", "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="),
)
CERTIFICATES = st.builds(
    IngressCertificate,
    id=HOSTILE,
    hosts=st.lists(HOSTS, max_size=2),
    chain_pem=mostly(PEM["tls.crt"]),
    key_pem=mostly(PEM["tls.key"]),
)
CHALLENGES = st.builds(
    IngressChallenge, token=mostly("t").map(lambda text: text.replace(MARK, " " + MARK)), key_authorization=st.just("k")
)
TABLES = st.builds(
    IngressTable,
    routes=st.builds(
        list.__add__, st.lists(ROUTES, min_size=3, max_size=8), st.lists(WITH_OPTIONS, min_size=6, max_size=8)
    ),
    user_lists=st.builds(IngressUserList, id=st.just("u"), users=st.lists(USERS, max_size=3)).map(lambda one: [one]),
    certificates=st.lists(CERTIFICATES, max_size=1),
    challenges=st.lists(CHALLENGES, max_size=2),
)


@settings(deadline=None, phases=[Phase.explicit, Phase.generate])  # shrinking would start HAProxy for minutes
@given(TABLES)
@example(IngressTable(routes=[route("x.test", "/" + "%" * 1023, strip_prefix="/" + "%" * 1023)]))
def test_text_is_never_syntax(table: IngressTable) -> None:
    haproxy = require_haproxy()
    listeners = {name: Listener(("127.0.0.1",), port, (f":{port}",)) for name, port in (("http", 1), ("https", 2))}
    with tempfile.TemporaryDirectory() as place:
        files = config.files(checked(table), {}, config.Setup(listeners, Path("/jail"), None, haproxy.version, 10))
        for name, text in files.items():
            assert MARK not in text or name.endswith(".pem"), name
            assert not name.endswith((".map", ".list")) or re.fullmatch(r"([^\s#]+ [^\s#]+\n)*", text), name
        processes.write(Path(place, "files"), files)
        assert processes.check(haproxy, Path(place, "files")) == ""


PATHS = st.lists(st.sampled_from(["a", "b", "ab", "é"]), max_size=3).map(lambda parts: "/" + quote("/".join(parts)))
SLASHED = st.builds(lambda path, slash: path.rstrip("/") + "/" if slash else path, PATHS, st.booleans())
RULES = st.tuples(PATHS, st.just("Prefix")) | st.tuples(SLASHED, st.sampled_from(["Exact", "StringPrefix"]))


@given(st.sets(RULES, max_size=8), SLASHED)
def test_the_longest_key_of_the_map_is_the_route_of_the_reference(rules: set[tuple[str, str]], path: str) -> None:
    ordered = sorted((matching.Route("", "x", *rule, "", "", "") for rule in rules), key=matching.precedence)
    routes = checked(IngressTable(routes=[route("x", each.path, path_type=each.path_type) for each in ordered])).routes
    keys = dict(line.split() for line in frontends.maps(routes, {})["paths.map"].splitlines())
    asked = f"1:{unquote_to_bytes(path).hex().upper()}."
    found = max((key for key in keys if asked.startswith(key)), key=len, default="")
    expected = matching.match(routes, "x", path)
    assert keys.get(found) == (expected and expected.backend)
