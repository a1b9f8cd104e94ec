"""Ends the run of a DAG file from outside, by the rules of Airflow's `mark_tasks.py`.

A running task counts as the run is marked, the other unfinished ones count as skipped, and teardowns still run. The
history records each as cancelled, because none has done its work: no dataset is updated, and `rerun` repeats them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cloudless.workflow.engine.model import dag_files
from cloudless.workflow.engine.model.graph import ROOT, Node
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import (
    ABANDONED,
    MARKED,
    ROOT_TOKEN,
    STEP_ERROR,
    STEP_STATE,
    Failure,
    Phase,
    Role,
    Status,
    StepState,
    Token,
)
from cloudless.workflow.engine.tokens import joins, outcomes, sensors
from cloudless.workflow.engine.tokens.draft import RunDraft
from cloudless.workflow.engine.tokens.hooks import error_json
from cloudless.workflow.engine.values import json_values

_UNFINISHED: Final = (None, StepState.RUNNING)


def applies(draft: RunDraft) -> bool:
    """Returns whether the run is of a DAG file and is not running its exit steps."""
    return draft.header.ending is None and bool(dag_files.stated(draft.graph.root, "dag"))


def mark(draft: RunDraft, phase: Phase, failure: Failure | None, *, with_teardowns: bool) -> None:
    """Ends the run in `phase`: at once, or `with_teardowns` when these have ended."""
    root, tasks = draft.tokens[ROOT_TOKEN], _unfinished(draft)
    spares = with_teardowns and root.status is Status.OPEN
    work = [node for node in tasks if not (spares and dag_files.is_teardown(draft.graph, node))]
    _abandon(draft, work, StepState.SUCCEEDED if phase is Phase.SUCCEEDED else StepState.FAILED)
    draft.put(ROOT_TOKEN, MARKED, json_values.encode([phase.value, failure and failure.message]))
    if len(work) == len(tasks):
        outcomes.end_run(draft, phase, failure)
        return
    outcomes.start_triggered(draft, draft.update(root, failure=failure), draft.graph.members[ROOT])
    outcomes.close_if_empty(draft, root)


def time_out(draft: RunDraft) -> None:
    """Skips every unfinished task, also running ones and teardowns, as Airflow does after `dagrun_timeout`."""
    _abandon(draft, _unfinished(draft), StepState.SKIPPED)


def _unfinished(draft: RunDraft) -> list[Node]:
    """Returns the unfinished steps, without the one that only computes the run's result and belongs to no task."""
    values, nodes = draft.values(ROOT_TOKEN), draft.graph.members.get(ROOT, ())
    tasks = (node for node in nodes if not node.hidden and not dag_files.owner(node).startswith(dag_files.ADDED))
    return [node for node in tasks if values.get(STEP_STATE + node.id) in _UNFINISHED]


def _abandon(draft: RunDraft, nodes: Sequence[Node], if_running: StepState) -> None:
    """Ends the given steps of a run that is marked from outside, with the states Airflow would give."""
    tokens = {token.node: token for token in draft.steps_in(ROOT_TOKEN)}
    values = draft.values(ROOT_TOKEN)
    before = {name: values.get(STEP_STATE + name) for name in draft.graph.nodes}
    states = dict.fromkeys(joins.doomed(draft.graph, before), StepState.UPSTREAM_FAILED)
    states |= {name: StepState.FAILED for name, token in tokens.items() if token.status is Status.INCIDENT}
    states |= {dag_files.owner(draft.node(token)): if_running for token in tokens.values() if _runs(draft, token)}
    for node in nodes:
        state = states.get(node.id) or states.get(dag_files.owner(node), StepState.SKIPPED)
        if (token := tokens.get(node.id)) is not None:
            outcomes.discard(draft, token, StepState.CANCELLED, counts_as=state)
        else:
            unstarted = Token(0, node.id, ROOT_TOKEN, since_ms=draft.now_ms)
            draft.record(Type.STEP_CANCELLED, unstarted, countsAs=f'"{state}"')
        draft.put(ROOT_TOKEN, STEP_STATE + node.id, state.value)
        draft.put(ROOT_TOKEN, ABANDONED + node.id, "true")
        if state is StepState.FAILED:
            error = Failure("Cancelled", "the run was ended from outside", node=node.id)
            draft.put(ROOT_TOKEN, STEP_ERROR + node.id, error_json(error))


def _runs(draft: RunDraft, token: Token) -> bool:
    """Returns whether Airflow would call the task running, deferred, up for reschedule or awaiting input."""
    if token.role is Role.BODY:
        return any(_runs(draft, item) for item in draft.steps_in(token.id))
    idle = token.status in (Status.QUEUED, Status.POOLED, Status.BACKOFF, Status.INCIDENT) or not token.visit
    return not idle or sensors.is_waiting(draft.node(token), token)
