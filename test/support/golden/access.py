"""The golden log of private access."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.network.devices.state import (
    AccessHandshake,
    AddAccessDevice,
    ReportAccessGateway,
    RevokeAccessDevice,
)
from cloudless.coordinator.network.ingress.state import PutIngress
from cloudless.core.model import JoinToken, Role, RoleBinding, User
from cloudless.core.spec import Metadata
from cloudless.resources.access.model import AccessDevice, AccessGateway
from cloudless.resources.ingress.model import IngressRule, IngressSpec


def commands() -> Iterator[tuple[str, c.Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    ann, bob = "user/ann", "oidc/bob@example.com"

    def add(owner: str, name: str, key: str, expires_at_ms: int = 0) -> tuple[str, c.Command]:
        device = AccessDevice(name, owner, key, namespaces=("photos",), expires_at_ms=expires_at_ms)
        return owner, AddAccessDevice(device, "10.193.0.0/20")

    yield ann, c.PutUser(User("ann", (RoleBinding(Role.OPERATOR, "photos"),)))
    yield ann, c.CreateToken(JoinToken(id="join", node_pattern="*", max_uses=1, expires_at_ms=2**60))
    yield "node/pi", c.EnrollNode("join", "pi", "key")
    yield add(ann, "phone", "key-1")
    yield add(ann, "phone", "key-2")  # rejected: the name is taken
    yield add(bob, "phone", "key-1")  # rejected: the key is taken
    yield add(bob, "phone", "key-2", 1)
    yield add(bob, "phone", "key-3")  # replaces the expired one
    yield add(bob, "phone", "key-3", 2**50)
    yield (
        "node/pi",
        ReportAccessGateway(
            AccessGateway("pi", "key-g", "192.0.2.1:51820", "kernel"), (AccessHandshake("key-1", 2**60),)
        ),
    )
    yield ann, c.RevokeUser("ann")
    yield add(bob, "laptop", "key-1")  # deletes ann's
    yield bob, RevokeAccessDevice(bob, "phone")
    rule = IngressRule(host="photos.test", service="web")
    yield bob, PutIngress(Metadata("web", "photos"), IngressSpec(rules=(rule,), private=True))
    yield bob, AddAccessDevice(AccessDevice("tablet", bob, "key-4", "", (), "t1"), "10.193.0.0/20")
    yield "node/pi", ReportAccessGateway(AccessGateway("pi", problem="wg is not installed", enrolled_at_ms=1))
