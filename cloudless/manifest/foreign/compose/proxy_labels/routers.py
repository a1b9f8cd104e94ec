"""Defines the router that every proxy's labels are read into: some requests, their treatment and destination."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.route_effects import PRIVATE, Effects, asks_privacy
from cloudless.manifest.foreign.route_matches import Match
from cloudless.resources.ingress.model import HTTP
from cloudless.resources.ingress.proxy import TRAEFIK

Settings: TypeAlias = dict[str, tuple[str, At]]  # labels or variables

FILE_PROVIDER: Final = "@file"  # stands for a service whose labels are the middlewares in Traefik's files
FROM_IMAGE: Final = 0  # as a port: the one that the image exposes


@dataclass(frozen=True, slots=True)
class Labelled:
    """Describes a Compose service. `ports` are the TCP ports that it lists, and `names` its DNS names."""

    labels: Settings
    ports: tuple[int, ...]
    environment: Settings = field(default_factory=dict, repr=False)
    names: frozenset[str] = frozenset()
    is_guest: bool = False  # it runs in the replica of another service
    is_published: bool = False
    is_replaced: bool = False  # a proxy that does not run, but whose labels count
    networks: tuple[str, ...] = ()  # by their names in Docker
    schemes: Mapping[str, frozenset[str]] = field(default_factory=dict)  # by router, if the project has the proxy

    @property
    def is_private(self) -> bool:
        return PRIVATE in self.labels and asks_privacy(self.labels[PRIVATE][0])


@dataclass(slots=True)
class Router:
    name: str
    at: At
    effects: Effects
    priority: int
    plain: bool  # it serves HTTP
    secure: bool  # it serves HTTPS
    matches: list[Match] = field(default_factory=list)
    service: str = ""  # the Compose service; empty if it only redirects
    port: int = FROM_IMAGE
    protocol: str = HTTP
    obstacle: str = ""
    owner: str = ""  # the Compose service whose labels state it
    issuer: str = ""
    program: str = TRAEFIK
    entry_points: tuple[str, ...] = ()
    tls: bool = False  # its own labels ask for TLS
    definers: tuple[str, ...] = ()  # the Compose services whose labels define its middlewares

    @property
    def only_redirects(self) -> bool:
        return self.effects.redirects and not self.secure

    @property
    def outcome(self) -> object:
        return self.service, self.port, self.protocol, self.effects.users, self.effects.steps, self.effects.options

    def set_port(self, text: str) -> None:
        """Sets the router's port from text, or records an obstacle if it is not a valid port."""
        if re.fullmatch("[0-9]{1,5}", text) and 0 < int(text) < 1 << 16:
            self.port = int(text)
        else:
            self.obstacle = f"its port is not known: {text[:20]!r} is not a number from 1 to 65535"


def texts_of(settings: Settings) -> dict[str, str]:
    """Returns the settings' values by key, without their positions."""
    return {key: value for key, (value, _) in settings.items()}


def title(name: str) -> str:
    """Returns "the router NAME" for messages, unquoted: a quoted name would be replaced by a label with a variable."""
    return f"the router {repr(name[:60])[1:-1]}"
