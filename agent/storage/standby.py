"""Keeps a node online in the object store while its storage process is stopped, and notices when that is needed.

It runs in the agent, and uses only libraries that the agent has loaded anyway. It never reads or writes a chunk.
"""

import asyncio
import contextlib
import socket
from collections.abc import Coroutine, Mapping
from pathlib import Path
from typing import Final

import msgspec
import structlog

from cloudless.agent.storage.coordinators import CoordinatorClient
from cloudless.agent.storage.holder import layout
from cloudless.agent.storage.holder.chunk_file import FILE_BYTES_MAX
from cloudless.agent.storage.holder.peers import Peers
from cloudless.agent.storage.holder.pings import PingListener
from cloudless.agent.storage.orders import Handover, HolderState, Orders, Setup
from cloudless.agent.storage.probing import Prober
from cloudless.agent.storage.session import StorageSession
from cloudless.agent.storage.view import MapView, boottime_ms
from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import SystemClock
from cloudless.aio.tasks import cancel_all
from cloudless.aio.waiting import ready
from cloudless.api.v1 import storage_pb2 as pb
from cloudless.api.v1.repair_pb2 import PollRepairRequest
from cloudless.errors import CloudlessError
from cloudless.identity import tls

log = structlog.get_logger(__name__)

_DISK_CHECK_INTERVAL_S: Final = 10.0
_STOPPED_S_MAX: Final = 86_400.0  # a start empties the trash, and renews the gateway's certificate


class Standby:
    """Stands in for the storage process from its creation until `close`. The sockets of `setup` must stay open."""

    def __init__(self, setup: Setup, orders: Orders, handover: Handover) -> None:
        """Resumes the session and probing, and watches for requests and events that need the process."""
        self.needed: asyncio.Future[str] = asyncio.get_running_loop().create_future()  # with the cause
        self._setup, self._orders, self._handover = setup, orders, handover
        self._credentials = orders.credentials()
        clock = SystemClock()
        view = self._view = MapView(self._credentials.spiffe_id.name, boottime_ms)
        view.take(pb.ConnectStorageResponse.FromString(handover.view))
        self._coordinators = CoordinatorClient(clock)
        self._peers = Peers(view, view.keys, lambda: self._credentials)
        self._peers.avoided, view.on_change = frozenset(orders.avoided), self._peers.follow
        self._prober = Prober(view, self._peers.ping)
        session = StorageSession(
            self._coordinators,
            view,
            clock,
            addresses=lambda: self._orders.coordinators,
            credentials=lambda: self._credentials,
            report=self._report,
            take=self._take,
        )
        self._tasks: list[asyncio.Task[None]] = []
        self._pings: PingListener | None = None
        if handover.holder is not None:
            listener = socket.socket(fileno=socket.dup(setup.chunk_socket))
            context = tls.accepting(lambda: self._credentials)
            self._pings = PingListener(listener, context, lambda: self.need("chunk request"))
            self._watch(self._until_maintenance(handover.holder), "maintenance")
            self._watch(self._until_disk_changes(handover.holder), "disk changed")
        for number in {*setup.http_sockets, setup.https_socket} - {-1}:
            self._watch(ready(number), "S3 request")
        self._watch(session.run(), "session failed")
        self._watch(self._prober.run(), "probing failed")
        self._watch(asyncio.sleep(_STOPPED_S_MAX), "maintenance")

    def need(self, cause: str) -> None:
        """Signals that the storage process must start, for the given cause."""
        if not self.needed.done():
            self.needed.set_result(cause)

    def tell(self, orders: Orders) -> None:
        """Applies new orders, and asks for the storage process if its settings have changed."""
        before, self._orders = self._orders, orders
        if (orders.capacity_bytes, orders.s3_endpoints) != (self._handover.capacity_bytes, self._handover.s3_endpoints):
            self.need("settings changed")
        if (before.chain_pem, before.bundle_pem) != (orders.chain_pem, orders.bundle_pem):
            self._credentials = orders.credentials()
        if orders != before:
            self._peers.avoided = frozenset(orders.avoided)
            self._peers.follow()
            self._view.report_due.set()

    def gauges(self) -> Mapping[str, float]:
        """Returns the storage process's gauges that change while it is stopped."""
        return {
            "cloudless_storage_session_connected": self._coordinators.connection is not None,
            "cloudless_storage_map_holders_online": sum(holder.online for holder in self._view.holders.values()),
        }

    def hand_over(self) -> tuple[Handover, list[socket.socket]]:
        """Returns the state for the next process, and the accepted connections, which the caller must close. The
        session stays open, because a slow device takes longer to start the process than the coordinators wait."""
        accepted = self._pings.hand_over() if self._pings is not None else []
        return msgspec.structs.replace(self._handover, view=self._view.whole().SerializeToString()), accepted

    async def close(self) -> None:
        """Closes the pending pings and the peers' connections, and cancels all watching tasks."""
        for connection in self._pings.hand_over() if self._pings is not None else ():
            connection.close()
        self._peers.close()
        await cancel_all(self._tasks)

    def _watch(self, work: Coroutine[object, object, None], cause: str) -> None:
        """Runs `work`, and asks for the storage process once it ends, even by a failure, which must not stop the
        agent."""

        def ended(task: asyncio.Task[None]) -> None:
            """Forgets the task and, unless it was cancelled, asks for the storage process."""
            self._tasks = [other for other in self._tasks if other is not task]
            if not task.cancelled():
                if task.exception() is not None:
                    log.error("storage.standby_failed", exc_info=task.exception())
                self.need(cause)

        self._tasks.append(asyncio.create_task(work))
        self._tasks[-1].add_done_callback(ended)

    def _report(self) -> pb.ConnectStorageRequest:
        """Returns the handed-over report, updated with current reachability, addresses and refusal."""
        report: pb.ConnectStorageRequest = pb.ConnectStorageRequest.FromString(self._handover.report)
        report.ClearField("csr_der")
        report.unreached[:], report.reached[:] = self._prober.unreached, self._prober.reached
        if (holder := self._handover.holder) is not None:
            report.addresses[:] = self._orders.addresses
            report.refusing = self._orders.resting or ("DiskFull" if holder.full else "")
        return report

    def _take(self, response: pb.ConnectStorageResponse) -> None:
        """Asks for the storage process if a bucket snapshot is due and the node is not resting."""
        if response.snapshots_due and not self._orders.resting:
            self.need("bucket snapshot")

    async def _until_maintenance(self, holder: HolderState) -> None:
        """Polls for repair orders until work is due, and then requests the storage process."""
        done, backoff, loop = holder.schedule, Backoff(first_s=0.5, max_s=30.0), asyncio.get_running_loop()
        request = PollRepairRequest(wait=True, batch=done.batch, sweep=done.sweep, scrub=done.scrub_request)
        while True:
            try:
                orders = await self._coordinators.call("RepairService/PollRepair", request)
            except CloudlessError:  # the session logs the cause
                await asyncio.sleep(backoff.fail())
                continue
            backoff.reset()
            request.sweep, request.scrub, resting = orders.sweep, orders.scrub, bool(self._orders.resting)
            if work := done.due(orders, now_ms=self._view.now_ms(), monotonic_s=loop.time(), resting=resting):
                self.need(work)
                return

    async def _until_disk_changes(self, holder: HolderState) -> None:
        """Returns once the disk's ID or its being full differs from the handover, or cannot be read."""
        root = Path(self._setup.data_dir) / layout.DIRECTORY

        def unchanged() -> bool:
            """Returns whether the disk's id, and whether it is full, are as they were at the handover."""
            lent = self._handover.capacity_bytes - sum(holder.sizes)
            free = layout.free_bytes(root) - self._setup.reserve_bytes + sum(holder.trash_sizes.values())
            return (layout.read_disk_id(root), min(lent, free) < FILE_BYTES_MAX) == (holder.disk_id, holder.full)

        with contextlib.suppress(CloudlessError, OSError):  # the process reports the cause
            while await asyncio.to_thread(unchanged):  # noqa: ASYNC110 (free space has no event)
                await asyncio.sleep(_DISK_CHECK_INTERVAL_S)
