"""Requests and the services that must get them, for the matcher and for the real proxy.

The cases state the examples of Kubernetes' Ingress documentation, and the host, path and default backend features of
its conformance suite. All specs can be served at once.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from cloudless.resources.ingress.model import EXACT, PREFIX, STRING_PREFIX, IngressBackend, IngressRule, IngressSpec


class Case(NamedTuple):
    host: str
    path: str
    service: str | None  # None: 404


_RULES: Final[list[IngressRule]] = []
CASES: Final[list[Case]] = []
SERVICES: Final = ("a", "b", "c", "d", "fallback", "any")


def _host(host: str, rules: list[tuple[str, str]], requests: dict[str, str | None]) -> None:
    """The rules lead to the services a, b, c and d, in order."""
    _RULES.extend(IngressRule(host, path, kind, name) for (kind, path), name in zip(rules, SERVICES, strict=False))
    CASES.extend(Case(host.replace("*", "bar"), path, service) for path, service in requests.items())


# The documentation's table of paths.
_host("root.test", [(PREFIX, "/")], {"/": "a", "/anything/at/all": "a"})
_host("exact.test", [(EXACT, "/foo")], {"/foo": "a", "/bar": None, "/foo/": None, "/FOO": None, "/foo?x=/": "a"})
_host("exact-slash.test", [(EXACT, "/foo/")], {"/foo": None, "/foo/": "a"})
_host("prefix.test", [(PREFIX, "/foo")], {"/foo": "a", "/foo/": "a", "/FOO": None, "/foo?x": "a", "/foobar": None})
_host("prefix-slash.test", [(PREFIX, "/foo/")], {"/foo": "a", "/foo/": "a"})
_host("partial.test", [(PREFIX, "/aaa/bb")], {"/aaa/bbb": None})
_host(
    "deep.test",
    [(PREFIX, "/aaa/bbb")],
    {"/aaa/bbb": "a", "/aaa/bbb/": "a", "/aaa/bbb/ccc": "a", "/aaa/bbbxyz": None, "/aaa": None},
)
_host("deep-slash.test", [(PREFIX, "/aaa/bbb/")], {"/aaa/bbb": "a", "/aaa/bbb/": "a"})
_host(
    "longest.test",
    [(PREFIX, "/"), (PREFIX, "/aaa"), (PREFIX, "/aaa/bbb")],
    {"/aaa/ccc": "b", "/aaa/bbb": "c", "/ccc": "a", "/aaaccc": "a", "/aaa/bbbb": "b"},
)
_host("mixed.test", [(PREFIX, "/foo"), (EXACT, "/foo")], {"/foo": "b", "/foo/": "a", "/foo/bar": "a"})
_host("mixed-slash.test", [(PREFIX, "/foo/"), (EXACT, "/foo")], {"/foo": "b", "/foo/": "a"})
# Its table of wildcards: one label, and a name wins over a wildcard.
_host("*.foo.test", [(PREFIX, "/")], {"/": "a"})
_RULES.append(IngressRule("named.foo.test", "/only", PREFIX, "b"))
CASES.extend((Case("baz.bar.foo.test", "/", None), Case("foo.test", "/", None), Case("named.foo.test", "/only", "b")))
# Spellings of the Host header.
CASES.extend(Case(host, "/", "a") for host in ("ROOT.test", "root.test:8080", "root.test.", "BAR.foo.test:80"))
# Beyond Kubernetes: prefixes of text, and no way from a named host to a less specific one.
_host(
    "text.test",
    [(STRING_PREFIX, "/api"), (PREFIX, "/api"), (STRING_PREFIX, "/api/v"), (EXACT, "/apis")],
    {"/api.php": "a", "/api": "b", "/api/x": "b", "/api/v2": "c", "/apis": "d", "/apis/": "a", "/ap": None},
)
CASES.extend((Case("named.foo.test", "/other", None), Case("exact.test", "/hostless", None)))
# A rule without a host, and a default backend.
CASES.extend((Case("unknown.test", "/hostless/x", "any"), Case("192.0.2.1", "/hostless", "any")))
CASES.extend((Case("default.test", "/aaa", "a"), Case("default.test", "/ccc", "fallback")))

SPECS: Final = {
    "paths": IngressSpec(tuple(_RULES)),
    "hostless": IngressSpec((IngressRule(path="/hostless", service="any"),)),
    "default": IngressSpec((IngressRule("default.test", "/aaa", service="a"),), IngressBackend("fallback")),
}
