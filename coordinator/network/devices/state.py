"""Stores private devices, and the last report of each gateway.

A device's rights are computed from its owner's present roles, so it ends in the entry that revokes its owner. The next
addition deletes such records.
"""

import hashlib
from ipaddress import IPv4Network
from typing import Annotated, Final

from cloudless.coordinator.access.api_tokens import state as tokens
from cloudless.coordinator.access.core import accounts, lineage, rbac
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import Role, RoleBinding
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists, InvalidArgument, NotFound, ResourceExhausted
from cloudless.resources.access.model import ALL_NAMESPACES, AccessDevice, AccessGateway

SCHEMA: Final = 17
DEVICES_MAX: Final = 1000  # a table and a listing each fit in one message
DEVICES_PER_OWNER_MAX: Final = 50
ROLE: Final = Role.OPERATOR  # as for port-forward, which reaches the same ports
USER: Final = "user/"
_RESERVED: Final = 2  # the network's own address and the gateway's


@quick_frozen
class AddAccessDevice(Command):
    device: AccessDevice = AccessDevice()
    network: str = ""
    replace: Annotated[bool, Since(18)] = False


@quick_frozen
class RevokeAccessDevice(Command):
    owner: str = ""
    name: str = ""


@quick_frozen
class AccessHandshake:
    public_key: str = ""
    at_ms: int = 0


@quick_frozen
class ReportAccessGateway(Command):
    gateway: AccessGateway = AccessGateway()
    handshakes: tuple[AccessHandshake, ...] = ()  # the C codec takes only maps of text


def _id(*, owner: str, name: str) -> str:
    """Returns a device's record key, which is a hash because an external identity may contain any character."""
    return hashlib.sha256(f"{owner}\0{name}".encode()).hexdigest()[:32]


def _invariants(devices: Map[Key, AccessDevice], epoch: int) -> None:
    """Asserts that no two devices share an address or a public key."""
    assert len({device.address for device in devices.values()}) == len(devices), "two devices have one address"
    assert len({device.public_key for device in devices.values()}) == len(devices), "two devices have one key"


TABLE: Final = Table(
    kind="accessdevice",
    record=AccessDevice,
    field="access_devices",
    since=11,
    invariants=_invariants,
    metadata=lambda device: Metadata(_id(owner=device.owner, name=device.name), ""),
)
GATEWAYS: Final = Table(
    kind="accessgateway",
    record=AccessGateway,
    field="access_gateways",
    since=11,
    metadata=lambda gateway: Metadata(gateway.node_id, ""),
)
TABLES: Final = (GATEWAYS,)


def find(state: State, *, owner: str, name: str) -> AccessDevice | None:
    return state.table(AccessDevice).get(("", _id(owner=owner, name=name)))


def reaches(state: State, device: AccessDevice) -> tuple[str, ...] | None:
    """Returns the namespaces, and the apps as NAMESPACE/APP, that the device may use until it expires. Returns None if
    its owner, its token or the user who added it was revoked."""
    if device.token_id and tokens.find(state, device.token_id) is None:
        return None
    if not all(is_present(state, actor) for actor in (device.owner, device.added_by or device.owner)):
        return None
    if not (sponsor := device.added_by or device.owner).startswith(USER):
        return (*device.namespaces, *device.apps)  # the roles of an external identity are known only at its login
    held = state.users[sponsor.removeprefix(USER)].bindings
    common = rbac.limited((RoleBinding(ROLE, namespace) for namespace in device.namespaces), held)
    found = {binding.namespace for binding in common if binding.role is ROLE}
    apps = (app for app in device.apps if rbac.grants(held, ROLE, app.partition("/")[0]))
    return (ALL_NAMESPACES,) if ALL_NAMESPACES in found else (*sorted(found), *apps)


def is_present(state: State, actor: str) -> bool:
    """Returns whether a user or external identity exists and was not revoked or removed."""
    if not actor.startswith(USER):
        return not accounts.is_removed(state, actor)
    user = state.users.get(actor.removeprefix(USER))
    return user is not None and not user.revoked


def add_device(t: Transition, command: AddAccessDevice) -> ApplyResult:
    """Stores a device with a free or its existing address, after removing those without access."""
    for key, stored in sorted(t.state.table(AccessDevice).items()):
        if reaches(t.state, stored) is None:
            t.remove(TABLE, key)
    device = command.device
    for actor in (device.owner, device.added_by):
        if accounts.is_removed(t.state, actor):
            raise accounts.removed(actor)
    lineage.check_maker(t.state, device.made_with)
    before = find(t.state, owner=device.owner, name=device.name)
    if before is not None and before.public_key == device.public_key:
        device = replace(
            device,
            address=before.address,
            created_at_ms=before.created_at_ms,
            last_handshake_ms=before.last_handshake_ms,
        )
        changed = "updated"
    elif before is not None and not before.is_expired(t.now_ms) and not command.replace:
        raise AlreadyExists(
            f"{device.owner} already has a device named {device.name}",
            reason="AccessDeviceExists",
            remedy=f"choose another name, or first run `cloudlessctl access revoke {device.name}`",
        )
    else:
        others = [other for other in t.state.table(AccessDevice).values() if other is not before]
        _check_new(device, others)
        device = replace(device, address=_free_address(command, others), created_at_ms=t.now_ms)
        changed = "created"
    t.put(TABLE, device)
    _emit(t, changed, device, f"at {device.address}, for {', '.join((*device.namespaces, *device.apps))}")
    return t.accepted(changed)


def _check_new(device: AccessDevice, others: list[AccessDevice]) -> None:
    """Raises if another device has the same key, or a limit on the number of devices is reached."""
    if any(other.public_key == device.public_key for other in others):
        raise AlreadyExists(
            "another device has this public key", reason="AccessKeyInUse", remedy="make a new key with `wg genkey`"
        )
    if len(others) >= DEVICES_MAX or sum(other.owner == device.owner for other in others) >= DEVICES_PER_OWNER_MAX:
        raise ResourceExhausted(
            f"a user can have at most {DEVICES_PER_OWNER_MAX} devices, and the fabric {DEVICES_MAX}",
            reason="TooManyAccessDevices",
            remedy="revoke unused ones: `cloudlessctl access list`",
        )


def _free_address(command: AddAccessDevice, others: list[AccessDevice]) -> str:
    """Returns an unused address of the network. The search starts at the key's hash, so that a revoked device's address
    is not the next one to be used."""
    try:
        network = IPv4Network(command.network)
    except ValueError:
        raise InvalidArgument(f"{command.network[:40]!r} is not an IPv4 network", reason="BadNetwork") from None
    taken, size = {other.address for other in others}, network.num_addresses - _RESERVED - 1
    start = int.from_bytes(hashlib.sha256(command.device.public_key.encode()).digest()[:8], "big")
    for step in range(size):
        if (address := str(network[_RESERVED + (start + step) % size])) not in taken:
            return address
    raise ResourceExhausted(
        f"every address of {network} is taken", reason="NoAddress", remedy="widen network.devices of the coordinators"
    )


def revoke_device(t: Transition, command: RevokeAccessDevice) -> ApplyResult:
    device = find(t.state, owner=command.owner, name=command.name)
    if device is None:
        raise not_found()
    t.remove(TABLE, TABLE.key(device))
    _emit(t, "revoked", device, f"at {device.address}")
    return t.accepted("deleted")


def not_found() -> NotFound:
    return NotFound(
        "the user has no device of this name", reason="AccessDeviceNotFound", remedy="see `cloudlessctl access list`"
    )


def report_gateway(t: Transition, command: ReportAccessGateway) -> ApplyResult:
    """Stores a gateway's report and its devices' handshake times, and drops removed nodes' reports."""
    node_id = command.gateway.node_id
    if node_id not in t.state.nodes:
        raise NotFound(f"node {node_id} does not exist", reason="NodeNotFound")
    for key in sorted(key for key in t.state.table(AccessGateway) if key[1] not in t.state.nodes):
        t.remove(GATEWAYS, key)
    t.put(GATEWAYS, command.gateway)
    handshakes_ms = {handshake.public_key: handshake.at_ms for handshake in command.handshakes}
    for _, device in sorted(t.state.table(AccessDevice).items()):
        at_ms = min(handshakes_ms.get(device.public_key, 0), t.now_ms)
        if at_ms > device.last_handshake_ms:
            t.put(TABLE, replace(device, last_handshake_ms=at_ms))
            if not device.last_handshake_ms:
                _emit(t, "connected", device, f"for the first time, to {node_id}")
    return t.accepted("updated")


def _emit(t: Transition, word: str, device: AccessDevice, detail: str) -> None:
    t.emit(f"security.access_device_{word}", f"accessdevice/{device.name}", f"of {device.owner}, {detail}")


COMMANDS: Final = (
    CommandType(AddAccessDevice, add_device, since=SCHEMA),
    CommandType(RevokeAccessDevice, revoke_device, since=SCHEMA),
    CommandType(ReportAccessGateway, report_gateway, since=SCHEMA),
)
