"""Stores the second factors of users, and whether the fabric requires one. Pure.

Each attempt with a code is a log entry, so a code works once and the limit on guesses holds across all coordinators.
"""

from typing import Final

from cloudless.coordinator.access.api_tokens import state as tokens
from cloudless.coordinator.access.api_tokens.state import SESSION, SITE, ApiToken
from cloudless.coordinator.access.core import accounts
from cloudless.coordinator.access.core.accounts import OWN
from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.access.master_key import SealedKey
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, FailedPrecondition, ResourceExhausted

SCHEMA: Final = 19
WRONG_CODES_BURST: Final = 10
WRONG_CODE_INTERVAL_MS: Final = 5 * 60_000  # between tries, once the burst is used up
WRONG: Final = "wrong"  # `ApplyResult.changed` of a wrong code: a refused entry could not count it


@quick_frozen
class SecondFactor:
    """Describes a user's second factor. The app's key is not in this record, but among the sealed keys."""

    actor: str = ""
    id: str = ""  # changes with the key
    last_step: int = 0  # the codes of this time step and of earlier ones are used up
    recovery_sha256: tuple[str, ...] = ()  # of the unused recovery codes
    failures_until_ms: int = 0  # when all wrong codes are forgotten
    revision: int = 0


@quick_frozen
class SecondFactorRequirement:
    """The fabric requires a second factor while this record exists."""

    revision: int = 0


TABLE: Final[Table[SecondFactor]] = Table(
    kind="second-factor",
    record=SecondFactor,
    field="second_factors",
    since=13,
    metadata=lambda factor: Metadata(factor.actor, ""),
)
_REQUIREMENT: Final[Table[SecondFactorRequirement]] = Table(
    kind="second-factor-requirement",
    record=SecondFactorRequirement,
    field="second_factor_requirements",
    since=13,
    metadata=lambda _: Metadata("fabric", ""),
)
TABLES: Final = (_REQUIREMENT,)


@quick_frozen
class PutSecondFactor(Command):
    factor: SecondFactor = SecondFactor()
    key: SealedKey | None = None  # None: only the recovery codes change
    replaces: str = ""  # the id of the factor that the caller has proved; empty: the user has none
    session_id: str = ""  # stays valid


@quick_frozen
class TrySecondFactor(Command):
    actor: str = ""
    id: str = ""
    step: int = 0  # the time step that has the code; 0: none
    recovery_sha256: str = ""  # set only if the code is a recovery code


@quick_frozen
class DeleteSecondFactor(Command):
    actor: str = ""
    session_id: str = ""  # stays valid


@quick_frozen
class SetSecondFactorRequirement(Command):
    required: bool = False


def find(state: State, actor: str) -> SecondFactor | None:
    return state.table(SecondFactor).get(("", actor))


def id_of(state: State, actor: str) -> str:
    """Returns the id of the user's factor, which is empty if there is none."""
    factor = find(state, actor)
    return factor.id if factor else ""


def is_required(state: State) -> bool:
    """Returns whether the fabric requires a second factor of its users."""
    return bool(state.table(SecondFactorRequirement))


def key_name(actor: str) -> str:
    return f"second-factor/{actor}"


def sessions_without_factor(state: State) -> list[ApiToken]:
    """Returns the login and site sessions, expired ones too, whose owners have no second factor."""
    return [session for session in _sessions(state) if find(state, session.owner) is None]


def check_limit(factor: SecondFactor, *, now_ms: int) -> None:
    """Raises ResourceExhausted (TooManyLogins) after too many wrong codes."""
    if factor.failures_until_ms - now_ms > (WRONG_CODES_BURST - 1) * WRONG_CODE_INTERVAL_MS:
        raise ResourceExhausted(
            "too many wrong codes for this user",
            reason="TooManyLogins",
            remedy="use a recovery code, or try again in 5 minutes; if these were not your tries, change your password",
        )


def changed_meanwhile() -> Conflict:
    return Conflict("the second factor has just changed", reason="SecondFactorChanged", remedy="try again")


def put_second_factor(t: Transition, command: PutSecondFactor) -> ApplyResult:
    """Stores a new second factor and ends the user's other sessions, or replaces the recovery codes."""
    actor, before = command.factor.actor, find(t.state, command.factor.actor)
    user = t.state.users.get(actor.removeprefix(OWN))
    if user is None or user.revoked:
        raise accounts.removed(actor)
    if id_of(t.state, actor) != command.replaces:
        raise changed_meanwhile()
    if before is not None and command.key is None:
        t.put(TABLE, replace(before, recovery_sha256=command.factor.recovery_sha256))
        t.emit("security.second_factor_changed", actor, "has new recovery codes")
        return t.accepted("updated")
    sealed_keys.add(t, command.key, name=key_name(actor), namespace="")
    t.put(TABLE, command.factor)
    _end_sessions_of(t, actor, kept_id=command.session_id)
    t.emit("security.second_factor_changed", actor, "has a new second factor")
    return t.accepted("created")


def try_second_factor(t: Transition, command: TrySecondFactor) -> ApplyResult:
    """Consumes a recovery code or a TOTP step, or counts a wrong code against the rate limit."""
    factor = find(t.state, command.actor)
    if factor is None or factor.id != command.id:
        raise changed_meanwhile()
    # Recovery codes are too long to guess. They pass the limit, so that a thief of the password locks nobody out.
    if command.recovery_sha256 in factor.recovery_sha256:
        left = tuple(digest for digest in factor.recovery_sha256 if digest != command.recovery_sha256)
        t.put(TABLE, replace(factor, recovery_sha256=left))
        t.emit("security.recovery_code_used", factor.actor, f"{len(left)} left", severity=Severity.WARNING)
        return t.accepted("updated")
    check_limit(factor, now_ms=t.now_ms)
    if command.step > factor.last_step:
        t.put(TABLE, replace(factor, last_step=command.step))
        return t.accepted("updated")
    until_ms = max(factor.failures_until_ms, t.now_ms) + WRONG_CODE_INTERVAL_MS
    t.put(TABLE, replace(factor, failures_until_ms=until_ms))
    return t.accepted(WRONG)


def delete_second_factor(t: Transition, command: DeleteSecondFactor) -> ApplyResult:
    """Deletes a user's second factor, and ends the user's other sessions."""
    if find(t.state, command.actor) is None:
        raise has_none(command.actor)
    if command.session_id and is_required(t.state):
        raise cannot_disable()
    forget(t, command.actor)
    _end_sessions_of(t, command.actor, kept_id=command.session_id)
    t.emit("security.second_factor_changed", command.actor, "has no second factor", severity=Severity.WARNING)
    return t.accepted("deleted")


def set_requirement(t: Transition, command: SetSecondFactorRequirement) -> ApplyResult:
    """Sets whether a second factor is required, and if so ends the sessions of users without one."""
    if command.required == is_required(t.state):
        return t.accepted("unchanged")
    if command.required:
        t.put(_REQUIREMENT, SecondFactorRequirement())
        for session in sessions_without_factor(t.state):
            t.remove(tokens.TABLE, tokens.TABLE.key(session))
    else:
        t.remove(_REQUIREMENT, _REQUIREMENT.key(SecondFactorRequirement()))
    description = f"a second factor is {'required' if command.required else 'optional'}"
    t.emit("security.second_factor_changed", "cluster", description, severity=Severity.WARNING)
    return t.accepted("updated")


def forget(t: Transition, actor: str) -> None:
    """Removes the user's factor and its key, if there is one."""
    if find(t.state, actor) is not None:
        t.remove(TABLE, ("", actor))
        sealed_keys.remove(t, key_name(actor))


def has_none(actor: str) -> FailedPrecondition:
    """Returns the error for a user who has no second factor."""
    remedy = "the user sets one up with `cloudlessctl user 2fa enable`, or in the console"
    return FailedPrecondition(f"{actor} has no second factor", reason="NoSecondFactor", remedy=remedy)


def cannot_disable() -> FailedPrecondition:
    """Returns the error for an attempt to disable a second factor that the fabric requires."""
    remedy = "to move it to another phone, set it up again: `cloudlessctl user 2fa enable`"
    return FailedPrecondition("this fabric requires a second factor", reason="SecondFactorRequired", remedy=remedy)


def _sessions(state: State) -> list[ApiToken]:
    """Returns all stored login and site sessions, expired ones too, sorted by id."""
    sessions = [token for token in state.table(ApiToken).values() if token.purpose in (SESSION, SITE)]
    return sorted(sessions, key=lambda session: session.id)


def _end_sessions_of(t: Transition, actor: str, *, kept_id: str) -> None:
    """Deletes the actor's login and site sessions, except the one with `kept_id`."""
    for session in _sessions(t.state):
        if session.owner == actor and session.id != kept_id:
            t.remove(tokens.TABLE, tokens.TABLE.key(session))


COMMANDS: Final = (
    CommandType(PutSecondFactor, put_second_factor, since=SCHEMA),
    CommandType(TrySecondFactor, try_second_factor, since=SCHEMA),
    CommandType(DeleteSecondFactor, delete_second_factor, since=SCHEMA),
    CommandType(SetSecondFactorRequirement, set_requirement, since=SCHEMA),
)
