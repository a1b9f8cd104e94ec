"""Runs the storage process while the coordinators want it on this node. This module is the agent's side, and imports
none of the process's libraries.

The agent opens the listening sockets. It keeps the sockets for its own replicas open, so their connections wait while
the process starts. When the set of sockets changes, the process is restarted. An idle process stops, and is started
`on_demand`.

The agent measures the process's memory itself, because a cgroup needs root or delegation, and its OOM kill is abrupt.
"""

import asyncio
import contextlib
import hashlib
import os
import socket
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

import structlog
from prometheus_client import REGISTRY, Counter, Gauge, Metric

from cloudless.agent.device.capacity import memory_limit
from cloudless.agent.device.system import System
from cloudless.agent.network.addresses import gateway
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.state.descriptors import Descriptors
from cloudless.agent.storage import listeners, sockets, support
from cloudless.agent.storage.holder import layout
from cloudless.agent.storage.listeners import BRIDGE, CHUNKS, HTTPS, LOOPBACK, PLAIN
from cloudless.agent.storage.on_demand import OnDemand
from cloudless.agent.storage.orders import Orders, Setup
from cloudless.aio.backoff import exponential_delay
from cloudless.aio.tasks import cancel_all
from cloudless.config import AgentConfig
from cloudless.core.model import Feature
from cloudless.core.overlay.subnets import endpoint
from cloudless.core.storage.storage_node import HOLDER_FEATURE, STORAGE_FEATURE
from cloudless.core.syntax.quantity import format_bytes
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable
from cloudless.identity.credentials import Credentials

if TYPE_CHECKING:
    from cloudless.agent.network.isolation import Isolation
    from cloudless.agent.storage.firewall import StorageFirewall

log = structlog.get_logger(__name__)

RUNNING = Gauge("cloudless_storage_process_running", "1 while this node runs a storage process; an idle one stops.")
FAILURES = Counter("cloudless_storage_process_failures_total", "Times that the storage process ended unexpectedly.")

_LOOK_INTERVAL_S: Final = 0.5
_HEALTHY_AFTER_S: Final = 60.0
_FAILURES_REPORTED: Final = 4  # consecutive failures before the node's features report no storage process
_DISK_THRESHOLD_BYTES_MAX: Final = 2**30


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """Holds the current agent state that the launcher needs."""

    credentials: Credentials
    coordinators: Sequence[str]
    addresses: Sequence[str]  # the device's own addresses
    capacity_bytes: int
    resting: str
    meshed: bool  # whether other nodes reach this node's subnet through the overlay
    avoided: Sequence[str]


class StorageLauncher:
    """Runs the storage process, on the event loop only. Without `subnets` and `isolation`, replicas here have no
    networks of their own. `descriptors` keeps the replicas' sockets open while the agent restarts."""

    def __init__(
        self,
        config: AgentConfig,
        *,
        boot_id: str,
        subnets: Subnets | None = None,
        isolation: Isolation | None = None,
        descriptors: Descriptors | None = None,
        features_changed: Callable[[], None] = lambda: None,
    ) -> None:
        self.subnets, self.descriptors = subnets, descriptors
        self.firewall: StorageFirewall | None = None
        if isolation is not None:
            from cloudless.agent.storage import firewall

            self.firewall = firewall.StorageFirewall(isolation)
        self._config = config
        self._machine = hashlib.sha256(boot_id.encode()).hexdigest()[:16] if boot_id else ""
        self._wanted = self._gateway = False
        self._role_assigned = asyncio.Event()
        self._local: dict[str, socket.socket] = {}  # by host
        self._opening = asyncio.Lock()
        self._bound: dict[str, tuple[str, int]] = {}  # the running process's addresses, by role
        self._process: OnDemand | None = None
        self._problem = ""  # why the process keeps failing
        self._changed = features_changed

    def want(self, wanted: bool, is_gateway: bool) -> None:
        """Sets the storage role that a coordinator assigned."""
        self._wanted, self._gateway = wanted, is_gateway
        if wanted:
            self._role_assigned.set()

    def features(self, capacity_bytes: int) -> tuple[Feature, ...]:
        """Returns the node's storage and holder features, each with the reason if it is unavailable."""
        if problem := support.missing() or self._problem:
            return Feature(STORAGE_FEATURE, False, problem), Feature(HOLDER_FEATURE, False, "no storage process")
        holds = capacity_bytes > 0 and bool(self._config.storage.listen)
        why_not = "the owner lends no disk space" if self._config.storage.listen else "storage.listen is empty"
        return Feature(STORAGE_FEATURE, True), Feature(HOLDER_FEATURE, holds, "" if holds else why_not)

    async def endpoint(self, *, own_network: bool = False) -> str:
        """Returns the URL of this node's S3 gateway, as seen from a replica's own network or else from loopback. Raises
        FailedPrecondition."""
        if problem := support.missing():
            raise FailedPrecondition(
                f"this node cannot serve buckets: {problem}",
                reason="StorageUnsupported",
                remedy="run the workload on another node",
            )
        if own_network and self.subnets is not None:
            listener = await self._local_socket(BRIDGE, str(gateway(await self.subnets.first()).ip))
            await self._open_firewall()
        else:
            listener = await self._local_socket(LOOPBACK, "127.0.0.1")
        return f"http://{endpoint(*listener.getsockname()[:2])}"

    async def for_ingress(self) -> tuple[str, str]:
        """Returns the gateway's loopback address, and the proxy's token. Raises FailedPrecondition or OSError."""
        from cloudless.agent.storage.ingress_link import ensure_token

        address = (await self.endpoint()).removeprefix("http://")
        return address, await asyncio.to_thread(ensure_token, self._config.data_dir)

    async def chunk_call(self, request: bytes) -> bytes:
        """Sends a `ChunkCall` to the storage process and returns its answer, as `OnDemand.call` does."""
        if self._process is None:
            raise Unavailable("the node runs no storage process", reason="StorageStopped")
        return await self._process.call(request)

    async def refresh_metrics(self) -> None:
        """Asks the storage process for its metrics, if it is running."""
        if self._process is not None and self._process.child is not None:
            await self._process.child.refresh_metrics()

    def collect(self) -> Iterator[Metric]:
        """Yields the process's metrics, for the agent's registry."""
        if self._process is not None:
            yield from self._process.metrics()

    async def run(self, facts: Callable[[], NodeFacts]) -> None:
        """Keeps the process running while it is wanted, restarting it after failures, until cancelled, which also stops
        it."""
        loop, failures = asyncio.get_running_loop(), 0
        RUNNING.set_function(lambda: self._process is not None and self._process.child is not None)
        REGISTRY.register(self)
        try:
            while True:
                if self._bound and not self._wanted:
                    self._bound = {}
                    await self._open_firewall()  # closes the chunk server's port
                while not self._wanted or support.missing():
                    self._role_assigned.clear()
                    await self._role_assigned.wait()
                began_s = loop.time()
                try:
                    cause = await self._run_once(facts)
                except (CloudlessError, OSError) as error:
                    cause = str(error)
                failures = 0 if not cause else 1 if loop.time() - began_s >= _HEALTHY_AFTER_S else failures + 1
                if cause:
                    FAILURES.inc()
                    delay_s = exponential_delay(failures - 1, first=0.5, limit=60.0)
                    log.error("storage.process_failed", cause=cause, failures=failures, retry_in_ms=int(delay_s * 1000))
                    if failures >= _FAILURES_REPORTED:
                        self._report(f"its process keeps failing: {cause}"[:200])
                    await asyncio.sleep(delay_s)
                    self._report("")  # otherwise the coordinators would refuse the next attempt's session
        finally:
            REGISTRY.unregister(self)
            for listener in self._local.values():
                listener.close()
            self._local.clear()

    def _report(self, problem: str) -> None:
        """Stores the current problem, and calls the change callback if it differs."""
        if problem != self._problem:
            self._problem = problem
            self._changed()

    async def _run_once(self, facts: Callable[[], NodeFacts]) -> str:
        """Runs the process once, and returns why it ended; empty if it was stopped because its desired setup
        changed."""
        await self._open_local()
        public = self._public(facts())
        local = list(self._local.values())
        async with self._started(public, local, facts) as process:
            while self._wanted and local == list(self._local.values()) and public == self._public(now := facts()):
                process.tell(self._orders(now))
                await self._open_firewall()
                if (await asyncio.wait([process.ended], timeout=_LOOK_INTERVAL_S))[0]:
                    return process.ended.result()
                used = process.child.memory_bytes() if process.child is not None else 0
                if used > (limit := self._config.storage.memory_limit_bytes):
                    return (
                        f"it used {used >> 20} MiB of memory, and storage.memory_limit is {format_bytes(limit)}; "
                        "raise that, or send fewer requests at once"
                    )
                await self._open_local()
            return ""

    async def _open_local(self) -> None:
        """Opens the local S3 listeners on loopback and on each subnet's gateway address."""
        await self._local_socket(LOOPBACK, "127.0.0.1")
        if self.subnets is not None:
            for subnet in sorted({*self.subnets.own, *self.subnets.used}):
                await self._local_socket(BRIDGE, str(gateway(subnet).ip))

    async def _open_firewall(self) -> None:
        """Publishes the chunk port to the subnets, and allows it and the S3 listeners in the firewall."""
        chunk_port = self._bound.get(CHUNKS, ("", 0))[1]
        if self.subnets is not None:
            self.subnets.serve_chunks(chunk_port)
        if self.firewall is not None:
            s3 = frozenset(listener.getsockname()[:2] for host, listener in self._local.items() if host != "127.0.0.1")
            await self.firewall.allow(s3, chunk_port=chunk_port)

    async def _local_socket(self, role: str, host: str) -> socket.socket:
        """Returns the local S3 listener for this host, and opens or adopts it on first use."""
        async with self._opening:
            if host not in self._local:
                address = endpoint(host, self._config.storage.s3_local_port)
                listen = partial(listeners.listen, self._config.data_dir, role, address)
                if self.descriptors is not None:
                    listen = partial(self.descriptors.socket, f"s3 {host}", address, listen)
                self._local[host] = await asyncio.to_thread(listen)
            return self._local[host]

    def _public(self, facts: NodeFacts) -> dict[str, str]:
        """Returns the addresses to listen on, by role. A holder that no longer lends space still serves its chunks."""
        config = self._config.storage
        holds = facts.capacity_bytes > 0 or (self._config.data_dir / layout.DIRECTORY / layout.FORMAT_FILE).exists()
        addresses = {
            CHUNKS: config.listen if holds else "",
            HTTPS: config.s3_listen if self._gateway else "",
            PLAIN: config.s3_plain_listen if self._gateway else "",
        }
        return {role: address for role, address in addresses.items() if address}

    @contextlib.asynccontextmanager
    async def _started(
        self, public: dict[str, str], local: Sequence[socket.socket], facts: Callable[[], NodeFacts]
    ) -> AsyncIterator[OnDemand]:
        """Opens the public sockets, and yields the process that runs on them. Both end with the block."""
        config, numbers = self._config, {}
        self._bound = {}
        with contextlib.ExitStack() as stack:  # closes the public sockets, so connects fail after a failure
            for role, address in public.items():
                listener = await asyncio.to_thread(listeners.listen, config.data_dir, role, address)
                stack.enter_context(listener)
                numbers[role], self._bound[role] = listener.fileno(), listener.getsockname()[:2]
            http = [*(own.fileno() for own in local), *([numbers[PLAIN]] if PLAIN in numbers else [])]
            own_certificate = bool(config.storage.s3_certificate_file.name)
            setup = Setup(
                agent_pid=os.getpid(),
                data_dir=str(config.data_dir),
                log_level=config.log.level,
                log_format=config.log.format,
                machine=self._machine,
                reserve_bytes=reserve_bytes(config),
                memory_limit_bytes=config.storage.memory_limit_bytes,
                chunk_socket=numbers.get(CHUNKS, -1),
                https_socket=numbers.get(HTTPS, -1),
                http_sockets=tuple(http),
                certificate_file=str(config.storage.s3_certificate_file) if own_certificate else "",
                key_file=str(config.storage.s3_key_file) if config.storage.s3_key_file.name else "",
                idle_timeout_ms=config.storage.idle_timeout_ms,
                device_memory_bytes=memory_limit(System.here())[0],
            )
            bound = {role: endpoint(*address) for role, address in self._bound.items()}
            process = self._process = OnDemand(setup, self._orders(facts()), bound)
            try:
                yield process
            finally:
                self._process = None
                await cancel_all([process.ended])

    def _orders(self, facts: NodeFacts) -> Orders:
        """Builds the process's orders: credentials, coordinators, capacity and advertised addresses."""
        config, bound = self._config.storage, self._bound
        addresses: tuple[str, ...] = ()
        if CHUNKS in bound:
            addresses = sockets.advertised(bound[CHUNKS], config.advertise, facts.addresses)
            host, port = bound[CHUNKS]
            if facts.meshed and self.subnets is not None and self.subnets.own and host in ("::", "0.0.0.0"):  # noqa: S104
                addresses += (endpoint(str(gateway(self.subnets.own[0]).ip), port),)
        endpoints = []
        if HTTPS in bound:
            names = sockets.advertised(bound[HTTPS], config.s3_advertise, facts.addresses)
            endpoints += [f"https://{name}" for name in names]
        if PLAIN in bound:
            hosts = [sockets.split(name)[0] for name in config.s3_advertise]
            endpoints += [f"http://{name}" for name in sockets.advertised(bound[PLAIN], hosts, facts.addresses)]
        credentials = facts.credentials
        return Orders(
            key_pem=credentials.key_pem,
            chain_pem=credentials.chain_pem,
            bundle_pem=credentials.bundle_pem,
            coordinators=tuple(facts.coordinators),
            capacity_bytes=facts.capacity_bytes,
            resting=facts.resting,
            addresses=addresses,
            s3_endpoints=tuple(endpoints),
            avoided=tuple(facts.avoided),
        )


def reserve_bytes(config: AgentConfig) -> int:
    """Returns the disk space to keep free: twice the threshold of disk pressure, so that chunks never cause
    evictions."""
    stat = os.statvfs(config.data_dir)
    return 2 * (config.pressure.disk_bytes or min(stat.f_blocks * stat.f_frsize // 20, _DISK_THRESHOLD_BYTES_MAX))
