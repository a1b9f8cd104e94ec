"""Applies the command that deletes finished runs and unused versions. The proposer has looked them up on disk."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.disk_table import DeleteRange, DeleteRow
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workflows.core.records import RECORDS, SCHEMA, EngineRecord, find_version, live_run
from cloudless.coordinator.workflows.runs import tables
from cloudless.coordinator.workflows.runs.commands import APPLIED, STALE
from cloudless.core.quick import quick_frozen


@quick_frozen
class DeletedRun:
    namespace: str = ""
    id: int = 0
    guard: str = ""
    history_below: int = 0


@quick_frozen
class DeletedVersion:
    namespace: str = ""
    name: str = ""
    uid: int = 0


@quick_frozen
class DeleteRuns(Command):
    read_index: int = 0
    runs: tuple[DeletedRun, ...] = ()
    versions: tuple[DeletedVersion, ...] = ()


def delete_runs(t: Transition, command: DeleteRuns) -> ApplyResult:
    """Deletes the rows of runs and versions, but spares a run that was rerun after the lookup. Writing its guard makes
    a rerun that is under way look again."""
    verdicts = [_is_unchanged(t.state, run, command.read_index) for run in command.runs]
    for run in (run for run, unchanged in zip(command.runs, verdicts, strict=True) if unchanged):
        if run.history_below:
            t.rows.append(DeleteRange(tables.HISTORY, (run.id,), (run.id, run.history_below)))
            continue
        t.put(RECORDS, EngineRecord("", run.guard, "1"))
        t.rows.append(DeleteRange(tables.HISTORY, (run.id,), (run.id + 1,)))
        t.rows.append(DeleteRange(tables.STEP_LOGS, (run.id,), (run.id + 1,)))
        t.rows += [DeleteRow(tables.STATES, (run.id,)), DeleteRow(tables.RUNS, (run.id,))]
    for version in command.versions:
        if find_version(t.state, version.namespace, version.name, version.uid) is None:
            t.rows.append(DeleteRow(tables.VERSIONS, (version.uid,)))
    return t.accepted("".join(APPLIED if unchanged else STALE for unchanged in verdicts))


def _is_unchanged(state: State, run: DeletedRun, read_index: int) -> bool:
    """Returns whether the run is not live and its guard record is no newer than `read_index`."""
    guard = state.table(EngineRecord).get(("", run.guard))
    possible = 0 < run.id < 2**63 - 1 and run.guard.startswith("guard/")
    return possible and live_run(state, run.namespace, run.id) is None and (not guard or guard.revision <= read_index)


COMMANDS: Final = (CommandType(DeleteRuns, delete_runs, since=SCHEMA),)
