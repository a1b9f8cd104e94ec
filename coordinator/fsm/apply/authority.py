"""Applies the steps of a CA rotation, and records which root each member's certificate has."""

from typing import Final

from cloudless.coordinator.access.core.certificates import record
from cloudless.coordinator.core.authority import (
    AUTHORITY,
    CERTIFICATES,
    SINCE,
    AbortAuthorityRotation,
    AcknowledgeAuthority,
    FinishAuthorityRotation,
    MemberCertificate,
    RecordCertificates,
    StartAuthorityRotation,
    authority_of,
    is_member,
    recorded,
)
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.core.access.authority import ISSUING, PREPARING, REVERTING, STABLE, Authority
from cloudless.core.replacing import replace
from cloudless.errors import Conflict, InvalidArgument, ResourceExhausted

ROOTS_MAX: Final = 100


def start(t: Transition, command: StartAuthorityRotation) -> ApplyResult:
    """Adds the new root, and moves the rotation to the preparing phase."""
    authority = _expect(t, command.step, STABLE)
    roots, current, new = authority.roots or (command.current,), command.current.sha256, command.next.sha256
    if not current or not new or authority.signing not in ("", current) or any(new == root.sha256 for root in roots):
        raise InvalidArgument("a rotation needs the signing root and a new one", reason="BadRotation")
    if len(roots) >= ROOTS_MAX:
        raise ResourceExhausted(f"the fabric has had {ROOTS_MAX} roots, which is the limit", reason="TooManyRoots")
    _enter(t, PREPARING, roots=(*roots, command.next), signing=current, other=new)
    return t.accepted("created")


def acknowledge(t: Transition, command: AcknowledgeAuthority) -> ApplyResult:
    """Records a coordinator's acknowledgment, and switches to the new root once a majority prepared."""
    authority = authority_of(t.state)
    if authority.step != command.step or authority.phase == STABLE:
        return t.accepted("unchanged")
    acknowledged = {*authority.acknowledged, command.coordinator_id}
    members = {name for name, record in t.state.coordinators.items() if not record.removed}
    # With a majority, the keys are as durable as the log.
    if authority.phase == PREPARING and 2 * len(acknowledged & members) > len(members):
        _swap_roots(t, ISSUING)
    else:
        t.put(AUTHORITY, replace(authority, acknowledged=tuple(sorted(acknowledged))))
    return t.accepted("configured")


def finish(t: Transition, command: FinishAuthorityRotation) -> ApplyResult:
    """Ends an issuing or reverting rotation: the CA becomes stable, and the other root is dropped."""
    _expect(t, command.step, ISSUING, REVERTING)
    _enter(t, STABLE, other="")
    return t.accepted("configured")


def abort(t: Transition, command: AbortAuthorityRotation) -> ApplyResult:
    """Drops the new root if it is still being prepared, and otherwise reverts to the old one."""
    authority = _expect(t, command.step, PREPARING, ISSUING)
    if authority.phase == PREPARING:
        _enter(t, STABLE, roots=authority.roots[:-1], other="")
    else:
        _swap_roots(t, REVERTING)
    return t.accepted("configured")


def _expect(t: Transition, step: int, *phases: str) -> Authority:
    """Returns the CA's record. Raises Conflict unless it is at this step and in one of these phases."""
    authority = authority_of(t.state)
    if authority.step != step or authority.phase not in phases:
        raise Conflict(
            f"the CA's phase changed to {authority.phase} in the meantime",
            reason="RotationChanged",
            remedy="check `cloudlessctl cluster ca status`, then repeat the command",
        )
    return authority


def _enter(t: Transition, phase: str, **changes: object) -> None:
    """Moves the CA's rotation to a new phase and step, and emits the event."""
    before = authority_of(t.state)
    after = replace(before, phase=phase, step=before.step + 1, changed_at_ms=t.now_ms, acknowledged=(), **changes)
    t.put(AUTHORITY, after)
    t.emit("security.ca_rotation", "authority/ca", f"phase {phase}; signing root {after.signing[:16]}")


def _swap_roots(t: Transition, phase: str) -> None:
    """Swaps the signing root with the other one, and enters `phase`. Only currently valid certificates become
    reissuable, so a rotation readmits no expired member."""
    authority = authority_of(t.state)
    leaving = authority.signing
    _enter(t, phase, signing=authority.other, other=leaving)
    for key, known in sorted(t.state.table(MemberCertificate).items(), key=lambda item: item[0]):
        if not is_member(t.state, known):
            t.remove(CERTIFICATES, key)
        elif known.root_sha256 == leaving and known.member.startswith("user/"):
            t.put(CERTIFICATES, replace(known, reissuable=known.expires_at_ms > t.now_ms))
    for name in sorted(t.state.nodes):
        member, node = f"node/{name}", t.state.nodes[name]
        earlier = recorded(t.state, member, node.public_key_sha256)
        if earlier is None or earlier.root_sha256 == leaving:
            ends_ms = node.certificate_expires_at_ms
            valid = ends_ms > t.now_ms
            t.put(CERTIFICATES, MemberCertificate(member, node.public_key_sha256, leaving, ends_ms, reissuable=valid))


TABLES: Final = (AUTHORITY, CERTIFICATES)
COMMANDS: Final = (
    CommandType(StartAuthorityRotation, start, since=SINCE),
    CommandType(AcknowledgeAuthority, acknowledge, since=SINCE),
    CommandType(FinishAuthorityRotation, finish, since=SINCE),
    CommandType(AbortAuthorityRotation, abort, since=SINCE),
    CommandType(RecordCertificates, record, since=SINCE),
)
