"""A simulated coordinator process on its simulated disk, assembled as in `coordinator.assembly`."""

from __future__ import annotations

import random
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import member_pb2
from cloudless.config import SchedulerConfig
from cloudless.config.coordinator import NetworkConfig
from cloudless.coordinator.apps.updates.controller import UpdateLoop
from cloudless.coordinator.apps.updates.preparation_loop import PreparationLoop
from cloudless.coordinator.apps.updates.trial_loop import TrialLoop
from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.cluster.readiness import Readiness
from cloudless.coordinator.controllers.runner import ReconcileLoop
from cloudless.coordinator.controllers.workloads import workload_loop
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.engine.interface import ConsensusEngine, EngineDependencies, StateHost
from cloudless.coordinator.raft.core.model import Configuration, Member, encode_configuration
from cloudless.coordinator.raft.engine import open_raft
from cloudless.coordinator.raft.options import RaftOptions
from cloudless.coordinator.rpc.call import Call, Signature
from cloudless.coordinator.rpc.interceptors.authentication import Authentication, is_superseded
from cloudless.coordinator.rpc.interceptors.authorization import Authorization
from cloudless.coordinator.rpc.services import sessions as session_service
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.sessions.peer_sessions import RelayStream
from cloudless.coordinator.sessions.role_feed import IngressFeed
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.volumes.snapshots.controller import volume_loop
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.wal.record import HardState, LogEntry
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity.csr import CertificateInfo
from cloudless.testing.fakes.disk import SimDisk
from cloudless.testing.fakes.simnet import SimStream
from cloudless.testing.sim import authority
from cloudless.testing.sim.authority import TRUST_DOMAIN
from cloudless.testing.sim.hosts import Host
from cloudless.testing.sim.networks import VIRTUAL_IPS
from cloudless.testing.sim.persistent.revisions import fetch_images
from cloudless.testing.sim.persistent.updates import UpdateChecks
from cloudless.testing.sim_raft import backups
from cloudless.testing.sim_raft.process_transport import ProcessTransport

if TYPE_CHECKING:
    from cloudless.testing.sim.ledger import Ledger
    from cloudless.testing.sim.world import World

DATA: Final = Path("/data")
STOP_S: Final = 10.0
_CONNECT: Final = Signature("/cloudless.api.v1.SessionService/Connect", request_streaming=True, response_streaming=True)


class SimCoordinator(Host):
    """`store` and `hub` are None while the coordinator is down or starting. `name` serves as its id and addresses."""

    def __init__(self, world: World, name: str) -> None:
        super().__init__(world, name)
        self.disk = SimDisk(self.rng.getrandbits(32), base=self.clock.seconds)
        self._options = RaftOptions(address=name)
        self.store: Store[State] | None = None
        self.hub: SessionHub | None = None
        self._reconciler: ReconcileLoop[State, WorkloadKey] | None = None
        self._doors: tuple[Authentication, Authorization] | None = None

    def found(self, names: Sequence[str]) -> None:
        """Bootstraps its log with an entry that lists all members, as if each had been added."""
        voters = tuple(Member(name, name) for name in names)
        config = self.world.store_config
        log = Log.open(self.disk, DATA / "wal", segment_bytes=config.segment_bytes, salt=lambda: 1, seconds=lambda: 0.0)
        log.append([LogEntry(1, 1, encode_configuration(Configuration("sim", voters)))], hard_state=HardState(1))
        log.close()

    @property
    def leading(self) -> bool:
        return self.store is not None and self.store.leading

    # Process lifecycle

    def start(self) -> None:
        if self.process is None:
            self.begin()
            self.spawn(self._run())

    async def _run(self) -> None:
        """The main task, which runs inside the simulated process."""
        world, process = self.world, self.process
        assert process is not None
        rng = random.Random(self.rng.getrandbits(64))
        machine = FabricMachine(TRUST_DOMAIN)
        store = await Store.open(
            DATA,
            machine=machine,
            clock=self.clock,
            config=world.store_config,
            member=self.name,
            filesystem=self.disk,
            run_blocking=self.disk.run_blocking,
            seconds=self.disk.seconds,
            random_bits=rng.getrandbits,
            engine=self._open_engine,
        )
        directory = Directory(self.name, lambda: store.snapshot.state)
        directory.listening(api=(self.name,), enroll=(self.name,), member=self.name)
        hub = SessionHub(
            store,
            self.clock,
            world.session_config,
            directory.api_addresses,
            coordinator_id=self.name,
            peers=self._peers(directory),
            signer=authority.signer(self.name),
            services_network=VIRTUAL_IPS,
            network=NetworkConfig(whole_map_nodes_max=world.profile.whole_map_nodes_max),
            new_channel_id=lambda: f"{rng.getrandbits(64):x}",
            jitter=rng.random,
            admit=self._fence(store),
            ingress=self._ingress_feed(store),
        )
        authentication = Authentication(trust_domain=TRUST_DOMAIN, state=lambda: store.snapshot.state, clock=self.clock)
        authorization = Authorization(
            session_service.SERVICER.by_path, authentication, state=lambda: store.snapshot.state, clock=self.clock
        )
        self.spawn(authorization.watch_streams())
        self._doors = authentication, authorization
        self.store, self.hub = store, hub
        await hub.start()
        await self._start_loops(store, hub, directory, rng)
        world.on_start(self, store)

        async def ready(is_ready: bool) -> None:
            world.note(f"{process} is {'ready' if is_ready else 'not ready'}")

        presence = Readiness(
            store, directory, self.clock, trust_domain=TRUST_DOMAIN, log_schema=machine.schema, on_ready=ready
        )
        self.spawn(presence.run())
        raise await store.wait_failed()

    async def _start_loops(
        self, store: Store[State], hub: SessionHub, directory: Directory, rng: random.Random
    ) -> None:
        world = self.world
        reconciler = workload_loop(store, usages=hub.usages, scheduler=SchedulerConfig(), rng=rng)
        reconciler.start()
        self._reconciler = reconciler
        PreparationLoop(store, fetch_images, rng=random.Random(0)).start()  # it draws only the jitter of its retries
        if world.profile.transfers:
            volume_loop(store, rng=rng).start()
        if isinstance(world.volumes, UpdateChecks):
            UpdateLoop(store, world.volumes.registry, hub.return_grace_ms, rng=rng).start()
            TrialLoop(store, world.volumes.registry, hub.return_grace_ms, rng=rng).start()

    def _ingress_feed(self, store: Store[State]) -> IngressFeed | None:
        return None

    def _peers(self, directory: Directory) -> SimPeers:
        return SimPeers(self, directory)

    def _fence(self, store: Store[State]) -> Callable[[str, Any], Awaitable[None]] | None:
        """Only `sim_recovery` has a fence."""
        return None

    async def _open_engine(self, parts: EngineDependencies, host: StateHost) -> ConsensusEngine:
        world, process = self.world, self.process
        assert process is not None
        transport = ProcessTransport(world.loop, process, world.members.transport(self.name))
        watched = _WatchedHost(world.ledger, self.name, host)
        engine = await open_raft(parts, watched, transport=transport, options=self._options)
        propose = engine.propose

        async def fenced(data: bytes, *, term: int | None = None) -> Any:
            if term is not None:
                world.ledger.plans(data, term)
            return await propose(data, term=term)

        engine.propose = fenced  # type: ignore[method-assign]
        engine.on_leadership(lambda leading: world.ledger.leads(self.name, engine.term, leading))
        return engine

    def restore(self, backup: backups.Backup) -> None:
        """Starts on a new disk, as the only member."""
        self.disk = SimDisk(self.rng.getrandbits(32), base=self.clock.seconds)
        self._options = backups.restore(backup, self.disk, DATA, member=self.name)
        self.start()

    def end(self, *, silently: bool = False) -> None:
        self.store = self.hub = self._reconciler = None
        if self.process is None:
            return
        super().end(silently=silently)
        self.world.members.crash(self.name)
        if silently:
            self.disk.power_cut()
        else:
            self.disk.restart()

    async def stop(self) -> None:
        """Shuts down in the same order as `main` does on SIGTERM. The process is killed if that takes too long."""
        process, store = self.process, self.store
        if process is None or store is None:
            self.end()
            return
        self.world.note(f"{process} stops")
        try:
            await self.world.loop.ask(process, self._stop, timeout_s=STOP_S)
        except (CloudlessError, TimeoutError, ConnectionError) as error:
            self.world.note(f"{process} stopped otherwise: {error!r}")
        finally:
            if self.process is process:
                self.end()

    async def _stop(self) -> None:
        store, hub, reconciler = self.store, self.hub, self._reconciler
        assert store is not None
        assert hub is not None
        others = [member for member in store.status().members if member.id != self.name]
        if store.leading and others:
            try:
                await store.membership.transfer()
            except CloudlessError as error:
                self.world.note(f"{self.process} keeps leading: {error}")
        if reconciler is not None:
            await reconciler.stop()
        await hub.close()
        self.store = self.hub = None
        await store.close()

    # Incoming connections, handled within the process

    async def connect(self, certificate: CertificateInfo, stream: SimStream) -> None:
        """One session, as the gRPC server runs it."""
        hub, doors = self.hub, self._doors
        if hub is None or doors is None:
            stream.break_off()
            return
        authentication, authorization = doors

        async def serve(call: Call, _: Any) -> None:
            caller = call.caller
            await hub.serve(caller.name, _Call(stream), is_other=lambda node: is_superseded(caller, node))

        async def admit() -> None:
            principal = authentication.principal(certificate)
            call = Call(_CONNECT.name, None, request_streaming=True, response_streaming=True, metadata={})
            call.principal = principal
            await authorization(_CONNECT, serve)(call, stream)

        await self._answer(stream, admit)

    async def observe(self, stream: SimStream) -> None:
        hub = self.hub
        if hub is None:
            stream.break_off()
            return

        async def tell() -> None:
            async with aclosing(hub.observe()) as answers:
                async for answer in answers:
                    await stream.send(answer)

        await self._answer(stream, tell)

    async def _answer(self, stream: SimStream, handle: Callable[[], Any]) -> None:
        try:
            await handle()
        except CloudlessError as error:
            stream.fail(error)
        else:
            await stream.close()


class _Call:
    """The listener's side of a stream. After a close, sends fail, but the call lasts until its handler returns."""

    def __init__(self, stream: SimStream) -> None:
        self._stream = stream
        self._closed = False

    async def send(self, message: Any) -> None:
        if self._closed:
            raise Unavailable("the stream is closed", reason="StreamClosed")
        await self._stream.send(message)

    async def receive(self) -> Any:
        return await self._stream.receive()

    async def close(self) -> None:
        self._closed = True


class SimPeers:
    """The other coordinators, over the simulated network."""

    def __init__(self, owner: SimCoordinator, directory: Directory) -> None:
        self._owner = owner
        self._directory = directory

    def ids(self) -> Sequence[str]:
        return [other.id for other in self._directory.others() if other.api_addresses]

    async def observe(self, coordinator_id: str) -> AsyncGenerator[member_pb2.ObserveResponse, None]:
        stream = await self._owner.world.dial(
            self._owner.name, coordinator_id, lambda there, stream: there.observe(stream)
        )
        try:
            while (answer := await stream.receive()) is not None:
                yield answer
        finally:
            stream.break_off()

    def relay(self, coordinator_id: str) -> RelayStream:
        raise Unavailable("there are no channels in this simulation", reason="CoordinatorUnknown")


class _WatchedHost(StateHost):
    """The store as the engine sees it. Reports every applied entry to the ledger."""

    def __init__(self, ledger: Ledger, name: str, host: StateHost) -> None:
        self._ledger = ledger
        self._name = name
        self._host = host

    @property
    def applied_index(self) -> int:
        return self._host.applied_index

    @property
    def applied_term(self) -> int:
        return self._host.applied_term

    def apply(self, entry: LogEntry) -> Any:
        outcome = self._host.apply(entry)
        self._ledger.applied(self._name, entry, self._host)
        return outcome

    def load(self, body: bytes) -> tuple[int, int]:
        loaded = self._host.load(body)
        self._recovered()
        return loaded

    async def install(self, body: bytes) -> tuple[int, int]:
        installed = await self._host.install(body)
        self._ledger.counts["snapshots installed"] += 1
        self._recovered()
        return installed

    def _recovered(self) -> None:
        host: Any = self._host
        self._ledger.recovered(self._name, host.snapshot)
