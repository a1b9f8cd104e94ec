"""The checks. Each raises AssertionError."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Final

from cloudless.coordinator.core.state import EVENTS_MAX, State
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs import tables
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.testing.checkers.run_history import check_history
from cloudless.testing.sim_workflow.executors import Executors
from cloudless.testing.sim_workflow.fabric import Fabric
from cloudless.testing.sim_workflow.users import BRIEF, Users
from cloudless.testing.workflow.random_workflows import TECHNICAL_ERROR
from cloudless.workflow.engine.model.graph import Definition
from cloudless.workflow.engine.model.history import HistoryRecord, Type

LATE_MS: Final = 2000
_RUN_EVENTS: Final[dict[str, str]] = {
    Type.RUN_STARTED: "workflow.run_started",
    Type.RUN_RERUN: "workflow.run_started",
    Type.RUN_SUCCEEDED: "workflow.run_succeeded",
    Type.RUN_FAILED: "workflow.run_failed",
    Type.RUN_CANCELLED: "workflow.run_cancelled",
}


def check_timers(fabric: Fabric) -> None:
    """Only while nothing has disturbed the leader for a while."""
    if (leader := fabric.world.leader()) is not None:
        now_ms = fabric.world.stores[leader].now_ms()
        # Any coordinator may pause a run, and the pause ends by that coordinator's clock.
        ahead_ms = max(each.now_ms() for each in fabric.world.stores.values()) - now_ms
        for run, token, _ in fabric.tokens():
            before_ms = now_ms - LATE_MS - (ahead_ms if run.header.paused else 0)
            late = [time_ms for time_ms in (token.due_ms, token.deadline_ms) if 0 < time_ms < before_ms]
            assert not late, f"a timer is dropped: run {run.id}, {token}"


def check_runs(fabric: Fabric, users: Users, executors: Executors) -> None:
    """When every run has ended."""
    ledger, counts = fabric.ledger, fabric.world.counts
    for run in ledger.runs.values():
        assert run.expires_ms, f"run {run.id} is lost: it is neither live nor finished"
        assert run.id not in ledger.deleted or run.workflow == BRIEF, f"run {run.id} is deleted too soon"
        definition = graph_of(ledger.versions[run.version]).definition
        own = (
            each for each in ledger.versions.values() if (each.namespace, each.name) == (run.namespace, run.workflow)
        )
        versions = {each.generation: graph_of(each).definition for each in own}
        try:
            check_history(
                definition,
                ledger.history[run.id],
                technical=[TECHNICAL_ERROR],
                done=True,
                versions=versions,
                clock_jumped=fabric.clock_jumped,
            )
        except AssertionError as error:
            raise AssertionError(f"run {run.id}: {error}") from None
        counts.update((f"runs {run.phase.lower()}", f"runs by {run.cause}"))
        counts["runs of BPMN processes"] += definition.nodes[0].element != "workflow"
        counts.update(_events(definition, ledger.history[run.id]))
        counts["steps"] += sum(each.type == Type.STEP_STARTED for each in ledger.history[run.id])
        counts["runs migrated"] += sum(each.type == Type.RUN_MIGRATED for each in ledger.history[run.id])
        counts["fan-outs resumed"] += sum(each.type == Type.ITEMS_KEPT for each in ledger.history[run.id])
    counts["runs deleted"] += len(ledger.deleted)
    _check_starts(fabric, users)
    _check_results(fabric, executors)
    _check_messages(fabric)
    _check_run_events(fabric)
    assert not any(each.live_runs or each.retired for each in ledger.state.table(WorkflowVersion).values())


def _events(definition: Definition, history: Iterable[HistoryRecord]) -> Iterator[str]:
    nodes, handlers = {each.id: each for each in definition.nodes}, {each.undone_by for each in definition.nodes}
    for node in (nodes[each.node] for each in history if each.type == Type.STEP_STARTED and each.node in nodes):
        kinds = {
            "event subprocesses": node.opens_scope,
            "escalations caught": node.caught_escalation,
            "signals caught": node.wait and node.wait.signal,
            "compensations": node.id in handlers,
        }
        yield from (kind for kind, applies in kinds.items() if applies)


def _once(found: Iterable[Any], what: str) -> None:
    twice = [each for each, count in Counter(found).items() if count > 1]
    assert not twice, f"{what}: {twice[0]}"


def _check_starts(fabric: Fabric, users: Users) -> None:
    runs = fabric.ledger.runs
    _once((run.start_key for run in runs.values() if run.start_key), "a start key gives two runs")
    _once((run.actor for run in runs.values() if run.cause == "manual"), "a request starts two runs")
    _once((run.date_ms for run in runs.values() if run.cause == "schedule"), "a due time gets two runs")
    for request, run_id in users.started:
        assert run_id in runs, f"the acknowledged run {run_id} is lost"
        assert runs[run_id].actor == request.actor, f"run {run_id} belongs to another request"
    called = [
        json.loads(r.detail)["run"] for h in fabric.ledger.history.values() for r in h if r.type == "child.started"
    ]
    assert sorted(called) == sorted(run.id for run in runs.values() if run.parent), "a called run has no caller"


def _check_results(fabric: Fabric, executors: Executors) -> None:
    winners: dict[tuple[int, int, int], str | None] = {}  # the output that counted; None: its step did not succeed
    for run_id, history in fabric.ledger.history.items():
        last: dict[int, int] = {}
        for record in history:
            detail, token = json.loads(record.detail or "{}"), (run_id, record.token)
            if record.type == Type.STEP_STARTED:
                assert executors.keys.get(token, detail["key"]) == detail["key"], f"the step key of {token} has changed"
            elif record.type == Type.ATTEMPT_SUCCEEDED and token in executors.keys:
                last[record.token], winners[*token, record.attempt] = record.attempt, None
            elif record.type == Type.STEP_SUCCEEDED and record.token in last and "error" not in detail:
                attempt = (*token, last[record.token])
                winners[attempt] = json.dumps(detail["output"], separators=(",", ":"))
                assert winners[attempt] in executors.sent[attempt], f"nobody sent the output of {attempt}"
    for attempt, output in executors.acknowledged:
        assert winners.get(attempt, "") in (output, None), f"the acknowledged result of {attempt} is lost"


def _check_messages(fabric: Fabric) -> None:
    ledger = fabric.ledger
    received = [(run.workflow, run.actor) for run in ledger.runs.values() if run.cause == "message"]
    for run in ledger.runs.values():
        received += [(run.workflow, each.actor) for each in ledger.history[run.id] if each.type == "message.received"]
    fabric.world.counts["messages received"] += len(received)
    # The messages of a run have the run's actor, and a jump of the clock ends the memory of ids.
    sent_by_runs = {run.actor for run in ledger.runs.values() if run.cause == "message"}
    if not fabric.clock_jumped:
        own = (each for each in received if each[1].startswith("message/") and each[1] not in sent_by_runs)
        _once(own, "a message reaches a workflow twice")


def _check_run_events(fabric: Fabric) -> None:
    """Each start and end of a run is one event, in order. Only an operator makes a step's wait show twice."""
    ledger, by_run = fabric.ledger, defaultdict(list)
    for event in ledger.state.events:
        by_run[event.metadata.get("run")].append(event)
    has_dropped = len(ledger.state.events) == EVENTS_MAX
    for run_id, history in sorted(ledger.history.items()):
        own = by_run[str(run_id)]
        found = [each.type for each in own if each.type in _RUN_EVENTS.values()]
        expected = [_RUN_EVENTS[each.type] for each in history if each.type in _RUN_EVENTS]
        # The oldest events go first, so no run that is younger than a complete one lacks any.
        has_dropped = has_dropped and found != expected
        if has_dropped:
            expected = expected[max(0, len(expected) - len(found)) :]
        assert found == expected, f"run {run_id} has wrong events: {found}, not {expected}"
        waits = [each.description for each in own if each.type == "workflow.run_waiting"]
        if not any(each.type in (Type.INCIDENT_RESOLVED, Type.RUN_MIGRATED) for each in history):
            _once(waits, "a wait is reported twice")
        fabric.world.counts["waits reported"] += len(waits)


async def check_members(fabric: Fabric) -> None:
    """Each member has the state and the rows that the log leads to."""
    ledger = fabric.ledger

    async def look(store: Store[State]) -> tuple[int, State, list[list[Any]]]:
        await store.read_barrier()
        return store.snapshot.index, store.snapshot.state, await store.tables.read(_rows)

    history = sum(len(records) for run_id, records in ledger.history.items() if run_id not in ledger.deleted)
    for host in fabric.coordinators:
        assert host.process is not None, f"{host.name} is down"
        store = fabric.world.stores[host]
        index, state, rows = await fabric.world.loop.ask(host.process, lambda: look(store), timeout_s=30)  # noqa: B023
        assert state_hash(state) == ledger.replayed_hash(index), f"the state of {host.name} differs from a replay"
        kept = {row[0]: row for row in rows[0]}
        for run in ledger.runs.values():
            same = kept.get(run.id) == tables.run_row(run)
            assert same or run.id in ledger.deleted, f"{host.name} has lost the row of run {run.id}"
        assert len(rows[1]) == len(kept), f"{host.name} lacks the final state of a run"
        assert len(rows[2]) >= history, f"{host.name} lacks history"


def _rows(view: View) -> list[list[Any]]:
    return [list(view.scan(table)) for table in (tables.RUNS, tables.STATES, tables.HISTORY)]
