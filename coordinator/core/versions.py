"""Decides which commands may be proposed during a rolling upgrade.

Every member must apply every entry in the same way; a member that rejected an unknown command would diverge. Each
coordinator therefore announces its log schema (`EnrollCoordinator`, `AnnounceCoordinator`), and commands that need a
newer schema than the oldest member's are not proposed. New commands become available when the last member restarts.

The fabric's `level` never falls: a coordinator that would lower it is rejected when it joins or starts. A lagging
member can therefore only underestimate the level, which is safe.

No proposer knows a schema before `OLDEST_SCHEMA`. At such a level, only the commands that raise it are proposed
(`cluster.old_schema`).
"""

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.schemas import (
    CORRECTED_TIMES_SCHEMA,
    FOUNDATION,
    KEPT_RUNS_SCHEMA,
    RECOUNTED_SCHEMA,
    REPEATS_SCHEMA,
    REWORDED_SCHEMA,
    SCHEMA,
)
from cloudless.coordinator.core.state import State
from cloudless.core.model import Coordinator
from cloudless.core.oldest_release import OLDEST_SCHEMA
from cloudless.core.remembered import remembered
from cloudless.errors import FailedPrecondition


def level(state: State) -> int:
    """Returns the schema that every coordinator has announced support for; 0 if none has announced yet."""
    return _level_of(state.coordinators)


def schema_of_all(state: State, *, known: int = SCHEMA) -> int:
    """Returns the newest schema that may be proposed. Without coordinator records, this coordinator is alone and the
    result is `known`. A joining coordinator proposes nothing until it has applied its own announcement."""
    understood = _level_of(state.coordinators)
    return understood if 0 < understood < known else known


def keep_runs(state: State) -> bool:
    """Returns whether every coordinator keeps the results and version of runs. It is safe to use in apply: unlike
    `schema_of_all`, it depends only on the log, so members agree on it at every entry."""
    return level(state) >= KEPT_RUNS_SCHEMA


def forget_plans(state: State) -> bool:
    """Returns whether the results of plans are left out of the deduplication cache. Safe in apply, like `keep_runs`."""
    return level(state) >= REPEATS_SCHEMA


def correct_times(state: State) -> bool:
    """Returns whether times that a wrong clock wrote may be set back. Safe in apply, like `keep_runs`."""
    return level(state) >= CORRECTED_TIMES_SCHEMA


def recount(state: State) -> bool:
    """Returns whether apply rechecks a plan for replicas lost with their device or its capacity; see `keep_runs`."""
    return level(state) >= RECOUNTED_SCHEMA


def reworded(state: State, text: str, *, formerly: str) -> str:
    """Selects a text that apply stores. Older members write `formerly`, and all members must reach the same state."""
    return text if level(state) >= REWORDED_SCHEMA else formerly


def refusal(command: Command, state: State, *, needed: int, known: int = SCHEMA) -> FailedPrecondition | None:
    """Returns the error (UpgradeNotFinished) if this command, of log schema `needed`, must not be proposed yet, else
    None."""
    if needed <= schema_of_all(state, known=known) or type(command) in FOUNDATION:
        return None
    behind = _furthest_behind(state.coordinators)
    if behind is None or behind.schema >= needed:
        return FailedPrecondition(
            f"this coordinator understands log entries up to schema {known}; {type(command).__name__} is of {needed}",
            reason="UpgradeNotFinished",
            remedy="upgrade this coordinator",
        )
    return FailedPrecondition(
        f"coordinator {behind.id} still runs version {behind.version or 'unknown'}, which does not understand "
        f"{type(command).__name__} (log schema {needed}, it knows {behind.schema})",
        reason="UpgradeNotFinished",
        remedy=f"upgrade coordinator {behind.id}, or remove it: cloudlessctl cluster remove {behind.id}",
    )


def outdated_members(state: State) -> list[Coordinator]:
    """Returns the coordinators whose last announcement has a schema before `OLDEST_SCHEMA`, by id."""
    members = (member for _, member in sorted(state.coordinators.items()) if not member.removed)
    return [member for member in members if member.schema < OLDEST_SCHEMA]


def too_old(state: State, coordinator_id: str, *, schema: int) -> FailedPrecondition | None:
    """Returns the error (CoordinatorTooOld) if a joining or starting coordinator's `schema` is too old for the entries
    that the log may contain, else None."""
    needed = level(state)
    if schema >= needed:
        return None
    return FailedPrecondition(
        f"coordinator {coordinator_id} understands log entries up to schema {schema}, this fabric uses up to {needed}",
        reason="CoordinatorTooOld",
        remedy=f"start a version of the coordinator {coordinator_id} that is as new as the others",
    )


def _furthest_behind(coordinators: Map[str, Coordinator]) -> Coordinator | None:
    """Returns the coordinator with the lowest log schema among those not removed, or None."""
    members = (coordinator for coordinator in coordinators.values() if not coordinator.removed)
    return min(members, key=lambda member: (member.schema, member.id), default=None)


@remembered  # called several times per write
def _level_of(coordinators: Map[str, Coordinator]) -> int:
    """Returns the lowest log schema among the current coordinators, or 0 if there are none."""
    furthest_behind = _furthest_behind(coordinators)
    return 0 if furthest_behind is None else furthest_behind.schema
