"""The autoscaling algorithm. Cases marked "docs" are examples from the documentation of Kubernetes' autoscaler."""

from dataclasses import replace

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.workloads.autoscalers.state import PutAutoscaler
from cloudless.coordinator.workloads.core.autoscaling.behavior import History, rate_limited, stabilized
from cloudless.coordinator.workloads.core.autoscaling.decision import Sample, decide, is_worth_recording
from cloudless.coordinator.workloads.core.autoscaling.recommendation import Reading, recommend
from cloudless.coordinator.workloads.core.autoscaling.targets import why_inactive, with_autoscaled_count
from cloudless.core.spec import Metadata, ResourceAmounts, Rollout, WorkloadType
from cloudless.resources.autoscaler.model import (
    Autoscaler,
    AutoscalerMetric,
    AutoscalerSpec,
    AutoscalerStatus,
    ScalingPolicy,
    ScalingRules,
    validate_autoscaler,
)
from cloudless.testing.fakes.fabric_model import MIB, NAMESPACE, Fabric, service

UNREADY, MISSING = Reading(5000, 100, unready=True), Reading(None, 100)
AT_ONCE = ScalingRules(stabilization_seconds=0)
CPU = AutoscalerMetric("cpu", utilization=50)


def readings(*values):
    return [each if isinstance(each, Reading) else Reading(each, 100) for each in values]


@pytest.mark.parametrize("relative", [False, True])
@pytest.mark.parametrize(
    ("values", "count"),
    [
        ((200, 200), 4),  # docs: twice the target doubles the count
        ((50, 50, 50, 50), 2),  # docs: half the target halves it
        ((110, 110), 2),  # within the tolerance
        ((111, 111), 3),
        ((90,) * 20, 20),
        ((89,) * 20, 18),
        ((400, UNREADY), 4),  # the unready one counts as idle
        ((150, UNREADY, UNREADY), 3),  # which must not reverse the direction
        ((20, 20, UNREADY), 1),  # and it does not count when scaling down
        ((210, MISSING), 2),  # the missing one counts as idle
        ((10, 10, 10, MISSING), 2),  # and as fully used when scaling down
        ((85, MISSING), 2),
    ],
)
def test_the_recommended_count(values, count, relative):
    assert recommend(readings(*values), replicas=len(values), target=100, relative=relative).replicas == count


def test_a_missing_replica_uses_its_whole_request_not_the_target():
    assert recommend(readings(0, 0, 0, MISSING), replicas=4, target=50, relative=True).replicas == 2
    assert recommend(readings(0, 0, 0, MISSING), replicas=4, target=50, relative=False).replicas == 1
    assert recommend(readings(UNREADY, MISSING), replicas=2, target=50, relative=True) is None


def course(spec, start, wanted, *, step_s, steps):
    counts, history = [start], History()
    for step in range(steps):
        now_ms, current = step * step_s * 1000, counts[-1]
        stable, history = stabilized(spec, history, current=current, recommended=wanted(step), now_ms=now_ms)
        counts.append(rate_limited(spec, history, current=current, wanted=stable, now_ms=now_ms))
        history = history.with_change(counts[-1] - current, now_ms=now_ms)
    return counts[1:]


def test_by_default_it_adds_four_or_doubles_and_shrinks_after_five_minutes():
    assert course(AutoscalerSpec(), 1, lambda _: 50, step_s=15, steps=5) == [5, 10, 20, 40, 50]
    assert course(AutoscalerSpec(), 1, lambda _: 50, step_s=5, steps=4) == [5, 5, 5, 10]
    assert course(AutoscalerSpec(), 9, [2, 6, 2, 2, 2].__getitem__, step_s=100, steps=5) == [9, 9, 9, 6, 2]


@pytest.mark.parametrize(("select", "counts"), [("", [72, 64, 57]), ("Min", [76, 72, 68]), ("Disabled", [80, 80, 80])])
def test_policies_limit_the_rate(select, counts):
    """docs: from 80 replicas towards 10, by 4 replicas or 10 % a minute, 8 go first, and 8 again of the 72."""
    policies = (ScalingPolicy(replicas=4, period_ms=60_000), ScalingPolicy(percent=10, period_ms=60_000))
    spec = AutoscalerSpec(scale_down=ScalingRules(0, policies, select))
    assert course(spec, 80, lambda _: 10, step_s=60, steps=3) == counts


def decided(workload, cpu, *, memory=0, warm=True, **fields):
    fabric = Fabric()
    fabric.join("a")
    fabric.put("web", workload)
    fabric.settle()
    used = {(r.id, "main"): ResourceAmounts(cpu, memory) for r in fabric.replicas("web")}
    spec = AutoscalerSpec(**{"workload": "web", "max_replicas": 5, "metrics": (CPU,), "scale_down": AT_ONCE, **fields})
    sample = Sample(used, fabric.now_ms + (1 if warm else -1))
    decision = decide(fabric.state, Autoscaler(Metadata("web", NAMESPACE), spec), sample, History(), monotonic_ms=0)
    return decision.replicas, decision.message


def test_decisions_stay_within_bounds_and_give_a_reason():
    three = service(replicas=3)
    assert decided(three, 60) == (4, "")
    assert decided(three, 60, metrics=()) == (3, "")  # 80 % by default
    assert decided(three, 900) == (5, "limited by maxReplicas")
    assert decided(three, 0, min_replicas=2) == (2, "")
    assert decided(three, 0, scale_down=None) == (3, "waits for the stabilization window")
    assert decided(replace(three, rollout=Rollout(min_available=2)), 0) == (2, "")
    assert decided(service(replicas=9), 50) == (5, "")
    assert decided(three, 900, warm=False) == (3, "the cpu use of no ready replica is known")
    assert "no cpu request" in decided(service(cpu_millis=0), 10)[1]


@pytest.mark.parametrize(
    ("is_replaced", "cpu", "count"), [(True, 10, 1), (True, 60, 3), (False, 10, 2), (False, 60, 2)]
)
def test_a_replica_on_an_unreachable_node_counts_only_until_it_is_replaced(is_replaced, cpu, count):
    fabric = Fabric()
    fabric.join("a")
    fabric.join("b")
    fabric.put("web", service(replicas=2))
    fabric.settle()
    fabric.apply(c.ReportNode("b", c.NodeState.UNREACHABLE))
    if is_replaced:
        fabric.settle()
        fabric.advance(120_000)
    assert sorted(r.node_id for r in fabric.replicas("web")) == (["a", "a", "b"] if is_replaced else ["a", "b"])
    used = {(r.id, "main"): ResourceAmounts(cpu) for r in fabric.replicas("web") if r.node_id == "a"}
    autoscaler = Autoscaler(Metadata("web", NAMESPACE), AutoscalerSpec("web", 1, 5, (CPU,), scale_down=AT_ONCE))
    sample = Sample(used, fabric.now_ms + 1)
    assert decide(fabric.state, autoscaler, sample, History(), monotonic_ms=0).replicas == count


def test_the_highest_metric_decides_and_an_unknown_one_prevents_scaling_down():
    three, memory = service(replicas=3), AutoscalerMetric("memory", average="30Mi")
    assert decided(three, 0, memory=40 * MIB, metrics=(CPU, memory)) == (4, "")
    absent = replace(memory, container="absent")
    assert decided(three, 0, metrics=(CPU, absent)) == (3, "workload web has no container absent")
    assert decided(three, 60, metrics=(CPU, absent))[0] == 4


def test_small_fluctuations_are_recorded_once_a_minute():
    before = AutoscalerStatus(2, (50,))
    assert not is_worth_recording(before, AutoscalerStatus(2, (53,), observed_at_ms=15_000))
    assert not is_worth_recording(before, AutoscalerStatus(2, (50,), observed_at_ms=10**9))
    assert is_worth_recording(before, AutoscalerStatus(2, (53,), observed_at_ms=60_000))
    assert is_worth_recording(before, AutoscalerStatus(2, (70,)))


def test_a_manifest_keeps_the_count():
    fabric = Fabric()
    fabric.put("web", service(replicas=4))

    def applied(count):
        return with_autoscaled_count(
            fabric.state, fabric.state.workloads[NAMESPACE, "web"], service(replicas=count)
        ).replicas

    assert applied(1) == 1
    spec = AutoscalerSpec("web", max_replicas=5)
    fabric.apply(PutAutoscaler(Metadata("one", NAMESPACE), spec))
    assert (applied(1), applied(0)) == (4, 0)
    fabric.apply(c.ScaleWorkload(NAMESPACE, "web", 0))
    assert applied(2) == 2


def test_an_autoscaler_is_active_only_alone_with_a_running_service():
    fabric, spec = Fabric(), AutoscalerSpec("web", max_replicas=5)
    for command, why in (
        (PutAutoscaler(Metadata("one", NAMESPACE), spec), "workload web does not exist"),
        (
            c.PutWorkload(Metadata("web", NAMESPACE), service(kind=WorkloadType.SYSTEM)),
            "workload web is not of type service",
        ),
        (c.PutWorkload(Metadata("web", NAMESPACE), service(replicas=0)), "inactive while workload web is scaled to 0"),
        (c.ScaleWorkload(NAMESPACE, "web", 1), ""),
        (PutAutoscaler(Metadata("two", NAMESPACE), spec), "inactive while autoscaler two also targets workload web"),
    ):
        fabric.apply(command)
        assert why_inactive(fabric.state, fabric.state.table(Autoscaler)[NAMESPACE, "one"]).partition(";")[0] == why


@pytest.mark.parametrize(
    ("fields", "path"),
    [
        ({"workload": ""}, "workload"),
        ({"max_replicas": 0}, "maxReplicas"),
        ({"min_replicas": 6}, "maxReplicas"),
        ({"metrics": (AutoscalerMetric("gpu", utilization=1),)}, "metrics[0].resource"),
        ({"metrics": (AutoscalerMetric("cpu"),)}, "metrics[0]"),
        ({"metrics": (AutoscalerMetric("cpu", average="5Mi"),)}, "metrics[0].average"),
        ({"metrics": (AutoscalerMetric("memory", average="0"),)}, "metrics[0].average"),
        ({"metrics": (CPU,) * 17}, "metrics"),
        ({"scale_up": ScalingRules(3601)}, "scaleUp.stabilizationSeconds"),
        ({"scale_up": ScalingRules(select="Any")}, "scaleUp.select"),
        ({"scale_down": ScalingRules(policies=(ScalingPolicy(1),))}, "scaleDown.policies[0].period"),
        ({"scale_down": ScalingRules(policies=(ScalingPolicy(1, 1, 1000),))}, "scaleDown.policies[0]"),
    ],
)
def test_invalid_autoscalers_are_refused(fields, path):
    spec = replace(AutoscalerSpec("web", max_replicas=5), **fields)
    assert [violation.path for violation in validate_autoscaler(Metadata("web"), spec)] == [f"spec.{path}"]
