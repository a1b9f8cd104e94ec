"""Implements StepJobService: the logs of attempts for users; inputs, results and logs for the nodes that run them."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

from cloudless.api.v1 import step_job_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.coordinator.rpc.access import AGENT, in_namespace, operate
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.workflows.jobs import logs, reports, survivors
from cloudless.coordinator.workflows.jobs.results import StepResult, attempt_on, require_begun
from cloudless.coordinator.workflows.jobs.state import StepLog
from cloudless.coordinator.workflows.runs import inputs
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workloads.core.records import retries
from cloudless.core.model import Replica
from cloudless.core.spec import StepAttempt
from cloudless.errors import Compacted, WatchLagged

_BEGIN_WAIT_S: Final = 3.0  # below a node's timeout for the call


class StepJobs(BaseHandlers):
    async def GetStepLogs(
        self, request: pb.GetStepLogsRequest, context: object
    ) -> AsyncIterator[pb.GetStepLogsResponse]:
        async for response in logs.step_logs(self._backend, request):
            yield response

    async def GetStepInput(self, request: pb.GetStepInputRequest, context: object) -> pb.GetStepInputResponse:
        """Returns a begun job's input and files to its node, or with `check_only` just checks its turn."""
        node_id = await self._node(request)
        replica, step = await self._begun(node_id, request.replica_id)
        engine = engine_of(self._backend)
        attempt = inputs.attempt_of(engine, replica.namespace, step)
        if request.check_only:
            survivors.require_turn(self._backend.state, replica, *attempt[1:])
            return pb.GetStepInputResponse()
        text, files = await inputs.of_job(engine, *attempt)
        return pb.GetStepInputResponse(input=text, files=files)

    async def ReportStepResult(
        self, request: pb.ReportStepResultRequest, context: object
    ) -> pb.ReportStepResultResponse:
        await reports.report(engine_of(self._backend), await self._node(request), from_proto(request, StepResult))
        return pb.ReportStepResultResponse()

    async def SaveStepLogs(self, request: pb.SaveStepLogsRequest, context: object) -> pb.SaveStepLogsResponse:
        node_id, sent = await self._node(request), [from_proto(entry, StepLog) for entry in request.logs]
        await self._backend.write(reports.logs_entry(self._backend.state, node_id, request.replica_id, sent))
        return pb.SaveStepLogsResponse()

    async def _begun(self, node_id: str, replica_id: str) -> tuple[Replica, StepAttempt]:
        """Returns a replica and its attempt, after waiting a few seconds for that of an early job to begin. Raises as
        `attempt_on` and `require_begun` do."""
        replica, _ = attempt_on(self._backend.state, node_id, replica_id)
        key = (replica.namespace, replica.workload)
        if retries.is_early(self._backend.state.workloads.get(key)):
            watch = self._backend.store.watch()
            with contextlib.closing(watch), contextlib.suppress(TimeoutError, Compacted, WatchLagged):
                async with asyncio.timeout(_BEGIN_WAIT_S):
                    while retries.is_early(self._backend.state.workloads.get(key)) and await watch.several():
                        pass
        replica, step = attempt_on(self._backend.state, node_id, replica_id)
        require_begun(self._backend.state, replica)
        return replica, step

    async def _node(self, request: pb.GetStepInputRequest | pb.ReportStepResultRequest | pb.SaveStepLogsRequest) -> str:
        """Returns the calling node's id, after a read barrier if its replica is unknown here: a node takes NotFound as
        final."""
        node_id, replica = current().caller.name, self._backend.state.replicas.get(request.replica_id)
        if replica is None or replica.node_id != node_id:
            await self._backend.store.read_barrier()
        return node_id


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["StepJobService"],
        StepJobs,
        (
            Method(
                "GetStepLogs",
                operate(in_namespace),
                READ,
                "GET /v1/executions/{run}/logs",
                http_content_type="text/plain; charset=utf-8",
            ),
            Method("GetStepInput", AGENT, READ, None, own_barrier=True),
            Method("ReportStepResult", AGENT, WRITE, None, audit=Audit.DENIALS),
            Method("SaveStepLogs", AGENT, WRITE, None, audit=Audit.DENIALS),
        ),
    ),
)
