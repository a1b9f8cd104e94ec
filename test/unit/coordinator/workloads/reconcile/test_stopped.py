"""Workloads that are stopped and started as a whole."""

from dataclasses import replace

import pytest

from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.coordinator.workloads.core.views import workload_view
from cloudless.core.model import NodeState, ReplicaPhase, ReplicaStatus, RunPhase, WorkloadPhase
from cloudless.core.spec import (
    Dependency,
    DependencyCondition,
    Metadata,
    Ordinals,
    RestartPolicy,
    RestartPolicyKind,
    Schedule,
    WorkloadType,
)
from cloudless.core.syntax.labels import COMPOSE_RESTART_WITH
from cloudless.problems.find import find_problems
from cloudless.problems.model import Facts
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service

ALL = ("db", "migrate", "web")
ONCE = RestartPolicy(RestartPolicyKind.NEVER, keep_finished=True)
HOUR_MS = 3_600_000


class Shop(Fabric):
    """`web` starts when `migrate` has completed, which starts when `db` is ready. Workloads in `slow` are silent."""

    def __init__(self):
        super().__init__()
        self.slow = set()
        self.join("a")
        self.put("db", service())
        self.put("migrate", replace(after("db", DependencyCondition.READY), restart_policy=ONCE))
        self.put("web", after("migrate", DependencyCondition.COMPLETED))
        self.settle()

    def _report(self, replica):
        if replica.workload in self.slow:
            return None
        if replica.workload in ("migrate", "job") and replica.node_id and not replica.stopping:
            done = ReplicaStatus(ReplicaPhase.SUCCEEDED)
            return None if replica.status == done else c.ReportedReplica(replica.id, done)
        return super()._report(replica)

    def do(self, command):
        assert self.apply(command).result.accepted
        self.advance(1_000)
        self.advance(1_000)

    def stop(self, *names, reason="user", **more):
        self.do(c.StopWorkloads(NAMESPACE, names, reason, **more))

    def start(self, *names, reason="user", **more):
        self.do(c.StartWorkloads(NAMESPACE, names, reason, **more))

    def release(self):
        self.slow = set()
        self.advance(1_000)
        self.advance(1_000)

    def live(self, name):
        return [r.id for r in self.replicas(name) if r.node_id and not r.stopping]

    def view(self, name):
        return workload_view(self.state, self.state.workloads[NAMESPACE, name])


def after(name, condition=None):
    return replace(service(), depends_on=(Dependency(name, condition),))


@pytest.fixture
def shop():
    return Shop()


def test_dependents_stop_first_also_through_a_service_that_has_exited(shop):
    shop.slow = {"web"}
    shop.stop(*ALL)
    assert (len(shop.live("db")), shop.live("web")) == (1, [])
    assert shop.view("db").status.phase is WorkloadPhase.PROGRESSING
    shop.release()
    assert [shop.view(name).status.phase for name in ALL] == [WorkloadPhase.STOPPED] * 3
    assert [len(shop.replicas(name)) for name in ALL] == [0, 1, 0], "the exited replica keeps its logs"
    workloads = [to_proto(shop.view(name), types_pb2.Workload) for name in ALL]
    assert not list(find_problems(Facts(shop.now_ms + HOUR_MS, workloads=workloads)))


def test_a_running_dependent_or_a_cycle_delays_no_stop(shop):
    shop.stop("db")
    assert (shop.live("db"), len(shop.live("web"))) == ([], 1)
    shop.start("db")
    shop.put("db", after("web"))
    shop.stop(*ALL)
    assert shop.live("db") == shop.live("web") == []


def test_a_replica_on_an_unreachable_node_keeps_the_workload_from_counting_as_stopped(shop):
    shop.slow = set(ALL)
    shop.apply(c.ReportNode("a", NodeState.UNREACHABLE))
    shop.stop(*ALL)
    assert shop.live("db") == []
    assert shop.view("db").status.message == "being stopped by user; waits for unreachable a"


def test_only_a_start_for_each_reason_undoes_a_stop(shop):
    shop.stop("db")
    shop.stop("db", reason="update")
    for command in (
        c.PutWorkload(Metadata("db", NAMESPACE), service()),
        c.ScaleWorkload(NAMESPACE, "db", 2),
        c.RestartWorkload(NAMESPACE, "db"),
        c.StartWorkloads(NAMESPACE, ("db",), "user", restart=True),
    ):
        shop.do(command)
        assert not shop.replicas("db")
    shop.start("db", reason="update")
    assert len(shop.ready("db")) == 2


@pytest.mark.parametrize("how", ["start", "restart"])
def test_a_start_runs_one_shots_again_in_order(shop, how):
    first = shop.live("migrate")
    if how == "start":
        shop.stop(*ALL)
    shop.slow = {"db"}
    shop.start(*ALL, rerun=True, restart=how == "restart")
    assert shop.live("migrate") == shop.live("web") == []
    shop.slow = {"migrate"}
    shop.advance(1_000)
    assert (len(shop.live("migrate")), shop.live("web")) == (1, [])
    shop.release()
    assert shop.live("migrate") != first
    assert [(shop.view(name).status.phase, shop.view(name).generation) for name in ALL] == [
        (WorkloadPhase.AVAILABLE, 1)
    ] * 3


def test_a_rerun_leaves_running_replicas_and_a_plain_start_leaves_exited_ones(shop):
    before = {name: shop.live(name) for name in ALL}
    assert shop.apply(c.StartWorkloads(NAMESPACE, ALL, "user")).result.changed == "unchanged"
    shop.start(*ALL, rerun=True)
    assert [shop.live(name) == before[name] for name in ALL] == [True, False, True]


def test_a_start_without_its_dependencies_does_not_wait_for_them(shop):
    shop.put("web", after("db"))
    shop.settle()
    shop.stop(*ALL)
    shop.start("web")
    assert len(shop.ready("web")) == 1


@pytest.mark.parametrize("ordinals", [None, Ordinals()])
def test_the_version_from_before_a_stop_does_not_start_while_the_new_one_waits(shop, ordinals):
    shop.put("web", replace(after("db", DependencyCondition.READY), ordinals=ordinals))
    shop.settle()
    shop.stop(*ALL)
    shop.put("web", replace(after("db"), ordinals=ordinals))
    shop.slow = {"db"}
    shop.start(*ALL)
    assert shop.live("web") == []
    shop.release()
    assert [r.generation for r in shop.ready("web")] == [3]


def test_a_one_shot_does_not_repeat_its_previous_version_while_the_new_one_waits(shop):
    shop.slow = {"migrate"}
    shop.put("migrate", replace(after("db"), restart_policy=ONCE))
    shop.advance(1_000)  # the stop interrupts this rollout
    shop.slow = {"db"}
    shop.stop(*ALL)
    shop.start(*ALL, rerun=True)
    assert shop.live("migrate") == []
    shop.release()
    assert [r.generation for r in shop.replicas("migrate")] == [2]


def test_the_grace_period_of_a_stop_reaches_the_node(shop):
    shop.slow = {"web"}
    shop.stop("web", grace_ms=1_234)
    graces = {each.workload: each.spec.termination.grace_period_ms for each in assignments_for(shop.state, "a")}
    assert graces["web"] == 1_234 != graces["db"]


def test_one_unknown_name_stops_nothing(shop):
    assert shop.apply(c.StopWorkloads(NAMESPACE, ("db", "other"), "user")).result.reason == "WorkloadUnknown"
    assert not shop.view("db").stopped_by


def test_a_cron_omits_the_runs_of_its_stop_and_a_finished_job_runs_again(shop):
    shop.put("cron", replace(service(kind=WorkloadType.CRON), schedule=Schedule("0 0 * * *")))
    shop.put("job", service(kind=WorkloadType.JOB))
    shop.settle()
    shop.stop("cron", "job")
    shop.advance(48 * HOUR_MS)
    assert shop.apply(c.StartRun(NAMESPACE, "cron")).result.reason == "WorkloadStopped"
    shop.start("cron", "job", rerun=True)
    assert not shop.view("cron").runs
    assert [run.phase for run in shop.view("job").runs] == [RunPhase.SUCCEEDED] * 2


@pytest.mark.parametrize("restarts", [True, False])
def test_a_dependent_with_restart_starts_again_after_an_update_of_its_dependency(shop, restarts):
    shop.do(c.AnnounceCoordinator("one", "1", SCHEMA))
    metadata = Metadata("web", NAMESPACE, annotations={COMPOSE_RESTART_WITH: "db"} if restarts else {})
    shop.do(c.PutWorkload(metadata, after("db", DependencyCondition.READY)))
    before, shop.slow = shop.live("web"), {"db"}
    shop.do(c.PutWorkload(Metadata("db", NAMESPACE), replace(service(), replica_labels={"version": "2"})))
    assert shop.live("web") == ([] if restarts else before)
    shop.release()
    assert len(shop.live("web")) == 1
