"""Converts the Traefik routers of a Compose project into ingresses.

Each host and path becomes one Ingress that is named after them. A route thus keeps its Ingress, and is never without
its protection, when a later version of the project renames, splits or joins routers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import combinations
from typing import Final

from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.project import Project, dns_label, label_value
from cloudless.manifest.foreign.compose.traefik_routers import Labelled, Router, routers_of
from cloudless.manifest.foreign.compose.values import native, put, set_entry
from cloudless.manifest.foreign.reading import Translation
from cloudless.manifest.foreign.traefik_rules import Match, both
from cloudless.resources.ingress.hosts import wildcard_of
from cloudless.resources.ingress.model import EXACT, H2C, NONE, STRING_PREFIX

ROUTES_MAX: Final = 500  # per project; routes are compared pairwise
_SHARE_HOSTS: Final = "cloudless.dev/share-hosts-with"  # a service's label: namespaces, separated by commas


@dataclass(slots=True)
class _Route:
    match: Match
    strip: str
    router: Router
    plain: bool
    secure: bool


def routed(project: Project, services: Mapping[str, Labelled], names: Mapping[str, str]) -> dict[str, dict[int, At]]:
    """Declares the ingresses. `names` has each service's name as a resource. Returns the ports that they route to."""
    translation = project.translation
    routers: list[Router] = []
    count = 0
    for router in routers_of(translation, services):
        routers.append(router)
        if (count := count + len(router.matches) * (1 + len(router.effects.prefixes))) > ROUTES_MAX:
            translation.report(router.at, "", f"the project has more than {ROUTES_MAX} routes", "split the project")
            return {}
    routes = _merged(translation, [each for each in routers if not each.only_redirects and not each.obstacle])
    for router in routers:
        if router.only_redirects:
            _redirect(translation, router, routes)
        elif router.obstacle:
            _skip(translation, router, routes)
    _compare_priorities(translation, routes)
    ports: dict[str, dict[int, At]] = {}
    for route in routes:
        _declare(project, route, names[route.router.service], services[route.router.service])
        ports.setdefault(route.router.service, {}).setdefault(route.router.port, route.router.at)
    return ports


def _stripped(router: Router) -> Iterator[tuple[Match, str]]:
    """Traefik strips the first prefix that a path has, so one that is longer than the rule's path adds a route."""
    prefixes = router.effects.prefixes
    for match in router.matches:
        narrowed = (both(match, Match(None, prefix)) for prefix in prefixes)
        for each in dict.fromkeys((match, *filter(None, narrowed))):
            yield each, next((prefix for prefix in prefixes if each.path.startswith(prefix)), "").rstrip("/")


def _merged(translation: Translation, routers: list[Router]) -> list[_Route]:
    """Routers for HTTP and HTTPS often share a rule. They become one route, so they must agree."""
    routes: dict[Match, _Route] = {}
    for router in routers:
        plain = router.plain and not router.effects.redirects
        for match, strip in _stripped(router):
            route = routes.setdefault(match, _Route(match, strip, router, plain, router.secure))
            if (route.strip, _outcome(route.router)) != (strip, _outcome(router)):
                what = f"the router {route.router.name[:60]!r} has the same host and path, but treats them differently"
                translation.report(router.at, "", what, "give both the same service and middlewares, or remove one")
            route.plain, route.secure = route.plain or plain, route.secure or router.secure
    return list(routes.values())


def _outcome(router: Router) -> object:
    return router.service, router.port, router.protocol, router.effects.protection


def _overlap(one: Match, other: Match) -> bool:
    """Whether some request matches both."""
    if one.name and other.name and (wildcard_of(one.name) == other.name or wildcard_of(other.name) == one.name):
        other = other._replace(name=one.name)
    return both(one, other) is not None


def _redirect(translation: Translation, router: Router, routes: list[_Route]) -> None:
    met = [route for route in routes if route.secure and any(_overlap(route.match, each) for each in router.matches)]
    for route in met:
        route.plain = False
    if not met:
        router.obstacle = "it redirects to HTTPS, which no router serves for its hosts and paths"
        _skip(translation, router, routes)


def _skip(translation: Translation, router: Router, routes: list[_Route]) -> None:
    """The rest of the project can run without the router, unless another route would serve its requests."""
    what = f"the router {router.name[:60]!r} is not served: {router.obstacle}"
    fallback = next((route for route in routes if any(_overlap(route.match, each) for each in router.matches)), None)
    if fallback is None:
        translation.warn(router.at, "", what)
    else:
        what += f"; its requests would go to the router {fallback.router.name[:60]!r}"
        translation.report(router.at, "", what, "change it, or remove it")


def _specificity(match: Match) -> tuple[bool, bool, int, bool]:
    return bool(match.host), not match.host.startswith("*."), len(match.path), match.path_type == EXACT


def _compare_priorities(translation: Translation, routes: list[_Route]) -> None:
    """Traefik prefers the higher priority, by default the longer rule; an ingress the more specific host and path."""
    for pair in combinations(routes, 2):
        loser, winner = sorted(pair, key=lambda route: _specificity(route.match))
        tfallbacks, ours = loser.router, winner.router
        if (
            tfallbacks.priority < ours.priority
            or _outcome(tfallbacks) == _outcome(ours)
            or not _overlap(loser.match, winner.match)
        ):
            continue
        what = f"Traefik may prefer this router to {ours.name[:60]!r}, but here the more specific host and path win"
        if any(tfallbacks.effects.protection) and tfallbacks.effects.protection != ours.effects.protection:
            remedy = "give the other router the same middlewares, or a higher priority"
            translation.report(tfallbacks.at, "", f"{what}, so some requests would avoid its protection", remedy)
        else:
            translation.warn(tfallbacks.at, "", what)


def _declare(project: Project, route: _Route, service: str, labelled: Labelled) -> None:
    match, router, at = route.match, route.router, route.router.at
    effects = router.effects
    name = dns_label(f"{match.host or project.name}{match.path}", unique_by=f"{project.name} {tuple(match)}")
    target = project.declare("Ingress", name, at)
    set_entry(target, "metadata.labels", COMPOSE_SERVICE, label_value(router.service), at)
    is_whole = (match.path, match.path_type) == ("/", STRING_PREFIX)
    rule = {
        "host": match.name,
        **({} if is_whole else {"path": match.path, "pathType": match.path_type}),
        "service": service,
        "port": router.port,
        "protocol": H2C if router.protocol == H2C else None,
        "stripPrefix": route.strip or None,
    }
    put(target, "spec.rules", [rule], at)
    if route.secure:
        target.switch("spec.redirectToHttps", on=not route.plain, at=at)
    else:
        put(target, "spec.tls", [{"issuer": NONE}], at)
    put(target, "spec.maxBodySize", effects.body_bytes, at)
    put(target, "spec.allowFrom", list(effects.networks), at)
    sharers, place = labelled.labels.get(_SHARE_HOSTS, ("", at))
    project.translation.count(place, sharers)
    put(target, "spec.shareHostsWith", [native(each, place) for each in sharers.replace(",", " ").split()], place)
    if effects.users:
        project.translation.count(at, effects.users)
        secret = project.declare("Secret", name, at)
        set_entry(secret, "stringData", "users", effects.users, at)
        put(target, "spec.basicAuth", {"secret": name, "realm": effects.realm or None}, at)
