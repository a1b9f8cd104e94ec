"""What the log has committed. Every member applies entries through `CheckedMachine`, also when it replays them."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from cloudless.coordinator.core.disk_table import DeleteRow, PutRow
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import machine
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.workflows.core.records import RUNS, LiveRun, WorkflowVersion
from cloudless.coordinator.workflows.runs import tables
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.coordinator.workflows.runs.decoding import RunCache, graph_of, version_of
from cloudless.testing.checkers.run_invariants import validate
from cloudless.workflow.engine.model.history import HistoryRecord

TRUST_DOMAIN: Final = "sim.local"
_HASH_EVERY: Final = 50  # entries
_ANY_TIME_MS: Final = 2**62  # an entry does not say by which clock it was decided


class Ledger:
    """It also keeps what retention deletes."""

    def __init__(self, failures: list[BaseException]) -> None:
        self.runs: dict[int, StoredRun] = {}
        self.deleted: set[int] = set()
        self.history: dict[int, list[HistoryRecord]] = defaultdict(list)
        self.ordered: list[tuple[int, HistoryRecord]] = []  # the records of all runs, in the order of the log
        self.versions: dict[int, WorkflowVersion] = {}
        self.entries: dict[int, tuple[bytes, int]] = {}  # with the term
        self.state = State.empty(TRUST_DOMAIN)  # after the newest entry
        self.cache = RunCache()
        self._failures = failures
        self._effects: dict[int, object] = {}

    def note(self, applied: machine.Applied, data: bytes, *, index: int, term: int) -> None:
        effect = data, applied.result, applied.rows, "" if index % _HASH_EVERY else state_hash(applied.state)
        try:
            if index not in self._effects:
                self._effects[index], self.entries[index], self.state = effect, (data, term), applied.state
                self._take(applied)
            assert self._effects[index] == effect, f"entry {index} has two different effects"
        except AssertionError as error:  # the store would take it for its own failure
            self._failures.append(error)

    def _take(self, applied: machine.Applied) -> None:
        assert applied.result.code != "internal", f"an apply function failed: {applied.result.message}"
        for change in applied.rows:
            if isinstance(change, PutRow):
                self._put(change)
            elif isinstance(change, DeleteRow) and change.table is tables.RUNS:
                run = self.runs[int(change.key[0])]
                assert run.expires_ms, f"run {run.id} is deleted while it is live"
                self.deleted.add(run.id)
        for each in applied.changes:
            if each.kind == RUNS.kind and not each.deleted:
                live = applied.state.table(LiveRun)[each.namespace, each.key]
                assert self.cache.decode(live).header.origin.version == live.version, "a run has two versions"
                validate(graph_of(version_of(applied.state, live)), self.cache.decode(live), live.parts, _ANY_TIME_MS)

    def _put(self, change: PutRow) -> None:
        row: tuple = change.row  # type: ignore[type-arg]
        if change.table is tables.VERSIONS:
            self.versions[row[2]] = WorkflowVersion(*row[:5])
        elif change.table is tables.HISTORY:
            history, record = self.history[row[0]], HistoryRecord(*row[1:])
            assert record.sequence == len(history) + 1, f"the history of run {row[0]} is overwritten: {record}"
            history.append(record)
            self.ordered.append((row[0], record))
        elif change.table is tables.RUNS:
            run = StoredRun(*row)
            before = self.runs.get(run.id, run)
            assert (before.workflow, before.created_ms) == (run.workflow, run.created_ms), f"two runs have id {run.id}"
            assert before.version <= run.version, f"run {run.id} returns to an earlier version"
            assert run.id not in self.deleted, f"run {run.id} changes after its deletion"
            self.runs[run.id] = run

    def replayed_hash(self, until: int) -> str:
        """Of the log up to that index, applied to an empty state without any snapshot."""
        state = State.empty(TRUST_DOMAIN)
        for index, (data, term) in self.entries.items():
            if index <= until:
                state = machine.apply(state, data, index=index, term=term, strict=True).state
        return state_hash(state)


class CheckedMachine(FabricMachine):
    def __init__(self, ledger: Ledger) -> None:
        super().__init__(TRUST_DOMAIN)
        self._ledger = ledger

    def apply(self, state: State, data: bytes, *, index: int, term: int) -> machine.Applied:
        applied = super().apply(state, data, index=index, term=term)
        self._ledger.note(applied, data, index=index, term=term)
        return applied
