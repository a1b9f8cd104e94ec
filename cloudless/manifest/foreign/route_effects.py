"""Describes what another proxy does with the requests of a route, as fields of a native Ingress manifest."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from itertools import dropwhile
from typing import Any, Final

from cloudless.exposure.networks import common, spans
from cloudless.resources.ingress import passwords
from cloudless.resources.ingress.options import ADDRESSES, CREDENTIALS
from cloudless.resources.ingress.proxy import PRIVATE_LABEL

UNPROTECTED: Final = "it may protect the routes, and cannot be honoured"
PROTECT: Final = "remove it, and use a login, forward or basic authentication, or an allow list"
LONG_TIMEOUT: Final = "24h"  # for a proxy without one: the longest that coordinators of every release accept
PRIVATE: Final = PRIVATE_LABEL  # a label or an annotation
MISSPELT_PRIVATE: Final = ("this key is unknown, so the routes would be public", f"write {PRIVATE}")
_DEVICE_NETWORK: Final = "10.193.0.0/20"  # the default of network.devices
NO_DEVICES: Final = (
    f"only private devices whose address is in the allow list get in; by default they are in {_DEVICE_NETWORK}",
    f"add their network to the list; to admit the list's networks instead, remove {PRIVATE}",
)
NGINX_BODY_BYTES: Final = 2**20  # the default of client_max_body_size
_EVERYONE: Final = ("0.0.0.0/0", "::/0")
_PROTECTIONS: Final = ("allowFrom", "denyFrom", "basicAuth", "forwardAuth", "login", "private")


class Refused(ValueError):
    """Signals a setting that cannot be converted. The arguments are a message and a remedy."""


@dataclass(slots=True)
class Effects:
    redirects: bool = False  # from HTTP to HTTPS
    users: str = ""  # an htpasswd file
    realm: str = ""
    users_from: str = ""  # the middleware that lists them
    steps: list[dict[str, Any]] = field(default_factory=list)  # spec.middlewares
    options: dict[str, Any] = field(default_factory=dict)  # other fields of the spec
    obstacle: str = ""  # why the routes would not work
    names: tuple[str, ...] = ()  # of the middlewares that these come from

    @property
    def protects(self) -> bool:
        return bool(self.users) or any(key in self.options for key in _PROTECTIONS)

    @property
    def may_protect(self) -> bool:
        """Returns whether the route is protected, or uses a middleware of another project that may protect it."""
        return self.protects or self.has("use")

    def has(self, kind: str) -> bool:
        return any(kind in step for step in self.steps)

    def copy(self) -> Effects:
        return replace(self, steps=list(self.steps), options=dict(self.options))

    def add(self, kind: str, **fields: object) -> None:
        self.steps.append({kind: stated(**fields)})

    def set_headers(self, kind: str, values: Mapping[str, str], *, https_only: bool = False) -> None:
        """Adds a step that sets these headers, and removes those with an empty value."""
        if values:
            removed = [name for name, value in values.items() if not value]
            kept = {name: re.sub(r"[\r\n]", " ", value) for name, value in values.items() if value}
            self.add(kind, remove=removed, set=kept, httpsOnly=https_only)

    def check(self, what: str) -> None:
        """Adds a step for this check after the steps so far, unless there is one already."""
        if {"check": what} not in self.steps:
            self.steps.append({"check": what})

    def ask_password(self, lines: Iterable[str], realm: str) -> None:
        """Requires basic authentication with these htpasswd lines. Raises Refused if they are invalid or a second
        list."""
        users = "".join(f"{line}\n" for line in lines)
        if self.users not in ("", users):
            raise Refused("the route asks for a password twice", "keep one list of users")
        try:
            passwords.parse_htpasswd(users.encode(errors="replace"))
        except passwords.BadUsers as error:
            remedy = "use a hash from `htpasswd -nB NAME`, with each $ as $$"
            raise Refused(f"the users are not valid: {error}", remedy) from None
        self.users, self.realm = users, realm_of(realm)
        self.check(CREDENTIALS)

    def ask_checker(self, **fields: object) -> None:
        """Requires forward authentication with these fields. Raises Refused if the route has a different one."""
        if self.options.setdefault("forwardAuth", stated(**fields)) != stated(**fields):
            raise Refused("the route has forward authentication twice", "keep one of the two")
        self.check(CREDENTIALS)

    def allow_only(self, networks: tuple[str, ...]) -> None:
        """Intersects the route's allow list with these networks, because a client must pass every list."""
        if not networks:
            raise Refused("the allow list is empty", "list addresses or networks")
        earlier = self.options.get("allowFrom", networks)
        if not all(spans((network,)) for network in (*earlier, *networks)):
            self.options["allowFrom"] = tuple(dict.fromkeys((*earlier, *networks)))  # validation names the wrong one
        elif both := common(tuple(earlier), networks):
            self.options["allowFrom"] = both
        else:
            self.options["denyFrom"] = _EVERYONE
        self.check(ADDRESSES)

    def limit_devices(self) -> None:
        """Moves `allowFrom` to `devicesFrom` on a private route, so that a client must pass both checks. A manifest's
        `private` would admit the networks of `allowFrom` too."""
        if self.options.get("private") and "allowFrom" in self.options:
            self.options["devicesFrom"] = self.options.pop("allowFrom")

    def limit_body(self, size_bytes: int) -> None:
        """Lowers the maximum body size to this size, and ignores 0."""
        if size_bytes:
            self.options["maxBodySize"] = min(self.options.get("maxBodySize", size_bytes), size_bytes)

    def middlewares(self) -> list[dict[str, Any]]:
        """Returns the steps without the leading checks, which are at their default place."""
        return list(dropwhile(lambda step: "check" in step, self.steps))


def lacks_devices(effects: Effects) -> bool:
    """Returns whether the route's device allow list excludes the default network of private devices."""
    allowed = tuple(effects.options.get("devicesFrom", ()))
    return bool(allowed) and not common(allowed, (_DEVICE_NETWORK,))


def denial() -> Effects:
    """Returns effects that answer 403. A rule without a service needs a redirect, which no request reaches."""
    return Effects(steps=[{"redirect": {"to": "/"}}], options={"denyFrom": _EVERYONE})


def stated(**fields: object) -> dict[str, object]:
    """Returns the fields that are not empty, zero or false."""
    return {key: value for key, value in fields.items() if value}


def listed(text: str) -> tuple[str, ...]:
    """Splits a comma-separated list into its stripped, non-empty items."""
    return tuple(item.strip() for item in text.split(",") if item.strip())


def asks_privacy(value: str) -> bool:
    """Returns whether a value of PRIVATE is anything but "false", so that a misspelt one does not publish a route."""
    return value.strip().lower() != "false"


def misspells_private(key: str) -> bool:
    """Returns whether the key closely resembles the key for private routes without being it."""
    return key != PRIVATE and bool(difflib.get_close_matches(PRIVATE, [key.lower()], cutoff=0.85))


def realm_of(text: str) -> str:
    """Returns the text as a realm: at most 128 printable ASCII characters, without double quotes or backslashes."""
    return re.sub(r"[^ !#-\[\]-~]", "", text)[:128]


def number(text: str, default: int = 0) -> int:
    """Parses an integer, returns the default for empty text, and raises Refused for anything else."""
    if text and not re.fullmatch("-?[0-9]{1,18}", text):
        raise Refused(f"{text[:40]!r} is not a number", "write digits only")
    return int(text) if text else default


def seconds(text: str) -> str:
    """Converts a number of seconds to a duration; empty unless it is positive."""
    return f"{number(text)}s" if number(text) > 0 else ""
