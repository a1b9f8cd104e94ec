"""Counts the steps that need a worker, for autoscalers."""

from collections.abc import Iterable

from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.index import LEASED, WORKER
from cloudless.workflow.engine.model.graph import Executor


def count_steps(engine: RunEngine, keys: Iterable[tuple[str, str]]) -> dict[tuple[str, str], int]:
    """Returns the number of queued and running steps for each (namespace, worker type). Running ones count because
    workers that just keep up have an empty queue."""
    counts = {key: len(engine.index.members((WORKER, *key))) for key in keys}
    for namespace in {namespace for namespace, _ in counts}:
        for _, run_id, token_id in engine.index.members((LEASED, namespace, Executor.WORKER.value)):
            live = engine.live(namespace, run_id)
            token = live[1].tokens.get(token_id) if live else None
            if token is not None and (namespace, token.task_type) in counts:
                counts[namespace, token.task_type] += 1
    return counts
