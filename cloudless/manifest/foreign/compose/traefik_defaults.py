"""Restates as labels what the configuration of a project's own Traefik adds to its routers."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.compose.proxies import Proxy
from cloudless.manifest.foreign.compose.route_labels import TRUSTED_PROXIES
from cloudless.manifest.foreign.compose.routers import Labelled, Settings, texts_of
from cloudless.manifest.foreign.compose.traefik_files import dynamic_settings, static_settings
from cloudless.manifest.foreign.reading import Translation
from cloudless.manifest.foreign.route_effects import PRIVATE, PROTECT, UNPROTECTED, listed
from cloudless.manifest.foreign.traefik_rules import entry_point

_OFF: Final = ("false", "0", "f")
_ENABLE: Final = "traefik.enable"
_RULE: Final = re.compile(r"(traefik\.(?:http|tcp)\.routers\.[^.]+)\.rule")
_ON_EVERY_ADDRESS: Final = re.compile(r"(?:0\.0\.0\.0|\[::\])?:([0-9]{1,5})(?:/tcp)?")
_ELSEWHERE: Final = (  # a part of a key, its subject, and what replaces it
    ("certificatesresolvers.", "certificate resolvers", "the coordinators' acme settings choose the CA and challenge"),
    (".forwardedheaders.", "trusted addresses", f"list them in the label {TRUSTED_PROXIES} of this service"),
    (".proxyprotocol.", "PROXY protocol settings", "set ingress.proxy_protocol_from on the agents"),
    (".defaultrule", "default rules", "give each service a router with a rule"),
    ("tls.certificates", "certificate files", "to keep them, write an Ingress with tls.secret"),
    (".routers.", "routers in files", "state them as labels"),
)


def configured(project: Project, proxy: Proxy, services: dict[str, Labelled]) -> dict[str, Labelled]:
    translation, static = project.translation, static_settings(project, proxy)
    dynamic = dynamic_settings(project, proxy, static)
    _check(translation, static | dynamic)
    entry_points = _EntryPoints(translation, proxy, static)
    must_enable = any(key.endswith(".exposedbydefault") and text.lower() in _OFF for key, (text, _) in static.items())
    found = {}
    for name, service in services.items():
        labels = {key.lower() if key.lower().startswith("traefik.") else key: v for key, v in service.labels.items()}
        if must_enable and _ENABLE not in labels:
            if rule := next(filter(_RULE.fullmatch, labels), ""):
                what = "not served, because Traefik's exposedByDefault is false"
                translation.warn(labels[rule][1], "", what, f"to serve it, add the label {_ENABLE}=true")
            labels[_ENABLE] = "false", proxy.source.at
        if labels.get(_ENABLE, ("",))[0].lower() not in _OFF:
            for router in [each[1] for each in map(_RULE.fullmatch, labels) if each]:
                entry_points.apply(router, labels, is_private=service.is_private)
        found[name] = replace(service, labels=labels)
    return found | {"@file": Labelled(_middlewares(translation, dynamic), (), is_replaced=True)}


def _check(translation: Translation, settings: Settings) -> None:
    for part, subject, remedy in _ELSEWHERE:
        if at := next((at for key, (_, at) in settings.items() if part in key), None):
            translation.warn(at, "", f"ignored: Traefik's {subject}", remedy)
    for key, (value, at) in settings.items():
        if key.endswith(".constraints") and value:
            remedy = f"remove them, and give the services that they exclude the label {_ENABLE}=false"
            translation.report(at, "", "Traefik's constraints are not evaluated", remedy)
        elif key.startswith("tls.options.default.clientauth"):
            translation.report(at, "", f"clientAuth: {UNPROTECTED}", PROTECT)
        elif key.startswith("http.routers.") and key.endswith(".middlewares"):
            router = key.removesuffix(".middlewares")  # it may guard a path of a host that labels route
            if settings.get(f"{router}.service", ("",))[0] != "api@internal":
                translation.report(at, "", f"{router[:80]}: {UNPROTECTED}", "state this router as labels, or remove it")


def _middlewares(translation: Translation, dynamic: Settings) -> Settings:
    labels: Settings = {}
    for key, (value, at) in dynamic.items():
        if found := re.fullmatch(r"(http\.middlewares\.[^.]+)\.(.+)", key):
            if "{{" in value:
                translation.report(at, "", f"{key[:80]} is a template", "write its value")
            chained = ",".join(each if "@" in each else f"{each}@file" for each in listed(value))
            labels[f"traefik.{found[1]}@file.{found[2]}"] = chained if found[2] == "chain.middlewares" else value, at
    return labels


class _EntryPoints:
    def __init__(self, translation: Translation, proxy: Proxy, static: Settings) -> None:
        self.translation = translation
        self.options: dict[str, dict[str, str]] = {}
        for key, value in texts_of(static).items():
            if found := re.fullmatch(r"entrypoints\.([^.]+)\.(.+)", key):
                self.options.setdefault(found[1], {})[found[2]] = value
        self.options = self.options or {"http": {"address": ":80"}}
        chosen = [name for name, own in self.options.items() if own.get("asdefault", "false").lower() not in _OFF]
        self.default = chosen or list(self.options)
        ports = {name: _ON_EVERY_ADDRESS.fullmatch(own.get("address", "")) for name, own in self.options.items()}
        self.public = {name for name, port in ports.items() if port and int(port[1]) in proxy.public_ports}

    def apply(self, router: str, labels: Settings, *, is_private: bool) -> None:
        """A router on several entry points gets the middlewares of all of them."""
        text, at = labels.get(f"{router}.entrypoints", ("", labels[f"{router}.rule"][1]))
        named = dict.fromkeys(listed(text.lower()) or self.default)
        self.translation.count(at, *(value for each in named for value in self.options.get(each, {}).values()))
        names = [each for each in named if each in self.options and not self._has(each, "http.redirections")]
        if not names:
            self.translation.warn(at, "", "not served: as in Traefik, its entry points only redirect or do not exist")
            for key in [each for each in labels if each.startswith(f"{router}.")]:
                del labels[key]
            return
        if not is_private:
            if not self.public.intersection(names):
                what = f"the entry point {names[0][:60]!r} is not published on all addresses, but the route would be"
                self.translation.report(at, "", what, f"publish it, or add the label {PRIVATE}=true")
            names = [each for each in names if each in self.public]
            names = [each for each in names if entry_point(each)] or names
        labels[f"{router}.entrypoints"] = ",".join(names), at
        if names and router.startswith("traefik.http."):
            self._inherit(router, labels, names)

    def _inherit(self, router: str, labels: Settings, names: list[str]) -> None:
        own, at = labels.get(f"{router}.middlewares", ("", labels[f"{router}.entrypoints"][1]))
        first = dict.fromkeys(each for name in names for each in listed(self.options[name].get("http.middlewares", "")))
        labels[f"{router}.middlewares"] = ",".join((*first, own)), at
        if all(self._has(name, "http.tls") for name in names):
            labels.setdefault(f"{router}.tls", ("true", at))
        for name in names:
            if (options := self.options[name].get("http.tls.options", "default")) != "default":
                labels.setdefault(f"{router}.tls.options", (options, at))

    def _has(self, name: str, section: str) -> bool:
        return any(key.startswith(section) and value.lower() not in _OFF for key, value in self.options[name].items())
