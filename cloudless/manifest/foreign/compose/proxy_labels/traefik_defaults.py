"""Reads the defaults, entry points and file middlewares of a project's own Traefik, for its ProxyConfig."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from cloudless.exposure.proxies import entry_points_of, schemes_of, usable_among
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.compose.proxy_labels.proxies import Proxy, close_or_refuse
from cloudless.manifest.foreign.compose.proxy_labels.route_labels import TRUSTED_PROXIES
from cloudless.manifest.foreign.compose.proxy_labels.routers import FILE_PROVIDER, Labelled, Settings, texts_of
from cloudless.manifest.foreign.compose.proxy_labels.traefik_files import dynamic_settings, static_settings
from cloudless.manifest.foreign.compose.proxy_labels.traefik_middlewares import own_name
from cloudless.manifest.foreign.compose.proxy_labels.traefik_values import FALSE, TRUE
from cloudless.manifest.foreign.reading import Translation
from cloudless.manifest.foreign.route_effects import PRIVATE, PROTECT, UNPROTECTED, listed
from cloudless.resources.ingress.proxy import ENABLE_LABEL, TRAEFIK, IngressRouter
from cloudless.resources.proxyconfig import constraints
from cloudless.resources.proxyconfig.model import ProxyConfigSpec, ProxyEntryPoint

_RULE: Final = re.compile(r"traefik\.(?:http|tcp)\.routers\.([^.]+)\.rule")
_ADDRESS: Final = re.compile(r"(.*):([0-9]{1,5})(?:/tcp)?")
_ONE_HOST: Final = re.compile(r"Host\(`[^`]+`\)")
_EVERY_ADDRESS: Final = ("", "0.0.0.0", "[::]")  # noqa: S104 - only compared
_ELSEWHERE: Final = (  # a part of a key, its subject, and what replaces it
    (
        "certificatesresolvers.",
        "certificate resolvers",
        "choose the CA and challenge in the coordinators' acme settings",
    ),
    (".forwardedheaders.", "trusted addresses", f"list them in the label {TRUSTED_PROXIES} of this service"),
    (".proxyprotocol.", "PROXY protocol settings", "set ingress.proxy_protocol_from on the agents"),
    (".defaultrule", "default rules", "give each service a router with a rule; without one, it is not served"),
    ("tls.certificates", "certificate files", "to keep them, write an Ingress with tls.secret"),
    (".routers.", "routers in files", "state them as labels"),
)


def configured(
    project: Project, proxy: Proxy, services: dict[str, Labelled]
) -> tuple[ProxyConfigSpec, dict[str, Labelled]]:
    """Returns Traefik's settings without their middlewares, and the services without the routers it would not serve."""
    translation, static = project.translation, static_settings(project, proxy)
    dynamic = dynamic_settings(project, proxy, static)
    _check(translation, static | dynamic)
    texts = texts_of(static)
    stated = [text for key, text in texts.items() if key.endswith(".constraints") and text]
    settings = ProxyConfigSpec(
        TRAEFIK,
        must_enable=any(key.endswith(".exposedbydefault") and text not in TRUE for key, text in texts.items()),
        constraints=" && ".join(
            f"({rule})" if stated[1:] else rule for rule in stated if not constraints.problem(rule)
        ),
        entry_points=_entry_points(proxy, texts, _plain_tls_options(dynamic)),
    )
    found = {name: _served(project, proxy, settings, service) for name, service in services.items()}
    return settings, found | {FILE_PROVIDER: Labelled(_middlewares(translation, dynamic), (), is_replaced=True)}


def _check(translation: Translation, settings: Settings) -> None:
    """Reports Traefik settings that are ignored, or that would leave a route unprotected."""
    for part, subject, remedy in _ELSEWHERE:
        if at := next((at for key, (_, at) in settings.items() if part in key), None):
            translation.warn(at, "", f"ignored: Traefik's {subject}", remedy)
    for key, (value, at) in settings.items():
        if key.endswith(".constraints") and (problem := constraints.problem(value)):
            translation.report(at, "", problem, constraints.REMEDY)
        elif key.startswith("tls.options.default.clientauth"):
            translation.report(at, "", f"clientAuth: {UNPROTECTED}", PROTECT)
        elif key.startswith("entrypoints.") and key.endswith(".middlewares") and value:
            if not all(entry.strip() for entry in value.split(",")):
                translation.report(at, "", f"an entry of {key[:80]} is empty", "set its variable, or remove the comma")
        elif key.startswith("http.routers.") and key.endswith(".middlewares"):
            router = key.removesuffix(".middlewares")
            if _may_guard_labels(router, settings):
                translation.report(at, "", f"{router[:80]}: {UNPROTECTED}", "state this router as labels, or remove it")


def _is_own_page(service: str) -> bool:
    """Returns whether a router's service is a page of Traefik itself, such as its dashboard."""
    return service.endswith("@internal") and service != "noop@internal"


def _may_guard_labels(router: str, settings: Settings) -> bool:
    """Returns whether a router in a file may take requests from one in labels. One that gives a whole host to a service
    of the files, such as another machine, does not: no rule for that host is shorter."""
    service, rule = (settings.get(f"{router}.{key}", ("",))[0].strip() for key in ("service", "rule"))
    is_apart = service.partition("@")[2] in ("", "file", "internal") and _ONE_HOST.fullmatch(rule)
    return not _is_own_page(service) and (not is_apart or f"{router}.priority" in settings)


def _plain_tls_options(dynamic: Settings) -> set[str]:
    """Returns the names of the TLS options that ask for no client certificate."""
    keys = [key.split(".")[2:4] for key in dynamic if key.startswith("tls.options.")]
    names = {"default", *(key[0] for key in keys)} - {key[0] for key in keys if key[1:] == ["clientauth"]}
    return {"default", *(f"{name}@file" for name in names)}


def _middlewares(translation: Translation, dynamic: Settings) -> Settings:
    """Returns the middlewares of Traefik's files in the form of labels."""
    labels: Settings = {}
    for key, (value, at) in dynamic.items():
        if found := re.fullmatch(r"(http\.middlewares\.[^.]+)\.(.+)", key):
            if "{{" in value:
                translation.report(at, "", f"{key[:80]} is a template", "write its value")
            chained = ",".join(name if "@" in name else f"{name}@file" for name in listed(value))
            labels[f"traefik.{found[1]}@file.{found[2]}"] = chained if found[2] == "chain.middlewares" else value, at
    return labels


def _entry_points(proxy: Proxy, static: dict[str, str], plain: set[str]) -> tuple[ProxyEntryPoint, ...]:
    """Returns the entry points in Traefik's static settings, or a default `http` on port 80."""
    options: dict[str, dict[str, str]] = {}
    for key, value in static.items():
        if found := re.fullmatch(r"entrypoints\.([^.]+)\.(.+)", key):
            options.setdefault(found[1], {})[found[2]] = value
    options = options or {"http": {"address": ":80"}}
    chosen = [name for name, own in options.items() if own.get("asdefault", "false") not in FALSE]
    default = chosen or [name for name in options if name != "traefik"]  # that one is the dashboard's
    return tuple(_entry_point(proxy, name, own, plain, is_default=name in default) for name, own in options.items())


def _entry_point(proxy: Proxy, name: str, own: dict[str, str], plain: set[str], *, is_default: bool) -> ProxyEntryPoint:
    """Builds an entry point from its Traefik options and from the port that the proxy publishes."""

    def has(section: str) -> bool:
        return any(key.startswith(section) and value not in FALSE for key, value in own.items())

    address = _ADDRESS.fullmatch(own.get("address", ""))
    port = int(address[2]) if address else 0
    published = proxy.published(port) if address and address[1] in _EVERY_ADDRESS else None
    return ProxyEntryPoint(
        name,
        published if published in (80, 443) else port,
        public=published is not None,
        tls=has("http.tls"),
        as_default=is_default,
        redirects=has("http.redirections"),
        middlewares=tuple(map(own_name, listed(own.get("http.middlewares", "")))),
        unsupported="" if own.get("http.tls.options", "default").lower() in plain else "tls.options",
    )


def _served(project: Project, proxy: Proxy, settings: ProxyConfigSpec, service: Labelled) -> Labelled:
    """Returns the service without the routers that Traefik would not serve, and reports them. The coordinators decide
    the same from the ProxyConfig, but here the user learns it before anything is applied."""
    translation, labels, schemes = project.translation, dict(service.labels), {}
    lowered = {key.lower(): label for key, label in labels.items()}
    rules = {found[0].removesuffix("rule"): found for found in map(_RULE.fullmatch, lowered) if found}
    if settings.must_enable and ENABLE_LABEL not in lowered:
        if rules:
            what = "not served, because Traefik's exposedByDefault is false"
            at = lowered[f"{next(iter(rules))}rule"][1]
            translation.warn(at, "", what, f"to serve it, add the label {ENABLE_LABEL}=true")
        return replace(service, labels=labels | {ENABLE_LABEL: ("false", proxy.source.at)})
    for prefix, rule in rules.items() if lowered.get(ENABLE_LABEL, ("true",))[0] in TRUE else ():
        if _is_own_page(lowered.get(f"{prefix}service", ("",))[0].strip().lower()):
            continue  # it is not served on any entry point
        text, at = lowered.get(f"{prefix}entrypoints", ("", lowered[rule[0]][1]))
        translation.count(at, values=len(settings.entry_points))
        router = IngressRouter(listed(text.lower()))
        entries = [entry for entry in entry_points_of(router, settings.entry_points) if not entry.redirects]
        usable = usable_among(entries, is_private=service.is_private)
        schemes[rule[1]] = frozenset(schemes_of(router, usable))
        if not entries:
            translation.warn(
                at,
                "",
                "not served: as in Traefik, its entry points only redirect or do not exist",
                "name an entry point that serves requests",
            )
            labels = {key: label for key, label in labels.items() if not key.lower().startswith(prefix)}
        elif not usable:
            what = f"the entry point {entries[0].name[:60]!r} is not published on all addresses"
            close_or_refuse(project, proxy, at, what, f"publish it, or add the label {PRIVATE}=true")
        elif unsupported := next((entry.unsupported for entry in usable if entry.unsupported), ""):
            close_or_refuse(project, proxy, at, f"{unsupported}: {UNPROTECTED}", PROTECT)
    return replace(service, labels=labels, schemes=schemes)
