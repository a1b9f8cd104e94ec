"""Serves `ListUnmanagedData`. The console and `doctor` ask often, so the nodes' answers are kept for a while."""

import asyncio
import contextlib
from typing import Any, Final
from weakref import WeakKeyDictionary

from cloudless.api.v1 import protection_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.services.stakes import node_reports
from cloudless.coordinator.volumes.core import unmanaged
from cloudless.coordinator.volumes.core.at_stake import NodeReports
from cloudless.core.model import Replica, Role

DATA_MAX: Final = 2000
REPLICAS_MAX: Final = 500  # that the nodes are asked about
_KEPT_MS: Final = 30_000
_ANSWER_S: Final = 3.0

_answers: Final[WeakKeyDictionary[Any, tuple[int, NodeReports]]] = WeakKeyDictionary()  # by hub: expiry, and reports


class UnmanagedData(BaseHandlers):
    async def ListUnmanagedData(
        self, request: pb.ListUnmanagedDataRequest, context: object
    ) -> pb.ListUnmanagedDataResponse:
        """Returns the host paths, and on request the directories found by nodes, that the caller may see."""
        state, caller = self._backend.state, current().caller
        found = await asyncio.to_thread(lambda: list(unmanaged.host_paths(state)))
        if request.ask_nodes:
            replicas = (await asyncio.to_thread(unmanaged.replicas_to_ask, state))[:REPLICAS_MAX]
            found += unmanaged.directories(state, replicas, await _reports(self._backend, replicas))
        only = None if request.all_namespaces else namespace_or_default(request.namespace)
        shown = [data for data in found if only in (None, data.namespace) and caller.may(Role.VIEWER, data.namespace)]
        return pb.ListUnmanagedDataResponse(data=[to_proto(data, pb.UnmanagedData) for data in shown[:DATA_MAX]])


async def _reports(backend: Backend, replicas: list[Replica]) -> NodeReports:
    """Returns the nodes' reports on these replicas, cached for 30 s; the earlier ones if the nodes answer too late."""
    now_ms = backend.clock.monotonic_ms()
    expires_at_ms, reports = _answers.get(backend.hub, (0, NodeReports()))
    if replicas and now_ms >= expires_at_ms:
        _answers[backend.hub] = now_ms + _KEPT_MS, reports  # meanwhile, other callers get the earlier ones
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_ANSWER_S):
                reports = await node_reports(backend, backend.state, replicas)
        _answers[backend.hub] = now_ms + _KEPT_MS, reports
    return reports
