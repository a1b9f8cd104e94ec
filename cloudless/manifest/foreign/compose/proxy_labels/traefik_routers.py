"""Reads the Traefik routers in the labels of a Compose project. Their names are project-wide."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.proxy_labels import traefik_values
from cloudless.manifest.foreign.compose.proxy_labels.routers import (
    FILE_PROVIDER,
    FROM_IMAGE,
    Labelled,
    Router,
    Settings,
    texts_of,
    title,
)
from cloudless.manifest.foreign.compose.proxy_labels.traefik_middlewares import Options, effects_of, own_name
from cloudless.manifest.foreign.reading import REMOVE_UNLESS_NEEDED, Translation
from cloudless.manifest.foreign.route_effects import (
    LONG_TIMEOUT,
    PROTECT,
    UNPROTECTED,
    Effects,
    Refused,
    denial,
    listed,
    seconds,
    stated,
)
from cloudless.manifest.foreign.route_matches import Match
from cloudless.manifest.foreign.traefik_rules import BadRule, entry_point, parse_rule
from cloudless.resources.ingress.model import H2C, HTTP, HTTPS, PASSTHROUGH

_LABEL: Final = re.compile(r"traefik\.((?:http|tcp)\.(?:routers|services|middlewares))\.([^.]+)\.(.+)")
_ROUTER_KEYS: Final = re.compile(
    r"rule|rulesyntax|entrypoints|middlewares|service|priority|tls|tls\.(certresolver|passthrough|domains.*)"
    r"|observability\..*"
)
_GUARDS: Final = ("basicauth.", "digestauth.", "forwardauth.", "ipallowlist.", "ipwhitelist.")
_OLD_GUARD: Final = re.compile(r"traefik\.([^.]+\.)?frontend\.(auth|whitelist)")
_PUBLISH: Final = "publish the service's port with `ports`"


class _Labels:
    """Indexes a project's routers, services and middlewares by section (such as http.routers) and name."""

    def __init__(self, translation: Translation) -> None:
        self.translation = translation
        self.defined: dict[str, dict[str, Settings]] = defaultdict(dict)
        self.owners: dict[tuple[str, str], str] = {}
        self.of_owner: dict[tuple[str, str], list[str]] = defaultdict(list)

    def add(self, owner: str, service: Labelled) -> None:
        """Collects a service's Traefik labels by section and name, and reports unknown or duplicate ones."""
        labels = {key.lower(): value for key, value in service.labels.items() if key.lower().startswith("traefik.")}
        if owner != FILE_PROVIDER and not traefik_values.counts(self.translation, service.labels):
            return
        own: dict[tuple[str, str], Settings] = {}
        for key, (value, at) in labels.items():
            if found := _LABEL.fullmatch(key):
                own.setdefault((found[1], found[2]), {})[found[3]] = value.strip(), at
            elif key.startswith(("traefik.http.", "traefik.tcp.")):
                self.translation.report(at, "", f"unknown label: {UNPROTECTED}", "check its spelling")
            elif key.startswith("traefik.udp.") and key.endswith(".entrypoints"):
                self.translation.warn(at, "", "UDP routers are not served", _PUBLISH)
            elif key.endswith(".rule"):
                self.translation.warn(
                    at,
                    "",
                    "ignored: only the routers of Traefik 2 and 3 are served",
                    "write it as traefik.http.routers.NAME.rule",
                )
            elif _OLD_GUARD.match(key):
                what = "ignored: this label of Traefik 1 protects nothing"
                self.translation.warn(at, "", what, "define a middleware, and name it in the router's middlewares")
        for (section, name), settings in own.items():
            first = self.defined[section].setdefault(name, settings)
            self.of_owner[section, owner].append(name)
            is_same = section.endswith("middlewares") and texts_of(first) == texts_of(settings)
            if self.owners.setdefault((section, name), owner) != owner and not is_same:
                what = f"the name {name[:60]!r} is also defined by {self.owners[section, name][:60]}"
                self.translation.report(next(iter(settings.values()))[1], "", what, "rename one of them")


class Definition(NamedTuple):
    """Describes a middleware, with those that it chains."""

    name: str
    owner: str
    at: At
    effects: Effects
    unsupported: str


def definitions_of(translation: Translation, services: Mapping[str, Labelled]) -> Iterator[Definition]:
    """Yields the HTTP middlewares that the labels define. It reports nothing: `routers_of` does, for those in use."""
    quiet = Translation(translation.file)
    labels = _Labels(quiet)
    for owner, service in services.items():
        labels.add(owner, service)
    defined = labels.defined["http.middlewares"]
    for name, settings in defined.items():
        at, known = next(iter(settings.values()))[1], len(quiet.problems)
        effects = effects_of(quiet, name, at, defined)
        why = next(
            (problem.message.removesuffix(f": {UNPROTECTED}") for problem in quiet.problems[known:]), effects.obstacle
        )
        unsupported = why and f"a setting that cannot be honoured ({why})"
        yield Definition(name, labels.owners["http.middlewares", name], at, effects, unsupported)


def routers_of(
    translation: Translation, services: Mapping[str, Labelled], inherited: Collection[str] = ()
) -> Iterator[Router]:
    """Yields the routers that the labels define, with their destinations. `inherited` are the entry points'
    middlewares."""
    labels = _Labels(translation)
    for owner, service in services.items():
        labels.add(owner, service)
    for layer in ("http", "tcp"):
        for name, settings in labels.defined[f"{layer}.routers"].items():
            known = services[labels.owners[f"{layer}.routers", name]].schemes.get(name)
            if why := _why_not_served(layer, texts_of(settings), known):
                translation.warn(
                    next(iter(settings.values()))[1],
                    "",
                    f"{title(name)} is not served: {why}",
                    "correct the router, or remove its labels",
                )
                continue
            router = _router(translation, name, settings, labels.defined[f"{layer}.middlewares"])
            router.owner = labels.owners[f"{layer}.routers", name]
            router.definers = tuple(labels.owners[f"{layer}.middlewares", used] for used in router.effects.names)
            if schemes := services[router.owner].schemes.get(name):
                router.plain, router.secure = HTTP in schemes and not router.tls, HTTPS in schemes or router.tls
            if layer == "tcp" and router.effects.has("use"):
                what = f"a TCP middleware is not defined in these labels: {UNPROTECTED}"
                translation.report(router.at, "", what, "define it with labels in this project, or remove it")
            if not router.only_redirects:
                _connect(labels, router, f"{layer}.services", own_name(texts_of(settings).get("service", "")), services)
            if layer == "tcp":
                router.protocol = PASSTHROUGH
            yield router
    _warn_of_unused_guards(labels, inherited)


def _warn_of_unused_guards(labels: _Labels, inherited: Collection[str]) -> None:
    """Warns of protecting middlewares that no router names. Traefik ignores them too, but some platforms attach the
    middlewares of a service to its routers."""
    middlewares, routers = labels.defined["http.middlewares"], labels.defined["http.routers"]
    lists = (
        texts_of(labelled)
        for labelled in (*(entry for entry in routers.values() if "rule" in entry), *middlewares.values())
    )
    used = {
        own_name(name)
        for texts in lists
        for name in listed(texts.get("middlewares") or texts.get("chain.middlewares", ""))
    }
    served = {
        labels.owners["http.routers", name]: name
        for name, settings in routers.items()
        if not _why_not_served("http", texts_of(settings))
    }
    for name, settings in middlewares.items():
        guard = next((at for key, (_, at) in settings.items() if key.startswith(_GUARDS)), None)
        if (
            guard is not None
            and name not in {*used, *inherited}
            and (router := served.get(labels.owners["http.middlewares", name]))
        ):
            what = f"the middleware {name[:60]!r} protects no route, because no router with a rule names it"
            labels.translation.warn(guard, "", what, f"add it to traefik.http.routers.{router[:60]}.middlewares")


def _why_not_served(layer: str, texts: Mapping[str, str], schemes: Collection[str] | None = None) -> str:
    """Returns why the ingress cannot serve the Traefik router, or "" if it can."""
    if "rule" not in texts:
        return "it has no rule"
    if (service := texts.get("service", "").lower()).endswith("@internal") and service != "noop@internal":
        return "it routes to Traefik itself"
    if layer == "tcp":
        named = listed(texts.get("entrypoints", ""))
        is_https = not named or HTTPS in (schemes or map(entry_point, named))
        if not is_https or texts.get("tls.passthrough", "").lower() != "true" or "`*`" in texts["rule"]:
            return f"a TCP router can only pass on TLS from the HTTPS port, by name; {_PUBLISH}"
    return ""


def _router(translation: Translation, name: str, settings: Settings, middlewares: Mapping[str, Settings]) -> Router:
    """Builds a router from its Traefik settings and middlewares, and reports what is unsupported."""
    (rule, at), texts = settings["rule"], texts_of(settings)
    for key, (value, place) in settings.items():
        if not _ROUTER_KEYS.fullmatch(key) and (key, value) != ("tls.options", "default"):
            # TLS options can demand client certificates.
            translation.report(place, "", f"{key[:80]}: {UNPROTECTED}", PROTECT)
    entries = {point: entry_point(point) for point in listed(texts.get("entrypoints", ""))}
    effects = effects_of(translation, *settings.get("middlewares", ("", at)), middlewares)
    effects.options["timeout"] = LONG_TIMEOUT
    tls = texts.get("tls", "false").lower() != "false" or any(key.startswith("tls.") for key in texts)
    priority = (int(texts["priority"]) if re.fullmatch("-?[0-9]{1,19}", texts.get("priority", "")) else 0) or len(rule)
    plain = not tls and (not any(entries.values()) or "http" in entries.values())
    router = Router(name, at, effects, priority, plain, tls or "https" in entries.values(), obstacle=effects.obstacle)
    router.entry_points, router.tls = tuple(point.lower() for point in entries), tls
    if wildcard := next((key for key, value in texts.items() if key.startswith("tls.domains") and "*" in value), ""):
        what = "each host of the rule gets its own certificate, and only a wildcard host a wildcard certificate"
        translation.warn(settings[wildcard][1], "", what, "for the DNS challenge, list the domain in acme.dns_domains")
    try:
        router.matches = parse_rule(rule)
    except BadRule as error:
        if router.only_redirects:
            router.matches = [Match()]
        else:
            translation.report(at, "", str(error), "write it like Host(`example.org`) && PathPrefix(`/api`)")
    return router


def _connect(labels: _Labels, router: Router, section: str, wanted: str, services: Mapping[str, Labelled]) -> None:
    """Sets the router's destination from its Traefik service: the Compose service, port and protocol."""
    if wanted == "noop@internal":
        if not router.effects.has("redirect"):
            router.effects = replace(denial(), redirects=router.effects.redirects)
        return
    candidates = [wanted] if wanted else labels.of_owner[section, router.owner]
    if len(candidates) > 1 or (wanted and wanted not in labels.defined[section]):
        router.obstacle = "it does not name one service that these labels define"
        return
    router.service = labels.owners[section, candidates[0]] if candidates else router.owner
    router.port = min(services[router.service].ports, default=FROM_IMAGE)
    left = dict(labels.defined[section][candidates[0]]) if candidates else {}
    labels.translation.count(router.at, values=len(left))
    try:
        _load_balancer(router, left)
    except Refused as error:
        labels.translation.report(router.at, "", *error.args)
    for key, (value, at) in left.items():
        if not key.startswith("loadbalancer.") or key.endswith(".server.url") or ".proxyprotocol" in key:
            router.obstacle = f"the service's {key[:60]} is not supported"
        elif (key, value.lower()) != ("loadbalancer.passhostheader", "true"):
            labels.translation.warn(at, "", f"ignored: the routes are served without {key[:80]}", REMOVE_UNLESS_NEEDED)


def _load_balancer(router: Router, left: Settings) -> None:
    """Applies a Traefik service's port, scheme and sticky cookie to the router."""
    server, cookie = Options(left, "loadbalancer.server"), Options(left, "loadbalancer.sticky.cookie")
    if "loadbalancer.server.port" in left:
        router.set_port(server.text("port"))
    router.protocol = server.text("scheme").lower() or HTTP
    if router.protocol not in (HTTP, H2C, HTTPS):
        router.obstacle = f"the proxy speaks http, https and h2c to replicas, not {router.protocol[:20]}"
    elif router.protocol == HTTPS:
        # Traefik connects to the container's address, which no certificate names, so its users turn the check off.
        router.effects.options["backendTls"] = {"insecureSkipVerify": True}
    switches = [cookie.is_on(""), Options(left, "loadbalancer").is_on("sticky")]
    if any(switches) or any(key.startswith(cookie.prefix) for key in left):
        router.effects.options["stickyCookie"] = stated(
            name=cookie.text("name"),
            secure=cookie.is_on("secure"),
            httpOnly=cookie.is_on("httponly"),
            sameSite=cookie.text("samesite").lower(),
            maxAge=seconds(cookie.text("maxage")),
        )
