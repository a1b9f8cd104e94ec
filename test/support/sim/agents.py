"""A simulated agent process on its device. The device and its containers outlive the process."""

from __future__ import annotations

import math
import random
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

from cloudless.agent.core import model as m
from cloudless.agent.core import owner
from cloudless.agent.owner.enforcer import OwnerRules
from cloudless.agent.owner.watcher import OwnerWatch
from cloudless.agent.runtime_api import ContainerState, ContainerView, Sandbox
from cloudless.agent.session.client import Session
from cloudless.agent.session.stream import LinkServices, Stream
from cloudless.agent.state.generation import Generation
from cloudless.agent.state.journal import Journal
from cloudless.agent.state.signed_assignments import Renewal, VerifiedAssignments
from cloudless.agent.supervisor.leases import LeaseTracker
from cloudless.agent.supervisor.rollbacks import RollbackGuard
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES
from cloudless.core.batch import FREEZE_FEATURE
from cloudless.core.model import Assignment, DeviceClass, DeviceInfo, Feature, NodeUsage, ReplicaPhase, RuntimeInfo
from cloudless.core.replacing import replace
from cloudless.core.spec import Container, ResourceAmounts
from cloudless.core.spec_schema import SPEC_SCHEMA
from cloudless.core.storage.storage_node import HOLDER_FEATURE
from cloudless.core.storage.volume_tasks import CHECK_FEATURE, LOCAL_FEATURE, SYNC_FEATURE
from cloudless.core.storage.volume_tasks import FEATURE as SNAPSHOTS
from cloudless.resources.volume.thin import FEATURE as THIN
from cloudless.testing.fakes.runtime import Behaviour, FakeDevice, FakeRuntime
from cloudless.testing.sim import authority, gpus, workloads
from cloudless.testing.sim.hosts import Host
from cloudless.testing.sim.networks import NetworkRuntime, NodeNetwork
from cloudless.testing.sim.persistent import updates
from cloudless.testing.sim.persistent.transfers import TransferChecks
from cloudless.testing.sim.persistent.volume_tasks import SimTasks
from cloudless.testing.sim.persistent.volumes import Disk
from cloudless.testing.sim_raft.processes import outside

if TYPE_CHECKING:
    from cloudless.testing.sim.world import World

ROOMY: Final = ResourceAmounts(cpu_millis=64_000, memory_bytes=64 * 2**30, storage_bytes=100 * 2**30)
MAINS_PERCENT: Final = 100
_TERMS: Final = owner.Terms(battery_floor_percent=20, battery_resume_percent=40, idle_ms=600_000)
UNUSED: Final = owner.DeviceConditions(weekday=0, minute=0, idle_ms=math.inf)
_OVER: Final = (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED, ReplicaPhase.STOPPING)


class _Device(FakeDevice):
    """Reports the agent's runtime calls to the checks. Its containers behave as their arguments specify."""

    def __init__(self, agent: SimAgent, directory: Path) -> None:
        super().__init__(agent.clock, directory, behave=_behave, context=outside)
        self._agent = agent
        self.volume_disk = Disk(agent)
        if agent.world.profile.moving_tags:
            self.resolve_tag = self._newest

    def _newest(self, tag: str) -> str:
        counts = self._agent.world.ledger.counts
        counts["tags resolved"] += 1
        return f"sha256:{counts['tags resolved']:064x}"

    def enter(self, call: str, replica_id: str = "") -> None:
        super().enter(call, replica_id)
        if call == "stop_container" and self._has_only_a_sidecar_left(replica_id):
            return
        if call in ("stop_container", "remove_sandbox"):
            self._agent.world.ledger.stops(self._agent, replica_id, call)
        elif call == "start_container":
            self._agent.world.ledger.starts(self._agent, replica_id)

    def _has_only_a_sidecar_left(self, replica_id: str) -> bool:
        """Whether a finished run has only a sidecar still running."""
        held = self.sandboxes[replica_id].containers if replica_id in self.sandboxes else {}
        running = [name for name, each in held.items() if each.view.state is ContainerState.RUNNING]
        return running == [workloads.SIDECAR] and "main" in held


def _behave(sandbox: Sandbox, container: Container, attempt: int) -> Behaviour:
    if container.image in (updates.DB, updates.SERVER):
        return updates.behaviour_of(sandbox.image_digests[container.image], one_shot="migrate" in container.args)
    return workloads.behaviour_of(container.args, attempt)


class _VolumeRuntime(FakeRuntime):
    """Reports when a container starts running."""

    def __init__(self, agent: SimAgent) -> None:
        super().__init__(agent.device, name="containerd")
        self._agent = agent

    async def start_container(self, sandbox: Sandbox, container: Container, *, attempt: int) -> ContainerView:
        view = await super().start_container(sandbox, container, attempt=attempt)
        self._agent.world.volumes.started(self._agent, sandbox.replica_id)
        return view


class _Supervisor(Supervisor):
    """Reports the assignments that the agent receives."""

    agent: SimAgent

    async def assign(
        self, revision: int, assignments: Sequence[Assignment], granted: VerifiedAssignments | None = None
    ) -> bool:
        accepted = await super().assign(revision, assignments, granted)
        if accepted:
            self.agent.world.ledger.assigned(self.agent, revision, assignments)
            self.agent.world.lease_checker.heard(self.agent, granted.lease if granted else None)
        return accepted

    async def renew(self, renewal: Renewal) -> bool:
        accepted = await super().renew(renewal)
        if accepted:
            self.agent.world.lease_checker.heard(self.agent, renewal.lease)
        return accepted


class _Guard(RollbackGuard):
    """Checks that no fault but a copied disk makes the fabric hold a device back."""

    def __init__(self, agent: SimAgent, directory: Path) -> None:
        super().__init__(Generation(directory))
        self._agent = agent

    def judged(self, cause: str = "") -> None:
        agent = self._agent
        with agent.world.checking():
            assert agent.is_copy or not cause or agent.world.profile.twins, f"{agent.name} is held back: {cause}"
        super().judged(cause)


class _Owner:
    """Applies the owner's terms like `OwnerWatch`, but knows no hours."""

    refuses_processes = False

    def __init__(self, *, dedicated: bool = False) -> None:
        self.terms: owner.Terms | None = replace(_TERMS, dedicated=dedicated)
        self.verdict = owner.Verdict()
        self.reported = owner.reported(self.terms, self.verdict)

    def look(self, percent: int, use: owner.DeviceConditions) -> None:
        source = "mains" if percent >= MAINS_PERCENT else "battery"
        now = replace(use, power_source=source, battery_percent=percent)
        self.verdict = owner.decide(self.terms, now, battery_low=self.verdict.battery_low)
        self.reported = owner.reported(self.terms, self.verdict)


class SimAgent(Host):
    """`name` is the host's name. `identity` is the node that it claims to be, which a second device may also claim.
    `enrolment` counts that node's earlier keys."""

    def __init__(self, world: World, name: str, *, scratch: Path, identity: str = "", enrolment: int = 0) -> None:
        super().__init__(world, name)
        self.identity = identity or name
        self.enrolment = enrolment
        self.certificate = authority.certificate(self.identity, enrolment, now_ms=self.clock.now_ms())
        self.device: FakeDevice = _Device(self, scratch / name / "device")
        names = list(world.coordinators)
        self.rng.shuffle(names)
        self._enrolled_with = tuple(names[: world.profile.told])
        self.hints: tuple[str, ...] = ()  # further addresses, as from its settings or a search
        self._directory = scratch / name
        self.network: NodeNetwork | None = None  # the agent's copy; None if it has no network or has not run yet
        self.boots = 1
        self.is_copy = False  # its disk was cloned, or restored from an image
        self.keeps_generation = world.profile.generations  # False: an agent of an earlier release
        self.gpus_given: dict[str, dict[str, bool]] = {}  # `gpus.held` of each replica that has started here
        self.sessions = 0  # the number of sessions that it has opened
        self.battery_percent = MAINS_PERCENT
        self._use = UNUSED
        self.freezing_since_s: float | None = None
        self.capacity = self._lent(1.0)
        self.pressure: tuple[str, ...] = ()
        self.volume_room_bytes: int | None = None
        self.supervisor: Supervisor | None = None
        self._session: Session | None = None
        self._owner = _Owner()
        self._rules: OwnerRules | None = None
        self.evicting_since_s: float | None = None  # when the agent learned that its owner allows no replicas
        self._booted_at_ms = 0

    @property
    def boot_id(self) -> str:
        return f"{self.name}-boot-{self.boots}"

    def start(self) -> None:
        if self.process is not None:
            return
        self.begin()
        self.world.lease_checker.began(self)
        self.spawn(self._run())

    async def _run(self) -> None:
        world = self.world
        rng = random.Random(self.rng.getrandbits(64))
        grants = authority.grants(self.identity)
        journal = Journal(self._directory / "journal", fabric=authority.TRUST_DOMAIN, grants=grants)
        runtime = _VolumeRuntime(self) if world.profile.volumes else FakeRuntime(self.device, name="containerd")
        if world.profile.gpus:
            runtime = gpus.GpuRuntime(self)
        network: NodeNetwork | None = None
        if world.profile.network:
            network = self.network = NodeNetwork(self.identity, self._directory, wake=lambda asked: session.wake(asked))
            network.load()
            runtime = self._network_runtime(network)
        lease_tracker = LeaseTracker(self.clock, boottime=self._boottime_ms, boot_id=self.boot_id)
        disk = self.device.volume_disk if world.profile.volumes else None
        guard = _Guard(self, self._directory / "identity") if self.keeps_generation else None
        supervisor = _Supervisor(
            runtime,
            journal,
            self.clock,
            self._probe,
            jitter=rng.random,
            lease_tracker=lease_tracker,
            volume_disk=disk,
            guard=guard,
        )
        supervisor.agent = self
        self.supervisor = supervisor
        supervisor.load()
        self._owner = _Owner(dedicated=world.profile.gpus)
        self._look_at_battery()
        self._rules = OwnerRules(cast(OwnerWatch, self._owner), supervisor)
        self._rules.apply()
        services = LinkServices(
            node=supervisor,
            clock=self.clock,
            boot_id=self.boot_id,
            instance_id=f"{self.process}",
            device=self._info,
            usage=self._usage,
            open_channel=lambda _message, _stream: None,
            learn_coordinators=journal.learn_coordinators,
            grants=grants,
            journal_refused=lambda: journal.refused,
            signed_lease=lambda: supervisor.signed_lease,
            learn_catalogue=network.catalogue.take if network is not None else None,
            network=network.membership if network is not None else None,
            volumes=supervisor.volumes if disk is not None else None,
            guard=guard,
        )
        session = self._session = Session(
            self._dial,
            self._extended(services, runtime),
            addresses=lambda: (*(journal.coordinators or self._enrolled_with), *self.hints),
            jitter=rng.random,
        )
        if network is not None:
            network.membership.on_endpoints_changed(session.endpoints_changed)
            self.spawn(network.membership.run())
            self.spawn(network.catalogue.keep())
            self.spawn(network.evict_cut_off(self.device, supervisor))
        if isinstance(world.volumes, TransferChecks):
            self.spawn(SimTasks(self, supervisor.volumes, world.volumes, rng).run())
        self.spawn(supervisor.run())
        await world.run_for_ever(session.run())

    def _network_runtime(self, network: NodeNetwork) -> FakeRuntime:
        return NetworkRuntime(self.device, network.subnets)

    def _extended(self, services: LinkServices, runtime: FakeRuntime) -> LinkServices:
        """Only the agents of `served` have channels."""
        return services

    async def _probe(self, replica_id: str, assignment: Assignment, check: m.Check) -> tuple[bool | None, str]:
        ready = all(container.args[1] != "unready" for container in assignment.spec.containers)
        return ready, "" if ready else "not ready"

    def _boottime_ms(self) -> int:
        return self.clock.monotonic_ms() - self._booted_at_ms

    def _info(self) -> DeviceInfo:
        info = DeviceInfo(
            device_class=DeviceClass.LAPTOP if self.world.profile.laptops else DeviceClass.SERVER,
            arch="amd64",
            os="linux",
            hostname=self.name,
            capacity=self.capacity,
            runtimes=(RuntimeInfo(name="containerd", version="sim", available=True),),
            owner=self._owner.reported,
            spec_schema=SPEC_SCHEMA,
            features=(Feature(FREEZE_FEATURE, True),),
        )
        if self.world.profile.gpus:
            return replace(info, cdi_devices=gpus.MANY if self.capacity is ROOMY else gpus.FEW)
        if not self.world.profile.volumes:
            return info
        lent_gib = 14 if self.world.profile.transfers else 6
        lent = replace(self._owner.reported, volume_bytes=2**40 if self.capacity is ROOMY else lent_gib * 2**30)
        names = (FREEZE_FEATURE, "containerd.volumes", *([SNAPSHOTS] if self.world.profile.transfers else []))
        if self.capacity is ROOMY or self.identity[-1:] in "13579":  # the other devices simulate older agents
            names += (THIN,)
        if self.world.profile.defaults:
            names += (HOLDER_FEATURE, LOCAL_FEATURE)
        if self.world.profile.checks:
            names += (CHECK_FEATURE,)
        if self.world.profile.standbys and (self.capacity is ROOMY or self.identity[-1:] != "3"):
            names += (SYNC_FEATURE,)
        return replace(info, owner=lent, features=tuple(Feature(name, True) for name in names))

    def _usage(self) -> NodeUsage:
        on_mains = self.battery_percent >= MAINS_PERCENT
        return NodeUsage(
            battery_percent=self.battery_percent,
            power_source="mains" if on_mains else "battery",
            pressure=self.pressure,
            volume_room_bytes=self.volume_room_bytes,
        )

    async def _dial(self, address: str) -> Stream:
        self.sessions += 1
        return await self.world.dial(self.name, address, lambda there, stream: there.connect(self.certificate, stream))

    def running(self) -> Iterator[str]:
        """The replicas that have a running container here that is not frozen, whether or not they are assigned."""
        for replica_id, sandbox in self.device.sandboxes.items():
            if any(c.view.state is ContainerState.RUNNING and not c.frozen for c in sandbox.containers.values()):
                yield replica_id

    # Device events, called from outside its process

    def enrol_anew(self) -> None:
        """Gives the device a new key, with which it must be enrolled again."""
        self.enrolment += 1
        self.certificate = authority.certificate(self.identity, self.enrolment, now_ms=self.clock.now_ms())

    def power_cycle(self, *, clock_lost_ms: int = 0) -> None:
        """Cuts the device's power, which kills everything on it. The agent is not restarted. `clock_lost_ms` sets its
        wall clock back."""
        self.end(silently=True)
        self.device.power_cycle()
        self.boots += 1
        self._booted_at_ms = self.clock.monotonic_ms()
        self.clock.skew_ms -= clock_lost_ms

    def drain_battery(self, percent: int) -> None:
        """Sets the battery level. MAINS_PERCENT means plugged in."""
        self.battery_percent = percent
        if self.process is not None:
            self.world.loop.enter(self.process, self._battery_changed)

    def use(self, conditions: owner.DeviceConditions) -> None:
        """Sets all that the device knows of its owner and its host, except for the battery."""
        self._use = conditions
        self.drain_battery(self.battery_percent)

    def _battery_changed(self) -> None:
        if self._rules is not None:
            self._look_at_battery()
            self._rules.apply()
            self._device_changed()

    def _look_at_battery(self) -> None:
        self._owner.look(self.battery_percent, self._use)
        if not self._owner.verdict.freezing:
            self.freezing_since_s = None
        elif self.freezing_since_s is None:
            self.freezing_since_s = self.world.loop.time()
        if not self._owner.verdict.evicting:
            self.evicting_since_s = None
        elif self.evicting_since_s is None:
            self.evicting_since_s = self.world.loop.time()

    def lend(self, share: float) -> None:
        """Sets the share of the device that its owner lends to the fabric."""
        self._offer(self._lent(share))

    def grow(self) -> None:
        """Gives the device more capacity than all workloads request."""
        self._offer(ROOMY)

    def _lent(self, share: float) -> ResourceAmounts:
        cpu_millis = round(self.world.profile.cpu_millis * share)
        return ResourceAmounts(cpu_millis, memory_bytes=round(4 * 2**30 * share), storage_bytes=100 * 2**30)

    def _offer(self, capacity: ResourceAmounts) -> None:
        self.capacity = capacity
        if self.process is not None:
            self.world.loop.enter(self.process, self._device_changed)

    def _device_changed(self) -> None:
        if self._session is not None:
            self._session.device_changed()

    def press(self, kinds: tuple[str, ...]) -> None:
        """Simulates resource pressure, which evicts one replica of the lowest priority."""
        self.pressure = kinds
        if kinds and self.process is not None:
            self.world.loop.enter(self.process, self._evict)

    def _evict(self) -> None:
        if self.supervisor is None:
            return
        running = sorted(self.supervisor.running().items(), key=lambda item: (item[1].spec.priority, item[0]))
        for replica_id, _ in running:
            if self.supervisor.evict(replica_id, "Evicted", "the device is short of memory"):
                return

    def may_stop(self, replica_id: str) -> bool:
        """Whether the agent has a local reason to stop an assigned replica: a hold, or the replica's termination."""
        held = self.supervisor._replicas.get(replica_id) if self.supervisor is not None else None
        return held is not None and ((bool(held.state.held) and not _goes_on(held.state)) or held.state.phase in _OVER)


def _goes_on(state: m.ReplicaState) -> bool:
    """Whether a hold must leave the replica alive: it is a job that has run without trouble."""
    assignment = state.assignment
    is_job = assignment is not None and assignment.spec.type in RUN_TYPES and not assignment.volumes
    return is_job and all(track.stop_cause in ("", state.held) for track in state.containers)
