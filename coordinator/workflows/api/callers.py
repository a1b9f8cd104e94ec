"""Reads the caller of the current call, and validates the fields of its request."""

from typing import Any

from google.protobuf.message import Message

from cloudless.aio import work_pool
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.workflows.api import repeats
from cloudless.coordinator.workflows.api.operations import Target
from cloudless.coordinator.workflows.api.people import Person
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.core.model import Role
from cloudless.errors import InvalidArgument
from cloudless.identity.channel import REQUEST_ID_METADATA
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.values import json_values


def repeat_of(engine: RunEngine, request: Message) -> repeats.Request | None:
    """Returns the identity by which a repeat of this call is recognised, or None if the caller gave no request id."""
    call = current()
    if REQUEST_ID_METADATA not in call.metadata:
        return None
    named = (text.encode() for text in (call.caller.actor, call.method, call.request_id))
    digest = repeats.digest(*named, request.SerializeToString(deterministic=True))
    if call.sent_s is None:
        return repeats.Request(digest)
    return repeats.Request(digest, engine.store.now_ms() - int((engine.store.seconds() - call.sent_s) * 1000))


def target_of(engine: RunEngine, request: Any, run_id: int) -> Target:
    """Returns the run that a request addresses, with its caller and its identity for repeats."""
    return Target(namespace_or_default(request.namespace), run_id, current().caller.actor, repeat_of(engine, request))


def person_in(namespace: str) -> Person:
    """Returns the caller, with its groups and its roles in the namespace."""
    caller = current().caller
    operator, admin, viewer = (caller.may(role, namespace) for role in (Role.OPERATOR, Role.ADMIN, Role.VIEWER))
    is_login = caller.in_person or (caller.actor.startswith("oidc/") and caller.logouts is None)
    return Person(caller.actor, caller.groups, operator, admin, viewer, program=not is_login)


def lists(request: Any, namespace: str, role: Role = Role.VIEWER) -> bool:
    """Returns whether a list request covers the namespace."""
    if request.all_namespaces:
        return current().caller.may(role, namespace)
    return namespace == namespace_or_default(request.namespace)


def short_text(text: str, field: str) -> str:
    """Returns the text. Raises InvalidArgument if it is too long for a name, or not printable."""
    if len(text) > limits.NAME_CHARS_MAX or not text.isprintable():
        raise InvalidArgument(
            f"{field} may have at most {limits.NAME_CHARS_MAX} printable characters", reason="BadValue"
        )
    return text


def in_range(value: int, field: str, highest: int) -> int:
    """Returns the value. Raises InvalidArgument unless it is from 0 to `highest`."""
    if not 0 <= value <= highest:
        raise InvalidArgument(f"{field} must be 0 to {highest:,}", reason="BadValue")
    return value


async def canonical_json(namespace: str, text: str, what: str) -> str:
    """Returns the canonical form of a JSON text, as `json_values.canonical`. A large value is read in the work pool."""
    share = namespace_or_default(namespace)
    return await work_pool.compute(share, json_values.canonical, text, what, size_bytes=len(text))
