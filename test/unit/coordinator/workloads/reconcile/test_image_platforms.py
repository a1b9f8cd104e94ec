"""Replicas go only where their images have a platform, with nodes that report a failed pull."""

from __future__ import annotations

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.workloads.core import image_platforms
from cloudless.coordinator.workloads.core.start_obstacles import pulling_nodes, pulls_ahead_with
from cloudless.core import spec as s
from cloudless.core.model import ContainerStatus, Feature, Replica, ReplicaPhase, ReplicaStatus, RunPhase
from cloudless.core.nodes import platforms
from cloudless.core.replacing import replace
from cloudless.core.rules.defaults import spec_of
from cloudless.testing.fakes.fabric_model import NAMESPACE, service
from cloudless.testing.fakes.volume_fabric import VolumeFabric, lender, numbered, using

AMD, ARM, V6, V7 = "linux/amd64", "linux/arm64/v8", "linux/arm/v6", "linux/arm/v7"


class Fleet(VolumeFabric):
    """`built` has the platforms of each image that does not have all."""

    def __init__(self, *, schema: int = SCHEMA, **nodes: str) -> None:
        super().__init__()
        self.built: dict[str, set[str]] = {"web:1": {AMD}, "db:1": {AMD}}
        self.tried: set[str] = set()  # the nodes that have failed a pull
        self.apply(c.AnnounceCoordinator("c1", "1", schema), actor="coordinator/c1")
        for name, platform in nodes.items():
            self.add(name, platform)

    def add(self, name: str, platform: str) -> None:
        features = (*lender().features, Feature(platforms.FEATURE, True, platform))
        self.join(name, info=replace(lender(), arch=platform.split("/")[1], features=features))

    def lacks(self, image: str, node_id: str) -> bool:
        return image in self.built and platforms.platform_of(self.state.nodes[node_id].device) not in self.built[image]

    def _report(self, replica: Replica) -> c.ReportedReplica | None:
        if replica.stopping or replica.status.phase is not ReplicaPhase.STARTING:
            return super()._report(replica)
        containers = tuple(
            ContainerStatus(each.name, "waiting", platforms.PLATFORM_MISSING)
            if self.lacks(each.image, replica.node_id)
            else ContainerStatus(each.name, "running", started_at_ms=1)
            for each in self.state.spec_of(replica).containers
        )
        waits = any(each.reason for each in containers)
        self.tried |= {replica.node_id} if waits else set()
        status = ReplicaStatus(ReplicaPhase.STARTING if waits else ReplicaPhase.READY, containers=containers)
        return None if status == replica.status else c.ReportedReplica(replica.id, status)

    def deploy(self, spec: s.WorkloadSpec, name: str = "web") -> None:
        assert self.put(name, spec_of(spec)).result.accepted
        self.settle()

    def answer(self, name: str = "web") -> None:
        """As the leader's loop does."""
        record = self.state.workloads[NAMESPACE, name]
        answers = {
            platform: next((each for each in image_platforms.images_of(record.spec) if self.lacks(each, node_id)), "")
            for platform, node_id in image_platforms.nodes_to_ask(self.state, record).items()
        }
        assert self.apply(image_platforms.answered(record, answers)).result.accepted
        self.settle()

    def runs_on(self, name: str = "web") -> list[str]:
        return sorted(each.node_id for each in self.ready(name))


def test_a_new_workload_waits_for_the_answers_and_binds_its_volume_to_a_node_that_can_run_it():
    fleet = Fleet(a=ARM, b=ARM, c=AMD)
    fleet.put_volume("data")
    fleet.deploy(using("data"))
    assert [each.placement.summary for each in fleet.replicas("web")] == [image_platforms.WAITS]
    fleet.answer()
    assert (fleet.runs_on(), fleet.volume("data").status.node_id, fleet.tried) == (["c"], "c", set())


def test_a_volume_is_bound_where_all_of_its_users_can_run():
    fleet = Fleet(a=ARM, b=ARM, c=AMD)
    fleet.put_volume("data")
    fleet.deploy(using("data", image="any:1"), "first")
    fleet.deploy(using("data"), "second")
    fleet.answer("first")
    fleet.answer("second")
    fleet.advance(2_000)
    assert fleet.runs_on("first") == fleet.runs_on("second") == ["c"]


def test_nothing_waits_in_a_fleet_of_one_platform():
    fleet = Fleet(a=AMD, b=AMD)
    fleet.deploy(service())
    assert len(fleet.runs_on()) == 1


def test_only_the_nodes_that_check_a_workload_with_volumes_get_its_pull_secrets():
    def allowed():
        return [each for each in "abc" if pulls_ahead_with(fleet.state, each, namespace=NAMESPACE, names=["login"])]

    fleet, secrets = Fleet(a=ARM, b=ARM, c=AMD), (s.SecretReference("login"),)
    fleet.deploy(replace(service(), image_pull_secrets=secrets), "stateless")
    assert allowed() == []
    fleet.put_volume("data")
    fleet.deploy(replace(using("data"), image_pull_secrets=secrets))
    assert allowed() == ["a", "c"]
    fleet.answer()
    assert allowed() == []


SIDECAR = replace(service(replicas=3), containers=(s.Container("log", "any:1"), s.Container("main", "web:1")))
JOB = s.WorkloadSpec(s.WorkloadType.JOB, containers=service().containers, completion=s.Completion(3, 3))


@pytest.mark.parametrize("spec", [service(replicas=3), SIDECAR, numbered(3, parallel=True), JOB])
def test_without_an_answer_a_failed_pull_moves_the_replica(spec):
    fleet = Fleet(a=ARM, b=V7, c=AMD)
    fleet.deploy(spec)
    fleet.advance(image_platforms.WAIT_MS + 1_000)
    assert (fleet.runs_on(), fleet.tried) == (["c"] * 3, {"a", "b"})
    assert not any(run.failed for run in fleet.state.workloads[NAMESPACE, "web"].runs)


def test_a_step_moves_within_its_attempt():
    fleet = Fleet(a=ARM, b=AMD)
    step = s.WorkloadSpec(s.WorkloadType.JOB, containers=service().containers, step=s.StepAttempt(1, 1, 1))
    fleet.deploy(step)
    (run,) = fleet.state.workloads[NAMESPACE, "web"].runs
    assert (fleet.runs_on(), fleet.tried, run.phase, run.failed) == (["b"], {"a"}, RunPhase.RUNNING, 0)


def test_a_system_workload_leaves_out_a_variant_and_is_updated_on_the_others():
    fleet = Fleet(zero=V6, three=V7, vps=AMD)
    fleet.built["web:1"] = {AMD, V7}
    fleet.deploy(s.WorkloadSpec(s.WorkloadType.SYSTEM, containers=service().containers))
    assert fleet.places("web") == fleet.runs_on() == ["three", "vps"]
    assert pulling_nodes(fleet.state, fleet.state.workloads[NAMESPACE, "web"]) == ["three", "vps"]


def test_a_system_update_keeps_the_replica_that_nothing_could_replace():
    fleet = Fleet(a=AMD, b=ARM)
    spec = s.WorkloadSpec(s.WorkloadType.SYSTEM, containers=service(image="any:1").containers)
    fleet.deploy(spec)
    (kept,) = (each.id for each in fleet.ready("web") if each.node_id == "b")
    fleet.put("web", spec_of(replace(spec, containers=service().containers)))
    fleet.apply(c.RecordPlatforms(NAMESPACE, "web", 2, {ARM: "web:1"}))
    fleet.advance(60_000)
    assert {each.id for each in fleet.ready("web") if each.generation == 1 and not each.stopping} == {kept}


def test_a_workload_that_fits_nowhere_names_the_image_and_starts_when_it_has_a_platform():
    fleet = Fleet(a=ARM, b=V7)
    fleet.deploy(service())
    fleet.answer()
    (pending,) = fleet.replicas("web")
    assert "no node fits" in pending.placement.summary
    assert "the image web:1 is not built for linux/arm" in pending.placement.summary
    fleet.built["web:1"].add(V7)
    fleet.answer()
    assert fleet.runs_on() == ["b"]


@pytest.mark.parametrize("remedy", ["push", "node"])
def test_a_replica_with_nowhere_to_go_keeps_trying(remedy):
    fleet = Fleet(a=ARM)
    fleet.deploy(service())
    assert (fleet.places("web"), fleet.runs_on()) == (["a"], [])
    fleet.built["web:1"].add(ARM) if remedy == "push" else fleet.add("b", AMD)
    fleet.advance(20_000)
    fleet.apply(c.ScaleWorkload(NAMESPACE, "web", 2))
    fleet.settle()
    assert fleet.runs_on() == ["a" if remedy == "push" else "b"] * 2


def test_a_running_replica_is_never_stopped_and_disproves_the_record():
    fleet = Fleet(a=ARM)
    fleet.deploy(service(image="any:1"))
    fleet.add("b", AMD)
    (replica,) = fleet.ready("web")
    fleet.apply(c.RecordPlatforms(NAMESPACE, "web", 1, {ARM: "any:1"}, (replica.id,)))
    fleet.settle()
    assert fleet.replicas("web") == [replica]
    assert not fleet.state.workloads[NAMESPACE, "web"].history[-1].missing_platforms
