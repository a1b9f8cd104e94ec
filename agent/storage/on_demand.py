"""Alternates between the storage process and the agent's `Standby`, on one set of listening sockets."""

import asyncio
import gc
from typing import TYPE_CHECKING

import msgspec
import structlog
from prometheus_client import Metric

from cloudless.agent.storage.carried_metrics import continued
from cloudless.agent.storage.child import Child
from cloudless.agent.storage.orders import Orders, Setup
from cloudless.aio.waiting import first_done
from cloudless.errors import Unavailable

if TYPE_CHECKING:
    from cloudless.agent.storage.standby import Standby

log = structlog.get_logger(__name__)


class OnDemand:
    """Runs the process on demand, from its creation until that fails or `ended` is cancelled. `bound` has addresses for
    the log."""

    def __init__(self, setup: Setup, orders: Orders, bound: dict[str, str]) -> None:
        self.child: Child | None = None
        self._setup, self._orders, self._bound = setup, orders, bound
        self._standby: Standby | None = None
        self._metrics: list[Metric] = []  # of the earlier processes
        self._calls = 0
        self._next_start: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.ended = asyncio.create_task(self._run())  # returns why the process failed, or raises OSError

    def tell(self, orders: Orders) -> None:
        """Keeps the orders, and passes them to the storage process or the standby, whichever exists."""
        self._orders = orders
        for part in (self.child, self._standby):
            if part is not None:
                part.tell(orders)

    async def call(self, request: bytes) -> bytes:
        """Sends a `ChunkCall` to the process, starting it if necessary, and returns its answer, as `Child.call`
        does."""
        self._calls += 1
        try:
            while not self.ended.done():
                next_start = self._next_start
                if (child := self.child) is not None:
                    try:
                        return await child.call(request)
                    except Unavailable:
                        if child.handover is None:  # otherwise it stopped just as the call was sent
                            raise
                elif self._standby is not None:
                    self._standby.need("log archive")
                await first_done(next_start, self.ended)
        finally:
            self._calls -= 1
        raise Unavailable("the node's storage process has stopped", reason="StorageStopped")

    def metrics(self) -> list[Metric]:
        """Returns the process's metrics continued across its runs, with the standby's gauges."""
        families = continued(self._metrics, self.child.metrics if self.child is not None else "")
        gauges = self._standby.gauges() if self._standby is not None else {}
        for family in families:
            if family.name in gauges:
                family.samples = [sample._replace(value=float(gauges[family.name])) for sample in family.samples]
        return families

    async def _run(self) -> str:
        """Alternates between the process and standby, and returns the cause once the process fails."""
        cause = "role assigned"
        try:
            while True:
                child = await self._start(cause)
                await first_done(child.loaded, child.ended)
                await self._close_standby()
                await first_done(child.ended)
                if child.handover is None:
                    return child.failure or f"it exited with status {child.ended.result()}"
                await child.stop()
                cause = await self._stand_by(child)
        finally:
            await self._close_standby()
            if self.child is not None:
                await self.child.stop()

    async def _start(self, cause: str) -> Child:
        """Starts the storage process with the sockets and the standby's handover, and sends it its orders."""
        handover, accepted = self._standby.hand_over() if self._standby is not None else (None, [])
        try:
            numbers = tuple(connection.fileno() for connection in accepted)
            setup = msgspec.structs.replace(self._setup, handover=handover, chunk_connections=numbers)
            sockets = {setup.chunk_socket, setup.https_socket, *setup.http_sockets, *numbers} - {-1}
            child = self.child = await Child.start(setup, sorted(sockets))
        finally:
            for connection in accepted:
                connection.close()
        child.tell(self._orders)
        log.info("storage.process_started", pid=child.pid, cause=cause, **self._bound)
        self._next_start.set_result(None)
        self._next_start = asyncio.get_running_loop().create_future()
        return child

    async def _stand_by(self, stopped: Child) -> str:
        """Runs the standby after the process stopped, and returns why the process is needed again."""
        from cloudless.agent.storage.standby import Standby

        assert stopped.handover is not None
        self.child, self._metrics = None, continued(self._metrics, stopped.metrics)
        gc.collect()  # the previous standby is a reference cycle, which holds TLS contexts and a gRPC connection
        standby = self._standby = Standby(self._setup, self._orders, stopped.handover)
        log.info("storage.process_idle", pid=stopped.pid)
        if self._calls:
            standby.need("log archive")
        return await standby.needed

    async def _close_standby(self) -> None:
        standby, self._standby = self._standby, None
        if standby is not None:
            await standby.close()
