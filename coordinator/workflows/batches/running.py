"""The items of a batch that nodes have now, and their output."""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import AsyncGenerator, Iterable, Iterator
from typing import Final

from cloudless.api.v1 import batch_pb2 as pb
from cloudless.api.v1 import session_pb2
from cloudless.api.v1.step_job_pb2 import GetStepLogsRequest
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine, engine_of
from cloudless.coordinator.workflows.runs.index import BATCH_LEASED
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.workflow import batches
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Run, Status, Token, task_input

_LISTED_MAX: Final = 1000
_INPUT_CHARS_MAX: Final = 1000
_DELIVERY_S: Final = 0.25
_DELIVERY_ATTEMPTS: Final = 8  # an item is leased a moment before its node has it
_NOT_RUNNING: Final = "the item does not run now; `cloudlessctl map` collects the output of one that has ended"


def leased(engine: RunEngine, namespace: str, workflow: str) -> Iterator[tuple[Run, Token]]:
    for bucket in engine.index.buckets(BATCH_LEASED):
        for _, run_id, token_id in engine.index.members(bucket) if bucket[1:3] == (namespace, workflow) else ():
            if (live := engine.live(namespace, run_id)) and (token := live[1].tokens.get(token_id)):
                yield live[1], token


def oldest(
    engine: RunEngine, items: Iterable[tuple[Run, Token]], request: pb.ListBatchNodesRequest
) -> Iterator[pb.RunningBatchItem]:
    """Those of the leased items that the request asks for."""

    def input_of(run: Run, token: Token) -> str:
        live = engine.live(run.header.origin.namespace, run.id)
        return _input(graph_of(live[0]), run, token) if live else ""

    if request.input:
        items = (each for each in items if input_of(*each) == request.input[:_INPUT_CHARS_MAX])
    state, now_ms = engine.store.snapshot.state, engine.store.now_ms()
    for run, token in heapq.nsmallest(min(request.running_max, _LISTED_MAX), items, lambda each: each[1].attempt_ms):
        replica = state.replicas.get(token.holder)
        yield pb.RunningBatchItem(
            run=run.id,
            token=token.id,
            input=input_of(run, token),
            node=replica.node_id if replica else "",
            running_ms=max(0, now_ms - token.attempt_ms),
        )


def _input(graph: Graph, run: Run, token: Token) -> str:
    if graph.definition.mask or graph.definition.redact:
        return f"item {token.index}"
    return batches.item_of(task_input(run, token)).text[:_INPUT_CHARS_MAX]


async def output_of(
    backend: Backend, namespace: str, request: GetStepLogsRequest, *, token_id: int, attempt: int
) -> AsyncGenerator[bytes | str, None]:
    """The output of an attempt from the node that has it, or a note for the user. Raises FailedPrecondition
    (FeatureMissing), Unavailable."""
    for _ in range(_DELIVERY_ATTEMPTS):
        live = engine_of(backend).live(namespace, request.run)
        token = live[1].tokens.get(token_id) if live else None
        if token is None or (token.status, token.attempt) != (Status.RUNNING, attempt):
            break
        if (replica := backend.state.replicas.get(token.holder)) is None:
            break
        asked = session_pb2.ItemOutputOpen(
            replica_id=replica.id, run=request.run, token=token_id, follow=request.follow, tail_lines=request.tail_lines
        )
        try:
            opening = session_pb2.OpenChannel(item_output=asked)
            async with await backend.hub.open_channel(replica.node_id, opening) as channel:
                async for frame in frames(channel):
                    yield frame.log.data
            return
        except NotFound:
            await asyncio.sleep(_DELIVERY_S)
        except InvalidArgument as error:
            if error.reason != "UnknownChannel":
                raise
            what = f"the agent of node {replica.node_id} is too old to show the output of a running item"
            raise FailedPrecondition(
                what, reason="FeatureMissing", remedy="see `cloudlessctl upgrade --help`"
            ) from None
    yield _NOT_RUNNING
