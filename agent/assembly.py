"""Builds one agent from its configuration."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import random
import uuid
from collections.abc import AsyncIterator, Callable, Coroutine
from pathlib import Path
from typing import Any, Final, TypeVar

import structlog

from cloudless.agent import parts
from cloudless.agent.access_role import AccessRole
from cloudless.agent.channels import volume_rounds
from cloudless.agent.channels.image_blobs import BlobServer, why_not_serving
from cloudless.agent.channels.server import ChannelServer
from cloudless.agent.channels.snapshot_files import SnapshotFiles
from cloudless.agent.channels.usage_samples import UsageSamples
from cloudless.agent.channels.volume_copies import VolumeCopies
from cloudless.agent.identity import enrollment, renewal
from cloudless.agent.identity.enrollment import identity_directory
from cloudless.agent.identity.trust import TrustFollower
from cloudless.agent.identity.tunnel import SkewTunnel
from cloudless.agent.images import holds
from cloudless.agent.images.archive_import import empty_spool
from cloudless.agent.images.peers import Neighbours
from cloudless.agent.ingress_role import IngressRole
from cloudless.agent.logs import follower, push, retention
from cloudless.agent.logs.archive import ArchiveSender
from cloudless.agent.logs.last_lines import LastLinesReporter
from cloudless.agent.logs.recorder import LogRecorder
from cloudless.agent.logs.retention import RetainedLogs
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.agent.node_network import NodeNetwork
from cloudless.agent.offline.keeper import Keeper, uses_of
from cloudless.agent.offline.terms import offline_refusal
from cloudless.agent.owner.contribution import ContributionRecorder
from cloudless.agent.owner.enforcer import OwnerRules
from cloudless.agent.owner.wakefulness import Wakefulness
from cloudless.agent.owner.watcher import OwnerWatch
from cloudless.agent.paths import SEALED_DIRECTORY
from cloudless.agent.proxy.balanced import BalancedRelays
from cloudless.agent.recovery.receiver import RecoveryReceiver
from cloudless.agent.recovery.server import RecoveryServer
from cloudless.agent.recovery.store import RecoveryStore
from cloudless.agent.rootless import host as host_network
from cloudless.agent.runtime import service_accounts
from cloudless.agent.runtime.parent_cgroup import ParentCgroup
from cloudless.agent.runtime.process.records import boot_id
from cloudless.agent.runtime_discovery import Runtimes
from cloudless.agent.session.calls import CoordinatorCalls
from cloudless.agent.session.client import Session
from cloudless.agent.session.discovery import Discovery
from cloudless.agent.session.fingerprint import DeviceWatch
from cloudless.agent.session.stream import LinkServices, Stream
from cloudless.agent.session.transport import Connection, GrpcStream
from cloudless.agent.snapshots.sync.rounds import Rounds
from cloudless.agent.snapshots.tasks import VolumeTasks
from cloudless.agent.stand_in.link import StandIn
from cloudless.agent.stand_in.protocol import State
from cloudless.agent.state.descriptors import Descriptors
from cloudless.agent.state.generation import Generation
from cloudless.agent.state.journal import Journal, fabric_of
from cloudless.agent.state.signed_assignments import AssignmentVerifier
from cloudless.agent.steps.reporter import StepReporter
from cloudless.agent.steps.warm import WarmReplicas
from cloudless.agent.storage import sockets
from cloudless.agent.storage.firewall import StorageFirewall
from cloudless.agent.storage.launcher import NodeFacts, StorageLauncher
from cloudless.agent.supervisor.config_watch import follow_config, follow_logs
from cloudless.agent.supervisor.leases import LeaseTracker, boottime_ms, hardware_clock_ms
from cloudless.agent.supervisor.node_limits import NodeLimits
from cloudless.agent.supervisor.owner_priority import OwnerPriority
from cloudless.agent.supervisor.probes import NetworkProber
from cloudless.agent.supervisor.rollbacks import RollbackGuard
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.agent.upgrade.upgrades import Upgrades
from cloudless.agent.volumes.watched_store import WatchedStore
from cloudless.aio.clock import SystemClock
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import session_pb2
from cloudless.build import version
from cloudless.config import AgentConfig
from cloudless.core.model import Assignment, NodeUsage, ReleaseStatus
from cloudless.host import malloc_tuning, traffic
from cloudless.host.files import write_private
from cloudless.identity.credentials import Credentials
from cloudless.observe import metrics as metrics_server
from cloudless.observe import tracing
from cloudless.release.installation import AGENT
from cloudless.release.staging import Staging

log = structlog.get_logger(__name__)
T = TypeVar("T")

LISTEN_FILE: Final = "listen.json"
_DNS_WAIT_S: Final = 3.0  # below the 5 s after which resolvers give up


class Agent:
    """Runs the parts of an agent. If it is `halting`, it stops all replicas, starts none, and then exits."""

    def __init__(self, config: AgentConfig, *, halting: bool = False) -> None:
        self._config = config
        self._halting = halting
        self._clock = SystemClock()
        self._random = random.SystemRandom()
        self._stopping = asyncio.Event()
        self._device = DeviceWatch(config, self._clock)
        self._owner: OwnerWatch | None = None
        self._calls = CoordinatorCalls()
        self._storage = StorageLauncher(config, boot_id=boot_id())
        self._device.storage_features = self._storage.features
        self._ingress = IngressRole(config, self._calls.connection, self._storage.for_ingress)
        self._access = AccessRole(config, self._ingress)
        self._descriptors = self._storage.descriptors = Descriptors()
        self._stand_in = StandIn(config, self._descriptors)
        self._restarting = False

    def reload(self) -> None:
        if self._owner is not None:
            self._owner.reload()

    def stop(self) -> None:
        """Ends `run` gracefully."""
        self._stopping.set()

    def stop_for_restart(self) -> None:
        """Like `stop`, and leaves a stand-in that serves the replicas until the next agent does."""
        self._restarting = self._config.stand_in_ms > 0
        self.stop()

    async def run(self) -> None:
        """Runs until `stop`. Raises a CloudlessError when it cannot start."""
        config = self._config
        # Before enrollment, so that a start that fails on a port in use does not consume the join token.
        serving = await metrics_server.serve(
            config.metrics,
            health=lambda: not self._stopping.is_set(),
            prepare=self._refresh_metrics,
            open_listener=host_network.listener if host_network.is_rootless() else None,
        )
        try:
            credentials, enrolled_with = await self._until_stopped(
                enrollment.obtain(config, self._clock, jitter=self._random.random)
            )
            name = credentials.spiffe_id.name
            structlog.contextvars.bind_contextvars(node=name)
            await self._stand_in.find()
            network = await NodeNetwork.create(
                config, credentials, addresses=lambda: self._device.known.addresses, descriptors=self._descriptors
            )
            network.open(answer_within_s=config.stand_in_ms / 1000 if self._stand_in.present else _DNS_WAIT_S)
            if network.services is not None:
                self._storage.subnets = network.subnets
                self._storage.firewall = StorageFirewall(network.services.isolation)
            neighbours = Neighbours(jitter=self._random.random)
            fabric = fabric_of(credentials.first_bundle_pem)
            keeper = self._ingress.keeper = Keeper(config.data_dir / SEALED_DIRECTORY, fabric, self._calls)
            runtimes = Runtimes(
                config,
                self._clock,
                node_name=name,
                ask_secrets=self._calls.pull_credentials,
                read_secret=keeper.read,
                neighbours=neighbours,
                resolver=network.services.resolver.server_for if network.services is not None else None,
                subnets=network.subnets,
                isolation=network.services.isolation if network.services is not None else None,
                proxy=network.proxy,
                device=lambda: self._device.known,
            )
            runtimes.router.s3_endpoint = self._storage.endpoint
            try:
                await self._until_stopped(runtimes.open())
                metrics = serving.address if serving else ""
                await self._serve(credentials, enrolled_with, runtimes, neighbours, network, keeper, metrics=metrics)
            finally:
                await network.close()
                runtimes.accounts.close()
                await runtimes.router.close()
        finally:
            self._stand_in.close()
            self._descriptors.close()
            if serving is not None:
                await serving.close()

    async def _refresh_metrics(self) -> None:
        await self._storage.refresh_metrics()
        await self._ingress.refresh_metrics()

    async def _until_stopped(self, work: Coroutine[Any, Any, T]) -> T:
        """The result of `work`. Raises CancelledError if the agent is stopped first."""
        working = asyncio.ensure_future(work)
        stopping = asyncio.ensure_future(self._stopping.wait())
        try:
            await asyncio.wait([working, stopping], return_when=asyncio.FIRST_COMPLETED)
            if not working.done():
                raise asyncio.CancelledError
            return working.result()
        finally:
            await cancel_all([working, stopping])

    async def _serve(
        self,
        credentials: Credentials,
        enrolled_with: tuple[str, ...],
        runtimes: Runtimes,
        neighbours: Neighbours,
        network: NodeNetwork,
        keeper: Keeper,
        *,
        metrics: str,
    ) -> None:
        from cloudless.agent.device import Conditions, System, UsageSampler
        from cloudless.agent.supervisor.eviction import EVICTED, PressureWatch
        from cloudless.agent.supervisor.storage_limits import StorageWatch
        from cloudless.identity.renewal import Renewer

        config, clock, jitter, device = self._config, self._clock, self._random.random, self._device
        router, calls = runtimes.router, self._calls
        grants = AssignmentVerifier(credentials.history_pem, credentials.spiffe_id)
        journal = Journal(config.data_dir / "journal", fabric=fabric_of(credentials.first_bundle_pem), grants=grants)
        prober = NetworkProber(router, connecting=network.sleep.note_check)
        lease_tracker = LeaseTracker(clock, boottime=boottime_ms, boot_id=boot_id(), hardware_ms=hardware_clock_ms())
        kept = RetainedLogs(
            config.data_dir / retention.FOLDER,
            bytes_max=config.runtime.log_kept_bytes,
            hours=config.runtime.log_kept_hours,
        )
        watcher = LogWatcher(max_bytes=config.runtime.log_max_bytes)
        log_follower = follower.LogFollower(
            config.data_dir / follower.FOLDER,
            watcher,
            clock,
            log_path=router.log_path,
            rebooted=lambda: lease_tracker.rebooted,
            rate_bytes=config.log_shipping.rate_bytes,
            buffer_bytes=config.log_shipping.buffer_bytes,
        )
        log_recorder = LogRecorder(router, kept, log_follower)
        log_archive = ArchiveSender(log_follower, lambda request: calls.connection().append_logs(request))
        last_lines = LastLinesReporter(log_follower, save=lambda items: calls.connection().save_last_lines(items))
        steps = StepReporter(
            router,
            call=lambda method, request: calls.connection().step_job(method, request),
            call_artifacts=lambda method, request: calls.connection().batch("Artifact", method, request),
            secret_of=lambda key_id: calls.connection().bucket_secret(key_id),
            gateway=self._storage.endpoint,
        )
        router.step_input, router.step_download = steps.input_of, steps.download

        warm = WarmReplicas(
            router,
            call=lambda service, method, request: calls.connection().batch(service, method, request),
            lent=lambda: device.known.capacity,
            on_done=lambda namespace: contribution.count_item(namespace),
            read_object=steps.read_object,
            gauges=lambda: pressure,
            evict=lambda replica_id, cause: supervisor.evict(replica_id, EVICTED, cause),
        )

        async def before_removal(assignment: Assignment) -> None:
            await warm.removing(assignment)
            await last_lines.removing(assignment)
            await steps.removing(assignment)

        supervisor = Supervisor(
            router,
            journal,
            clock,
            prober,
            jitter=jitter,
            runtime_name=router.runtime_name,
            lease_tracker=lease_tracker,
            log_recorder=log_recorder,
            before_removal=before_removal,
            volume_disk=WatchedStore(runtimes.volume_store),
            guard=RollbackGuard(Generation(identity_directory(config))),
            withdrawn=network.services.withdrawn if network.services is not None else None,
            routed=network.services.routed if network.services is not None else None,
        )
        supervisor.load()
        system = System.here(config.power_supply_dir)
        conditions = Conditions(system, clock, host_report_file=config.host_report_file)
        owner = self._owner = OwnerWatch(config, conditions, clock, halting=self._halting)
        await owner.start()
        runtimes.terms = lambda: owner.terms
        await device.detect(runtimes, owner)
        device.take_owner(owner)
        runtimes.volume_store.lent_bytes = lambda: device.known.owner.volume_bytes if device.known.owner else 0
        runtimes.host_access.terms = lambda: owner.reported
        runtimes.host_access.is_dedicated = lambda: owner.terms is not None and owner.terms.dedicated
        runtimes.host_access.allows_privileged = lambda: owner.terms is not None and owner.terms.allow_privileged
        keeper.refusal = lambda: None if owner.terms is None else offline_refusal(config, owner.terms)
        keeper.uses = lambda: set(uses_of(supervisor.assigned(), supervisor.volumes.assigned))
        keeper.is_connected = lambda: session.connected
        supervisor.on_assigned = device.on_terms = keeper.wake
        device.take_offline_boot(keeper.feature)
        rules = OwnerRules(owner, supervisor, halting=self._halting)
        rules.apply()  # before anything is started
        rules.fit(device.known.capacity)
        sampler = UsageSampler(config.data_dir, system, conditions)

        async def reclaim(enough: Callable[[], bool]) -> int:
            unused_for_ms = config.registries.keep_unused_ms
            needed = await holds.irreplaceable(router, calls.held_images) | supervisor.images() | network.sleep.images()
            return len(await router.prune_images(needed, unused_for_ms=unused_for_ms, enough=enough))

        pressure = PressureWatch(
            config.pressure,
            folders=[config.data_dir, *map(Path, config.pressure.folders)],
            sampler=sampler,
            system=system,
            conditions=conditions,
            battery_floor_percent=lambda: owner.terms.battery_floor_percent if owner.terms else 0,
            supervisor=supervisor,
            runtime=router,
            clock=clock,
            reclaim=reclaim,
            before_eviction=warm.evicting,
        )
        limits = NodeLimits(
            ParentCgroup(config.runtime.cgroup_prefix),
            lent=lambda: device.known.capacity,
            evict=pressure.relieve_memory,
        )
        priority = OwnerPriority(
            limits.cgroup,
            runtime=router,
            supervisor=supervisor,
            lent_millis=lambda: device.known.capacity.cpu_millis if owner.comes_first(device.known) else None,
            device_millis=system.affinity_cpus * 1000,
        )
        router.on_start, router.is_frozen = priority.started, supervisor.is_frozen
        await limits.apply()  # before anything is started
        contribution = ContributionRecorder(
            config.data_dir,
            replicas=supervisor,
            runtime=router,
            clock=clock,
            fabric=credentials.spiffe_id.trust_domain,
            priority=priority.describe,
        )
        spool = config.data_dir / "spool"
        empty_spool(spool)
        blobs = BlobServer(
            router,
            at_once=config.registries.neighbours_at_once,
            why_not_serving=lambda: why_not_serving(
                neighbours=config.registries.neighbours,
                metered=conditions.metered,
                power_source=conditions.power.source,
                verdict=owner.verdict,
            ),
        )

        discovery = Discovery(
            config,
            network,
            credentials=lambda: renewer.credentials,
            learnt=lambda: journal.coordinators or enrolled_with,
            jitter=jitter,
        )
        addresses = discovery.finder.addresses

        def overlay_changed() -> None:
            device.take_overlay(network.overlay)
            if calls.session is not None:
                calls.session.device_changed()

        def renewed(fresh: Credentials) -> None:
            grants.trust(fresh.history_pem)
            session.rotate()
            if network.overlay is not None:
                network.overlay.renewed()

        readmission = renewal.Readmission(config, addresses)
        renewer: Renewer = Renewer(
            credentials,
            renew=lambda csr_der: renewal.renewed(
                config,
                renewer.credentials,
                csr_der,
                now_ms=clock.now_ms(),
                ask=lambda der: calls.connection().renew(der),
                readmission=readmission,
            ),
            save=lambda fresh: fresh.save(enrollment.identity_directory(config)),
            on_renewed=renewed,
            clock=clock,
            jitter=jitter,
        )
        network.join(
            credentials=lambda: renewer.credentials,
            own=lambda: device.known.addresses,
            changed=overlay_changed,
            call=lambda node_id: session.call_back(node_id),
            coordinators=addresses,
        )
        device.take_overlay(network.overlay)

        @contextlib.asynccontextmanager
        async def open_volume(asked: session_pb2.CopyOpen) -> AsyncIterator[Path]:
            async with (
                supervisor.volumes.copying(asked.volume_uid, asked.volume, upload=asked.upload),
                runtimes.volume_store.pinned(asked.volume_uid, name=asked.volume) as data,
            ):
                yield data

        rounds = Rounds(
            runtimes.volume_store,
            dial=lambda task_id: volume_rounds.dial(lambda: calls.connection().reach_volume_copy(), task_id),
            host=sockets.split(config.storage.listen)[0] if config.storage.listen else None,
            names=lambda: [sockets.split(each)[0] for each in config.storage.advertise] or device.known.addresses,
        )
        volume_tasks = VolumeTasks(
            supervisor.volumes,
            runtimes.volume_store,
            router,
            call=lambda method, request: calls.connection().volume_task(method, request),
            gateway=self._storage.endpoint,
            rounds=rounds,
        )

        def release_changed(status: ReleaseStatus) -> None:
            device.take_release(status)
            if calls.session is not None:
                calls.session.device_changed()

        parts.OWN.read = lambda request: calls.connection().read_release(request)
        upgrades = Upgrades(
            Staging(AGENT),
            owner_allows=lambda: owner.terms is not None and owner.terms.allow_upgrades,
            report=release_changed,
        )
        await upgrades.refresh()  # for the first Hello
        usage_samples = UsageSamples(
            router,
            clock,
            running=supervisor.running,
            node=UsageSampler(config.data_dir, system, conditions).sample,
            traffic=traffic.of_machine,
            routed=self._ingress.take_request_counts,
            boottime_ms=boottime_ms,
        )
        channels = ChannelServer(
            router,
            supervisor,
            watcher,
            dial=_dial,
            spool=spool,
            log_recorder=log_recorder,
            blobs=blobs,
            usage_samples=usage_samples,
            in_flight=self._ingress.in_flight,
            overlay=network.overlay,
            sleep=network.sleep,
            volumes=VolumeCopies(
                open_volume, supervisor.volumes.exclusively, runtimes.host_access, runtimes.volume_store.external.has
            ),
            admit_round=rounds.admit,
            snapshot_files=SnapshotFiles(self._storage.endpoint),
            access_log=self._ingress.access_log,
            item_output=warm.output,
            last_clients=self._ingress.last_clients,
            ingress_findings=lambda: self._ingress.findings(credentials.spiffe_id.name),
            ask_held=calls.held_images,
            chunk_call=self._storage.chunk_call,
            receive_release=upgrades.receive,
            receive_recovery_copy=RecoveryReceiver(
                RecoveryStore(config.data_dir), lambda: device.recovery_bytes
            ).receive,
        )
        last_usage = [NodeUsage()]

        def usage() -> NodeUsage:
            last_usage[0] = dataclasses.replace(
                sampler.sample(),
                pressure=pressure.active,
                pressure_detail=pressure.detail,
                volume_room_bytes=runtimes.volume_store.room_bytes(),
                sampled=True,
                failing_log_pushes=push.failing(log_follower.outboxes),
            )
            return last_usage[0]

        tunnel = SkewTunnel(config.data_dir / "tunnel", lambda: renewer.credentials, clock)

        async def connect(address: str) -> Stream:
            target = await tunnel.route(address)
            return Connection(address, renewer.credentials, clock, target=target, on_error=tunnel.notice).connect()

        handout = RecoveryServer(
            store=RecoveryStore(config.data_dir),
            listen=config.mesh.listen,
            port=discovery.call_port,
            credentials=lambda: renewer.credentials,
            revision=lambda: supervisor.revision,
            coordinator=lambda: next(iter(calls.connected_first(())), ""),
        )

        def learn_membership(*, is_member: bool) -> None:
            owner.learn_membership(is_member=is_member)
            keeper.learn_membership(is_member=is_member)

        def on_removed() -> None:
            lease_tracker.shorten()
            learn_membership(is_member=False)

        def offline_boot_changed() -> None:
            device.take_offline_boot(keeper.feature)
            session.device_changed()

        def on_established(address: str) -> None:
            discovery.finder.established(address)
            learn_membership(is_member=True)

        trust = TrustFollower(tunnel, on_removed=on_removed)
        link_services = LinkServices(
            node=supervisor,
            clock=clock,
            boot_id=boot_id(),
            instance_id=str(uuid.uuid4()),
            device=lambda: device.known,
            usage=usage,
            open_channel=channels.open,
            learn_coordinators=journal.learn_coordinators,
            grants=grants,
            journal_refused=lambda: journal.refused,
            learn_catalogue=network.catalogue.take if network.catalogue is not None else None,
            network=network.membership if network.overlay is not None else None,
            learn_causes=supervisor.causes.learn if tracing.on() else None,
            volumes=supervisor.volumes,
            guard=supervisor.volumes.guard,
            learn_authority_step=trust.learn,
            learn_storage_role=self._storage.want,
            learn_log_archive=log_archive.learn,
            ingress=self._ingress,
            access=self._access,
            call_port=discovery.call_port,
            signed_lease=lambda: supervisor.signed_lease,
            recovery_copy_index=handout.newest_index,
            next_port_report=network.services.entrances.next_report if network.services is not None else None,
        )
        session = calls.session = Session(
            connect,
            link_services,
            addresses=addresses,
            jitter=jitter,
            on_established=on_established,
            on_removed=lambda: learn_membership(is_member=False),
        )
        network.membership.on_endpoints_changed(session.endpoints_changed)
        network.sleep.ask, network.sleep.assignment = session.wake, supervisor.assignment

        runtimes.accounts.fabric = service_accounts.TokenSource(
            issue=lambda replica_id: calls.connection().replica_token(replica_id),
            credentials=lambda: renewer.credentials,
            coordinators=lambda: calls.connected_first(addresses()),
        )

        def storage_facts() -> NodeFacts:
            overlay = network.overlay
            return NodeFacts(
                credentials=renewer.credentials,
                coordinators=calls.connected_first(addresses()),
                addresses=device.known.addresses,
                capacity_bytes=device.object_bytes,
                resting=str(owner.verdict.reason),
                meshed=overlay is not None and overlay.available,
                avoided=overlay.relayed_by_coordinators() if overlay is not None else (),
            )

        def storage_changed() -> None:
            device.take_storage()
            session.device_changed()

        if config.registries.neighbours:
            neighbours.dial = lambda: calls.connection().fetch_blob()
            neighbours.imported = lambda reference: calls.connection().imported_image(reference)
        try:
            write_private(config.data_dir / LISTEN_FILE, json.dumps({"metrics": metrics}).encode())
        except OSError as error:  # the agent must start on a full disk in order to free space
            log.warning("agent.address_not_noted", file=str(config.data_dir / LISTEN_FILE), cause=str(error))
        log.info(
            "agent.started",
            version=version(),
            runtimes=[runtime.name for runtime in device.known.runtimes if runtime.available],
            metrics=metrics,
        )
        if self._stand_in.present:
            await network.preload()
        network.serve((await self._stand_in.take_over()).paths)

        def reach() -> Any:
            return calls.connection().reach_replica()

        def handed_over() -> State:
            residents = network.services.isolation.residents if network.services is not None else {}
            return State(dict(self._descriptors.kept), residents, network.paths(), addresses())

        fabric = fabric_of(credentials.first_bundle_pem)
        self._access.open(fabric=fabric)
        network_jobs = [network.membership.run()]  # these stop last
        if network.overlay is not None:
            network_jobs.append(_for_ever(network.overlay.run()))
        jobs = [
            supervisor.run(),
            volume_tasks.run(),
            steps.run(supervisor),
            warm.run(supervisor),
            discovery.run(session),
            handout.run(),
            keeper.run(offline_boot_changed),
            network.sleep.run(),
            session.run(),
            renewer.run(),
            trust.run(renewer, addresses=addresses, connected=lambda: session.connected, jitter=jitter),
            renewal.renew_early(renewer, clock, connected=lambda: session.connected, jitter=jitter),
            watcher.run(),
            log_recorder.prune(),
            push.run(log_follower, push.pushers(config.log_shipping, credentials.spiffe_id.name)),
            log_follower.run(supervisor.running),
            last_lines.run(supervisor),
            log_archive.run(),
            follow_logs(supervisor, router.log_path, watcher),
            device.poll(runtimes, session, owner, lambda: last_usage[0], towards=addresses),
            _for_ever(device.follow_runtimes(runtimes, session, owner)),
            device.follow_owner(runtimes, session, owner, rules),
            _for_ever(conditions.ask_programs()),
            rules.run(),
            pressure.run(),
            usage_samples.run(supervisor.ready),
            limits.run(),
            priority.run(),
            contribution.run(),
            _for_ever(
                Wakefulness(
                    owner, conditions=conditions, replicas=supervisor, has_items=warm.has_items, clock=clock
                ).run()
            ),
            malloc_tuning.trim_when_quiet(),
            upgrades.run(adopted=supervisor.ready.is_set, connected=lambda: session.connected),
            self._storage.run(storage_facts, features_changed=storage_changed),
            self._ingress.run(network, node_id=credentials.spiffe_id.name, fabric=fabric, relay=reach),
            self._access.run(network.services, node_id=credentials.spiffe_id.name, fabric=fabric),
            StorageWatch(supervisor, router).run(),
            follow_config(supervisor.running, router),
        ]
        if self._halting:
            from cloudless.agent.supervisor.halting import until_stopped

            jobs.append(until_stopped(router, ready=supervisor.ready, connected=lambda: session.connected))
        if host_network.is_rootless():
            from cloudless.agent.rootless import mode

            jobs.append(mode.watch(config))
        if network.services is not None:
            jobs.append(network.services.run(supervisor.reports, supervisor.ready, denied=session.egress_denied))
            jobs.append(BalancedRelays(network.services, node_id=credentials.spiffe_id.name, relay=reach).run())
        if network.overlaps is not None:
            jobs += [network.overlaps.run(overlay_changed), network.evict_cut_off(supervisor.evict, supervisor.ready)]
        if network.proxy is not None:
            jobs.append(
                network.proxy.run(
                    home=supervisor.namespace,
                    gate=network.sleep.gate,
                    meshed=lambda: network.overlay is not None and network.overlay.available,
                    relay=reach,
                )
            )
        carrying = [asyncio.ensure_future(job) for job in network_jobs]
        following = asyncio.ensure_future(_for_ever(self._stand_in.follow(handed_over)))
        tasks = [asyncio.ensure_future(job) for job in jobs]
        stopping = asyncio.ensure_future(self._stopping.wait())
        try:
            done, _ = await asyncio.wait([*carrying, following, *tasks, stopping], return_when=asyncio.FIRST_COMPLETED)
            for task in done - {stopping}:
                task.result()
        finally:
            log.info("agent.stopping")
            await cancel_all([following])
            if self._restarting and (supervisor.running() or self._ingress.running or self._access.running):
                await self._stand_in.prepare()
            await session.goodbye("the agent is shutting down")
            await channels.close()
            await cancel_all([*tasks, stopping])
            await tunnel.close()
            await cancel_all(carrying)
            self._stand_in.close(handed_over())
            log.info("agent.stopped")


async def _dial(session: object) -> GrpcStream:  # type: ignore[type-arg]
    assert isinstance(session, GrpcStream)
    return session.connection.channel()


async def _for_ever(work: Coroutine[Any, Any, None]) -> None:
    """Runs `work`, then blocks, so that its return does not stop the agent."""
    await work
    await asyncio.Event().wait()
