"""Declares a project's ProxyConfig, and records in each route what it needs from one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.manifest.decode import Decoder
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.project import Project, dns_label, label_value
from cloudless.manifest.foreign.compose.proxy_labels import traefik_defaults
from cloudless.manifest.foreign.compose.proxy_labels.proxies import Proxy, behind, close_or_refuse
from cloudless.manifest.foreign.compose.proxy_labels.route_labels import TRUSTED_PROXIES
from cloudless.manifest.foreign.compose.proxy_labels.route_table import Route
from cloudless.manifest.foreign.compose.proxy_labels.routers import FILE_PROVIDER, Labelled
from cloudless.manifest.foreign.compose.proxy_labels.traefik_routers import Definition, definitions_of
from cloudless.manifest.foreign.compose.values import native, put, set_entry
from cloudless.manifest.foreign.route_effects import PROTECT, UNPROTECTED, Effects, stated
from cloudless.resources.ingress.model import HTTP, HTTPS
from cloudless.resources.ingress.proxy import ENTRIES_MAX, NO_PROXY, PROXY_LABEL, TEXT_LENGTH_MAX, TRAEFIK
from cloudless.resources.proxyconfig.constraints import ROUTING_LABELS
from cloudless.resources.proxyconfig.model import (
    ProxyConfigSpec,
    ProxyEntryPoint,
    ProxyMiddleware,
    validate_proxy_config,
)

_UNRECORDED: Final = (*ROUTING_LABELS, "caddy")  # they may hold password hashes


@dataclass(frozen=True, slots=True)
class Context:
    """Holds what a project's routes know of their proxy."""

    proxy: Proxy | None = None
    settings: ProxyConfigSpec = ProxyConfigSpec()  # those of `proxy`, without middlewares
    unselected: frozenset[str] = frozenset()  # the programs of its proxies in profiles that are not enabled


def context_of(
    project: Project, proxy: Proxy | None, services: dict[str, Labelled], unselected: frozenset[str]
) -> tuple[Context, dict[str, Labelled]]:
    """Returns the proxy's context with its settings, and the services that are behind that proxy."""
    if proxy is None:
        return Context(unselected=unselected), services
    services = behind(proxy, services)
    if proxy.program == TRAEFIK:
        settings, services = traefik_defaults.configured(project, proxy, services)
    else:
        ports = ((HTTP, 80), (HTTPS, 443))
        # A proxy that publishes only one of the two is behind a tunnel or a balancer, unless it binds the other.
        public = {port: proxy.is_public and port not in proxy.bound_ports for _, port in ports}
        entries = tuple(ProxyEntryPoint(name, port, public[port]) for name, port in ports)
        settings = ProxyConfigSpec(proxy.program, entry_points=entries)
    return Context(proxy, settings, unselected), services


def config_name(project: Project) -> str:
    """Returns the name of the project's ProxyConfig: its DNS label, with `-proxy` if that is reserved."""
    name = dns_label(project.name or "proxy")
    return f"{name}-proxy" if name == NO_PROXY else name


def _secret(config: str, effects: Effects) -> str:
    """Returns the name of the secret that holds a basic-auth middleware's users."""
    return dns_label(f"{config}-{effects.users_from}", unique_by=effects.users_from)


def shared_secret(project: Project, context: Context, effects: Effects) -> str:
    """Returns the name of a middleware's secret if an entry point may ask for the same password as the router, or else
    "". Both then name one secret, and it counts once."""
    may_repeat = effects.users_from and any(entry.middlewares for entry in context.settings.entry_points)
    return _secret(config_name(project), effects) if may_repeat else ""


def needs_of(project: Project, context: Context, route: Route, services: Mapping[str, Labelled]) -> dict[str, object]:
    """Returns the route's `spec.proxy`: what it needs from a ProxyConfig."""
    routers = [route.router, *filter(None, [route.twin])]
    first, program = route.router.service or route.router.owner, route.router.program
    names = dict.fromkeys(name for router in routers for name in (first, router.owner, *router.definers))
    involved = {name: services[name] for name in names if name not in ("", FILE_PROVIDER)}
    asked = next(
        (service.labels[PROXY_LABEL][0].strip() for service in involved.values() if PROXY_LABEL in service.labels), ""
    )
    own = config_name(project) if context.settings.program == program else ""
    usual = [{"entryPoints": [HTTPS if router.secure else HTTP]} for router in routers]
    if route.router.secure and route.router.plain and not route.twin:
        usual.append({"entryPoints": [HTTP]})
    traefik = [stated(entryPoints=router.entry_points, tls=router.tls) for router in routers]
    return stated(
        program=program,
        config=dns_label(asked) if asked else own,
        required=program in context.unselected,
        routers=traefik if program == TRAEFIK else usual,
        services=[_as_seen(project, name, service, route.router.at) for name, service in involved.items()],
        networks=services[first].networks[:ENTRIES_MAX] if first else (),
    )


def _as_seen(project: Project, name: str, service: Labelled, at: At) -> dict[str, object]:
    """Returns a service as its proxy sees it: its name, and those labels that may be recorded."""
    labels = {key: value for key, (value, _) in service.labels.items() if not key.lower().startswith(_UNRECORDED)}
    labels = {"com.docker.compose.project": project.name, "com.docker.compose.service": name} | labels
    short = [pair for pair in labels.items() if max(map(len, pair)) <= TEXT_LENGTH_MAX]
    kept = dict(sorted(short, key=lambda pair: not pair[0].lower().startswith(("traefik", "cloudless")))[:ENTRIES_MAX])
    project.translation.count(at, *kept, *kept.values(), values=len(kept))
    return stated(name=name, labels=kept, incomplete=len(kept) < len(labels))


def declare(
    project: Project,
    context: Context,
    services: Mapping[str, Labelled],
    routes: list[Route],
    checker_url: Callable[[str, At], str],
) -> None:
    """Declares the project's ProxyConfig, if it needs one. A project without a proxy shares only the middlewares that
    seem meant for others: those that it does not use itself, and forward authentication."""
    proxy, settings = context.proxy, context.settings
    used = {name for route in routes for name in route.router.effects.names}
    shared = [
        defined
        for defined in definitions_of(project.translation, services)
        if settings.program == TRAEFIK or defined.name not in used or "forwardAuth" in defined.effects.options
    ]
    if proxy is None and not shared:
        return
    name = config_name(project) if proxy else dns_label(f"{project.name}-middlewares")
    at = proxy.source.at if proxy else shared[0].at
    middlewares = [_middleware(project, name, defined, services, checker_url) for defined in shared]
    target = project.declare("ProxyConfig", name, at)
    put(target, "spec.middlewares", middlewares, at)
    if proxy is None:
        return
    inherited = {name for entry in settings.entry_points for name in entry.middlewares} if routes else set()
    for defined, made in zip(shared, middlewares, strict=True):
        if defined.name in inherited and "unsupported" in made:
            close_or_refuse(project, proxy, defined.at, f"{made['unsupported']}: {UNPROTECTED}", PROTECT)
    set_entry(target, "metadata.labels", COMPOSE_SERVICE, label_value(proxy.name), at)
    fields = stated(
        program=settings.program,
        mustEnable=settings.must_enable,
        constraints=settings.constraints,
        entryPoints=[_entry_point(point) for point in settings.entry_points],
        private=proxy.labelled.is_private,
        trustedProxies=proxy.labelled.labels.get(TRUSTED_PROXIES, ("",))[0].replace(",", " ").split(),
        networks=proxy.labelled.networks[:ENTRIES_MAX],
    )
    for key, value in fields.items():
        put(target, f"spec.{key}", value, at)


def _entry_point(entry: ProxyEntryPoint) -> dict[str, object]:
    """Returns the entry point's stated fields as a manifest dictionary."""
    return stated(
        name=entry.name,
        port=entry.port,
        public=entry.public,
        tls=entry.tls,
        asDefault=entry.as_default,
        redirects=entry.redirects,
        middlewares=entry.middlewares,
        unsupported=entry.unsupported,
    )


def _middleware(
    project: Project,
    config: str,
    defined: Definition,
    services: Mapping[str, Labelled],
    checker_url: Callable[[str, At], str],
) -> dict[str, object]:
    """Converts a middleware for the ProxyConfig, and declares its secret. One that cannot be honoured refuses nothing
    here, but closes the routes that use it."""
    effects, at, secret = defined.effects, defined.at, _secret(config, defined.effects)
    made: dict[str, Any] = stated(
        name=defined.name,
        steps=effects.middlewares(),
        basicAuth=effects.users and stated(secret=secret, realm=effects.realm),
        httpsOnly=effects.redirects,
        **effects.options,
    )
    if "forwardAuth" in made:
        made["forwardAuth"] = made["forwardAuth"] | {"url": checker_url(made["forwardAuth"].get("url", ""), at)}
    if unsupported := defined.unsupported or _invalid(made, at):
        made = {"name": defined.name, "unsupported": unsupported[:TEXT_LENGTH_MAX]}
    elif effects.users:
        set_entry(project.declare("Secret", secret, at), "stringData", "users", effects.users, at)
    if defined.owner != FILE_PROVIDER:
        made["definedBy"] = _as_seen(project, defined.owner, services[defined.owner], at)
    project.translation.count(at, str(made))
    return made


def _invalid(made: dict[str, object], at: At) -> str:
    """Returns why a converted middleware is not valid, or "" if it is."""
    decoder = Decoder("")
    spec = ProxyConfigSpec(middlewares=(decoder.object(ProxyMiddleware, native(made, at), ""),))
    problems = [problem.message for problem in decoder.problems]
    problems += (violation.message for violation in validate_proxy_config(Metadata("any", "any"), spec))
    return f"a value that is not valid ({problems[0]})" if problems else ""
