"""Arranges routers into routes that send each request where the other proxy would.

Traefik tries all routers of an entry point by priority. An ingress first chooses the most specific host, and then goes
by priority and the length of the path. Priorities stay 0 where they can, as other projects may have paths on the host.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from cloudless.manifest.foreign.compose.proxy_labels.routers import Router, title
from cloudless.manifest.foreign.reading import Translation
from cloudless.manifest.foreign.route_matches import Match, both, covers
from cloudless.resources.ingress.model import EXACT, HTTP, HTTPS, PASSTHROUGH

ROUTES_MAX: Final = 500  # per project; routes are compared pairwise


class TooManyRoutes(Exception):
    pass


@dataclass(slots=True)
class Route:
    match: Match
    router: Router
    plain: bool
    secure: bool
    scheme: str = ""  # if another route has the requests of the other scheme
    priority: int = 0
    twin: Router | None = None  # another router that serves the same over HTTP


def arrange(translation: Translation, routers: list[Router]) -> list[Route]:
    """Returns the routes for these routers, with their priorities. Raises TooManyRoutes."""
    served = [router for router in routers if not router.only_redirects and not router.obstacle]
    hosts = list(
        dict.fromkeys(match.name for router in served if router.protocol != PASSTHROUGH for match in router.matches)
    )
    secure = _reachable(translation, [router for router in served if router.secure], hosts)
    plain = _reachable(
        translation, [router for router in served if router.plain and not router.effects.redirects], hosts
    )
    routes = list(_merged(translation, plain, secure))
    for router in routers:
        if router.only_redirects:
            _redirect(translation, router, routes)
        elif router.obstacle:
            _skip(translation, router, routes)
    _prioritise(routes)
    return routes


def _specificity(match: Match) -> tuple[int, bool, int]:
    return len(match.path), match.path_type == EXACT, len(match.when)


def _rank(match: Match, router: Router) -> tuple[object, ...]:
    return router.protocol == PASSTHROUGH, router.priority, router.effects.may_protect, _specificity(match)


def _reachable(translation: Translation, routers: list[Router], hosts: list[str | None]) -> dict[Match, Router]:
    """Returns the router of each match that gets requests. A match for several hosts is repeated for each of them that
    the project names."""
    candidates = [
        (own, router)
        for router in routers
        for match in router.matches
        for host in ([match.name] if router.protocol == PASSTHROUGH else hosts)
        if (own := both(match, Match(host))) and own.name == host
    ]
    if len(candidates) > 4 * ROUTES_MAX:
        raise TooManyRoutes
    found: dict[Match, Router] = {}
    for match, router in sorted(candidates, key=lambda pair: _rank(*pair), reverse=True):
        above = next((found[higher] for higher in found if higher.name == match.name and covers(higher, match)), None)
        if above is None or _survives(translation, match, router, above):
            found.setdefault(match, router)
        if len(found) > ROUTES_MAX:
            raise TooManyRoutes
    return found


def _survives(translation: Translation, match: Match, router: Router, above: Router) -> bool:
    """Returns whether a match stays although a preferred router covers it, and warns. That is usually a mistake, and
    must not cost a protection."""
    if match not in router.matches or router.name == above.name or router.outcome == above.outcome:
        return False
    what = f"{title(above.name)} takes precedence for {match.host}{match.path[:60]}"
    if router.effects.protects and not above.effects.protects and match not in above.matches:
        translation.warn(
            router.at,
            "",
            f"in Traefik {what}; here this one does, because it is protected",
            "give the two routers different rules",
        )
        return True
    translation.warn(router.at, "", what, "if this one is to get those requests, give it a higher priority")
    return False


def _merged(translation: Translation, plain: dict[Match, Router], secure: dict[Match, Router]) -> Iterator[Route]:
    """Yields the routes for HTTP and HTTPS. Routers for both that share a rule become one route if they agree."""
    passed = {match.name for match, router in secure.items() if router.protocol == PASSTHROUGH}
    for match, router in secure.items():
        twin = None if match.name in passed else plain.pop(match, None)
        if twin is None or twin.outcome == router.outcome:
            yield Route(match, router, plain=twin is not None, secure=True, twin=None if twin is router else twin)
            continue
        if twin.effects.protects and not router.effects.protects:
            what = f"{title(twin.name)} protects the same host and path, but this one treats them differently"
            translation.report(router.at, "", what, "give both the same middlewares, or remove one")
        yield Route(match, router, plain=False, secure=True, scheme=HTTPS)
        yield Route(match, twin, plain=True, secure=False, scheme=HTTP)
    for match, router in plain.items():
        yield Route(match, router, plain=True, secure=False, scheme=HTTP if match.name in passed else "")


def _met(router: Router, routes: list[Route]) -> list[Route]:
    """Returns the routes that share some requests with the router."""
    return [route for route in routes if any(both(route.match, match) for match in router.matches)]


def _redirect(translation: Translation, router: Router, routes: list[Route]) -> None:
    """Applies a router that only redirects to HTTPS: the secure routes that it overlaps stop serving plain HTTP."""
    met = [route for route in _met(router, routes) if route.secure]
    for route in met:
        route.plain = False
    if not met:
        router.obstacle = "it redirects to HTTPS, which no router serves for its hosts and paths"
        _skip(translation, router, routes)


def _skip(translation: Translation, router: Router, routes: list[Route]) -> None:
    """Reports a router that is not served: as an error if another route would get its requests, else as a warning."""
    what = f"{title(router.name)} is not served: {router.obstacle}"
    if heirs := [route.router for route in _met(router, routes) if route.router.priority <= router.priority]:
        what += f"; its requests would go to {title(heirs[0].name)}"
        translation.report(router.at, "", what, "change it, or remove it")
    else:
        translation.warn(router.at, "", what, "change it, or remove it")


def _prioritise(routes: list[Route]) -> None:
    """Raises the routes' priorities so that competing ones match in the other proxy's order."""
    ascending = sorted(routes, key=lambda route: _rank(route.match, route.router))
    for index, route in enumerate(ascending):
        rivals = [lower for lower in ascending[:index] if _compete(route, lower)]
        for lower in sorted(rivals, key=lambda rival: covers(route.match, rival.match)):
            if covers(route.match, lower.match):  # see `_survives`
                lower.priority = max(lower.priority, route.priority)
            else:
                route.priority = max(route.priority, lower.priority + (_order(route) <= _order(lower)))


def _compete(one: Route, other: Route) -> bool:
    """Returns whether two routes can match the same request by scheme, host and path."""
    share_scheme = (one.plain and other.plain) or (one.secure and other.secure)
    return (
        share_scheme
        and one.match.name == other.match.name
        and both(one.match._replace(when=()), other.match) is not None
    )


def _order(route: Route) -> tuple[int, bool, int]:
    """Returns a sort key: path length, exactness, and the number of conditions including the scheme."""
    length, is_exact, conditions = _specificity(route.match)
    return length, is_exact, conditions + bool(route.scheme)
