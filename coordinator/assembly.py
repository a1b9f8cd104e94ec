"""Assembles a coordinator from its components, and stops them in reverse order."""

import asyncio
import contextlib
import json
import random
from collections.abc import Coroutine, Iterable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any, Final

import structlog

from cloudless.aio.clock import Clock
from cloudless.aio.tasks import cancel_all
from cloudless.backups.control_plane import recovered
from cloudless.backups.control_plane.file_format import BackupInfo
from cloudless.backups.control_plane.recovery_key import RecoveryKey
from cloudless.config import CoordinatorConfig, MetricsConfig
from cloudless.coordinator import bootstrap, engine_factory
from cloudless.coordinator.access.audit.checkpoints import Checkpoints
from cloudless.coordinator.access.audit.recorder import Recorder
from cloudless.coordinator.access.secrets import key_api
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.key_controller import KeyController
from cloudless.coordinator.backup import fence, restore
from cloudless.coordinator.backup.schedule import ScheduledBackups
from cloudless.coordinator.bootstrap import Identity
from cloudless.coordinator.cluster import clone_detection, join, membership, move, old_schema
from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.cluster.administrators import AdministratorsFile
from cloudless.coordinator.cluster.ca_renewal import IssuerRenewer
from cloudless.coordinator.cluster.ca_rotation import RotationFollower
from cloudless.coordinator.cluster.keyring import Keyring
from cloudless.coordinator.cluster.readiness import Readiness
from cloudless.coordinator.cluster.rejected_peers import MemberRefusals
from cloudless.coordinator.cluster.trust_domain import with_trust_domain
from cloudless.coordinator.core import subsystems
from cloudless.coordinator.core.state import State
from cloudless.coordinator.discovery.announcer import announce
from cloudless.coordinator.discovery.caller import Caller
from cloudless.coordinator.discovery.members import find_members
from cloudless.coordinator.discovery.own_address import OwnAddress
from cloudless.coordinator.engine.members import one_of_several
from cloudless.coordinator.engine_factory import EngineInputs, PreparedEngine
from cloudless.coordinator.metrics import collector, endpoint
from cloudless.coordinator.network.devices.feed import GatewayFeed
from cloudless.coordinator.network.ingress.feed import Feed
from cloudless.coordinator.network.relay import RelayPort
from cloudless.coordinator.recovery.copies.shipper import RecoveryShipper
from cloudless.coordinator.recovery.keys import first_key
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.connections import addresses
from cloudless.coordinator.rpc.interceptors import audit
from cloudless.coordinator.rpc.peers import GrpcPeers
from cloudless.coordinator.rpc.server import RpcServer
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.storage.holders import rules as storage_rules
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.usage import copies as usage_copies
from cloudless.coordinator.usage.collector import UsageCollector
from cloudless.coordinator.usage.history import UsageHistory
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.worker_steps import count_steps
from cloudless.discovery.choice import MDNS
from cloudless.errors import CloudlessError, FailedPrecondition, Internal
from cloudless.host.files import write_private
from cloudless.identity.signing import Signer, Verifier
from cloudless.observe import lateness, metrics
from cloudless.release.installation import COORDINATOR
from cloudless.release.staging import Staging

STOP_GRACE_S: Final = 5.0
HAND_OVER_S: Final = 1.0
LEADER_PATIENCE_S: Final = 60.0
LISTEN_FILE: Final = "listen.json"
_RETRY_DELAY_S: Final = 1.0

log = structlog.get_logger(__name__)


class Coordinator:
    """Runs a coordinator: `start` assembles it and `stop` shuts it down. Its components are public for tests and for
    `main`."""

    def __init__(self, config: CoordinatorConfig, clock: Clock) -> None:
        self.config = config
        self.clock = clock
        self.new_admin_context: Path | None = None  # set at the first start of a fabric only
        self.new_recovery_key: RecoveryKey | None = None  # likewise
        self.metrics_address = self.metrics_tls_address = ""
        self.identity: Identity
        self.engine: PreparedEngine
        self.machine: FabricMachine
        self.store: Store[State]
        self.hub: SessionHub
        self.directory: Directory
        self.keyring: Keyring
        self.rpc: RpcServer
        self.presence: Readiness
        self.usage_history: UsageHistory
        self.usage_collector: UsageCollector
        self._grace_s = STOP_GRACE_S
        self._stack = AsyncExitStack()
        self._tasks: list[asyncio.Task[Any]] = []
        self._random = random.SystemRandom()
        self._serving = False

    @classmethod
    async def start(cls, config: CoordinatorConfig, *, clock: Clock) -> Coordinator:
        """Returns a coordinator that is listening. A sole voter is ready by then; other members are ready once they
        know a leader and have caught up (`wait_ready`). A joining coordinator waits here until it is admitted.

        Raises the errors of its components (see `exit_code`), after stopping those already started.
        """
        self = cls(config, clock)
        try:
            await self._start()
        except BaseException:
            await self._stack.aclose()
            raise
        return self

    async def _start(self) -> None:
        """Opens the data directory and the store, and starts every server and background loop."""
        # Components stop in the reverse order of their start.
        config, clock, stack = self.config, self.clock, self._stack
        bootstrap.check_addresses(config)
        lock = bootstrap.take_directory(config)
        stack.callback(lock.release)
        listen_file = config.data_dir / LISTEN_FILE
        listen_file.unlink(missing_ok=True)
        join.check_id(config)
        move.refuse_moved(config.data_dir)
        await clone_detection.refuse_second(config)
        restored = await asyncio.to_thread(restore.restore_if_asked, config)
        fence.refuse_superseded(config.data_dir)
        if restored is None:  # a restored fabric never joins another, even if join_token_file is still set
            await join.join_if_asked(config, clock, jitter=self._random.random)
        self.config = config = await asyncio.to_thread(with_trust_domain, config, clock)
        self.identity = identity = bootstrap.open_identity(config, clock)
        join.claim_id(config)
        bootstrap.check_log(config)
        await self._open_store(restored)
        store, staging = self.store, Staging(COORDINATOR)
        if self._alone() and not staging.on_trial():
            await old_schema.take_over(
                store, config.id, log_schema=self.machine.schema, is_restored=restored is not None
            )
        self.metrics_address = await self._serve_metrics(config.metrics)
        if config.metrics.listen_tls:
            guard = endpoint.guard(
                identity.certificate,
                trust_domain=identity.authority.trust_domain,
                state=lambda: store.snapshot.state,
                clock=clock,
            )
            self.metrics_tls_address = await self._serve_metrics(MetricsConfig(config.metrics.listen_tls), guard)
        self.directory = directory = Directory(config.id, lambda: store.snapshot.state)
        directory.own_member = self.engine.advertised
        peers = GrpcPeers(directory, identity.certificate, clock)
        stack.push_async_callback(peers.close)
        caller = Caller(config, clock, lambda: store.snapshot.state.nodes)
        recovery = recovered.read(config.data_dir)
        if restored is not None and recovery is not None:
            caller.expect(recovery.contacts)
        fenced = fence.Fence(
            store,
            verifier=lambda: Verifier(identity.authority.history_pem, identity.authority.trust_domain),
            save=partial(fence.save, config.data_dir),
            recovered=recovery,
        )
        self.hub = SessionHub(
            store,
            clock,
            config.session,
            directory.api_addresses,
            coordinator_id=config.id,
            peers=peers,
            network=config.network,
            signer=Signer(identity.certificate),
            services_network=config.network.services,
            storage_role=lambda node_id: storage_rules.role(store.snapshot.state, node_id),
            access=GatewayFeed(store, config.network.devices),
            ingress=Feed(store, clock, lambda: Envelope.of(self.keyring), lambda *to: self.hub.open_channel(*to)),
            on_session=caller.connected,
            admit=fenced.admit,
        )
        backups = ScheduledBackups(config, store, lambda: join.read_identity(config.data_dir), clock)
        recorder = Recorder(store, clock, coordinator_id=config.id)
        stack.push_async_callback(recorder.close)
        checkpoints = Checkpoints(store, Signer(identity.certificate), config.audit, coordinator_id=config.id)
        self.keyring = keyring = Keyring(config, lambda: store.snapshot.state, identity.signer.derive)
        await keyring.refresh()
        self.usage_history = UsageHistory(config.data_dir, bytes_max=config.metrics.history_bytes)
        stack.push_async_callback(self.usage_history.close)
        backend: Backend = Backend(
            config,
            store,
            self.hub,
            identity.authority,
            identity.signer,
            clock,
            directory,
            keyring,
            cluster_id=self.engine.cluster_id,
            backups=lambda: backups.status,
            peer_statuses=peers.statuses,
            worker_steps=lambda keys: count_steps(engine_of(backend), keys),
            peers=peers,
            ready=lambda: self._serving and self.presence.ready,
            staging=staging,
            usage_history=self.usage_history,
            take_backup=backups.take_now,
            supersede=fenced.supersede,
            left_behind=caller.left_behind,
            expect_nodes=caller.expect,
            recovery=lambda: shipper.status(),
            audit_recorder=recorder,
            audit_checkpoints=checkpoints,
        )
        stack.push_async_callback(backend.pulls_ahead.close)
        shipper: RecoveryShipper = RecoveryShipper(backend, caller.contacts)
        self.rpc = RpcServer(backend, identity.certificate)
        stack.push_async_callback(self._stop_rpc)
        await self.rpc.start()
        relay = RelayPort.open(
            self.rpc.api_address, lambda: store.snapshot.state.nodes, bytes_per_s=config.network.relay_bytes
        )
        if relay is not None:
            stack.callback(relay.close)
        await self.hub.start()
        stack.push_async_callback(self.hub.close)
        self.presence = Readiness(
            store,
            directory,
            clock,
            trust_domain=identity.authority.trust_domain,
            log_schema=self.machine.schema,
            on_ready=self._on_ready,
            on_trial=backend.staging.on_trial,
        )
        stack.push_async_callback(self._stop_tasks)
        self._stay_findable(caller, relay)
        renewer = bootstrap.certificate_renewer(config, identity, clock)
        self._run(renewer.run(), "certificate-renewal")
        keeper = IssuerRenewer(
            identity.authority, others=directory.others_enroll, on_renewed=renewer.renew_soon, clock=clock
        )
        self._run(keeper.run(), "issuing-certificate")
        rotation = RotationFollower(
            config,
            identity.authority,
            store,
            directory,
            clock,
            renewer=renewer,
            recorder=self.rpc.recorder,
            on_changed=self.rpc.roots_changed,
        )
        self._run(rotation.run(), "ca-rotation")
        self._run(self._fail_with_store(), "store-watchdog")
        self._run(fenced.run(), "fence")
        if recovery is not None:
            call = partial(fence.call, lambda: identity.certificate.current)
            self._run(fence.fence_former(recovery, clock, call), "former-coordinators")
        for loop in subsystems.loops(backend):
            self._run(loop.run(), type(loop).__name__)
        self.usage_collector = UsageCollector(
            self.usage_history, self.hub, lambda: backend.state, clock, others=peers.ids, fetch=peers.copy_usage_history
        )
        if config.metrics.history_bytes:
            self._run(self.usage_collector.run(), "usage-history")
        self._run(lateness.watch(), "event-loop-lateness")
        self._run(self._refusals.record(store), "member-refusals")
        if self._alone():
            # Finish the bootstrap before reporting readiness.
            self.new_admin_context = await bootstrap.first_admin(
                config, identity, store, coordinators=backend.api_addresses
            )
            if self.new_admin_context is not None and restored is None:
                self.new_recovery_key = await first_key.create(store, config.data_dir)
        administrators = AdministratorsFile(config.data_dir, lambda: store.snapshot.state)
        await administrators.update()
        self._run(administrators.run(), "administrators")
        self._serving = True
        try:
            write_private(listen_file, json.dumps(self._listening()).encode())
        except OSError as error:  # the file is only for local tools: with a full disk, keep serving reads and sessions
            log.warning("coordinator.addresses_not_noted", file=str(listen_file), cause=str(error))
        log.info("coordinator.listening", id=config.id, **self._listening())
        self._run(self.presence.run(), "presence")
        if config.store.engine != "single":
            self._run(
                membership.keep(
                    config,
                    directory,
                    self.presence,
                    clock,
                    credentials=lambda: identity.certificate.current,
                    jitter=self._random.random,
                ),
                "membership",
            )
            self._run(
                membership.examine(
                    config,
                    directory,
                    self.presence,
                    status=store.status,
                    credentials=lambda: identity.certificate.current,
                    jitter=self._random.random,
                ),
                "standing",
            )
        if config.store.engine == "raft":
            mover = move.Mover(
                store,
                backend.move,
                config.data_dir,
                send=peers.bequeath,
                usage=lambda: usage_copies.parts(self.usage_history, start_minute=0),
                node_addresses=caller.contacts,
            )
            self._run(mover.run(), "move")
        if restored is not None:
            self._run(self._after_restore(restored), "restore")
        self._run(self._back_up(backups), "scheduled-backups")
        self._run(shipper.run(), "recovery-copies")
        self._run(keyring.run(), "keyring")
        self._run(KeyController(backend, backups, ready=self.presence.wait_ready).run(), "master-key")
        if self._alone():
            await self._until_ready()
        if config.master_key.source and self.new_admin_context is not None and restored is None:
            await key_api.adopt_at_first_start(backend)

    def _stay_findable(self, caller: Caller, relay: RelayPort | None) -> None:
        """Starts the tasks by which nodes and coordinators find each other after an address has changed."""
        config, directory, engine, certificate = self.config, self.directory, self.engine, self.identity.certificate
        record, methods = self.store.snapshot.state.coordinators.get(config.id), config.discovery.methods
        own = OwnAddress(
            config,
            directory,
            api=self.rpc.api_address,
            enroll=self.rpc.enroll_address,
            member=engine.listening,
            recorded=record.api_addresses if record is not None else (),
            member_moved=lambda address: engine.readdress(config.id, address),
        )
        self._run(own.run(), "own-address")
        _, port = addresses.split(directory.own_api[0], "listen.advertise")
        send = relay.send if relay is not None else lambda datagram, endpoint: None
        self._run(caller.run(self.hub, lambda: own.here, port, send), "node-calls")
        if MDNS in methods:
            self._run(announce(own, directory, lambda: certificate.current), "mdns")
        if engine.listening:
            finding = find_members(
                directory, self.presence, lambda: certificate.current, methods=methods, readdress=engine.readdress
            )
            self._run(finding, "member-search")

    async def _serve_metrics(self, config: MetricsConfig, guard: metrics.Guard | None = None) -> str:
        """Starts a metrics server that stops with the coordinator, and returns its address, or "" if off."""
        served = await metrics.serve(config, health=self.healthy, prepare=self._count, guard=guard)
        if served is None:
            return ""
        self._stack.push_async_callback(served.close)
        return served.address

    async def _open_store(self, restored: BackupInfo | None) -> None:
        """Opens the engine and the store, and refuses a log that does not fit the CA or the engine."""
        config, trust_domain = self.config, self.identity.authority.trust_domain
        self._refusals = MemberRefusals(config.id, self.clock)
        self.machine = FabricMachine(trust_domain, member=config.id, audited=audit.carried)
        begin = not join.joined(config)
        if config.store.engine == "single" and not begin:
            raise one_of_several(())
        self.engine = await engine_factory.prepare(
            EngineInputs(config, self.identity, self.clock, self._refusals, begin=begin)
        )
        try:
            self.store = await Store.open(
                bootstrap.log_directory(config),
                machine=self.machine,
                clock=self.clock,
                config=config.store,
                member=config.id,
                engine=self.engine.open,
            )
        except BaseException:
            await self.engine.close()
            raise
        self._stack.push_async_callback(self.store.close)
        join.mark_log_begun(config)
        found = self.store.snapshot.state
        if found.trust_domain != trust_domain:
            raise FailedPrecondition(
                f"the log belongs to the trust domain {found.trust_domain}, but the CA belongs to {trust_domain}",
                reason="WrongTrustDomain",
                remedy="the data directory mixes files of two fabrics; restore it from one backup",
            )
        others = [record.id for record in found.coordinators.values() if record.id != config.id and not record.removed]
        # A restored fabric has only this coordinator; the others are removed from the state shortly.
        if config.store.engine == "single" and restored is None and others:
            raise one_of_several(others)

    def _alone(self) -> bool:
        """Returns whether this coordinator is the only voter and is not joining."""
        members = self.store.status().members
        return join.under_way(self.config) is None and all(
            member.id == self.config.id for member in members if member.voter
        )

    def _listening(self) -> dict[str, str]:
        """Returns the bound addresses of the listeners, by name."""
        addresses = {
            "api": self.rpc.api_address,
            "enroll": self.rpc.enroll_address,
            "http": self.rpc.http_address,
            "metrics": self.metrics_address,
            "metrics_tls": self.metrics_tls_address,
            "member": self.engine.listening,
        }
        return {name: address for name, address in addresses.items() if address or name == "metrics"}

    async def _on_ready(self, ready: bool) -> None:
        """Sets the RPC server's readiness, and logs when the coordinator has become ready."""
        await self.rpc.ready(ready and self._serving)
        if ready:
            snapshot = self.store.snapshot
            log.info(
                "coordinator.ready",
                id=self.config.id,
                trust_domain=self.identity.authority.trust_domain,
                index=snapshot.index,
                term=snapshot.term,
                leader=self.store.leader_id,
                advertised=list(self.directory.own_api),
                **self._listening(),
            )

    async def wait_ready(self) -> None:
        """Returns once the coordinator has been ready for the first time. Raises as `wait` does."""
        await self._until_ready()

    async def _until_ready(self) -> None:
        """Waits until the coordinator is ready, and raises if a background task ends first."""
        ready = asyncio.create_task(self.presence.wait_ready())
        try:
            done, _ = await asyncio.wait((ready, *self._tasks), return_when=asyncio.FIRST_COMPLETED)
        finally:
            ready.cancel()
        self._raise_ended(done - {ready})

    async def _after_restore(self, info: BackupInfo) -> None:
        """Proposes the post-restore commands, retrying until they succeed, then idles."""
        while True:
            try:
                await restore.after_restore(self.store, info, self.config.id, data_dir=self.config.data_dir)
                await asyncio.Event().wait()  # a task that returns terminates the process
            except CloudlessError as error:
                if not error.retryable:
                    raise
                log.warning("restore.not_finished_yet", reason=error.reason, cause=error.message)
            await asyncio.sleep(_RETRY_DELAY_S)

    async def _back_up(self, backups: ScheduledBackups) -> None:
        """Starts scheduled backups once this coordinator has caught up, or has waited `LEADER_PATIENCE_S` for a leader.
        A joining coordinator waits without a limit."""
        patience_s = None if join.under_way(self.config) is not None else LEADER_PATIENCE_S
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(patience_s):
                await self.presence.wait_ready()
        await backups.run()

    async def _count(self) -> None:
        """Refreshes the metrics of the disk and the state before a scrape."""
        await collector.measure_disk(bootstrap.log_directory(self.config))
        if self._serving:
            await collector.count(self.store, self.hub.live)

    def healthy(self) -> bool:
        return self._serving and self.store.failure is None

    async def wait(self, stop: asyncio.Event) -> None:
        """Returns when `stop` is set. Raises if a background task has ended; the process must then exit."""
        stopping = asyncio.create_task(stop.wait())
        try:
            done, _ = await asyncio.wait((stopping, *self._tasks), return_when=asyncio.FIRST_COMPLETED)
        finally:
            stopping.cancel()
        self._raise_ended(done - {stopping})

    def _raise_ended(self, tasks: Iterable[asyncio.Task[object]]) -> None:
        """Raises the error of a background task that has ended, if there is one."""
        for task in tasks:
            error = task.exception()
            if isinstance(error, CloudlessError):
                # A failed store also ends the loops that watch it. Its own error decides the exit status.
                if error.reason == "StoreClosed" and self.store.failure is not None:
                    error = self.store.failure
                if error.reason in ("MemberRemoved", "CoordinatorRemoved"):
                    move.note_moved(self.config.data_dir, self.store.status(), self.store.snapshot.state)
                raise error
            raise Internal(f"{task.get_name()} ended: {error!r}") from error

    async def stop(self, *, grace_s: float = STOP_GRACE_S) -> None:
        """Transfers leadership, stops accepting calls, gives calls in progress `grace_s` to finish, then stops the
        loops and closes the log. Idempotent."""
        self._grace_s = grace_s
        self._serving = False
        await self.rpc.ready(False)
        await self._hand_over()
        await self._stack.aclose()

    async def _hand_over(self) -> None:
        """Transfers leadership first, so that the others accept writes while this coordinator drains."""
        others = [member for member in self.store.status().members if member.voter and member.id != self.config.id]
        if not self.store.leading or not others:
            return
        try:
            async with asyncio.timeout(HAND_OVER_S):
                leader = await self.store.membership.transfer()
        except (CloudlessError, TimeoutError) as error:
            log.warning("coordinator.leadership_not_handed_over", cause=str(error) or "it took too long")
        else:
            log.info("coordinator.leadership_handed_over", to=leader)

    def _run(self, work: Coroutine[object, object, object], name: str) -> None:
        """Starts a background task whose end terminates the coordinator."""
        self._tasks.append(asyncio.create_task(work, name=name))

    async def _fail_with_store(self) -> None:
        """Waits until the store fails, and raises its error."""
        raise await self.store.wait_failed()

    async def _stop_rpc(self) -> None:
        await self.rpc.stop(grace_s=self._grace_s)

    async def _stop_tasks(self) -> None:
        await cancel_all(self._tasks)
