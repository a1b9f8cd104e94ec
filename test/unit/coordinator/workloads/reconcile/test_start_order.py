"""Services that keep finished replicas, and `dependsOn`."""

from dataclasses import replace

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.workloads.core.records.resources import NOTHING
from cloudless.coordinator.workloads.core.records.start_order import waves
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.core.model import ContainerStatus, NodeState, ReplicaPhase, ReplicaStatus, RolloutPhase, WorkloadPhase
from cloudless.core.rules.validation import validate_spec
from cloudless.core.spec import (
    Dependency,
    DependencyCondition,
    Metadata,
    RestartPolicy,
    RestartPolicyKind,
    Rollout,
    RolloutStrategy,
    WorkloadType,
)
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service

STARTED, READY, COMPLETED = DependencyCondition
STRATEGIES = [RolloutStrategy.ROLLING_UPDATE, RolloutStrategy.RECREATE]
HOUR_MS = 3_600_000


class Slow(Fabric):
    """Replicas of the workloads in `slow` report nothing by themselves."""

    def __init__(self):
        super().__init__()
        self.slow = set()
        self.join("a")
        self.join("b")

    def _report(self, replica):
        return None if replica.workload in self.slow and not replica.stopping else super()._report(replica)

    def run(self, name, spec):
        assert self.put(name, spec).result.accepted
        self.settle()

    def report(self, name, phase, *, code=0, reason=""):
        replica = max(self.replicas(name), key=lambda r: r.generation)
        status = ReplicaStatus(phase, reason, containers=(ContainerStatus("main", exit_code=code),))
        self.apply(c.ReportReplicas(replica.node_id, (c.ReportedReplica(replica.id, status),)))
        self.settle()
        return replica

    def record(self, name):
        return self.state.workloads[NAMESPACE, name]

    def status(self, name):
        return workload_status(self.state, self.record(name))

    def generations(self, name):
        return [r.generation for r in self.replicas(name) if r.node_id and not r.stopping]


@pytest.fixture
def fabric():
    return Slow()


def timed(strategy=RolloutStrategy.ROLLING_UPDATE, **more):
    return service(rollout=Rollout(strategy, max_surge=1, progress_deadline_ms=60_000), **more)


def once(*arguments, **more):
    return replace(timed(*arguments, **more), restart_policy=RestartPolicy(RestartPolicyKind.NEVER, keep_finished=True))


def after(name, condition=None, *arguments, optional=False, **more):
    return replace(timed(*arguments, **more), depends_on=(Dependency(name, condition, optional),))


@pytest.mark.parametrize("kind", [WorkloadType.SERVICE, WorkloadType.SYSTEM])
@pytest.mark.parametrize(("phase", "code"), [(ReplicaPhase.SUCCEEDED, 0), (ReplicaPhase.FAILED, 3)])
def test_a_finished_replica_stays_and_reserves_nothing(kind, phase, code):
    fabric = Slow()
    fabric.apply(c.UpdateNode("b", cordoned=True))
    fabric.slow = {"task"}
    fabric.run("task", once(kind=kind))
    first = fabric.report("task", phase, code=code)
    fabric.advance(HOUR_MS)
    assert [(r.id, r.stopping, r.fragment) for r in fabric.replicas("task")] == [(first.id, False, NOTHING)]
    status = fabric.status("task")
    assert (status.completed, status.failed, status.exit_code) == ((0, 1, 3) if code else (1, 0, 0))
    assert status.phase is (WorkloadPhase.FAILED if code else WorkloadPhase.AVAILABLE)
    assert fabric.record("task").rollout.phase is (RolloutPhase.FAILED if code else RolloutPhase.COMPLETE)
    fabric.apply(c.RestartWorkload(NAMESPACE, "task"))
    fabric.settle()
    assert fabric.generations("task") == [2]


def test_without_keep_finished_a_failed_replica_is_replaced_as_before(fabric):
    fabric.run("task", replace(timed(), restart_policy=RestartPolicy(RestartPolicyKind.NEVER)))
    first = fabric.report("task", ReplicaPhase.FAILED, code=3)
    assert [r.id != first.id for r in fabric.ready("task")] == [True]


@pytest.mark.parametrize("reason", ["Evicted", "DeviceRebooted", "LeaseExpired"])
def test_a_replica_that_its_device_ended_is_replaced(fabric, reason):
    fabric.run("task", once())
    first = fabric.report("task", ReplicaPhase.FAILED, code=137, reason=reason)
    assert [r.id != first.id for r in fabric.ready("task")] == [True]


@pytest.mark.parametrize("finished", [False, True])
def test_a_lost_node_repeats_unfinished_work_only(fabric, finished):
    fabric.run("task", once())
    first = fabric.report("task", ReplicaPhase.SUCCEEDED if finished else ReplicaPhase.READY)
    fabric.apply(c.ReportNode(first.node_id, NodeState.LOST))
    fabric.advance(HOUR_MS)
    assert len(fabric.ready("task")) == (0 if finished else 1)
    assert fabric.status("task").phase is WorkloadPhase.AVAILABLE


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_an_update_never_runs_the_finished_version_again(fabric, strategy):
    fabric.slow = {"task", "db"}
    fabric.run("task", once(strategy))
    first = fabric.report("task", ReplicaPhase.SUCCEEDED)
    old = set()
    fabric.observers.append(lambda _: old.update(r.id for r in fabric.replicas("task") if r.generation == 1))
    fabric.run("db", timed())
    fabric.run("task", replace(once(strategy, image="web:2"), depends_on=(Dependency("db", READY),)))
    assert fabric.generations("task") == [1]
    fabric.report("db", ReplicaPhase.READY)
    fabric.report("task", ReplicaPhase.FAILED, code=1)
    fabric.advance(HOUR_MS)
    assert (fabric.generations("task"), old) == ([2], {first.id})


def test_a_completed_update_replaces_a_running_version(fabric):
    fabric.run("task", once())
    fabric.slow = {"task"}
    fabric.run("task", once(image="web:2"))
    fabric.report("task", ReplicaPhase.SUCCEEDED)
    assert (fabric.generations("task"), fabric.record("task").rollout.phase) == ([2], RolloutPhase.COMPLETE)


@pytest.mark.parametrize("kind", [WorkloadType.SERVICE, WorkloadType.SYSTEM, WorkloadType.JOB])
@pytest.mark.parametrize(
    ("condition", "enough"),
    [(None, ReplicaPhase.RUNNING), (READY, ReplicaPhase.READY), (COMPLETED, ReplicaPhase.SUCCEEDED)],
)
def test_a_dependent_starts_exactly_when_its_condition_holds(fabric, kind, condition, enough):
    fabric.slow = {"db"}
    fabric.run("db", once())
    fabric.run("web", after("db", condition, kind=kind))
    for phase in (ReplicaPhase.STARTING, ReplicaPhase.RUNNING, ReplicaPhase.READY, ReplicaPhase.SUCCEEDED):
        assert {(r.node_id, r.status.reason) for r in fabric.replicas("web")} == {("", "WaitingForDependency")}
        fabric.report("db", phase)
        if phase is enough:
            break
    assert fabric.ready("web")


def test_the_progress_deadline_runs_from_the_end_of_the_wait(fabric):
    fabric.slow = {"db", "web"}
    fabric.run("db", service())
    fabric.run("web", after("db", READY))
    fabric.advance(HOUR_MS)
    assert fabric.status("web").message == "1 pending: waits for dependency db to be ready"
    fabric.report("db", ReplicaPhase.READY)
    fabric.advance(59_000)
    assert fabric.record("web").rollout.phase is RolloutPhase.PROGRESSING
    fabric.advance(2_000)
    assert fabric.record("web").rollout.phase is RolloutPhase.FAILED


def test_a_later_failure_of_the_dependency_blocks_neither_replacement_nor_scaling(fabric):
    fabric.run("db", timed())
    fabric.run("web", after("db", READY))
    fabric.apply(c.DeleteWorkload(NAMESPACE, "db"))
    fabric.report("web", ReplicaPhase.FAILED)
    fabric.apply(c.ScaleWorkload(NAMESPACE, "web", 2))
    fabric.settle()
    assert len(fabric.ready("web")) == 2


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_a_joint_update_waits_for_the_new_generation_and_keeps_serving(fabric, strategy):
    fabric.run("db", timed())
    fabric.run("web", after("db", READY, strategy))
    fabric.slow = {"db"}
    fabric.put("db", service(image="db:2"))
    fabric.run("web", after("db", READY, strategy, image="web:2"))
    fabric.advance(HOUR_MS)
    assert (fabric.generations("web"), fabric.status("web").message) == ([1], "waits for dependency db to be ready")
    fabric.report("db", ReplicaPhase.READY)
    assert fabric.generations("web") == [2]


def test_unsatisfiable_dependency_is_named_in_the_status(fabric):
    fabric.run("web", after("db", COMPLETED))
    assert "db, which does not exist" in fabric.status("web").message
    fabric.run("db", timed())
    assert "db, which never completes" in fabric.status("web").message
    fabric.run("db", once())
    fabric.report("db", ReplicaPhase.FAILED, code=1)
    assert "db, which has failed" in fabric.status("web").message
    for name in ("db", "absent"):
        fabric.run(f"after-{name}", after(name, COMPLETED, optional=True))
        assert fabric.ready(f"after-{name}")


def test_a_cycle_is_named_by_each_member(fabric):
    for name, other in ("xy", "yz", "zx", "ss"):
        fabric.run(name, after(other))
    for chain in ("x -> y -> z -> x", "y -> z -> x -> y", "z -> x -> y -> z", "s -> s"):
        assert f"the cycle {chain};" in fabric.status(chain[0]).message


def test_dependencies_are_written_first():
    specs = {"web": after("api"), "api": after("db"), "x": after("y"), "y": after("x"), "db": after("elsewhere")}
    assert waves([(Metadata(name), spec) for name, spec in specs.items()]) == [[4], [1], [0], [2, 3]]


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        (replace(service(), restart_policy=RestartPolicy(keep_finished=True)), "spec.restartPolicy.keepFinished"),
        (once(RolloutStrategy.BLUE_GREEN), "spec.restartPolicy.keepFinished"),
        (after("No Name"), "spec.dependsOn[0].workload"),
        (replace(service(), depends_on=(Dependency("a"),) * 2), "spec.dependsOn[1].workload"),
        (replace(service(), depends_on=(Dependency("a"),) * 129), "spec.dependsOn"),
    ],
)
def test_invalid_specs_are_refused(spec, path):
    assert path in [violation.path for violation in validate_spec(spec)]
