"""Who may add and manage devices. A device is a credential, so it gets no more than the one that adds it. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cloudless.api.v1.access_pb2 import AddAccessDeviceRequest
from cloudless.coordinator.access.api_tokens import state as tokens
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.devices.state import ROLE, USER, find, reaches
from cloudless.coordinator.rpc.call import Principal
from cloudless.core.model import Role
from cloudless.errors import PermissionDenied
from cloudless.resources.access.model import ALL_NAMESPACES, AccessDevice

# An identity provider does not report that it removed a user, so the user has to log in again to keep a device.
LOGIN_TTL_MS_MAX: Final = 30 * 24 * 3_600_000


def granted(state: State, caller: Principal, request: AddAccessDeviceRequest, *, now_ms: int) -> AccessDevice:
    """The requested device, within the caller's roles and lifetime. Raises PermissionDenied."""
    ends_ms, token_id = [now_ms + request.ttl_ms] if request.ttl_ms else [], ""
    if caller.token_id:
        token = tokens.find(state, caller.token_id)
        if token is None:
            raise PermissionDenied("only a user can have devices", reason="NotAUser", remedy="log in as a user")
        token_id = token.id if token.owner.startswith(USER) else ""
        ends_ms.append(token.expires_at_ms if token_id else now_ms + LOGIN_TTL_MS_MAX)
    before = find(state, owner=caller.actor, name=request.name)
    if before is not None and reaches(state, before) is not None and not manages(caller, before):
        raise PermissionDenied(
            f"device {request.name} was not added with this token", reason="NotOwner", remedy="choose another name"
        )
    return AccessDevice(
        name=request.name,
        owner=caller.actor,
        public_key=request.public_key,
        namespaces=_namespaces(caller, request.namespaces),
        token_id=token_id,
        expires_at_ms=min(ends_ms, default=0),
    )


def _namespaces(caller: Principal, asked: Sequence[str]) -> tuple[str, ...]:
    held = {each.namespace for each in caller.bindings if caller.may(ROLE, each.namespace)}
    missing = [each for each in asked if not caller.may(ROLE, each)]
    if missing or not held:
        raise PermissionDenied(
            f"a device needs role {ROLE}, which {caller.actor} lacks in {', '.join(missing) or 'any namespace'}",
            reason="RoleNotHeld",
            remedy="`cloudlessctl auth whoami` shows your roles",
        )
    if not asked and (not caller.token_id or ALL_NAMESPACES in held):
        return (ALL_NAMESPACES,)
    return tuple(sorted(set(asked) or held))


def manages(caller: Principal, device: AccessDevice) -> bool:
    if caller.may(Role.ADMIN, ALL_NAMESPACES):
        return True
    by_api_token = bool(caller.token_id) and caller.actor.startswith(USER)
    return device.token_id == caller.token_id if by_api_token else device.owner == caller.actor


def sees_gateways(caller: Principal) -> bool:
    return caller.may_anywhere(ROLE) or caller.may(Role.VIEWER, ALL_NAMESPACES)
