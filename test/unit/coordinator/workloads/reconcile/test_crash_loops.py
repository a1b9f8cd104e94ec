"""Rollouts over a completed version that is now in a crash loop."""

import dataclasses

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.core.model import (
    ContainerStatus,
    ReplicaPhase,
    ReplicaStatus,
    RolloutAction,
    RolloutPhase,
    WorkloadPhase,
)
from cloudless.core.spec import Canary, CanaryStep, Rollout, RolloutStrategy
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, device, service

MINUTE = 60_000
ONE_BY_ONE = Rollout(RolloutStrategy.ROLLING_UPDATE, max_surge=1, progress_deadline_ms=MINUTE, auto_rollback=True)
STRATEGIES = [
    ONE_BY_ONE,
    dataclasses.replace(ONE_BY_ONE, strategy=RolloutStrategy.BLUE_GREEN),
    dataclasses.replace(
        ONE_BY_ONE, strategy=RolloutStrategy.CANARY, canary=Canary((CanaryStep(weight=25, pause_ms=10_000),))
    ),
]


class _Crashing(Fabric):
    """Four nodes with capacity for one replica each. Replicas of the images in `crashes` report `reason`."""

    def __init__(self, rollout):
        super().__init__()
        self.crashes, self.reason, self.spared = (), "CrashLoopBackOff", None
        self.rollout = rollout
        for name in "abcd":
            self.join(name, info=device(cpu_millis=1_000))
        self.bring("web:1")

    def bring(self, image):
        self.put("web", service(replicas=4, cpu_millis=600, image=image, rollout=self.rollout))
        self.settle()

    def _report(self, replica):
        if replica.stopping or self.image(replica) not in self.crashes or replica.node_id == self.spared:
            return super()._report(replica)
        if replica.status.reason == self.reason:
            return None
        status = ReplicaStatus(phase=ReplicaPhase.STARTING, reason=self.reason, since_ms=self.now_ms)
        return c.ReportedReplica(replica.id, status)

    def image(self, replica):
        return self.state.spec_of(replica).containers[0].image

    @property
    def record(self):
        return self.state.workloads[NAMESPACE, "web"]

    @property
    def serving(self):
        return [self.image(replica) for replica in self.ready("web")]


@pytest.mark.parametrize("rollout", STRATEGIES, ids=lambda rollout: str(rollout.strategy))
def test_crash_looping_version_yields_capacity_to_the_new_version(rollout):
    fabric = _Crashing(rollout)
    fabric.crashes = ("web:1",)
    fabric.settle()
    fabric.bring("web:2")
    assert fabric.serving == ["web:2"] * 4
    assert (fabric.record.generation, fabric.record.rollout.phase) == (2, RolloutPhase.COMPLETE)


@pytest.mark.parametrize("failures", [1, 3])
def test_failed_version_yields_capacity_after_its_replacements_also_fail(failures):
    fabric = _Crashing(ONE_BY_ONE)
    fabric.fails = lambda replica: fabric.image(replica) == "web:1"
    for replica in fabric.replicas("web"):
        failed = c.ReportedReplica(replica.id, ReplicaStatus(phase=ReplicaPhase.FAILED, reason="Error"))
        fabric.apply(c.ReportReplicas(replica.node_id, (failed,)))
    fabric.settle()  # the first replacement of each comes at once, and fails
    if failures > 2:
        fabric.advance(1_000)
    assert {replica.attempt for replica in fabric.replicas("web")} == {1 if failures < 3 else 2}
    fabric.bring("web:2")
    assert fabric.serving == ([] if failures < 3 else ["web:2"] * 4)


def test_no_rollback_to_a_crash_looping_version():
    fabric = _Crashing(ONE_BY_ONE)
    fabric.crashes = ("web:1", "web:2")
    fabric.settle()
    fabric.bring("web:2")
    fabric.advance(5 * MINUTE)
    assert (fabric.record.generation, fabric.record.rollout.phase) == (2, RolloutPhase.FAILED)
    fabric.bring("web:3")
    assert fabric.serving == ["web:3"] * 4


@pytest.mark.parametrize("rollout", STRATEGIES, ids=lambda rollout: str(rollout.strategy))
@pytest.mark.parametrize("works", ["one serves", "the first restart", "out of reach"])
def test_old_version_that_may_recover_is_kept(rollout, works):
    fabric = _Crashing(rollout)
    fabric.crashes = ("web:1",)
    if works == "one serves":
        fabric.spared = "a"
    elif works == "the first restart":
        fabric.reason = "Restarting"
    fabric.settle()
    if works == "out of reach":
        fabric.apply(c.ReportNode("a", c.NodeState.UNREACHABLE))
    fabric.bring("web:2")
    assert "web:1" in {fabric.image(r) for r in fabric.replicas("web") if not r.stopping}
    assert fabric.record.rollout.stable_generation == 1


def test_paused_rollout_keeps_a_crash_looping_version_until_resumed():
    fabric = _Crashing(ONE_BY_ONE)
    fabric.apply(c.ControlRollout(NAMESPACE, "web", RolloutAction.PAUSE))
    fabric.crashes = ("web:1",)
    fabric.settle()
    fabric.bring("web:2")
    assert fabric.record.rollout.stable_generation == 1
    fabric.apply(c.ControlRollout(NAMESPACE, "web", RolloutAction.RESUME))
    fabric.settle()
    assert fabric.serving == ["web:2"] * 4


def _looping(name="main", state="waiting"):
    return (ContainerStatus(name, state, "CrashLoopBackOff", message="exited 3 times in a row"),)


@pytest.mark.parametrize(
    ("status", "reason"),
    [
        (ReplicaStatus(ReplicaPhase.STARTING, "CrashLoopBackOff", containers=_looping()), "CrashLoopBackOff"),
        (ReplicaStatus(ReplicaPhase.READY, containers=_looping(state="running")), "CrashLoopBackOff"),
        (ReplicaStatus(ReplicaPhase.STARTING, "Init:0/1", containers=_looping("migrate")), "CrashLoopBackOff"),
        (ReplicaStatus(ReplicaPhase.STARTING, "ImagePullBackOff"), "ImagePullBackOff"),
        (ReplicaStatus(ReplicaPhase.STARTING, "ImageMissing"), "ImageMissing"),
        (ReplicaStatus(ReplicaPhase.STARTING, "PartMissing"), "PartMissing"),
        (ReplicaStatus(ReplicaPhase.STARTING, "Pulling"), ""),
        (ReplicaStatus(ReplicaPhase.PREPARING, "FetchingPart"), ""),
        (ReplicaStatus(ReplicaPhase.PREPARING, "FetchingFiles"), ""),
        (ReplicaStatus(ReplicaPhase.STARTING, "Restarting"), ""),
        (ReplicaStatus(ReplicaPhase.STARTING, "Init:0/1"), ""),
    ],
)
def test_a_replica_that_keeps_failing_makes_its_workload_degraded(status, reason):
    fabric = _Crashing(ONE_BY_ONE)
    assert workload_status(fabric.state, fabric.record).phase is WorkloadPhase.AVAILABLE
    for replica in fabric.replicas("web"):
        fabric.apply(c.ReportReplicas(replica.node_id, (c.ReportedReplica(replica.id, status),)))
    shown = workload_status(fabric.state, fabric.record)
    assert (shown.phase, shown.reason) == (WorkloadPhase.DEGRADED if reason else WorkloadPhase.PROGRESSING, reason)
    assert ("exited 3 times in a row" in shown.message) is bool(status.containers)


def test_a_crashing_new_version_beside_a_healthy_old_one_is_degraded():
    fabric = _Crashing(ONE_BY_ONE)
    fabric.join("e", info=device(cpu_millis=1_000))
    fabric.crashes = ("web:2",)
    fabric.bring("web:2")
    shown = workload_status(fabric.state, fabric.record)
    assert (shown.ready, shown.phase, shown.reason) == (4, WorkloadPhase.DEGRADED, "CrashLoopBackOff")
