"""Assembles the storage process: the session, the holder, the S3 gateway and the repair worker."""

from __future__ import annotations

import asyncio
import contextlib
import random
import socket
import time
from collections.abc import Coroutine
from pathlib import Path
from typing import Any, Final

import structlog
from prometheus_client import Gauge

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
from cloudless.agent.storage.orders import Orders, Setup
from cloudless.agent.storage.probing import Prober
from cloudless.agent.storage.repair.worker import RepairWorker
from cloudless.agent.storage.s3.gateway import S3Gateway
from cloudless.agent.storage.session import StorageSession
from cloudless.agent.storage.tls_listener import TlsListener
from cloudless.agent.storage.view import MapView
from cloudless.aio.clock import SystemClock
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import storage_pb2 as pb
from cloudless.api.v1.replica_log_pb2 import ChunkAnswer, ChunkCall
from cloudless.core.syntax.host_names import parse_address
from cloudless.identity import tls
from cloudless.identity.credentials import Credentials

log = structlog.get_logger(__name__)

ONLINE = Gauge("cloudless_storage_map_holders_online", "Holders that are online according to this node's map.")

_BACKLOG: Final = 1024
_SNAPSHOTS_MAX: Final = 3
_SNAPSHOT_PAUSE_S: Final = 0.5


class StorageNode:
    """Create it in the running loop. Raises FailedPrecondition or OSError if its files are unusable."""

    def __init__(self, setup: Setup, orders: Orders) -> None:
        self._setup, self._orders = setup, orders
        self._credentials = _credentials(orders)
        self._clock = SystemClock()
        view = self._view = MapView(self._credentials.spiffe_id.name, _boottime_ms)
        structlog.contextvars.bind_contextvars(node=view.node_id)
        self._store: LocalStore | None = None
        if setup.chunk_socket >= 0:
            directory = ChunkDirectory(
                Path(setup.data_dir) / layout.DIRECTORY,
                trust_domain=self._credentials.trust_domain,
                capacity_bytes=orders.capacity_bytes,
                reserve_bytes=setup.reserve_bytes,
            )
            self._store = LocalStore(directory, self, lambda: view.ticket)
        self._tls: GatewayTls | None = None
        if setup.https_socket >= 0:
            self._tls = GatewayTls(certificate_file=setup.certificate_file, key_file=setup.key_file)
        self._coordinators = CoordinatorClient(self._clock)
        self._holders = HolderClient(view, view.keys, self._store, lambda: self._credentials)
        view.on_change = self._holders.follow
        ONLINE.set_function(lambda: sum(holder.online for holder in view.holders.values()))
        self._prober = Prober(view, self._holders.ping)
        reader = self._reader = ChunkReader(view, self._holders)
        self._snapshots: dict[str, asyncio.Task[None]] = {}  # by bucket
        self._writer = BlobWriter(view, self._holders, reader)
        self._gateway = S3Gateway(
            self._coordinators, view, self._writer, reader, ingress_token=lambda: read_token(Path(setup.data_dir))
        )
        self.obey(orders)

    @property
    def resting(self) -> str:
        return self._orders.resting

    def obey(self, orders: Orders) -> None:
        before, self._orders = self._orders, orders
        if (before.chain_pem, before.bundle_pem) != (orders.chain_pem, orders.bundle_pem):
            self._credentials = _credentials(orders)
        if self._store is not None:
            self._store.directory.capacity_bytes = orders.capacity_bytes
        names = (host for host in hosts_of(orders.s3_endpoints) if parse_address(host) is None)
        self._gateway.domains = tuple(dict.fromkeys((*names, "localhost")))
        self._holders.avoided = frozenset(orders.avoided)
        self._holders.follow()
        self._view.report_due.set()

    async def chunk_call(self, request: bytes) -> bytes:
        """Stores or fetches a chunk for a coordinator. Raises CloudlessError."""
        call = ChunkCall.FromString(request)
        await self._view.known.wait()
        if call.HasField("get"):
            return bytes(ChunkAnswer(chunk=await self._reader.fetch(call.get)).SerializeToString())
        ticket, holders = await self._writer.put(call.put, call.replication_factor)
        return bytes(ChunkAnswer(ticket=ticket, holders=holders).SerializeToString())

    async def run(self) -> None:
        """Runs until it is cancelled or one of its parts fails."""
        session = StorageSession(
            self._coordinators,
            self._view,
            self._clock,
            addresses=lambda: self._orders.coordinators,
            credentials=lambda: self._credentials,
            report=self._report,
            take=self._take,
        )
        jobs: list[Coroutine[Any, Any, None]] = [session.run(), self._serve(), self._prober.run()]
        if self._store is not None:
            jobs.append(self._store.run())
        tasks = [asyncio.create_task(job) for job in jobs]
        try:
            for task in (await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED))[0]:
                task.result()
        finally:
            await cancel_all([*tasks, *self._snapshots.values()])
            self._holders.close()
            if self._store is not None:
                self._store.save_usage()

    async def _serve(self) -> None:
        """Connections wait in the sockets' queues until there is a map."""
        await self._view.known.wait()
        loop, setup, store = asyncio.get_running_loop(), self._setup, self._store
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(self._gateway.close)
            for number in setup.http_sockets:
                listener = socket.socket(fileno=number)
                http = await loop.create_server(self._gateway.connection, sock=listener, backlog=_BACKLOG)
                stack.callback(http.close)
            if self._tls is not None:
                https = TlsListener(
                    socket.socket(fileno=setup.https_socket), self._gateway.connection, self._tls.context
                )
                stack.callback(https.close)
            if store is not None:
                server = ChunkServer(store, self._view.client_of)
                stack.push_async_callback(server.close)
                context = tls.accepting(lambda: self._credentials)
                stack.callback((await server.listen(socket.socket(fileno=setup.chunk_socket), context)).close)
                rng = random.SystemRandom()
                await RepairWorker(self._view, self._coordinators, self._holders, store, self, rng).run()
            await asyncio.Event().wait()

    def _report(self) -> pb.ConnectStorageRequest:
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
        from cloudless.agent.storage.snapshots.runner import SnapshotRun  # most nodes never need it

        try:
            await SnapshotRun(bucket, self._coordinators, self._reader, self).run()
            await asyncio.sleep(_SNAPSHOT_PAUSE_S)  # a response that is on its way may still list the bucket
        finally:
            del self._snapshots[bucket]


def _credentials(orders: Orders) -> Credentials:
    return Credentials.from_pem(key_pem=orders.key_pem, chain_pem=orders.chain_pem, bundle_pem=orders.bundle_pem)


def _boottime_ms() -> int:
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000
