"""Writes the rules for paths that are not in normal form. Pure.

The normal form always selects the route. The replica gets the path as it was sent, unless a server could read that as
a path outside the route; then it gets the normal form. If even that is ambiguous, the answer is 400.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from cloudless.agent.ingress.configuration.selection import UNDECIDED, Selection
from cloudless.agent.ingress.routes import GUARDED, Route
from cloudless.resources.ingress.model import EXACT

_SEPARATOR: Final = r"[/\\]|%2f|%5c"
DOT_SEGMENT: Final = rf"-i -m reg '({_SEPARATOR})(\.|%2e){{1,2}}($|;|%3b|{_SEPARATOR})'"
_ODD: Final = r"{ path -m reg '[%;\\#]|/[./]' }"
_SLASHES: Final = r"regsub('[/\\\\]+',/,g)"
_PARAMETERS: Final = "regsub(';[^/]*',,g)"
_DECODED: Final = "path,regsub(%2F,%252F,gi),regsub(%00,%2500,g),url_dec"
# Other ways a server may parse a path: %2F and \ as separators, and ;parameters dropped before or after decoding.
_READINGS: Final = (
    f"path,url_dec,{_SLASHES}",
    f"path,{_PARAMETERS},url_dec,{_SLASHES}",
    f"path,url_dec,{_SLASHES},{_PARAMETERS},{_SLASHES}",
)
_ALWAYS: Final = "always"
_INSIDE: Final = "inside"


def as_sent_map(selection: Selection) -> str:
    """Returns the map file that says for which backends, and when, the path is passed on as sent."""
    return "".join(
        f"{route.backend} {when}\n" for routes in selection.by_host.values() for route, when in _as_sent(routes)
    )


def _as_sent(routes: Sequence[Route]) -> Iterator[tuple[Route, str]]:
    """Yields each route of a host with the case in which it gets the path as it was sent. A route that is left out
    never does."""
    guarded = [route for route in routes if route.is_guarded]
    if any(route.tests_path for route in guarded):  # a regex may tell apart what the normal form does not
        return
    has_guarded_part = not all(map(_takes_every_path, guarded))
    for route in routes:
        # A checker of credentials may have rules for paths. Addresses and limits hold for any path.
        if route.is_guarded and replace(route, allow_from=(), deny_from=(), middlewares=()).is_guarded:
            continue
        if _takes_every_path(route) and not (has_guarded_part or route.rewrites):
            yield route, _ALWAYS
        elif not (has_guarded_part and route.rewrites):  # a rewrite may move two slashes to the start
            yield route, _INSIDE


def _takes_every_path(route: Route) -> bool:
    return route.path == "/" and route.path_type != EXACT and not route.tests_path


def rules(selection: Selection) -> Iterator[str]:
    """Yields the rules that set `txn.route`. They are the last of a frontend, and a plain path leaves them early."""
    yield from selection.acls()
    yield from selection.by_map("path")
    if selection.ordered:
        yield f"http-request allow unless {{ var(txn.route) -m str {UNDECIDED} }} || {_ODD}"
        yield from selection.in_order("path")
    yield f"http-request allow unless {_ODD}"
    yield "http-request deny deny_status 400 if { path -m sub '#' }"
    yield "http-request set-var(txn.sent) pathq"
    # Parsers of URLs take what follows two leading slashes for a host.
    leaves = rf"{{ path {DOT_SEGMENT} }} || {{ path -i -m reg '^/({_SEPARATOR})' }}"
    yield f"http-request set-var(txn.sent_route) var(txn.route) unless {leaves}"
    yield from _normalise()
    yield from selection.by_map(_DECODED)
    yield from selection.in_order(_DECODED)
    always, inside = (f"{{ var(txn.route),map_str(as_sent.map) -m str {when} }}" for when in (_ALWAYS, _INSIDE))
    yield f"http-request set-pathq %[var(txn.sent)] if {always}"
    yield f"http-request allow if {always}"
    yield from _refuse_ambiguity(selection)
    yield f"http-request set-pathq %[var(txn.sent)] if {inside} {{ var(txn.sent_route),strcmp(txn.route) eq 0 }}"


def _normalise() -> Iterator[str]:
    """Yields the rules that normalize a request's path and leave its query unchanged."""
    yield "http-request set-var(txn.query) query"  # saved, as the normalisers would change it too
    yield "http-request set-pathq %[path]"
    for step in ("percent-decode-unreserved strict", "path-merge-slashes", "path-strip-dot", "path-strip-dotdot full"):
        yield f"http-request normalize-uri {step}"
    yield "http-request set-pathq %[path]?%[var(txn.query)] if { var(txn.query) -m found }"


def _refuse_ambiguity(selection: Selection) -> Iterator[str]:
    """Yields the rules that refuse a path of which another reading escapes its directory, or matches another route that
    is protected."""
    yield f"http-request deny deny_status 400 if {{ path -m sub %00 }} || {{ path {DOT_SEGMENT} }}"
    yield "http-request set-var(txn.normal_route) var(txn.route)"
    other = f"{{ var(txn.route) -m end {GUARDED} }} !{{ var(txn.route),strcmp(txn.normal_route) eq 0 }}"
    for reading in _READINGS:
        yield from selection.by_map(reading)
        yield from selection.in_order(reading)
        yield f"http-request deny deny_status 400 if {other}"
    yield "http-request set-var(txn.route) var(txn.normal_route)"
