"""Implements UsageService, which serves this coordinator's usage history."""

from collections.abc import AsyncIterator
from functools import partial
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import usage_pb2 as pb
from cloudless.coordinator.rpc.access import CLUSTER_VIEWER, MEMBER, in_filter, namespace_or_default, view_visible
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import LOCAL, READ, Method, Servicer
from cloudless.coordinator.usage import copies, query
from cloudless.coordinator.usage.model import APP, MINUTE_MS, NODE, REPLICA, RETENTION_MS, WORKLOAD
from cloudless.core.model import Role
from cloudless.errors import FailedPrecondition, InvalidArgument

_SINCE_MS: Final = 60 * MINUTE_MS
_POINTS: Final = 120
_LAG_MINUTES_MAX: Final = 30  # beyond this, the collection has stalled, and the period shows the gap


class Usage(BaseHandlers):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend)
        self._turns = work_pool.Turns()  # one caller's queries must not fill the queue of the history's thread

    async def GetUsageHistory(self, request: pb.GetUsageHistoryRequest, context: object) -> pb.GetUsageHistoryResponse:
        if request.kind not in (APP, WORKLOAD, REPLICA):
            raise InvalidArgument(
                f"kind must be app, workload or replica, not {request.kind[:40]!r}",
                reason="InvalidKind",
                remedy="for nodes, call GetNodeUsageHistory",
            )
        history = await self._read(
            request,
            kind=request.kind,
            namespace="" if request.all_namespaces else namespace_or_default(request.namespace),
            app=request.app,
            workload=request.workload,
            visible=partial(current().caller.may, Role.VIEWER),
        )
        return pb.GetUsageHistoryResponse(history=history)

    async def GetNodeUsageHistory(
        self, request: pb.GetNodeUsageHistoryRequest, context: object
    ) -> pb.GetNodeUsageHistoryResponse:
        return pb.GetNodeUsageHistoryResponse(history=await self._read(request, kind=NODE))

    async def CopyUsageHistory(
        self, request: pb.CopyUsageHistoryRequest, context: object
    ) -> AsyncIterator[pb.CopyUsageHistoryResponse]:
        """Yields this coordinator's stored usage history from the start time in parts, if it keeps any."""
        if self._backend.usage_history.bytes_max:
            async for part in copies.parts(self._backend.usage_history, start_minute=request.start_ms // MINUTE_MS):
                yield part

    async def _read(
        self, request: pb.GetUsageHistoryRequest | pb.GetNodeUsageHistoryRequest, **filters: Any
    ) -> pb.UsageHistory:
        """Validates the request, and returns the usage history for its time range and the filters."""
        history = self._backend.usage_history
        if not history.bytes_max:
            raise FailedPrecondition(
                f"coordinator {self._backend.config.id} keeps no usage history",
                reason="UsageHistoryOff",
                remedy="set its metrics.history above 0",
            )
        _check(0 <= request.since_ms <= RETENTION_MS, "since_ms must be between 0 and 30 days")
        _check(0 <= request.points <= query.POINTS_MAX, f"points must be between 0 and {query.POINTS_MAX}")
        _check(len(request.names) <= query.SERIES_MAX, f"names has more than {query.SERIES_MAX} entries")
        _check(request.end_ms >= 0, "end_ms must not be negative")
        end = self._backend.clock.now_ms() // MINUTE_MS
        if history.complete_minute is not None and 0 < end - history.complete_minute <= _LAG_MINUTES_MAX:
            end = history.complete_minute
        end = min(end, -(-request.end_ms // MINUTE_MS) or end)
        asked = query.Query(
            start_minute=end - max(1, (request.since_ms or _SINCE_MS) // MINUTE_MS),
            end_minute=end,
            points=request.points or _POINTS,
            names=tuple(request.names),
            **filters,
        )
        async with self._turns.take(current().caller.share):
            return await history.run(partial(query.read, query=asked))


def _check(holds: bool, message: str) -> None:
    """Raises InvalidArgument with the message and the reason OutOfRange unless the condition holds."""
    if not holds:
        raise InvalidArgument(message, reason="OutOfRange")


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["UsageService"],
    Usage,
    (
        Method("GetUsageHistory", view_visible(in_filter), READ, "GET /v1/usage/history"),
        Method("GetNodeUsageHistory", CLUSTER_VIEWER, READ, "GET /v1/usage/nodes"),
        Method("CopyUsageHistory", MEMBER, LOCAL, None),
    ),
)
