"""Finds the checkpoints of job steps: one artifact for each, which a note on the step's token names."""

from typing import Final, NamedTuple

from cloudless.batch.core import artifacts
from cloudless.coordinator.workflows.artifacts.files import scope_of
from cloudless.coordinator.workflows.jobs.results import attempt_on
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.errors import FailedPrecondition
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import NOTE, Run
from cloudless.workflow.engine.values import json_values

_NOTE: Final = "checkpoint"


class StepCheckpoint(NamedTuple):
    """Identifies a step's checkpoint. `span` is empty if none was saved."""

    namespace: str
    run: int
    token: int
    scope: str
    group: str
    span: str

    def note(self, span: str) -> events.Note:
        """Returns the event that records `span` as the step's checkpoint."""
        return events.Note(self.token, _NOTE, json_values.encode(span))


def of_replica(engine: RunEngine, node_id: str, replica_id: str) -> StepCheckpoint:
    """Returns the checkpoint of the step that a replica runs. Only the current attempt gets it, so that one that was
    given up cannot replace its successor's checkpoint. Raises NotFound (StepNotAssigned) or FailedPrecondition
    (AttemptEnded)."""
    replica, step = attempt_on(engine.store.snapshot.state, node_id, replica_id)
    live = engine.live(replica.namespace, step.run)
    token = None if live is None else live[1].tokens.get(step.token)
    if live is None or token is None or (token.attempt, live[1].step_key(token)) != (step.attempt, step.key):
        raise FailedPrecondition("the attempt has ended", reason="AttemptEnded")
    group = artifacts.step_group(step.run, step.token, step.key)
    span = json_values.decode(live[1].value(token.id, NOTE + _NOTE) or '""')
    own = span if span.startswith(f"{group}/") else ""  # the token may have kept the note of an earlier step
    return StepCheckpoint(replica.namespace, step.run, step.token, scope_of(live[0]), group, own)


def is_needed(group: str, run: Run | None, token_id: int) -> bool:
    """Returns whether the step that a group belongs to can still start an attempt. `run` is None if it has ended."""
    token = None if run is None else run.tokens.get(token_id)
    return (
        run is not None and token is not None and group == artifacts.step_group(run.id, token_id, run.step_key(token))
    )
