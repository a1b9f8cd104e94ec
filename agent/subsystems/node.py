"""Builds the parts that every agent has, each when it is first asked for."""

import dataclasses
import random
import uuid
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final

from cloudless.agent import paths
from cloudless.agent.access_role import AccessRole
from cloudless.agent.cache.upkeep import CacheUpkeep
from cloudless.agent.channels.dispatcher import ChannelDispatcher
from cloudless.agent.channels.frames import Stream as ChannelStream
from cloudless.agent.channels.usage_samples import UsageSamples
from cloudless.agent.device import Conditions, System, UsageSampler
from cloudless.agent.identity import enrollment, renewal
from cloudless.agent.identity.trust import TrustFollower
from cloudless.agent.identity.tunnel import SkewTunnel
from cloudless.agent.images.peers import Neighbours
from cloudless.agent.ingress_role import IngressRole
from cloudless.agent.node_network import NetworkCallbacks, NodeNetwork
from cloudless.agent.offline.keeper import Keeper, uses_of
from cloudless.agent.offline.terms import offline_refusal
from cloudless.agent.owner.contribution import ContributionRecorder
from cloudless.agent.owner.enforcer import OwnerRules
from cloudless.agent.owner.watcher import OwnerWatch
from cloudless.agent.recovery.receiver import RecoveryReceiver
from cloudless.agent.recovery.server import RecoveryServer
from cloudless.agent.recovery.store import RecoveryStore
from cloudless.agent.runtime.host_access import HostAccess
from cloudless.agent.runtime.process.records import boot_id
from cloudless.agent.runtime.router import RouterRuntime
from cloudless.agent.runtime.service_accounts import ServiceAccounts, TokenSource
from cloudless.agent.runtime_discovery import Runtimes, protected_paths
from cloudless.agent.session.calls import CoordinatorCalls
from cloudless.agent.session.client import Session
from cloudless.agent.session.discovery import Discovery
from cloudless.agent.session.fingerprint import DeviceWatch
from cloudless.agent.session.stream import LinkServices, Stream
from cloudless.agent.session.transport import Connection, channel_of
from cloudless.agent.state.descriptors import Descriptors
from cloudless.agent.state.generation import Generation
from cloudless.agent.state.journal import Journal, fabric_of
from cloudless.agent.state.signed_assignments import AssignmentVerifier
from cloudless.agent.storage.launcher import NodeFacts, StorageLauncher
from cloudless.agent.subsystems.catalogue import Subsystems
from cloudless.agent.subsystems.on_demand import DiskOnDemand, RecorderOnDemand
from cloudless.agent.subsystems.subsystem import Job
from cloudless.agent.supervisor.eviction import PressureWatch
from cloudless.agent.supervisor.leases import LeaseTracker, boottime_ms, hardware_clock_ms
from cloudless.agent.supervisor.probes import NetworkProber
from cloudless.agent.supervisor.rollbacks import RollbackGuard
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.aio.clock import Clock
from cloudless.api.v1 import session_pb2
from cloudless.config import AgentConfig
from cloudless.core.model import Assignment, Feature, NodeUsage
from cloudless.core.overlay.embedded import Embedding
from cloudless.host import traffic
from cloudless.identity.credentials import Credentials
from cloudless.identity.renewal import Renewer
from cloudless.observe import tracing

_DNS_WAIT_S: Final = 3.0  # below the 5 s after which resolvers give up


@dataclass(eq=False, repr=False, kw_only=True)
class Node:
    """Holds the core parts of one agent. Event loop only. `enrolled` are the credentials at the start, and
    `enrolled_with` the coordinators that issued them. `has_stand_in`: another process serves the replicas' network
    until this one does."""

    config: AgentConfig
    clock: Clock
    enrolled: Credentials
    enrolled_with: tuple[str, ...]
    descriptors: Descriptors
    ipv6: Embedding | None
    has_stand_in: bool
    halting: bool

    def __post_init__(self) -> None:
        self.name = self.enrolled.spiffe_id.name
        self.fabric = fabric_of(self.enrolled.first_bundle_pem)
        self.jitter = random.SystemRandom().random
        self.system = System.here(self.config.power_supply_dir)
        self.calls = CoordinatorCalls(lambda: self.session)
        self.subsystems = Subsystems(self)
        self.archives_logs: bool | None = None  # None: no coordinator has said yet
        self._last_usage = NodeUsage()

    # Identity

    def credentials(self) -> Credentials:
        return self.renewer.credentials

    @cached_property
    def grants(self) -> AssignmentVerifier:
        """Returns the verifier that checks the signatures of this node's assignments."""
        return AssignmentVerifier(self.enrolled.history_pem, self.enrolled.spiffe_id)

    @cached_property
    def renewer(self) -> Renewer:
        readmission = renewal.Readmission(self.config, self.coordinators)
        return Renewer(
            self.enrolled,
            renew=lambda csr_der: renewal.renewed(
                self.config,
                self.credentials(),
                csr_der,
                now_ms=self.clock.now_ms(),
                ask=lambda der: self.calls.connection().renew(der),
                readmission=readmission,
            ),
            save=lambda fresh: fresh.save(enrollment.identity_directory(self.config)),
            on_renewed=self._renewed,
            clock=self.clock,
            jitter=self.jitter,
        )

    def _renewed(self, fresh: Credentials) -> None:
        """Trusts the CA history of renewed credentials, and makes the session and the overlay use them."""
        self.grants.trust(fresh.history_pem)
        self.session.rotate()
        if self.network.overlay is not None:
            self.network.overlay.renewed()

    @cached_property
    def tunnel(self) -> SkewTunnel:
        return SkewTunnel(self.config.data_dir / "tunnel", self.credentials, self.clock)

    @cached_property
    def trust(self) -> TrustFollower:
        """Builds the trust follower, which shortens the lease if the node is removed from the fabric."""

        def on_removed() -> None:
            """Shortens the lease, and records that the node is no longer a member."""
            self.lease_tracker.shorten()
            self._learn_membership(is_member=False)

        return TrustFollower(self.tunnel, on_removed=on_removed)

    def _learn_membership(self, *, is_member: bool) -> None:
        """Tells the owner's component and the offline keeper whether the node is a member."""
        self.owner.learn_membership(is_member=is_member)
        self.keeper.learn_membership(is_member=is_member)

    @cached_property
    def keeper(self) -> Keeper:
        """Returns the keeper of the sealed secrets for a boot without a coordinator."""
        return Keeper(
            self.config.data_dir / paths.SEALED_DIRECTORY,
            self.fabric,
            self.calls,
            refusal=lambda: None if self.owner.terms is None else offline_refusal(self.config, self.owner.terms),
            uses=lambda: set(uses_of(self.supervisor.assigned(), self.supervisor.volumes.assigned)),
            is_connected=self.calls.is_connected,
        )

    # The device and its owner

    @cached_property
    def conditions(self) -> Conditions:
        return Conditions(self.system, self.clock, host_report_file=self.config.host_report_file)

    @cached_property
    def owner(self) -> OwnerWatch:
        return OwnerWatch(self.config, self.conditions, self.clock, halting=self.halting)

    @cached_property
    def owner_rules(self) -> OwnerRules:
        return OwnerRules(self.owner, self.supervisor, halting=self.halting)

    @cached_property
    def contribution(self) -> ContributionRecorder:
        return ContributionRecorder(
            self.config.data_dir,
            replicas=self.supervisor,
            runtime=self.router,
            clock=self.clock,
            fabric=self.enrolled.spiffe_id.trust_domain,
            priority=lambda: self.subsystems.cpu_priority.part.priority.describe(),
        )

    @cached_property
    def device(self) -> DeviceWatch:
        return DeviceWatch(
            self.config,
            self.clock,
            owner=self.owner,
            runtimes=lambda: self.runtimes.describe(),
            features=self._features,
            changed=self._device_changed,
        )

    def _features(self, object_bytes: int) -> list[Feature]:
        """Returns the features that storage, the offline keeper, the overlay and the subsystems report."""
        overlay = self.network.overlay
        return [
            *self.storage.features(object_bytes),
            self.keeper.feature,
            *(overlay.features if overlay is not None else ()),
            *self.subsystems.features(),
        ]

    def _device_changed(self) -> None:
        """Tells the session, the cache and the limits that the device's description has changed."""
        self.session.device_changed()
        self.cache_upkeep.wake()
        if (limits := self.subsystems.limits.loaded) is not None:
            limits.limits.wake()
        if (cpu_priority := self.subsystems.cpu_priority.loaded) is not None:
            cpu_priority.priority.wake()

    def subsystems_changed(self) -> None:
        """Saves which subsystems are off, and refreshes the node's description."""
        self.subsystems.save()
        self.device.refresh()

    def device_jobs(self) -> list[Job]:
        """Returns the jobs that watch the device's network, missing runtimes and conditions."""

        def moved() -> None:
            """Reconnects the session and tells the overlay, after the device has changed networks."""
            # The old connection may be dead, and its timeout comes after the node is declared unreachable.
            self.session.rotate()
            if self.network.overlay is not None:
                self.network.overlay.moved()

        async def follow_runtimes() -> None:
            """Detects the device again whenever a missing runtime becomes available."""
            while await self.runtimes.await_missing():
                await self.device.detect()
                self.session.endpoints_changed()

        follow_network = partial(
            self.device.poll,
            lambda: self._last_usage,
            towards=self.coordinators,
            is_doubted=lambda: self.supervisor.volumes.has_failed_action,
            on_moved=moved,
            on_detected=self.session.endpoints_changed,
        )
        return [follow_network, follow_runtimes, self.conditions.ask_programs]

    @cached_property
    def _sampler(self) -> UsageSampler:
        return UsageSampler(self.config.data_dir, self.system, self.conditions)

    @cached_property
    def pressure(self) -> PressureWatch:
        async def before_eviction(replica_id: str, resource: Any) -> None:
            """Tells the steps subsystem, if loaded, that a replica is about to be evicted."""
            if (steps := self.subsystems.steps.loaded) is not None:
                await steps.warm.evicting(replica_id, resource)

        return PressureWatch(
            self.config.pressure,
            folders=[self.config.data_dir, *map(Path, self.config.pressure.folders)],
            sampler=self._sampler,
            system=self.system,
            conditions=self.conditions,
            battery_floor_percent=lambda: self.owner.terms.battery_floor_percent if self.owner.terms else 0,
            supervisor=self.supervisor,
            runtime=self.router,
            clock=self.clock,
            reclaim=self._reclaim,
            before_eviction=before_eviction,
            saves_power=lambda: self.owner.comes_first(self.device.known),
        )

    @cached_property
    def cache_upkeep(self) -> CacheUpkeep:
        return CacheUpkeep(
            self.config.data_dir,
            self.clock,
            fabric=self.fabric,
            terms=lambda: self.owner.terms,
            offered_bytes=lambda: self.device.known.capacity.storage_bytes,
            threshold_bytes=self.config.pressure.disk_bytes,
        )

    async def _reclaim(self, enough: Callable[[], bool]) -> int:
        """Frees disk space by trimming the cache, or else by pruning images. Returns how many were removed."""
        from cloudless.agent.images import holds  # only a full disk needs it

        if removed := await self.cache_upkeep.trim():
            return removed
        needed = await holds.irreplaceable(self.router, self.calls.held_images)
        needed = needed | self.supervisor.images() | self.network.sleep.images()
        unused_for_ms = self.config.registries.keep_unused_ms
        return len(await self.router.prune_images(needed, unused_for_ms=unused_for_ms, enough=enough))

    def _usage(self) -> NodeUsage:
        """Samples the node's usage and pressure, and keeps the result as the latest."""
        volumes, logs = self.subsystems.volumes.loaded, self.subsystems.logs.loaded
        self._last_usage = dataclasses.replace(
            self._sampler.sample(),
            pressure=self.pressure.active,
            pressure_detail=self.pressure.detail,
            volume_room_bytes=volumes.store.room_bytes() if volumes is not None else None,
            sampled=True,
            failing_log_pushes=logs.failing_pushes() if logs is not None else (),
        )
        return self._last_usage

    @cached_property
    def _usage_samples(self) -> UsageSamples:
        return UsageSamples(
            self.router,
            self.clock,
            running=self.supervisor.running,
            node=UsageSampler(self.config.data_dir, self.system, self.conditions).sample,
            traffic=traffic.of_machine,
            routed=self.ingress.take_request_counts,
            boottime_ms=boottime_ms,
        )

    def usage_jobs(self) -> list[Job]:
        return [lambda: self._usage_samples.run(self.supervisor.ready), self.contribution.run]

    # Replicas

    @cached_property
    def host_access(self) -> HostAccess:
        volumes, owner = self.subsystems.volumes, self.owner
        return HostAccess(
            *protected_paths(self.config),
            terms=lambda: owner.reported,
            is_dedicated=lambda: owner.terms is not None and owner.terms.dedicated,
            allows_privileged=lambda: owner.terms is not None and owner.terms.allow_privileged,
            volume_directories=lambda: volumes.loaded.store.external.written_paths() if volumes.loaded else (),
            volume_homes=lambda: volumes.loaded.store.homes() if volumes.loaded else (),
        )

    @cached_property
    def router(self) -> RouterRuntime:
        """Builds the runtime that routes each replica's calls to one of the node's runtimes."""
        steps, cpu_priority = self.subsystems.steps, self.subsystems.cpu_priority
        return RouterRuntime(
            (),
            s3_endpoint=self.storage.endpoint,
            step_input=lambda replica_id: steps.part.reporter.input_of(replica_id),
            step_download=lambda sandbox, tell: steps.part.reporter.download(sandbox, tell),
            is_frozen=lambda replica_id: self.supervisor.is_frozen(replica_id),
            on_start=lambda replica_id: cpu_priority.part.priority.started(replica_id),
        )

    @cached_property
    def runtimes(self) -> Runtimes:
        calls, services = self.calls, self.network.services
        neighbours = Neighbours(jitter=self.jitter)
        if self.config.registries.neighbours:
            neighbours = Neighbours(
                dial=lambda: calls.connection().fetch_blob(),
                imported=lambda reference: calls.connection().imported_image(reference),
                jitter=self.jitter,
            )
        tokens = TokenSource(
            issue=lambda replica_id: calls.connection().replica_token(replica_id),
            credentials=self.credentials,
            coordinators=lambda: calls.connected_first(self.coordinators()),
        )
        return Runtimes(
            self.config,
            self.clock,
            node_name=self.name,
            ask_secrets=calls.pull_credentials,
            read_secret=self.keeper.read,
            neighbours=neighbours,
            router=self.router,
            accounts=ServiceAccounts(tokens),
            host_access=self.host_access,
            volume_store=lambda: self.subsystems.volumes.part.store,
            terms=lambda: self.owner.terms,
            on_waiting=self.subsystems.note_waiting,
            resolver=services.resolver.server_for if services is not None else None,
            subnets=self.network.subnets,
            isolation=services.isolation if services is not None else None,
            proxy=self.network.proxy,
            device=lambda: self.device.known,
        )

    @cached_property
    def journal(self) -> Journal:
        return Journal(self.config.data_dir / "journal", fabric=self.fabric, grants=self.grants)

    @cached_property
    def lease_tracker(self) -> LeaseTracker:
        return LeaseTracker(self.clock, boottime=boottime_ms, boot_id=boot_id(), hardware_ms=hardware_clock_ms())

    @cached_property
    def supervisor(self) -> Supervisor:
        services = self.network.services
        return Supervisor(
            self.router,
            self.journal,
            self.clock,
            NetworkProber(self.router, connecting=self.network.sleep.note_check),
            jitter=self.jitter,
            runtime_name=self.router.runtime_name,
            lease_tracker=self.lease_tracker,
            log_recorder=RecorderOnDemand(self.subsystems.logs),
            before_removal=self._before_removal,
            volume_disk=DiskOnDemand(self.subsystems.volumes, self.config.data_dir / paths.VOLUMES_DIRECTORY),
            guard=RollbackGuard(Generation(enrollment.identity_directory(self.config))),
            withdrawn=services.withdrawn if services is not None else None,
            routed=services.routed if services is not None else None,
            on_assigned=self.keeper.wake,
        )

    async def _before_removal(self, assignment: Assignment) -> None:
        """Tells the steps and logs subsystems that a replica is about to be removed."""
        steps, logs = self.subsystems.steps.if_possible(), self.subsystems.logs.if_possible()
        if steps is not None:
            await steps.warm.removing(assignment)
        if logs is not None:
            await logs.last_lines.removing(assignment)
        if steps is not None:
            await steps.reporter.removing(assignment)

    # The network, and the roles that a coordinator assigns

    @cached_property
    def network(self) -> NodeNetwork:
        callbacks = NetworkCallbacks(
            credentials=self.credentials,
            addresses=lambda: self.device.known.addresses,
            coordinators=self.coordinators,
            overlay_changed=self.device.refresh,
            call_back=lambda node_id: self.session.call_back(node_id),
            take_call=lambda datagram, source: self.discovery.take_call(datagram, source),
            directions=lambda: self.discovery.directions(self.session),
            wake=lambda request: self.session.wake(request),
            assignment=lambda replica_id: self.supervisor.assignment(replica_id),
        )
        dns_wait_s = self.config.stand_in_ms / 1000 if self.has_stand_in else _DNS_WAIT_S
        return NodeNetwork(
            self.config, self.enrolled, callbacks, ipv6=self.ipv6, descriptors=self.descriptors, dns_wait_s=dns_wait_s
        )

    def _relay(self) -> Any:
        """Opens a stream through the coordinator to a replica on another node."""
        return self.calls.connection().reach_replica()

    def network_jobs(self) -> Sequence[Job]:
        return self.network.jobs(self.supervisor, relay=self._relay, denied=self.session.egress_denied)

    @cached_property
    def storage(self) -> StorageLauncher:
        services = self.network.services
        return StorageLauncher(
            self.config,
            boot_id=boot_id(),
            subnets=self.network.subnets if services is not None else None,
            isolation=services.isolation if services is not None else None,
            descriptors=self.descriptors,
            features_changed=self.device.refresh,
        )

    def storage_facts(self) -> NodeFacts:
        """Returns the node's current credentials, addresses, capacity and mesh state for object storage."""
        overlay = self.network.overlay
        return NodeFacts(
            credentials=self.credentials(),
            coordinators=self.calls.connected_first(self.coordinators()),
            addresses=self.device.known.addresses,
            capacity_bytes=self.device.object_bytes,
            resting=str(self.owner.verdict.reason),
            meshed=overlay is not None and overlay.available,
            avoided=overlay.relayed_by_coordinators() if overlay is not None else (),
        )

    @cached_property
    def ingress(self) -> IngressRole:
        return IngressRole(
            self.config,
            self.calls.connection,
            self.storage.for_ingress,
            keeper=self.keeper,
            on_change=lambda: self.access.wake(),
        )

    async def run_ingress(self) -> None:
        await self.ingress.run(self.network, node_id=self.name, fabric=self.fabric, relay=self._relay)

    @cached_property
    def access(self) -> AccessRole:
        return AccessRole(self.config, self.ingress)

    async def run_access(self) -> None:
        await self.access.run(self.network.services, node_id=self.name, fabric=self.fabric)

    @cached_property
    def recovery_server(self) -> RecoveryServer:
        return RecoveryServer(
            store=RecoveryStore(self.config.data_dir),
            listen=self.config.mesh.listen,
            port=self.discovery.call_port,
            credentials=self.credentials,
            revision=lambda: self.supervisor.revision,
            coordinator=lambda: next(iter(self.calls.connected_first(())), ""),
        )

    # The session

    @cached_property
    def discovery(self) -> Discovery:
        return Discovery(
            self.config,
            self.network,
            credentials=self.credentials,
            learnt=lambda: self.journal.coordinators or self.enrolled_with,
            jitter=self.jitter,
        )

    def coordinators(self) -> Sequence[str]:
        """Returns the addresses at which to look for a coordinator."""
        return self.discovery.finder.addresses()

    @cached_property
    def session(self) -> Session:
        def on_established(address: str) -> None:
            """Remembers the coordinator's address, and records that the node is a member."""
            self.discovery.finder.established(address)
            self._learn_membership(is_member=True)

        return Session(
            self._connect,
            self._link_services(),
            addresses=self.coordinators,
            jitter=self.jitter,
            on_established=on_established,
            on_removed=lambda: self._learn_membership(is_member=False),
        )

    async def _connect(self, address: str) -> Stream:
        """Opens a session stream to the coordinator at the address, by the route that the tunnel picks."""
        target = await self.tunnel.route(address)
        return Connection(address, self.credentials(), self.clock, target=target, on_error=self.tunnel.notice).connect()

    def _link_services(self) -> LinkServices:
        """Collects the parts and callbacks that the session uses."""
        supervisor, network = self.supervisor, self.network
        return LinkServices(
            node=supervisor,
            clock=self.clock,
            boot_id=boot_id(),
            instance_id=str(uuid.uuid4()),
            device=lambda: self.device.known,
            usage=self._usage,
            open_channel=self.channels.open,
            learn_coordinators=self.journal.learn_coordinators,
            grants=self.grants,
            journal_refused=lambda: self.journal.refused,
            learn_catalogue=network.catalogue.take if network.catalogue is not None else None,
            network=network.membership if network.overlay is not None else None,
            learn_causes=supervisor.causes.learn if tracing.on() else None,
            volumes=supervisor.volumes,
            guard=supervisor.volumes.guard,
            learn_authority_step=self.trust.learn,
            learn_storage_role=self.storage.want,
            learn_log_archive=self._learn_log_archive,
            ingress=self.ingress,
            access=self.access,
            call_port=self.discovery.call_port,
            signed_lease=lambda: supervisor.signed_lease,
            recovery_copy_index=self.recovery_server.newest_index,
            next_port_report=network.services.entrances.next_report if network.services is not None else None,
        )

    def _learn_log_archive(self, enabled: bool) -> None:
        """Records whether logs are archived, and tells the logs subsystem if it is loaded."""
        self.archives_logs = enabled
        if (logs := self.subsystems.logs.loaded) is not None:
            logs.archive.learn(enabled)

    @cached_property
    def channels(self) -> ChannelDispatcher:
        recovery = RecoveryReceiver(self.recovery_server.store, lambda: self.device.recovery_bytes)

        async def operate(kind: str, order: session_pb2.OpenChannel, stream: ChannelStream) -> int | None:
            """Serves one channel that a coordinator has opened, by its kind."""
            # A node that runs nothing gets the first two, so they must not load the code of the others.
            if kind == "usage_samples":
                await self._usage_samples.serve(order.usage_samples, stream)
            elif kind == "recovery_copy":
                await recovery.receive(order.recovery_copy, stream)
            else:
                return await self.subsystems.channels.part.server.operate(kind, order, stream)
            return None

        return ChannelDispatcher(channel_of, operate)
