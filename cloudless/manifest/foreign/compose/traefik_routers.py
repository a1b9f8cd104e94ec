"""Reads the Traefik routers in the labels of a Compose project. Their names are project-wide."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.traefik_middlewares import Effects, Settings, effects_of, listed, own_name
from cloudless.manifest.foreign.ingress_annotations import PROTECT, UNPROTECTED
from cloudless.manifest.foreign.reading import Translation
from cloudless.manifest.foreign.traefik_rules import BadRule, Match, entry_point, parse_rule
from cloudless.resources.ingress.hosts import is_private
from cloudless.resources.ingress.validation import host_problem, path_problem

_LABEL: Final = re.compile(r"traefik\.http\.(routers|services|middlewares)\.([^.]+)\.(.+)")
_ROUTER_KEYS: Final = re.compile(
    r"rule|rulesyntax|entrypoints|middlewares|service|priority|tls|tls\.(certresolver|domains.*)|observability\..*"
)
_PORT: Final = "loadbalancer.server.port"
_SCHEME: Final = "loadbalancer.server.scheme"


@dataclass(frozen=True, slots=True)
class Labelled:
    """A Compose service. `ports` are the TCP ports that it lists."""

    labels: Settings
    ports: tuple[int, ...]


@dataclass(slots=True)
class Router:
    name: str
    at: At
    effects: Effects
    priority: int
    plain: bool  # it serves HTTP
    secure: bool  # it serves HTTPS
    matches: list[Match] = field(default_factory=list)
    service: str = ""  # the Compose service
    port: int = 0
    protocol: str = ""
    obstacle: str = ""

    @property
    def only_redirects(self) -> bool:
        return self.effects.redirects and not self.secure


def routers_of(translation: Translation, services: Mapping[str, Labelled]) -> Iterator[Router]:
    defined: dict[str, dict[str, Settings]] = {"routers": {}, "services": {}, "middlewares": {}}
    owners: dict[tuple[str, str], str] = {}
    for owner, service in services.items():
        labels = {key.lower(): value for key, value in service.labels.items() if key.lower().startswith("traefik.")}
        if labels.get("traefik.enable", ("true",))[0].lower() in ("false", "0", "f"):
            continue
        own: dict[tuple[str, str], Settings] = {}
        for key, (value, at) in labels.items():
            if found := _LABEL.fullmatch(key):
                own.setdefault((found[1], found[2]), {})[found[3]] = value.strip(), at
            elif key.startswith("traefik.http."):
                translation.report(at, "", f"unknown label: {UNPROTECTED}", "check its spelling")
            elif key.endswith(".rule"):
                translation.warn(at, "", "ignored: only the HTTP routers of Traefik 2 and 3 are served")
        for (section, name), settings in own.items():
            first = defined[section].setdefault(name, settings)
            is_same = section == "middlewares" and _texts(first) == _texts(settings)
            if owners.setdefault((section, name), owner) != owner and not is_same:
                what = f"the name {name[:60]!r} is also defined by {owners[section, name][:60]}"
                translation.report(next(iter(settings.values()))[1], "", what, "rename one of them")
    backends: dict[str, list[str]] = {}
    for name in defined["services"]:
        backends.setdefault(owners["services", name], []).append(name)
    for name, settings in defined["routers"].items():
        owner = owners["routers", name]
        wanted = own_name(settings["service"][0]) if "service" in settings else ""
        if "rule" not in settings or (wanted.endswith("@internal") and wanted != "noop@internal"):
            why = "it routes to Traefik itself" if "rule" in settings else "it has no rule"
            translation.warn(next(iter(settings.values()))[1], "", f"the router {name[:60]!r} is not served: {why}")
            continue
        router = _router(translation, name, settings, defined["middlewares"])
        candidates = [wanted] if wanted else backends.get(owner, [])
        if len(candidates) > 1 or (wanted and wanted not in defined["services"]):
            router.obstacle = "it does not name one service that these labels define"
        elif not router.only_redirects:
            router.service = owners["services", candidates[0]] if candidates else owner
            stated = defined["services"][candidates[0]] if candidates else {}
            _backend(translation, router, stated, services[router.service].ports)
        yield router


def _texts(settings: Settings) -> dict[str, str]:
    return {key: value for key, (value, _) in settings.items()}


def _router(translation: Translation, name: str, settings: Settings, middlewares: Mapping[str, Settings]) -> Router:
    (rule, at), texts = settings["rule"], _texts(settings)
    for key, (value, place) in settings.items():
        if not _ROUTER_KEYS.fullmatch(key) and (key, value) != ("tls.options", "default"):
            # TLS options can demand client certificates.
            translation.report(place, "", f"{key[:80]}: {UNPROTECTED}", PROTECT)
    entries = {each: entry_point(each) for each in listed(texts.get("entrypoints", ""))}
    if entries and not any(entries.values()):
        what = (
            f"the entry point {next(iter(entries))[:60]!r} may be private, but every ingress node would serve the route"
        )
        translation.report(settings["entrypoints"][1], "", what, "use web or websecure, with ipallowlist if necessary")
    effects = effects_of(translation, *settings.get("middlewares", ("", at)), middlewares)
    tls = texts.get("tls", "false").lower() != "false" or any(key.startswith("tls.") for key in texts)
    stated = texts.get("priority", "")
    priority = (int(stated) if re.fullmatch("-?[0-9]{1,18}", stated) else 0) or len(rule)
    plain = not tls and (not entries or "http" in entries.values())
    router = Router(name, at, effects, priority, plain, tls or "https" in entries.values(), obstacle=effects.obstacle)
    try:
        router.matches = parse_rule(rule)
    except BadRule as error:
        if router.only_redirects:
            router.matches = [Match()]
        else:
            translation.report(at, "", str(error), "match on hosts and paths, joined with && and ||")
    for match in router.matches:
        problem = (host_problem(match.name) if match.name is not None else None) or path_problem(match.path)
        has_certificate = match.host and (is_private(match.host) or not match.host.startswith("*."))
        if problem is not None:
            router.obstacle = problem[0]
        elif not has_certificate and (effects.redirects or not plain):
            router.obstacle = "HTTPS needs a certificate, which needs a host name"
    return router


def _backend(translation: Translation, router: Router, settings: Settings, ports: tuple[int, ...]) -> None:
    texts = _texts(settings)
    for key, (_, at) in settings.items():
        if not key.startswith("loadbalancer.") or key == "loadbalancer.server.url":
            router.obstacle = f"the service's {key[:60]} is not supported"
        elif key not in (_PORT, _SCHEME) and (key, texts[key]) != ("loadbalancer.passhostheader", "true"):
            translation.warn(at, "", f"ignored: the routes are served without {key[:80]}")
    port, scheme = texts.get(_PORT, str(min(ports, default=""))), texts.get(_SCHEME, "http").lower()
    if not (re.fullmatch("[0-9]{1,5}", port) and 0 < int(port) < 1 << 16):
        router.obstacle = f"its port is not known; set traefik.http.services.NAME.{_PORT}"
    elif scheme not in ("http", "h2c"):
        router.obstacle = f"the proxy speaks http and h2c to replicas, not {scheme[:20]}"
    else:
        router.port, router.protocol = int(port), scheme
