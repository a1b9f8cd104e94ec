"""Defines the records of private access, and the syntax of WireGuard's keys and endpoints."""

from __future__ import annotations

import re
from typing import Annotated, Final

from cloudless.core.model import CredentialUse
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.syntax.host_names import is_host_name, parse_address

GATEWAY_LABEL: Final = "access.cloudless.io/gateway"
ALL_NAMESPACES: Final = "*"
APPS_FEATURE: Final = "containerd.access-apps"
NODE_NOT_READY: Final = "the node is not ready"  # a problem of a gateway
MTU: Final = 1280  # fits mobile networks and other tunnels

# 32 bytes have one base64 form only if the last character's two spare bits are zero.
_KEY: Final = re.compile(r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")
_ZERO_KEY: Final = "A" * 43 + "="
_ENDPOINT: Final = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([a-zA-Z0-9.-]{1,253})):([1-9][0-9]{0,4})")


@quick_frozen
class AccessDevice:
    name: str = ""
    owner: str = ""  # an actor: user/NAME, or an external identity
    public_key: str = ""
    address: str = ""
    namespaces: tuple[str, ...] = ()  # an upper limit; the owner's roles also apply
    token_id: str = ""  # the API token with which it ends; empty: none
    created_at_ms: int = 0
    expires_at_ms: int = 0  # 0: never
    last_handshake_ms: int = 0
    revision: int = 0
    apps: Annotated[tuple[str, ...], Since(18)] = ()  # NAMESPACE/APP, beside `namespaces`
    added_by: Annotated[str, Since(18)] = ""  # the administrator whose roles apply instead of the owner's
    made_with: Annotated[tuple[CredentialUse, ...], Since(18)] = ()

    def is_expired(self, now_ms: int) -> bool:
        return 0 < self.expires_at_ms <= now_ms


@quick_frozen
class AccessGateway:
    node_id: str = ""
    public_key: str = ""
    endpoint: str = ""
    implementation: str = ""
    problem: str = ""  # empty: it serves
    enrolled_at_ms: int = 0  # tells it from a later node of the same name
    revision: int = 0


def is_key(text: str) -> bool:
    """Returns whether the text is a WireGuard key in base64 other than the all-zero key."""
    return _KEY.fullmatch(text) is not None and text != _ZERO_KEY


def is_endpoint(text: str) -> bool:
    """Returns whether the text is HOST:PORT, with an IPv6 address in brackets."""
    found = _ENDPOINT.fullmatch(text)
    if found is None or int(found[3]) >= 2**16:
        return False
    host = found[1] or found[2]
    return parse_address(host) is not None or is_host_name(host.lower())
