"""Applies Cloudless's own labels to the routes of a Compose service, whichever proxy's labels state those routes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.manifest.foreign.compose.proxy_labels.routers import Labelled, Router
from cloudless.manifest.foreign.reading import Translation
from cloudless.manifest.foreign.route_effects import (
    MISSPELT_PRIVATE,
    NO_DEVICES,
    PRIVATE,
    lacks_devices,
    listed,
    misspells_private,
)
from cloudless.resources.ingress import monitors

_PREFIX: Final = "cloudless.dev/"
_LOGIN: Final = {f"{_PREFIX}login-users": "users", f"{_PREFIX}login-groups": "groups"}
_LIMITS: Final = {f"{_PREFIX}timeout": "timeout", f"{_PREFIX}max-body-size": "maxBodySize"}
TRUSTED_PROXIES: Final = f"{_PREFIX}trusted-proxies"
_LISTS: Final = {f"{_PREFIX}share-hosts-with": "shareHostsWith", TRUSTED_PROXIES: "trustedProxies"}


def apply(router: Router, services: Mapping[str, Labelled]) -> None:
    """Applies Cloudless's labels to a router. Those of its destination override those of the service that states it."""
    options = router.effects.options
    for service in (services[name] for name in (router.owner, router.service) if name):
        labels = service.labels
        if service.is_private:
            options["private"] = True
        if login := {field: listed(labels[key][0]) for key, field in _LOGIN.items() if key in labels}:
            options["login"] = login
        if monitors.LABEL in labels:
            options["monitors"] = monitors.from_label(labels[monitors.LABEL][0])
        options |= {field: labels[key][0] for key, field in _LIMITS.items() if key in labels}
        options |= {field: labels[key][0].replace(",", " ").split() for key, field in _LISTS.items() if key in labels}
    router.effects.limit_devices()


def _check_privacy(translation: Translation, service: Labelled) -> None:
    """Reports a misspelt privacy label, and warns if a private service publishes ports."""
    for key in filter(misspells_private, service.labels):
        translation.report(service.labels[key][1], "", *MISSPELT_PRIVATE)
    if service.is_private and service.is_published and not service.is_replaced:
        what = "the service's published ports are not private"
        translation.warn(service.labels[PRIVATE][1], "", what, "replace ports with expose")


def _check_devices(translation: Translation, routers: list[Router]) -> None:
    """Warns about each router that is private but admits no device."""
    for router in (found for found in routers if lacks_devices(found.effects)):
        translation.warn(router.at, "", *NO_DEVICES)


def check(translation: Translation, services: Mapping[str, Labelled], routers: list[Router]) -> None:
    """Reports the labels for logins, privacy and devices that would protect nothing."""
    _check_devices(translation, routers)
    routed = {name for router in routers for name in (router.owner, router.service)}
    for name, service in services.items():
        _check_privacy(translation, service)
        for key, (value, at) in service.labels.items():
            if not (key.lower().startswith("cloudless") and "login" in key.lower()):
                continue
            if key not in _LOGIN or not listed(value):
                translation.report(at, "", "this label names nobody", f"set {' or '.join(_LOGIN)}")
            elif name not in routed:
                remedy = "give it one with Traefik's or Caddy's labels, or with VIRTUAL_HOST"
                translation.report(at, "", "a login protects only routes, and the service has none", remedy)
            elif service.is_published:
                translation.warn(at, "", "the service's published ports need no login", "replace ports with expose")
