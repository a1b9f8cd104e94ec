"""Pauses a workflow after `pauseAfterFailures` runs in a row have failed."""

from typing import Final

from cloudless.coordinator.workflows.core.records import successor
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import schedules
from cloudless.coordinator.workflows.triggers.records import FAILURES, Records
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Phase, Run
from cloudless.workflow.engine.tokens.draft import Advanced

ACTOR: Final = "system/failures"


def observe(transaction: Transaction, _graph: Graph, before: Run | None, advanced: Advanced) -> None:
    """Counts a workflow's consecutive failed runs as each ends, and pauses the workflow at the limit."""
    run, phase = advanced.run, advanced.run.header.phase
    if phase not in (Phase.SUCCEEDED, Phase.FAILED) or (before is not None and before.header.phase.finished):
        return
    current = successor(transaction.state, transaction.runs[run.id].version)
    if current is None or not (limit := graph_of(current).definition.pause_after_failures):
        return
    records = Records(transaction, current)
    earlier = int(records.text(FAILURES) or 0)
    count = earlier + 1 if phase is Phase.FAILED else 0
    if count != earlier:
        records.put(FAILURES, "", count or None)
    if count >= limit and schedules.set_paused(transaction, current, ACTOR, paused=True):
        text = f"no further runs, because {count} in a row have failed; after a fix, use `cloudlessctl workflow resume`"
        transaction.emit(current, "workflow.run_skipped", text, warning=True)
