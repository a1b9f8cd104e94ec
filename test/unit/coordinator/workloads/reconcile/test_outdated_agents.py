"""A node whose agent is before the oldest release keeps what it runs, and gets nothing new."""

from dataclasses import replace

import pytest

from cloudless import __version__
from cloudless.coordinator.core.commands import AnnounceCoordinator, ReportNode
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.workloads.core.views import wanted
from cloudless.core.oldest_release import is_outdated
from cloudless.core.spec import Rollout, RolloutStrategy, WorkloadType
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, device, service


def run_version(fabric, node, version):
    fabric.apply(ReportNode(node, device=replace(device(), agent_version=version)))
    fabric.settle()


def changed(spec):
    return replace(spec, containers=(replace(spec.containers[0], image="other:2"),))


@pytest.mark.parametrize(
    ("version", "outdated"),
    [("0.1.0", True), ("0.3.0+3f2a9c1d", True), ("0.4.0rc1", False), ("0.10.0", False), ("1.0.0", False), ("", False)],
)
def test_only_a_known_version_before_the_oldest_release_is_outdated(version, outdated):
    assert is_outdated(version) == outdated


def test_new_work_waits_until_the_agent_is_upgraded():
    fabric = Fabric()
    fabric.join("old", info=replace(device(), agent_version="0.3.0"))
    fabric.put("web", service())
    fabric.settle()
    assert fabric.places("web") == []
    assert "outdated agent" in fabric.replicas("web")[0].placement.summary
    run_version(fabric, "old", __version__)
    assert fabric.places("web") == ["old"]


@pytest.mark.parametrize(
    "spec",
    [
        service(),
        replace(service(), rollout=Rollout(strategy=RolloutStrategy.RECREATE)),
        replace(service(), type=WorkloadType.SYSTEM),
    ],
    ids=["rolling", "recreate", "system"],
)
def test_a_replica_is_not_stopped_for_a_version_that_its_node_cannot_get(spec):
    fabric = Fabric()
    fabric.apply(AnnounceCoordinator("c1", __version__, SCHEMA))
    fabric.join("old")
    fabric.put("web", spec)
    fabric.settle()
    (before,) = fabric.ready("web")
    run_version(fabric, "old", "0.3.0")
    assert fabric.put("web", changed(spec)).result.accepted
    fabric.settle()
    assert [(each.id, each.stopping) for each in fabric.ready("web")] == [(before.id, False)]

    run_version(fabric, "old", __version__)
    fabric.advance(60_000)
    fabric.settle()
    assert [each.generation for each in fabric.ready("web")] == [2]


def test_a_system_workload_does_not_wait_for_an_outdated_node_but_its_budget_counts_it():
    fabric = Fabric()
    fabric.join("new")
    fabric.join("old", info=replace(device(), agent_version="0.3.0"))
    fabric.put("logs", replace(service(), type=WorkloadType.SYSTEM))
    fabric.settle()
    record = fabric.state.workloads[NAMESPACE, "logs"]
    assert fabric.places("logs") == ["new"]
    assert (wanted(fabric.state, record), wanted(fabric.state, record, with_outdated_nodes=True)) == (1, 2)
