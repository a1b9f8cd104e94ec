"""Lists the items of a batch that nodes are running."""

import heapq
from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.api.v1 import batch_pb2 as pb
from cloudless.batch.core import batches
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.index import BATCH_LEASED
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Run, Token, task_input

_LISTED_MAX: Final = 1000
_INPUT_CHARS_MAX: Final = 1000


def leased(engine: RunEngine, namespace: str, workflow: str) -> Iterator[tuple[Run, Token]]:
    for bucket in engine.index.buckets(BATCH_LEASED):
        for _, run_id, token_id in engine.index.members(bucket) if bucket[1:3] == (namespace, workflow) else ():
            if (live := engine.live(namespace, run_id)) and (token := live[1].tokens.get(token_id)):
                yield live[1], token


def oldest(
    engine: RunEngine, items: Iterable[tuple[Run, Token]], request: pb.ListBatchNodesRequest
) -> Iterator[pb.RunningBatchItem]:
    """Yields the longest-running of the leased items that the request asks for."""

    def input_of(run: Run, token: Token) -> str:
        live = engine.live(run.header.origin.namespace, run.id)
        return _input(graph_of(live[0]), run, token) if live else ""

    if request.input:
        items = (item for item in items if input_of(*item) == request.input[:_INPUT_CHARS_MAX])
    state, now_ms = engine.store.snapshot.state, engine.store.now_ms()
    for run, token in heapq.nsmallest(min(request.running_max, _LISTED_MAX), items, lambda item: item[1].attempt_ms):
        replica = state.replicas.get(token.holder)
        yield pb.RunningBatchItem(
            run=run.id,
            token=token.id,
            input=input_of(run, token),
            node=replica.node_id if replica else "",
            running_ms=max(0, now_ms - token.attempt_ms),
        )


def _input(graph: Graph, run: Run, token: Token) -> str:
    """Returns an item's input for display, or only its number if the workflow masks values."""
    if graph.definition.mask or graph.definition.redact:
        return f"item {token.index}"
    return batches.item_of(task_input(run, token)).text[:_INPUT_CHARS_MAX]
