"""Selects the route of a request. Pure.

Two map lookups find it, whatever the number of routes. The first gives the number of the request's host. The second
finds the longest key that begins `NUMBER:PATH.`, with the decoded path in hexadecimal. For a host that has conditions
or priorities, that gives `UNDECIDED`, and its routes are tried in order.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final
from urllib.parse import unquote, unquote_to_bytes

from cloudless.agent.ingress import syntax
from cloudless.agent.ingress.routes import Route
from cloudless.resources.ingress import patterns
from cloudless.resources.ingress.model import EXACT, PREFIX
from cloudless.resources.ingress.options import IngressCondition

UNROUTED: Final = "unrouted"
UNDECIDED: Final = "undecided"
_KEY_BYTES_MAX: Final = 1025  # more than any route's path, and little enough to fit a buffer in hexadecimal
_SAMPLES: Final = {
    "method": "method,upper",
    "header": "req.fhdr({name})",
    "query": "urlp({name}),url_dec(1)",  # with & as its delimiter, urlp misses the first parameter
    "path": "var(txn.text)",
    "host": "var(txn.host),rtrim(.)",
    "scheme": "fe_name",
}


class Selection:
    """Writes the maps and rules that select among routes, which are given in order of precedence."""

    def __init__(self, routes: Sequence[Route]) -> None:
        """Groups the routes by host, without passthrough ones, and numbers the hosts as sites."""
        self.by_host: dict[str, list[Route]] = {"": []}
        for route in routes:
            self.by_host.setdefault(route.host, []).extend(() if route.passthrough else (route,))
        self.sites = {host: f"{number}:" for number, host in enumerate(self.by_host)}
        self.ordered = {host: own for host, own in self.by_host.items() if any(route.is_ordered for route in own)}

    def maps(self) -> dict[str, str]:
        """Returns the contents of the host, wildcard and path map files, by file name."""
        paths = {self.sites[host]: UNDECIDED for host in self.ordered}
        for host, routes in self.by_host.items():
            for _, keys, backend in () if host in self.ordered else _entries(routes):
                for key in keys:
                    paths.setdefault(self.sites[host] + key, backend)
        names = [(f"{host}{dot}", site) for host, site in self.sites.items() if host for dot in ("", ".")]
        return {
            "hosts.map": "".join(f"{name} {site}\n" for name, site in names if not name.startswith("*")),
            "wildcards.map": "".join(f"{name[2:]} {site}\n" for name, site in names if name.startswith("*")),
            "paths.map": "".join(f"{key} {backend}\n" for key, backend in paths.items()),
        }

    def acls(self) -> Iterator[str]:
        """Yields the ACL lines for the conditions of the routes whose hosts are matched in order."""
        for route in (route for routes in self.ordered.values() for route in routes):
            for number, (name, test) in enumerate(_named(route)):
                if test.type == "client":
                    yield from syntax.network_acl(name, "var(txn.client)", test.values)
                elif test.regex:
                    yield f"acl {name} var(txn.tested{number}) -m reg {syntax.word(patterns.parse(test.regex).search)}"
                else:
                    yield from _acl(name, test)

    def by_map(self, path: str) -> Iterator[str]:
        """Yields the rules that set `txn.route` from the maps, for the expression `path`."""
        yield f'http-request set-var(txn.path) "{path},bytes(0,{_KEY_BYTES_MAX}),hex"'
        yield f"http-request set-var(txn.route) var(txn.site),concat(,txn.path,.),map_beg(paths.map,{UNROUTED})"

    def in_order(self, path: str) -> Iterator[str]:
        """Yields the rules that follow `by_map`, and replace `UNDECIDED` by trying the host's routes in order."""
        if not self.ordered:
            return
        undecided = f"{{ var(txn.route) -m str {UNDECIDED} }}"
        yield f'http-request set-var(txn.text) "{path}" if {undecided}'
        for host, routes in self.ordered.items():
            start = f"{{ var(txn.site) -m str {self.sites[host]} }} {undecided}"
            for route, keys, backend in _entries(routes):
                yield from _attempt(route, backend, f"{start} {{ var(txn.path),concat(.) -m beg {' '.join(keys)} }}")
        yield f"http-request set-var(txn.route) str({UNROUTED}) if {undecided}"


def site_rules(rule: str) -> Iterator[str]:
    """Yields the rules that set `txn.site` from `txn.host`. `rule` has the keywords that start each line."""
    yield f"{rule} set-var(txn.site) var(txn.host),map_str(hosts.map)"
    wildcard = "var(txn.host),field(2,.,0),map_str(wildcards.map,0:)"
    yield f"{rule} set-var(txn.site) {wildcard} unless {{ var(txn.site) -m found }}"


def _entries(routes: Sequence[Route]) -> Iterator[tuple[Route, tuple[str, ...], str]]:
    """Yields the routes of one host with their map keys and backends."""
    guarded = [route for route in routes if route.is_guarded]
    for route in routes:
        path = unquote_to_bytes(route.path).hex().upper()
        segments = (f"{path}.", f"{path}2F")
        if route.path_type == EXACT:
            yield route, segments[:1], route.backend
        elif route.path_type == PREFIX and route.path != "/":
            yield route, segments, route.backend
        elif _may_strip_its_path(route) and any(
            _may_be_below(other, route.path) for other in guarded if other is not route
        ):
            yield route, segments, route.backend
            yield route, (path,), UNROUTED  # without /app, the replica could not tell /appadmin from /app/admin
        else:
            yield route, (path,), route.backend


def _may_strip_its_path(route: Route) -> bool:
    return route.path == route.strip_prefix.rstrip("/") or any(step.rewrite for step in route.middlewares)


def _may_be_below(route: Route, path: str) -> bool:
    return not path.endswith("/") and (route.tests_path or route.path.startswith(f"{path}/"))


def _named(route: Route) -> Iterator[tuple[str, IngressCondition]]:
    """Yields each condition of a route with the name of its ACL."""
    return ((f"{route.backend}:{number}", test) for number, test in enumerate(route.when))


def _sample(test: IngressCondition) -> str:
    """Returns the HAProxy sample fetch that a condition tests."""
    return _SAMPLES[test.type].format(name=syntax.word(test.name))


def _acl(name: str, test: IngressCondition) -> Iterator[str]:
    """Yields the ACL lines that match the condition's values, or its mere presence if it has none."""
    sample = _sample(test)
    if test.values:
        yield from syntax.text_acl(name, sample, (_spelling(test.type, value) for value in test.values))
    elif test.type == "query":  # urlp does not find a parameter without =
        yield f"acl {name} query -m reg {syntax.word(f'(^|&){re.escape(test.name)}([=&]|$)')}"
    else:
        yield f"acl {name} {sample} -m found"


def _spelling(kind: str, value: str) -> str:
    """Normalizes a condition's value as the proxy normalizes a request's path, method or host."""
    if kind == "path":  # decoded like a request's
        return unquote(re.sub("(?i)%(2F|00)", r"%25\1", value))
    return {"method": value.upper(), "host": value.lower()}.get(kind, value)


def _attempt(route: Route, backend: str, candidate: str) -> Iterator[str]:
    """Yields the rules that select a route for a candidate request if its conditions hold."""
    terms = []
    for number, (name, test) in enumerate(_named(route)):
        if test.regex:  # through a variable, so that a repeated header is searched only once
            variable, pattern = f"var(txn.tested{number})", patterns.parse(test.regex)
            yield f"http-request unset-{variable} if {candidate}"
            yield f"http-request set-{variable} {_sample(test)} if {candidate}"
            yield syntax.refuse_undecidable(variable, pattern, candidate)
        terms.append(f"!{name}" if test.negate else name)
    yield f"http-request set-var(txn.route) str({backend}) if {candidate} {' '.join(terms)}"
