"""Passes each write to the planner, raises its refusals, and sends the caller its other findings."""

from collections.abc import Iterable, Sequence
from dataclasses import fields, replace
from typing import Final

from cloudless.api.v1 import change_pb2
from cloudless.changes import planner
from cloudless.changes.change import Change, Intent
from cloudless.changes.finding import Finding, refusal
from cloudless.coordinator.core.commands import Command, ControlRollout, PutWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.changes import StoredState, effect_of, put_by
from cloudless.coordinator.rpc.call import Call
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.workloads.core.waking import is_asleep
from cloudless.identity.channel import FINDINGS_TRAILER

_TRAILER_BYTES_MAX: Final = 4000  # gRPC drops a connection whose trailers pass 8 KiB, and these are sent as base64
_FIELDS: Final = tuple(field.name for field in fields(Finding))


def intent_of(request: object) -> Intent:
    """Returns a request's intent, from fields that mean the same in every request that has them."""
    return Intent(
        is_edit=(getattr(request, "expected_revision", 0) or 0) > 0,
        take_over=getattr(request, "take_over", False),
        accepts_loss=getattr(request, "erase_data", False),
        accepts_reach=getattr(request, "allow_wider", False),
    )


def review(call: Call, store: Store[State], command: Command) -> None:
    """Plans a command that is written alone, and reports the findings to the caller. Raises the planner's refusal."""
    state = store.snapshot.state
    if type(command) is PutWorkload:  # the most frequent write
        stored = state.workloads.get((command.metadata.namespace, command.metadata.name))
        if stored is None and not command.spec.volumes:
            return
        if stored is not None and planner.is_trivial(stored.metadata, stored.spec, command.metadata, command.spec):
            return
    intent = replace(intent_of(call.request), is_asleep=lambda key: is_asleep(state.workloads[key[1:]]))
    if (put := put_by(command)) is not None:
        change = Change(StoredState(state), {put.key: put}, intent)
    elif written := effect_of(command, state, index=store.snapshot.index + 1, now_ms=store.now_ms()):
        intent = replace(intent, is_edit=True, is_rollback=isinstance(command, ControlRollout))
        change = Change(StoredState(state), written, intent)
    else:
        return
    report(call, accepted(planner.plan(change)))


def accepted(findings: Iterable[Finding]) -> list[Finding]:
    """Returns the findings as a list, or raises the refusal among them."""
    found = list(findings)
    if (error := refusal(found)) is not None:
        raise error
    return found


def plan_message(findings: Iterable[Finding]) -> change_pb2.ChangePlan:
    # `dataclasses.asdict` copies each value deeply, and a large ingress has a finding for each route.
    return change_pb2.ChangePlan(findings=({name: getattr(finding, name) for name in _FIELDS} for finding in findings))


def report(call: Call, findings: Sequence[Finding]) -> None:
    """Adds findings to the call's trailers, as many as fit."""
    for finding in findings:
        # Concatenated messages parse as one, with the items of both.
        data = plan_message([finding]).SerializeToString()
        if len(call.findings) + len(data) <= _TRAILER_BYTES_MAX and data not in call.findings:
            call.findings += data
            call.context.set_trailing_metadata((*call.hints, (FINDINGS_TRAILER, call.findings)))
