"""Converts the proxy labels of a Compose project into ingresses; see docs/proxy-labels.md.

Each host and path becomes one Ingress that is named after them. A route thus keeps its Ingress, and is never without
its protection, when a later version of the project renames, splits or joins routers.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from functools import partial
from itertools import chain
from typing import Any, Final

from cloudless.core.containers.image_port import IMAGE_PORT
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.project import Project, dns_label, label_value
from cloudless.manifest.foreign.compose.proxy_labels import (
    caddy_sites,
    proxy_config,
    route_labels,
    traefik_routers,
    virtual_hosts,
)
from cloudless.manifest.foreign.compose.proxy_labels.route_table import ROUTES_MAX, Route, TooManyRoutes, arrange
from cloudless.manifest.foreign.compose.proxy_labels.routers import FROM_IMAGE, Labelled, Router, title
from cloudless.manifest.foreign.compose.values import put, set_entry
from cloudless.manifest.foreign.reading import Translation, Writer
from cloudless.manifest.foreign.route_effects import stated
from cloudless.manifest.foreign.route_matches import Match, both, conditions_of, where
from cloudless.resources.ingress.hosts import is_private
from cloudless.resources.ingress.model import ACME, HTTP, HTTPS, NONE, PASSTHROUGH, STRING_PREFIX
from cloudless.resources.ingress.options import CREDENTIALS
from cloudless.resources.ingress.validation import host_problem, path_problem

_READING_PATH: Final = {"rewrite", "redirect", "use", CREDENTIALS}  # of the steps
_URL: Final = re.compile(r"(https?)://([\w.-]+)(?::([1-9][0-9]{0,4}))?([/?].*)?")


def routed(
    project: Project, services: Mapping[str, Labelled], names: Mapping[str, str], context: proxy_config.Context
) -> dict[str, dict[int, At]]:
    """Declares the ingresses and the ProxyConfig. `names` has each service's name as a resource. Returns the ports that
    they route to."""
    inherited = {name for entry in context.settings.entry_points for name in entry.middlewares}
    routes = _routes(project.translation, services, inherited)
    route_labels.check(project.translation, services, [route.router for route in routes])
    secured = {route.match.host: route.router for route in routes if route.secure}
    by_name = {name: service for service, labelled in services.items() for name in labelled.names}
    ports: dict[str, dict[int, At]] = {}

    def checker_url(text: str, at: At) -> str:
        """Returns a checker's URL with the service's resource name as its host, and records the port as routed."""
        url = _URL.fullmatch(text)
        if not url or not (checker := by_name.get(url[2].lower())):
            return text
        port = int(url[3] or (443 if url[1] == HTTPS else 80))
        ports.setdefault(checker, {}).setdefault(port, at)
        return f"{url[1]}://{names[checker]}:{port}{url[4] or ''}"

    for route in routes:
        router = route.router
        target = _declare(
            project, route, names.get(router.service), proxy_config.shared_secret(project, context, router.effects)
        )
        _tls(target, route, secured.get(route.match.host))
        put(target, "spec.proxy", proxy_config.needs_of(project, context, route, services), router.at)
        if router.service:
            ports.setdefault(router.service, {}).setdefault(router.port, router.at)
        if url := router.effects.options.get("forwardAuth", {}).get("url", ""):
            put(target, "spec.forwardAuth.url", checker_url(url, router.at), router.at)
    proxy_config.declare(project, context, services, routes, checker_url)
    return ports


def _routes(translation: Translation, services: Mapping[str, Labelled], inherited: Collection[str]) -> list[Route]:
    """Reads the routers of Traefik, Caddy and nginx-proxy from the services, and arranges their routes."""
    readers = (
        partial(traefik_routers.routers_of, inherited=inherited),
        caddy_sites.routers_of,
        virtual_hosts.routers_of,
    )
    routers: list[Router] = []
    count = 0
    try:
        for router in chain.from_iterable(read(translation, services) for read in readers):
            routers.append(router)
            if (count := count + len(router.matches)) > ROUTES_MAX:
                raise TooManyRoutes
            _check(translation, router, services)
            route_labels.apply(router, services)
        return arrange(translation, routers)
    except TooManyRoutes:
        translation.report(routers[-1].at, "", f"the project has more than {ROUTES_MAX} routes", "split the project")
        return []


def _check(translation: Translation, router: Router, services: Mapping[str, Labelled]) -> None:
    """Drops a router's invalid hosts with a warning, and sets its obstacle if it cannot be served."""
    for match in list(router.matches):
        if match.name is not None and (problem := host_problem(match.name)):
            router.matches.remove(match)
            translation.warn(
                router.at,
                "",
                f"a host of {title(router.name)} is not served: {problem[0]}",
                "correct the host, or remove it",
            )
        elif problem := path_problem(match.path):
            router.obstacle = problem[0]
    if router.service and services[router.service].is_replaced:
        if router.effects.has("redirect"):
            router.service = ""
        else:
            router.obstacle = "it routes to the proxy itself"
    if router.service and router.port == FROM_IMAGE and services[router.service].is_guest:
        router.obstacle = "its port is not known; name it in the labels"


def _declare(project: Project, route: Route, service: str | None, secret: str) -> Writer:
    """Declares the Ingress for a route, and a Secret for its users, and returns the Ingress's writer."""
    match, router, at = route.match, route.router, route.router.at
    effects = router.effects
    identity = f"{project.name} {match[:3]}{conditions_of(match) or ''}{HTTP if route.scheme == HTTP else ''}"
    name = dns_label(f"{match.host or project.name}{match.path}", unique_by=identity)
    target = project.declare("Ingress", name, at)
    project.translation.count(at, effects.users, str(effects.steps), str(effects.options), identity)
    set_entry(target, "metadata.labels", COMPOSE_SERVICE, label_value(router.service or router.owner), at)
    strip, steps = _stripped(match, effects.middlewares())
    if not match.host and not route.plain and not route.scheme:  # redirectToHttps needs a certificate
        strip, steps = "", [{"redirect": {"scheme": HTTPS, "status": 308}}, *effects.steps]
    if route.scheme:
        match = match._replace(when=match.when + where("scheme", route.scheme).when)
    rule = stated(host=match.name, when=conditions_of(match), priority=route.priority, stripPrefix=strip)
    if (match.path, match.path_type) != ("/", STRING_PREFIX):
        rule |= {"path": match.path, "pathType": match.path_type}
    if service:
        protocol = None if router.protocol == HTTP else router.protocol
        rule |= {"service": service, "port": router.port or IMAGE_PORT, "protocol": protocol}
    put(target, "spec.rules", [rule], at)
    put(target, "spec.middlewares", steps, at)
    for key, value in effects.options.items():
        put(target, f"spec.{key}", value, at)
    if effects.users:
        set_entry(project.declare("Secret", secret or name, at), "stringData", "users", effects.users, at)
        put(target, "spec.basicAuth", {"secret": secret or name, "realm": effects.realm or None}, at)
    return target


def _stripped(match: Match, steps: list[dict[str, Any]]) -> tuple[str, list[dict[str, object]]]:
    """Returns the prefix that a step always strips, if any, and the other steps. The prefix goes into the rule, where
    the proxy also keeps the result from being a protected path."""
    at = next((n for n, step in enumerate(steps) if _READING_PATH & {*step, step.get("check")}), 0)
    prefixes = steps[at].get("rewrite", {}).get("stripPrefixes", ()) if steps else ()
    first = next((prefix for prefix in prefixes if both(match, Match(None, prefix))), "/")
    return (
        (first, steps[:at] + steps[at + 1 :])
        if match.path.startswith(first) and not first.endswith("/")
        else ("", steps)
    )


def _tls(target: Writer, route: Route, securing: Router | None) -> None:
    """Writes a route's `tls` and HTTPS redirect. `securing` is a router that serves the host over HTTPS, so that all
    routes of a host name the same certificate."""
    host, at = route.match.host, route.router.at
    if route.router.protocol == PASSTHROUGH:
        return
    if securing is None or securing.protocol == PASSTHROUGH or not host:
        put(target, "spec.tls", [{"issuer": NONE}], at)
        return
    target.switch("spec.redirectToHttps", on=not route.plain, at=at)
    if issuer := securing.issuer or (ACME if host.startswith("*.") and not is_private(host) else ""):
        put(target, "spec.tls", [{"issuer": issuer}], at)
