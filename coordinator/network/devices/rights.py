"""Decides who may add and manage devices. A device is a credential, so it gets no more than its creator has. Pure."""

from collections.abc import Sequence
from typing import Final

from cloudless.api.v1.access_pb2 import AddAccessDeviceRequest
from cloudless.coordinator.access.api_tokens import state as tokens
from cloudless.coordinator.access.core.accounts import PROVIDED
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.devices.state import ROLE, USER, find, is_present, reaches
from cloudless.coordinator.rpc.call import Principal
from cloudless.core.model import Role
from cloudless.errors import InvalidArgument, NotFound, PermissionDenied
from cloudless.resources.access.model import ALL_NAMESPACES, AccessDevice
from cloudless.resources.app.model import App

# An identity provider does not report that it removed a user, so the user has to log in again to keep a device.
LOGIN_TTL_MS_MAX: Final = 30 * 24 * 3_600_000


def granted(state: State, caller: Principal, request: AddAccessDeviceRequest, *, now_ms: int) -> AccessDevice:
    """Returns the requested device, limited to the caller's roles and lifetime. Raises PermissionDenied, NotFound or
    InvalidArgument."""
    ends_ms, token_id = [now_ms + request.ttl_ms] if request.ttl_ms else [], ""
    if not caller.in_person:
        token = tokens.find(state, caller.token_id)
        if token is None:
            raise PermissionDenied("only a user can have devices", reason="NotAUser", remedy="log in as a user")
        token_id = token.id if token.owner.startswith(USER) else ""
        ends_ms.append(token.expires_at_ms if token_id else now_ms + LOGIN_TTL_MS_MAX)
    owner = _owner(state, caller, request.owner)
    before = find(state, owner=owner, name=request.name)
    if before is not None and reaches(state, before) is None:
        before = None
    if before is not None and not manages(caller, before):
        raise PermissionDenied(
            f"device {request.name} was not added with this token", reason="NotOwner", remedy="choose another name"
        )
    namespaces, apps = tuple(request.namespaces), tuple(sorted(set(request.apps)))
    _check_apps(state, caller, apps, known=before.apps if before else ())
    # A new key must not widen a device, nor a renewal by a client that knows no apps.
    if before is not None and not (namespaces or apps) and (request.replace or before.public_key == request.public_key):
        apps = before.apps
        namespaces = tuple(
            namespace for namespace in before.namespaces if namespace != ALL_NAMESPACES and request.replace
        )
        _check_apps(state, caller, apps, known=apps)
    if before is not None and request.replace and not request.ttl_ms and now_ms < before.expires_at_ms:
        ends_ms.append(before.expires_at_ms)
    if owner != caller.actor and not (namespaces or apps):
        raise InvalidArgument(
            f"the device of {owner} would reach everything",
            reason="FieldRequired",
            remedy="name what it may reach, with --app APP or --only NAMESPACE",
        )
    if owner != caller.actor and not owner.startswith(USER):
        ends_ms.append(now_ms + LOGIN_TTL_MS_MAX)
    return AccessDevice(
        name=request.name,
        owner=owner,
        public_key=request.public_key,
        namespaces=_namespaces(caller, namespaces) if namespaces or not apps else (),
        token_id=token_id,
        expires_at_ms=min(ends_ms, default=0),
        apps=apps,
        added_by="" if owner == caller.actor else caller.actor,
    )


def _owner(state: State, caller: Principal, asked: str) -> str:
    """Returns the owner of a new device: the caller, or another user if the caller is a cluster admin."""
    owner = asked if "/" in asked else USER + asked
    if not asked or owner == caller.actor:
        return caller.actor
    if not caller.may(Role.ADMIN, ALL_NAMESPACES):
        raise PermissionDenied(
            "adding a device for another person needs role admin in every namespace (*)",
            reason="RoleRequired",
            remedy="add it as your own, or ask an administrator",
        )
    if not owner.startswith((USER, PROVIDED)) or not is_present(state, owner):
        raise NotFound(
            f"{owner} does not exist, or was removed",
            reason="UserUnknown",
            remedy="add a guest with `cloudlessctl user invite NAME`",
        )
    return owner


def _check_apps(state: State, caller: Principal, apps: Sequence[str], *, known: Sequence[str]) -> None:
    """Raises unless the caller may grant each app and it exists. Apps in `known` need not exist any more."""
    for app in apps:
        namespace, _, name = app.partition("/")
        _namespaces(caller, [namespace])
        if app not in known and (namespace, name) not in state.table(App):
            raise NotFound(
                f"app {name} does not exist in namespace {namespace}",
                reason="AppNotFound",
                remedy="see `cloudlessctl get apps -A`, and write NAMESPACE/APP for one of another namespace",
            )


def _namespaces(caller: Principal, asked: Sequence[str]) -> tuple[str, ...]:
    """Returns the namespaces to grant: those asked for, or else the caller's. Raises PermissionDenied."""
    held = {binding.namespace for binding in caller.bindings if caller.may(ROLE, binding.namespace)}
    missing = [namespace for namespace in asked if not caller.may(ROLE, namespace)]
    if missing or not held:
        raise PermissionDenied(
            f"a device needs role {ROLE}, which {caller.actor} lacks in {', '.join(missing) or 'any namespace'}",
            reason="RoleNotHeld",
            remedy="`cloudlessctl auth whoami` shows your roles",
        )
    if not asked and (caller.in_person or ALL_NAMESPACES in held):
        return (ALL_NAMESPACES,)
    return tuple(sorted(set(asked) or held))


def manages(caller: Principal, device: AccessDevice) -> bool:
    """Returns whether the caller is a fabric admin, the device's owner, or its creating API token."""
    if caller.may(Role.ADMIN, ALL_NAMESPACES):
        return True
    by_api_token = not caller.in_person and caller.actor.startswith(USER)
    return device.token_id == caller.token_id if by_api_token else device.owner == caller.actor


def sees_gateways(caller: Principal) -> bool:
    """Returns whether the caller has the devices' role in any namespace, or may view all namespaces."""
    return caller.may_anywhere(ROLE) or caller.may(Role.VIEWER, ALL_NAMESPACES)
