"""Which workloads may sleep, and how sleep meets users' changes."""

from dataclasses import replace

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.network.core.endpoints import Selection
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.coordinator.workloads.core.waking import wake_up
from cloudless.coordinator.workloads.sleep import groups
from cloudless.core.model import WorkloadPhase
from cloudless.core.sleep import SLEEP_AFTER, SleepPhase
from cloudless.core.spec import Dependency, Metadata
from cloudless.manifest import Source, parse
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service


class Sleepy(Fabric):
    """`web` depends on `db`, and each sleeps on its own."""

    def __init__(self):
        super().__init__()
        self.join("b")
        for name, needs in (("db", ()), ("web", (Dependency("db"),))):
            metadata = Metadata(name, NAMESPACE, annotations={SLEEP_AFTER: "1m"})
            self.apply(c.PutWorkload(metadata, replace(service(), depends_on=needs)))
        self.settle()

    def enter(self, name, *phases):
        for phase in phases or (SleepPhase.AWAKE, SleepPhase.CLOSING, SleepPhase.ASLEEP):
            assert self.apply(c.ChangeSleep(NAMESPACE, (name,), phase, self.index)).result.accepted
        self.settle()

    def group(self, name):
        return next(each for each in groups.groups_of(self.state, Selection(self.state)) if name in each.names)

    def phase_of(self, name):
        return workload_status(self.state, self.state.workloads[NAMESPACE, name]).phase


def test_a_dependency_sleeps_last_and_both_wake_on_their_node():
    fabric = Sleepy()
    assert fabric.group("db").obstacle == "workload web depends on it"
    fabric.enter("web")
    assert not fabric.group("db").obstacle
    fabric.enter("db")
    assert (fabric.phase_of("db"), len(fabric.state.replicas)) == (WorkloadPhase.SLEEPING, 0)
    fabric.join("a")
    fabric.apply(wake_up(fabric.state, NAMESPACE, ["web"], ""))
    fabric.settle()
    assert [each.node_id for each in fabric.state.replicas.values()] == ["b", "b"]


@pytest.mark.parametrize(
    "command", [c.ChangeSleep(NAMESPACE, ("web",), SleepPhase.WAKING), c.RestartWorkload(NAMESPACE, "web")]
)
def test_a_change_while_it_closes_prevents_the_sleep(command):
    fabric = Sleepy()
    fabric.enter("web", SleepPhase.AWAKE, SleepPhase.CLOSING)
    late = c.ChangeSleep(NAMESPACE, ("web",), SleepPhase.ASLEEP, fabric.index)
    fabric.apply(command)
    assert not fabric.apply(late).result.accepted


def test_a_stop_that_was_planned_before_a_wake_up_is_dropped():
    fabric = Sleepy()
    fabric.enter("web", SleepPhase.AWAKE, SleepPhase.CLOSING)
    fabric.apply(c.ChangeSleep(NAMESPACE, ("web",), SleepPhase.ASLEEP, fabric.index))
    late = c.ApplyPlan(NAMESPACE, "web", fabric.index, stops=(c.PlannedStop(fabric.replicas("web")[0].id, "Stopped"),))
    fabric.apply(wake_up(fabric.state, NAMESPACE, ["web"], ""))
    fabric.apply(late)
    assert not fabric.replicas("web")[0].stopping


def test_no_connection_undoes_a_users_stop():
    fabric = Sleepy()
    fabric.enter("web")
    late = wake_up(fabric.state, NAMESPACE, ["web"], "")
    fabric.apply(c.StopWorkloads(NAMESPACE, ("web",), "user"))
    fabric.apply(late)
    assert fabric.phase_of("web") is WorkloadPhase.STOPPED


def test_it_wakes_for_a_new_version_an_older_agent_and_the_removal_of_its_setting():
    fabric = Sleepy()
    fabric.enter("web")
    assert not groups.why_wake(fabric.group("web"))
    fabric.apply(c.RestartWorkload(NAMESPACE, "web"))
    assert fabric.phase_of("web") is WorkloadPhase.PROGRESSING
    assert "has changed" in groups.why_wake(fabric.group("web"))
    node = fabric.state.nodes["b"]
    fabric.state = fabric.state.with_node(replace(node, device=replace(node.device, agent_version="0.3.0")))
    assert "upgrade it" in groups.why_wake(fabric.group("web"))
    fabric.put("web", service())
    assert groups.why_wake(fabric.group("web")) == "it no longer sleeps"


@pytest.mark.parametrize(("least", "after_ms"), [("minReplicas: 0,", 900_000), ("minReplicas: 1,", 0), ("", 0)])
@pytest.mark.parametrize(
    "head",
    [
        "apiVersion: cloudless.dev/v1, kind: Autoscaler, spec: {workload: a",
        "apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, spec: {scaleTargetRef: {kind: Deployment, name: a}",
    ],
)
def test_only_a_written_zero_lets_an_autoscaler_sleep(head, least, after_ms):
    (document,) = parse([Source("f", f"{{metadata: {{name: a}}, {head}, {least} maxReplicas: 2}}}}")]).documents
    assert document.spec.sleep_after_ms == after_ms


@pytest.mark.parametrize(("own", "expected"), [("1h", "1h"), ("never", None), ("15", ""), ("[1]", ""), ("0s", "")])
def test_a_compose_service_overrides_its_project(own, expected):
    services = f"{{a: {{image: a}}, b: {{image: b, x-cloudless: {{data: [], sleepAfter: {own}}}}}}}"
    parsed = parse([Source("f", f"x-cloudless: {{sleepAfter: 5m}}\nservices: {services}")])
    if expected == "":
        assert "sleepAfter" in parsed.problems[0].path
    else:
        assert [*parsed.problems, *parsed.warnings] == []
        assert [each.metadata.annotations.get(SLEEP_AFTER) for each in parsed.manifests] == ["5m", expected]
