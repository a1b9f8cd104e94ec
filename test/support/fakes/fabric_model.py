"""A small single-threaded model of a whole fabric around the coordinator's pure core.

The real state machine applies real encoded entries, and the real reconcile function plans dirty workloads as the
coordinator's loop would. Minimal agents start assigned replicas and stop all others. The state's invariants are checked
after each entry. Virtual time moves only with `advance`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable

from cloudless.coordinator.apps.updates.preparing import Preparing
from cloudless.coordinator.core.commands import (
    ApplyPlan,
    Command,
    CreateToken,
    EnrollNode,
    PutWorkload,
    ReportedReplica,
    ReportNode,
    ReportReplicas,
)
from cloudless.coordinator.core.fabric_time import ClockStability
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.fsm import machine
from cloudless.coordinator.fsm.log_entry import Entry, encode
from cloudless.coordinator.fsm.machine import Applied
from cloudless.coordinator.storage.core.object_store import RESTORE_GAP
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.coordinator.workloads.core.reconcile import dirty_keys, in_order, reconcile
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.scheduler import Weights
from cloudless.coordinator.workloads.core.start_obstacles import Fetched
from cloudless.core.model import (
    DeviceClass,
    DeviceInfo,
    Feature,
    JoinToken,
    NodeState,
    NodeUsage,
    Replica,
    ReplicaPhase,
    ReplicaStatus,
    RuntimeInfo,
    WorkloadRecord,
)
from cloudless.core.spec import (
    Container,
    Disruption,
    Metadata,
    Placement,
    ResourceAmounts,
    Resources,
    RestartPolicy,
    RestartPolicyKind,
    Rollout,
    RolloutStrategy,
    WorkloadSpec,
    WorkloadType,
)
from cloudless.core.spec_schema import SPEC_SCHEMA

MIB = 2**20
START_MS = 1_700_000_000_000
NAMESPACE = "default"


def device(*, cpu_millis: int = 4000, memory_bytes: int = 4096 * MIB, spec_schema: int = SPEC_SCHEMA) -> DeviceInfo:
    return DeviceInfo(
        device_class=DeviceClass.SERVER,
        arch="amd64",
        os="linux",
        capacity=ResourceAmounts(cpu_millis=cpu_millis, memory_bytes=memory_bytes),
        runtimes=(RuntimeInfo("fake", "1", True),),
        features=(Feature("seccomp", True), Feature("apparmor", False, "not in this kernel")),
        spec_schema=spec_schema,
    )


def service(
    *,
    replicas: int = 1,
    cpu_millis: int = 100,
    memory_bytes: int = 64 * MIB,
    image: str = "web:1",
    placement: Placement | None = None,
    rollout: Rollout | None = None,
    disruption: Disruption | None = None,
    kind: WorkloadType = WorkloadType.SERVICE,
) -> WorkloadSpec:
    amounts = ResourceAmounts(cpu_millis=cpu_millis, memory_bytes=memory_bytes)
    return WorkloadSpec(
        type=kind,
        replicas=replicas,
        priority=50,
        containers=(Container("main", image=image, resources=Resources(requests=amounts)),),
        placement=placement or Placement(),
        restart_policy=RestartPolicy(RestartPolicyKind.ALWAYS),
        rollout=rollout or Rollout(strategy=RolloutStrategy.ROLLING_UPDATE, max_surge=1),
        disruption=disruption or Disruption(offline_grace_ms=30_000),
    )


class Fabric:
    """State, agents and the reconcile loop; every entry is applied strictly and the invariants checked."""

    def __init__(self) -> None:
        self.state = State.empty("test.local")
        self.log: list[bytes] = []
        self.now_ms = START_MS
        self.clock_stability = ClockStability()  # describes the clock behind `now_ms`
        self.dirty: set[WorkloadKey] = set()
        self.wake_at_ms: dict[WorkloadKey, int] = {}
        self.usage: dict[str, NodeUsage] = {}  # the nodes' live usage reports, by id
        self.fails: Callable[[Replica], bool] = lambda replica: False
        # whether a replica keeps running after it is told to stop
        self.lingers: Callable[[Replica], bool] = lambda replica: False
        self.fetch: Callable[[WorkloadRecord], Fetched | None] = lambda record: Fetched()  # None: the nodes still pull
        self.observers: list[Callable[[Applied], None]] = []
        self._seed = 0
        self._skipped = 0  # log indexes that restores have skipped

    # -- the log ------------------------------------------------------------------------------------------

    @property
    def index(self) -> int:
        return len(self.log) + self._skipped

    def backup(self) -> tuple[State, int]:
        return self.state, self.index

    def restore(self, backup: tuple[State, int]) -> None:
        """The coordinators continue from a backup. The nodes keep their disks."""
        self.state, index = backup
        self._skipped = index + RESTORE_GAP - len(self.log)
        self.dirty = set(self.state.workloads)
        self.wake_at_ms.clear()

    def apply(self, command: Command, *, actor: str = "user/test", request_id: str = "") -> Applied:
        data = encode(Entry(SCHEMA, request_id, self.now_ms, actor, command))
        self.log.append(data)
        applied = machine.apply(self.state, data, index=self.index, term=1, strict=True)
        self.state = applied.state
        self.state.validate()
        self.dirty |= dirty_keys(applied.changes, self.state)
        for observe in self.observers:
            observe(applied)
        return applied

    def set_clock(self, jump_ms: int) -> None:
        """Makes the coordinator's clock jump, which the coordinator notices."""
        before_ms, self.now_ms = self.now_ms, self.now_ms + jump_ms
        self.clock_stability = ClockStability(self.now_ms, (self.clock_stability.since_ms or START_MS, before_ms))
        self.wake_at_ms.clear()
        self.dirty |= set(self.state.workloads)

    # -- user actions -------------------------------------------------------------------------------------

    def join(self, name: str, *, zone: str = "", region: str = "eu", info: DeviceInfo | None = None) -> None:
        token = JoinToken(
            f"t-{len(self.log)}",
            name,
            region=region,
            zone=zone or f"zone-{name}",
            max_uses=1,
            expires_at_ms=self.now_ms + 1000,
        )
        assert self.apply(CreateToken(token)).result.accepted
        assert self.apply(EnrollNode(token.id, name, f"key-{name}", "serial", self.now_ms + 10**9)).result.accepted
        assert self.apply(ReportNode(name, NodeState.READY, "connected", info or device())).result.accepted

    def put(self, name: str, spec: WorkloadSpec) -> Applied:
        return self.apply(PutWorkload(Metadata(name, NAMESPACE), spec))

    def replicas(self, name: str) -> list[Replica]:
        return self.state.replicas_of(NAMESPACE, name)

    def ready(self, name: str) -> list[Replica]:
        """The replicas that are ready on a reachable node, including those that were told to stop."""
        return [
            r
            for r in self.replicas(name)
            if r.status.phase is ReplicaPhase.READY and self.state.nodes[r.node_id].state is NodeState.READY
        ]

    def places(self, name: str) -> list[str]:
        return sorted(r.node_id for r in self.replicas(name) if r.node_id and not r.stopping)

    # -- the loop and the agents --------------------------------------------------------------------------

    def reconcile_one(self, key: WorkloadKey) -> bool:
        """Plans one workload, and returns whether a plan was proposed."""
        self._seed += 1
        self.wake_at_ms.pop(key, None)
        plan = reconcile(
            self.state,
            *key,
            now_ms=self.now_ms,
            weights=Weights(),
            usage=self.usage,
            id_seed=self._seed,
            clock_stability=self.clock_stability,
        )
        if plan.wake_at_ms is not None:
            assert plan.wake_at_ms > self.now_ms, "a deadline that has passed would spin"
            self.wake_at_ms[key] = plan.wake_at_ms
        index = self.index
        for command in plan.commands:
            if isinstance(command, ApplyPlan):
                command = dataclasses.replace(command, planned_at_index=index)
            self.apply(command, actor="system/reconciler")
        return bool(plan.commands)

    def reconcile_dirty(self) -> int:
        """Reconciles each dirty workload once, and returns the number of plans."""
        keys, self.dirty = in_order(self.dirty, self.state), set()
        return sum(self.reconcile_one(key) for key in keys) + self._prepare()

    def _prepare(self) -> int:
        before = self.index
        for key in sorted(key for key, each in self.state.workloads.items() if each.preparation and not each.deleting):
            record, deadlines = self.state.workloads[key], Deadlines(self.now_ms, self.clock_stability)
            if record.preparation is None:  # a sibling has ended it
                continue
            for command in Preparing(self.state, record, index=self.index, deadlines=deadlines).plan(
                self.fetch(record)
            ):
                result = self.apply(command, actor="system/updates").result
                assert result.accepted, result.message
        return self.index - before

    def agents_step(self, only: Iterable[str] | None = None) -> bool:
        """Each reachable agent advances each of its replicas by one phase. Returns whether anything changed."""
        before = self.state
        for node_id in sorted(self.state.nodes if only is None else only):
            node = self.state.nodes[node_id]
            if node.state is not NodeState.READY:
                continue
            reports = tuple(
                report
                for assignment in assignments_for(self.state, node_id)
                if (report := self._report(self.state.replicas[assignment.replica_id])) is not None
            )
            if reports:
                self.apply(ReportReplicas(node_id, reports), actor=f"node/{node_id}")
        return self.state is not before

    def _report(self, replica: Replica) -> ReportedReplica | None:
        if replica.stopping:
            return None if self.lingers(replica) else ReportedReplica(replica.id, gone=True)
        following = {
            ReplicaPhase.ASSIGNED: ReplicaPhase.STARTING,
            ReplicaPhase.STARTING: ReplicaPhase.FAILED if self.fails(replica) else ReplicaPhase.READY,
        }
        phase = following.get(replica.status.phase or ReplicaPhase.PENDING)
        if phase is None:
            return None
        return ReportedReplica(replica.id, ReplicaStatus(phase=phase, since_ms=self.now_ms))

    def settle(self, *, rounds_max: int = 300) -> int:
        """Runs the loop and the agents until nothing changes, without advancing time. Returns the number of rounds."""
        for rounds in range(rounds_max):
            planned = self.reconcile_dirty()
            moved = self.agents_step()
            if not planned and not moved and not self.dirty:
                return rounds
        raise AssertionError(f"not stable after {rounds_max} rounds")

    def advance(self, ms: int) -> None:
        """Advances time, and stops at each deadline that the loop requested."""
        until = self.now_ms + ms
        while self.wake_at_ms and (next_ms := min(self.wake_at_ms.values())) <= until:
            self.now_ms = max(self.now_ms, next_ms)
            self.dirty |= {key for key, at_ms in self.wake_at_ms.items() if at_ms <= self.now_ms}
            for key in self.dirty:
                self.wake_at_ms.pop(key, None)
            self.settle()
        self.now_ms = until
        self.settle()


def refusal(applied: Applied) -> tuple[str, str]:
    """Code and reason of a refused command, which must have changed nothing."""
    assert not applied.result.accepted, applied.result
    assert (applied.changes, applied.events) == ((), ())
    assert applied.result.message
    return applied.result.code, applied.result.reason
