"""Assembles the storage process: the session, the holder, the S3 gateway and the repair worker."""

import asyncio
import contextlib
import random
import socket
from collections.abc import Coroutine, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import structlog
from prometheus_client import Gauge

from cloudless.agent.storage.activity import Activity
from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.chunks.writer import BlobWriter
from cloudless.agent.storage.coordinators import CoordinatorClient
from cloudless.agent.storage.gateway_tls import GatewayTls, hosts_of
from cloudless.agent.storage.holder import layout
from cloudless.agent.storage.holder.client import HolderClient
from cloudless.agent.storage.holder.directory import ChunkDirectory
from cloudless.agent.storage.holder.server import ChunkServer
from cloudless.agent.storage.holder.store import LocalStore
from cloudless.agent.storage.ingress_link import read_token
from cloudless.agent.storage.orders import Handover, HolderState, Orders, Setup
from cloudless.agent.storage.probing import Prober
from cloudless.agent.storage.repair.worker import RepairWorker
from cloudless.agent.storage.session import StorageSession
from cloudless.agent.storage.tls_listener import TlsListener
from cloudless.agent.storage.view import MapView, boottime_ms
from cloudless.aio.clock import SystemClock
from cloudless.aio.tasks import cancel_all
from cloudless.aio.waiting import wait_for_event
from cloudless.api.v1 import storage_pb2 as pb
from cloudless.api.v1.replica_log_pb2 import ChunkAnswer, ChunkCall
from cloudless.core.syntax.host_names import parse_address
from cloudless.identity import tls

if TYPE_CHECKING:
    from cloudless.agent.storage.s3.gateway import S3Gateway

log = structlog.get_logger(__name__)

CONNECTED = Gauge("cloudless_storage_session_connected", "1 while the storage process has a session.")
ONLINE = Gauge("cloudless_storage_map_holders_online", "Holders that are online according to this node's map.")

_IDLE_CHECK_INTERVAL_S: Final = 1.0
_CERTIFICATE_WAIT_S: Final = 3.0
_BACKLOG: Final = 1024
_SNAPSHOTS_MAX: Final = 3
_SNAPSHOT_PAUSE_S: Final = 0.5


class StorageNode:
    """Holds the parts of the storage process. Create it in the running loop. Raises FailedPrecondition or OSError if
    its files are unusable."""

    def __init__(self, setup: Setup, orders: Orders) -> None:
        self._setup, self._orders = setup, orders
        self._credentials = orders.credentials()
        self._clock = SystemClock()
        view = self._view = MapView(self._credentials.spiffe_id.name, boottime_ms)
        structlog.contextvars.bind_contextvars(node=view.node_id)
        self._activity = Activity()
        self._answered = asyncio.Event()  # by a coordinator
        self._resumed = setup.handover.holder if setup.handover is not None else None
        self._store = self._open_store() if setup.chunk_socket >= 0 else None
        names: tuple[str, ...] = ()
        pem = setup.handover.gateway_pem if setup.handover is not None else b""
        if setup.handover is not None:
            view.take(pb.ConnectStorageResponse.FromString(setup.handover.view))
            advertised = pb.ConnectStorageRequest.FromString(setup.handover.report).s3_endpoints
            names = hosts_of([url for url in advertised if url.startswith("https:")])
        self._tls: GatewayTls | None = None
        if setup.https_socket >= 0:
            self._tls = GatewayTls(
                certificate_file=setup.certificate_file, key_file=setup.key_file, names=names, pem=pem
            )
        self._coordinators = CoordinatorClient(self._clock)
        CONNECTED.set_function(lambda: self._coordinators.connection is not None)
        self._holders = HolderClient(view, view.keys, self._store, lambda: self._credentials)
        view.on_change = self._holders.follow
        ONLINE.set_function(lambda: sum(holder.online for holder in view.holders.values()))
        self._prober = Prober(view, self._holders.ping)
        reader = self._reader = ChunkReader(view, self._holders, device_memory_bytes=setup.device_memory_bytes)
        self._snapshots: dict[str, asyncio.Task[None]] = {}  # by bucket
        self._writer = BlobWriter(view, self._holders, reader)
        self._repair: RepairWorker | None = None
        if self._store is not None:
            rng, done = random.SystemRandom(), self._resumed.schedule if self._resumed is not None else None
            self._repair = RepairWorker(view, self._coordinators, self._holders, self._store, self, rng, done)
        self._gateway: S3Gateway | None = None
        self.obey(orders)
        if orders.s3_endpoints:
            self._load_gateway()

    def _open_store(self) -> LocalStore:
        """Opens the chunk directory as a LocalStore, with the handed-over sizes if the disk is the same."""
        directory = ChunkDirectory(
            Path(self._setup.data_dir) / layout.DIRECTORY,
            trust_domain=self._credentials.trust_domain,
            capacity_bytes=self._orders.capacity_bytes,
            reserve_bytes=self._setup.reserve_bytes,
        )
        if self._resumed is not None and self._resumed.disk_id == directory.disk_id:
            directory.sizes, directory.trash.sizes = self._resumed.sizes, self._resumed.trash_sizes
        else:
            self._resumed = None
        return LocalStore(directory, self, lambda: self._view.ticket, counted=self._resumed is not None)

    def _load_gateway(self) -> S3Gateway:
        """Imports and creates the S3 gateway, keeps it, and returns it."""
        from cloudless.agent.storage.s3.gateway import S3Gateway  # most holders never get an S3 request

        token = partial(read_token, Path(self._setup.data_dir))
        self._gateway = S3Gateway(
            self._coordinators, self._view, self._writer, self._reader, domains=self._domains, ingress_token=token
        )
        return self._gateway

    def _s3_connection(self) -> asyncio.Protocol:
        """Returns the protocol for a new S3 connection, loading the gateway on first use."""
        with self._activity:
            return (self._gateway or self._load_gateway()).connection()

    @property
    def resting(self) -> str:
        return self._orders.resting

    def obey(self, orders: Orders) -> None:
        """Applies new orders from the agent: credentials, capacity, endpoints and addresses to avoid."""
        before, self._orders = self._orders, orders
        if (before.chain_pem, before.bundle_pem) != (orders.chain_pem, orders.bundle_pem):
            self._credentials = orders.credentials()
        if self._store is not None:
            self._store.directory.capacity_bytes = orders.capacity_bytes
        names = (host for host in hosts_of(orders.s3_endpoints) if parse_address(host) is None)
        self._domains = tuple(dict.fromkeys((*names, "localhost")))
        if self._gateway is not None:
            self._gateway.domains = self._domains
        self._holders.avoided = frozenset(orders.avoided)
        self._holders.follow()
        self._view.report_due.set()

    async def chunk_call(self, request: bytes) -> bytes:
        """Stores or fetches a chunk for a coordinator. Raises CloudlessError."""
        call = ChunkCall.FromString(request)
        with self._activity:
            await self._view.known.wait()
            if call.HasField("get"):
                return bytes(ChunkAnswer(chunk=await self._reader.fetch(call.get)).SerializeToString())
            ticket, holders = await self._writer.put(call.put, call.replication_factor)
            return bytes(ChunkAnswer(ticket=ticket, holders=holders).SerializeToString())

    async def run(self) -> Handover:
        """Runs all parts until cancelled or one of them fails. Returns the handover once the process is idle."""
        session = StorageSession(
            self._coordinators,
            self._view,
            self._clock,
            addresses=lambda: self._orders.coordinators,
            credentials=lambda: self._credentials,
            report=self._report,
            take=self._take,
        )
        jobs: list[Coroutine[Any, Any, Any]] = [session.run(), self._serve(), self._prober.run()]
        if self._store is not None:
            jobs.append(self._store.run())
        if self._repair is not None:
            jobs.append(self._maintain(self._repair))
        tasks = [asyncio.create_task(job) for job in jobs]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            handover: Handover = done.pop().result()  # only `_serve` returns
            return handover
        finally:
            await cancel_all([*tasks, *self._snapshots.values()])
            self._holders.close()
            if self._store is not None:
                self._store.save_usage()

    async def _maintain(self, repair: RepairWorker) -> None:
        """Waits for the first response of a coordinator, and then runs the repair worker."""
        await self._answered.wait()
        await repair.run()

    async def _serve(self) -> Handover:
        """Serves S3 and chunks until the process is idle, and returns the handover. Connections wait in the sockets'
        queues until there is a map, and again from the moment that it is idle."""
        await self._view.known.wait()
        loop, setup, listeners = asyncio.get_running_loop(), self._setup, []
        async with contextlib.AsyncExitStack() as servers:
            servers.push_async_callback(self._close_gateway)
            with contextlib.ExitStack() as listening:
                for number in setup.http_sockets:
                    listener = socket.socket(fileno=number)
                    http = await loop.create_server(self._s3_connection, sock=listener, backlog=_BACKLOG)
                    listening.callback(http.close)
                if self._store is not None:
                    server = ChunkServer(self._store, self._view.client_of, self._activity)
                    servers.push_async_callback(server.close)
                    context = tls.accepting(lambda: self._credentials)
                    chunks = await server.listen(socket.socket(fileno=setup.chunk_socket), context)
                    listeners.append(listening.enter_context(contextlib.closing(chunks)))
                    for number in setup.chunk_connections:
                        chunks.adopt(socket.socket(fileno=number))
                if self._tls is not None:
                    # The answer has a new certificate. Without one, the old certificate lets clients see the error.
                    await wait_for_event(self._answered, _CERTIFICATE_WAIT_S if self._tls.has_certificate else None)
                    listener = socket.socket(fileno=setup.https_socket)
                    https = TlsListener(listener, self._s3_connection, self._tls.context)
                    listeners.append(listening.enter_context(contextlib.closing(https)))
                return await self._until_idle(listeners)

    async def _close_gateway(self) -> None:
        if self._gateway is not None:
            await self._gateway.close()

    async def _until_idle(self, listeners: Sequence[TlsListener]) -> Handover:
        """Waits until the process is idle, and returns the handover. Other nodes may still have connections in their
        pools; they retry a request that fails on one of these."""
        while True:
            await asyncio.sleep(_IDLE_CHECK_INTERVAL_S)
            holder = self._idle_holder()
            if self._snapshots or (self._gateway and self._gateway.busy) or (self._store and not holder):
                self._activity.touch()
            elif (
                0 < self._setup.idle_timeout_ms <= 1000 * self._activity.idle_s
                and self._coordinators.connection is not None
                and not any(listener.busy for listener in listeners)
            ):
                report, view = self._report().SerializeToString(), self._view.whole().SerializeToString()
                pem = self._tls.pem if self._tls is not None else b""
                return Handover(report, view, self._orders.capacity_bytes, self._orders.s3_endpoints, holder, pem)

    def _idle_holder(self) -> HolderState | None:
        """Returns the holder's state for a handover; None if there is no holder, or it is still busy."""
        store, done = self._store, self._repair.idle() if self._repair is not None else None
        if store is None or done is None or not store.counted:
            return None
        return HolderState(store.disk_id, store.directory.sizes, store.directory.trash.sizes, store.full, done)

    def _report(self) -> pb.ConnectStorageRequest:
        """Returns this node's status report for the coordinator: disk, usage, reachability and endpoints."""
        orders = self._orders
        report = pb.ConnectStorageRequest(
            machine=self._setup.machine, unreached=self._prober.unreached, reached=self._prober.reached
        )
        if self._store is not None:
            directory = self._store.directory
            report.disk_id, report.refusing = directory.disk_id, self._store.refusing
            report.addresses[:] = orders.addresses
            report.capacity_bytes = orders.capacity_bytes
            # The process must run on until it has emptied its trash.
            report.used_bytes = max(directory.used_bytes, int(not directory.trash.empty))
        endpoints = list(orders.s3_endpoints)
        if self._tls is not None:
            self._tls.maintain(report, endpoints, self._credentials, self._view.now_ms())
            endpoints = self._tls.usable(endpoints)
        report.s3_endpoints[:] = endpoints
        return report

    def _take(self, response: pb.ConnectStorageResponse) -> None:
        """Starts the due snapshots and installs a new gateway certificate from a coordinator's response."""
        self._answered.set()
        for bucket in () if self.resting else response.snapshots_due:
            if bucket not in self._snapshots and len(self._snapshots) < _SNAPSHOTS_MAX:
                self._snapshots[bucket] = asyncio.create_task(self._snapshot(bucket))
        if self._tls is not None and response.s3_certificate_pem:
            self._tls.take(response.s3_certificate_pem.encode(), self._view.now_ms())
            usable = self._tls.usable(self._orders.s3_endpoints)
            if refused := [url for url in self._orders.s3_endpoints if url not in usable]:
                remedy = "use other names in storage.s3_advertise, or set storage.s3_certificate_file"
                log.error(
                    "storage.names_refused",
                    endpoints=refused,
                    cause="these names belong to a coordinator",
                    remedy=remedy,
                )
            self._view.report_due.set()

    async def _snapshot(self, bucket: str) -> None:
        """Takes one snapshot of the bucket, pauses, and then removes it from the running ones."""
        from cloudless.agent.storage.snapshots.runner import SnapshotRun  # most nodes never need it

        try:
            await SnapshotRun(bucket, self._coordinators, self._reader, self).run()
            await asyncio.sleep(_SNAPSHOT_PAUSE_S)  # a response that is on its way may still list the bucket
        finally:
            del self._snapshots[bucket]
