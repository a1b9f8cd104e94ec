"""What precedes a rollout, on a model of the fabric: pulls, checks and snapshots."""

from __future__ import annotations

import pytest

from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.fsm.dry_run import DryRun
from cloudless.coordinator.fsm.registry import Batch, Step
from cloudless.coordinator.volumes.snapshots import key_holders
from cloudless.coordinator.workloads.config_maps.state import DeleteConfigMap, PutConfigMap
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.coordinator.workloads.core.start_obstacles import Fetched, StartObstacle, pulls_ahead_with
from cloudless.coordinator.workloads.core.views import workload_view
from cloudless.core import spec as s
from cloudless.core.model import ContainerStatus, NodeState, ReplicaPhase, ReplicaStatus, RolloutAction, RolloutPhase
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import APP, BIND_DIRECTORY, COMPOSE_RESTART_WITH
from cloudless.resources.app.updates import TIMEOUT_MS
from cloudless.resources.configmap.model import ConfigMapSpec
from cloudless.resources.volume.model import VolumeSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE, service
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric
from cloudless.testing.fakes.volume_fabric import GIB, using


def changed(spec, **container):
    return replace(spec, containers=(replace(spec.containers[0], **container),))


RECREATED = service(image="db:1", rollout=s.Rollout(s.RolloutStrategy.RECREATE))
STATEFUL = changed(using("rows", image="db:1"), volume_mounts=(s.VolumeMount("rows", "/rows"),))
SHAPES = {
    "recreated": RECREATED,
    "with a volume": STATEFUL,
    "with ordinals": replace(service(image="db:1", replicas=2), ordinals=s.Ordinals()),
    "system": service(image="db:1", kind=s.WorkloadType.SYSTEM),
    "with surge": service(image="db:1", replicas=2),
}
UNDO = c.ControlRollout(NAMESPACE, "db", RolloutAction.UNDO)


class Fabric(SnapshotFabric):
    def __init__(self, spec=STATEFUL, *, schema=SCHEMA):
        super().__init__("n1", "n2")
        self.absent = {"db:typo"}
        missing = Fetched(StartObstacle("ImageNotFound", "no such tag"))
        self.fetch = lambda record: missing if record.spec.containers[0].image in self.absent else Fetched()
        self.apply(c.AnnounceCoordinator("c1", "1", schema), actor="coordinator/c1")
        self.declare("rows", VolumeSpec(GIB, "n1"))
        self.write("rows", "old")
        self.deploy(spec)

    def deploy(self, spec, **container):
        self.do(c.PutWorkload(s.Metadata("db", NAMESPACE), changed(spec, **container)))

    def running(self, name="db"):
        return {each.id: self.state.spec_of(each).containers[0].image for each in self.ready(name) if not each.stopping}

    def images(self, name="db"):
        return set(self.running(name).values())

    def view(self):
        return workload_view(self.state, self.state.workloads[NAMESPACE, "db"])

    def saved(self):
        ready = sorted(
            (each.status.id, each.status.repository) for each in self.snapshots().values() if each.status.root
        )
        return [self.stored[repository, number] for number, repository in ready]

    def report(self, reason="", **container):
        (replica,) = self.replicas("db")
        status = ReplicaStatus(ReplicaPhase.READY, reason, containers=(ContainerStatus("main", **container),))
        self.do(c.ReportReplicas(replica.node_id, (c.ReportedReplica(replica.id, status),)))


@pytest.mark.parametrize("old", ["the same", "recreated"])
@pytest.mark.parametrize("shape", SHAPES)
def test_nothing_stops_until_the_image_has_arrived(old, shape):
    fabric = Fabric(SHAPES.get(old, SHAPES[shape]))
    before = fabric.running()
    fabric.deploy(SHAPES[shape], image="db:typo")
    fabric.advance(3_600_000)
    view = fabric.view()
    assert before.items() <= fabric.running().items()
    assert (view.rollout.phase, view.status.reason) == (RolloutPhase.FAILED, "ImageNotFound")
    assert view.status.message == "no such tag; the previous version still runs"
    fabric.absent.clear()
    fabric.settle()
    assert (fabric.images(), fabric.view().rollout.phase) == ({"db:typo"}, RolloutPhase.COMPLETE)


@pytest.mark.parametrize("shape", SHAPES)
def test_the_previous_version_starts_again_while_the_new_one_cannot(shape):
    fabric = Fabric(SHAPES[shape])
    before = fabric.running()
    fabric.deploy(SHAPES[shape], image="db:typo")
    fabric.do(c.StopWorkloads(NAMESPACE, ("db",), "user"))
    fabric.do(c.StartWorkloads(NAMESPACE, ("db",), "user"))
    assert list(fabric.running().values()) == list(before.values())


def test_the_status_says_when_the_previous_version_has_lost_a_key():
    def reading(key):
        reference = s.ConfigMapKeyReference("settings", key)
        return changed(RECREATED, env=(s.EnvVar("MODE", value_from=s.ValueSource(config_map_key_ref=reference)),))

    fabric = Fabric(RECREATED)
    for key, image in (("old", "db:1"), ("new", "db:typo")):
        fabric.do(PutConfigMap(s.Metadata("settings", NAMESPACE), ConfigMapSpec({key: "x"})))
        fabric.deploy(reading(key), image=image)
    assert fabric.view().status.message == (
        "no such tag; the previous version still runs, but could not start again: config map settings has no key old"
    )


def test_the_status_says_when_a_bind_mount_has_lost_its_config_map_but_not_a_file():
    files = s.Volume("files", projected=s.ProjectedVolume((s.ConfigMapVolume("etc", (s.FileItem("gone", "gone"),)),)))
    bound = s.Volume(f"{BIND_DIRECTORY}etc", persistent=s.PersistentVolumeSource("rows", copy_from="files"))
    spec = replace(changed(STATEFUL, volume_mounts=(s.VolumeMount(bound.name, "/rows"),)), volumes=(files, bound))
    fabric = Fabric()
    fabric.do(PutConfigMap(s.Metadata("etc", NAMESPACE), ConfigMapSpec({"gone": "x"})))
    fabric.deploy(spec)
    fabric.deploy(STATEFUL, image="db:typo")
    fabric.do(PutConfigMap(s.Metadata("etc", NAMESPACE), ConfigMapSpec({"kept": "x"})))
    assert fabric.view().status.message == "no such tag; the previous version still runs"
    fabric.do(DeleteConfigMap(NAMESPACE, "etc"))
    assert fabric.view().status.message.endswith("but could not start again: config map etc does not exist")


def test_the_rules_of_the_previous_version_govern_a_volume_that_only_it_mounts():
    fabric = Fabric()
    fabric.do(c.UpdateNode("n1", set_labels={"private": "true"}))
    fabric.deploy(replace(STATEFUL, placement=s.Placement(node_selector={"private": "true"})))
    fabric.deploy(RECREATED, image="db:typo")
    assert fabric.images() == {"db:1"}
    assert key_holders.obstacle(fabric.state, fabric.state.nodes["n2"], NAMESPACE, "rows")


@pytest.mark.parametrize("back", [UNDO, c.PutWorkload(s.Metadata("db", NAMESPACE), STATEFUL)])
def test_taking_back_a_mistyped_image_restarts_nothing(back):
    fabric = Fabric()
    before = fabric.running()
    fabric.deploy(STATEFUL, image="db:typo")
    fabric.do(back)
    assert (fabric.running(), fabric.view().rollout.phase, fabric.saved()) == (before, RolloutPhase.COMPLETE, [])


def test_auto_rollback_gives_up_at_the_deadline():
    spec = replace(RECREATED, rollout=replace(RECREATED.rollout, progress_deadline_ms=60_000, auto_rollback=True))
    fabric = Fabric(spec)
    before = fabric.running()
    fabric.deploy(spec, image="db:typo")
    fabric.advance(60_000)
    assert (fabric.running(), fabric.view().rollout.message) == (before, "rolled back to 1: no such tag")


@pytest.mark.parametrize(("command", "pruned"), [(UNDO, "db:1"), (c.RestartWorkload(NAMESPACE, "db"), "db:2")])
def test_an_undo_or_a_restart_waits_for_its_image_too(command, pruned):
    fabric = Fabric()
    fabric.deploy(STATEFUL, image="db:2")
    before, fabric.absent = fabric.running(), {pruned}
    fabric.do(command)
    assert (fabric.running(), fabric.view().status.reason) == (before, "ImageNotFound")


def test_applying_again_forgets_the_earlier_failure():
    fabric = Fabric()
    fabric.deploy(STATEFUL, image="db:typo")
    fabric.fetch = lambda record: None
    fabric.deploy(STATEFUL, image="db:typo")
    assert fabric.view().rollout.phase is RolloutPhase.PROGRESSING


OBSTACLES = {
    "secret login does not": changed(STATEFUL, env_from=(s.EnvSource(secret_ref=s.EnvReference("login")),)),
    "config map site does not": changed(STATEFUL, env_from=(s.EnvSource(config_map_ref=s.EnvReference("site")),)),
    "volume other does not": using("rows", "other"),
    "must be on one node": using("rows", "far"),
    "space for its new volumes": using("rows", "huge"),
    "files has no key gone": replace(
        RECREATED,
        volumes=(s.Volume("files", config_map=s.ConfigMapVolume("files", items=(s.FileItem("gone", "gone"),))),),
    ),
    "has enough memory": changed(STATEFUL, resources=s.Resources(s.ResourceAmounts(memory_bytes=99 * GIB))),
    "node n1, which has its volumes": replace(STATEFUL, placement=s.Placement(node_selector={"disk": "ssd"})),
}


@pytest.mark.parametrize("cause", OBSTACLES)
def test_nothing_stops_for_a_spec_that_could_not_start(cause):
    fabric = Fabric()
    before = fabric.running()
    fabric.do(PutConfigMap(s.Metadata("files", NAMESPACE), ConfigMapSpec({"other": ""})))
    fabric.declare("far", VolumeSpec(GIB, "n2"))
    fabric.declare("huge", VolumeSpec(99 * GIB))
    fabric.deploy(OBSTACLES[cause])
    fabric.advance(3_000)
    assert (fabric.running(), fabric.view().rollout.phase) == (before, RolloutPhase.FAILED)
    assert cause in fabric.view().status.message


def test_a_node_that_is_away_is_asked_when_it_returns():
    fabric = Fabric()
    before = fabric.running()
    fabric.set_state("n1", NodeState.UNREACHABLE)
    fabric.deploy(STATEFUL, image="db:typo")
    assert fabric.view().status.message == "waits for node n1, which is unreachable"
    fabric.set_state("n1", NodeState.READY)
    assert (fabric.running(), fabric.view().status.reason) == (before, "ImageNotFound")


def test_the_previous_version_returns_with_its_lost_node():
    fabric = Fabric()
    fabric.set_state("n1", NodeState.LOST)
    fabric.deploy(STATEFUL, image="db:typo")
    fabric.set_state("n1", NodeState.READY)
    assert fabric.images() == {"db:1"}


def test_a_dependent_restarts_only_when_its_dependency_does():
    fabric = Fabric()
    metadata = s.Metadata("web", NAMESPACE, annotations={COMPOSE_RESTART_WITH: "db"})
    fabric.do(c.PutWorkload(metadata, replace(service(), depends_on=(s.Dependency("db"),))))
    before = fabric.running("web")
    what_if = DryRun(fabric.state, index=fabric.index, now_ms=fabric.now_ms, weights=Weights(), usage={})
    what_if.apply(c.PutWorkload(s.Metadata("db", NAMESPACE), changed(STATEFUL, image="db:2")))
    assert {each.workload for each in what_if.forecast().steps} == {"db", "web"}
    fabric.deploy(STATEFUL, image="db:typo")
    assert fabric.running("web") == before
    fabric.deploy(STATEFUL, image="db:2")
    assert len(fabric.running("web").keys() - before) == 1


def test_a_dependent_that_the_same_deployment_starts_waits_for_an_update_that_can_succeed():
    fabric = Fabric()
    dependent = replace(service(), depends_on=(s.Dependency("db", s.DependencyCondition.READY),))
    fabric.do(c.PutWorkload(s.Metadata("migrate", NAMESPACE), dependent))
    fabric.do(c.StopWorkloads(NAMESPACE, ("migrate",), "user"))
    fetch, fabric.fetch = fabric.fetch, lambda record: None  # the pull goes on
    start = c.StartWorkloads(NAMESPACE, ("db", "migrate"), "user", rerun=True)
    update = c.PutWorkload(s.Metadata("db", NAMESPACE), changed(STATEFUL, image="db:typo"))
    fabric.do(Batch((Step(update), Step(start))))
    assert (len(fabric.running()), fabric.running("migrate")) == (1, {})
    fabric.fetch = fetch
    fabric.do(c.NoOp())
    assert (len(fabric.running()), len(fabric.running("migrate"))) == (1, 1)


def test_only_the_pulling_node_gets_a_new_pull_secret():
    fabric = Fabric()
    fabric.deploy(replace(STATEFUL, image_pull_secrets=(s.SecretReference("login"),)), image="db:typo")
    asked = [("n1", "login"), ("n2", "login"), ("n1", "other")]
    assert [e for e in asked if pulls_ahead_with(fabric.state, e[0], namespace=NAMESPACE, names=e[1:])] == asked[:1]


def test_nothing_is_prepared_until_every_coordinator_is_upgraded():
    fabric = Fabric(schema=17)
    fabric.deploy(STATEFUL, image="db:2")
    assert (fabric.images(), fabric.saved()) == ({"db:2"}, [])


def test_only_another_image_waits_for_a_snapshot():
    fabric = Fabric()
    fabric.deploy(STATEFUL, args=("--verbose",))
    assert fabric.saved() == []
    fabric.holds = lambda task: task.capture
    fabric.deploy(STATEFUL, image="db:2")
    assert fabric.images() == {"db:1"}
    fabric.holds = lambda task: False
    fabric.settle()
    assert (fabric.images(), fabric.saved()) == ({"db:2"}, ["old"])


@pytest.mark.parametrize(("digest", "saved"), [("same", []), ("other", ["old"])])
def test_a_restart_gets_a_snapshot_if_the_name_has_another_image_by_now(digest, saved):
    fabric = Fabric()
    fabric.report(image_digest="same")
    fabric.fetch = lambda record: Fetched(digests=frozenset({digest}))
    fabric.do(c.RestartWorkload(NAMESPACE, "db"))
    assert fabric.saved() == saved


@pytest.mark.parametrize(("fault", "cause"), [("breaks", "Broken"), ("holds", "node n1 made no progress")])
def test_a_new_image_waits_for_a_snapshot_that_cannot_be_taken(fault, cause):
    fabric = Fabric()
    before = fabric.running()
    setattr(fabric, fault, lambda task: task.capture)
    fabric.deploy(STATEFUL, image="db:2")
    for _ in range(TIMEOUT_MS // 10_000):
        if not fabric.view().status.reason:
            fabric.advance(10_000)
    assert (fabric.running(), fabric.view().rollout.phase) == (before, RolloutPhase.FAILED)
    assert fabric.view().status.message.startswith(f"volume rows got no snapshot before the new image: {cause}")
    setattr(fabric, fault, lambda task: False)
    fabric.write("rows", "newer")
    fabric.deploy(STATEFUL, image="db:2")
    assert (fabric.images(), fabric.saved()) == ({"db:2"}, ["newer"])


def test_a_snapshot_that_has_failed_is_tried_again_later():
    fabric = Fabric()
    fabric.breaks = lambda task: task.capture
    fabric.deploy(STATEFUL, image="db:2")
    fabric.breaks = lambda task: False
    fabric.advance(TIMEOUT_MS)
    assert (fabric.images(), fabric.saved()) == ({"db:2"}, ["old"])


def test_an_undo_needs_no_snapshot():
    fabric = Fabric()
    fabric.deploy(STATEFUL, image="db:2")
    fabric.breaks = lambda task: task.capture
    fabric.do(UNDO)
    assert fabric.images() == {"db:1"}
    assert fabric.view().warning.startswith("volume rows got no snapshot")


def test_a_snapshot_that_fails_once_is_taken_again():
    fabric, failures = Fabric(), [True]
    fabric.breaks = lambda task: task.capture and failures and failures.pop()
    fabric.deploy(STATEFUL, image="db:2")
    fabric.advance(TIMEOUT_MS)
    assert (failures, fabric.images(), fabric.view().warning) == ([], {"db:2"}, "")


def test_snapshots_are_bounded_and_failed_attempts_do_not_displace_the_good_ones():
    fabric = Fabric()
    for number in range(2, 12):
        fabric.deploy(STATEFUL, image=f"db:{number}")
        fabric.write("rows", f"of {number}")
        if number > 5:
            fabric.report("CrashLoopBackOff")
    assert fabric.saved() == ["of 3", "of 4", "of 5", "of 10"]


def test_an_undo_skips_a_version_that_crashed_after_its_rollout():
    fabric = Fabric()
    fabric.deploy(STATEFUL, image="db:2")
    fabric.report("CrashLoopBackOff")
    fabric.deploy(STATEFUL, image="db:3")
    fabric.do(UNDO)
    assert fabric.images() == {"db:1"}


def test_the_workloads_of_an_app_wait_for_all_images_and_share_the_snapshot_of_its_database():
    def revision(**images):
        specs = {"db": STATEFUL} | {name: changed(RECREATED, image=image) for name, image in images.items()}
        fabric.do(Batch.of(c.PutWorkload(s.Metadata(k, NAMESPACE, {APP: "shop"}), spec) for k, spec in specs.items()))

    fabric = Fabric()
    database, fabric.absent = fabric.running(), {"worker:2"}
    fabric.do(PutApp(s.Metadata("shop", NAMESPACE)))
    revision(web="web:1", worker="worker:1")
    revision(web="web:2", worker="worker:2")
    assert (fabric.images("web"), fabric.saved()) == ({"web:1"}, [])
    fabric.absent.clear()
    fabric.settle()
    assert (fabric.images("web"), fabric.saved(), fabric.running()) == ({"web:2"}, ["old"], database)
