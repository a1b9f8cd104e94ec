"""Reads the output of a batch's item, which has no job, from the node that runs it."""

import asyncio
from collections.abc import AsyncGenerator
from typing import Final

from cloudless.api.v1 import session_pb2
from cloudless.api.v1.step_job_pb2 import GetStepLogsRequest
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.workflow.engine.model.run import Status

_DELIVERY_S: Final = 0.25
_DELIVERY_ATTEMPTS: Final = 8  # an item is leased a moment before its node has it
_NOT_RUNNING: Final = "the item does not run now; `cloudlessctl map` collects the output of one that has ended"


async def output_of(
    backend: Backend, namespace: str, request: GetStepLogsRequest, *, token_id: int, attempt: int
) -> AsyncGenerator[bytes | str]:
    """Yields the output of an attempt from the node that has it, or a note for the user. Raises FailedPrecondition
    (FeatureMissing) or Unavailable."""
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
