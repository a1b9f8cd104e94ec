"""Data, and the keys to it, go only to nodes that the rules of all its users permit."""

from types import SimpleNamespace

import pytest

from cloudless.api.v1 import workflow_pb2
from cloudless.api.v1.convert import encode
from cloudless.coordinator.core.commands import DeleteWorkload, RemoveNode, UpdateNode
from cloudless.coordinator.volumes.core.tasks import assigned_tasks, tasks_of
from cloudless.coordinator.volumes.snapshots import task_api
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot
from cloudless.coordinator.volumes.snapshots.key_holders import require_trusted
from cloudless.coordinator.workflows.definitions.state import PutWorkflow
from cloudless.core import spec as s
from cloudless.core.model import NodeState, Taint
from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import VolumeSource
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.workflow.model import WorkflowSpec, WorkflowStep
from cloudless.testing.fakes.snapshot_fabric import snapshotter
from cloudless.testing.fakes.volume_fabric import GIB, numbered, using

TRUSTED = s.Placement(node_selector={"trusted": "yes"})


@pytest.fixture
def fabric(fabric):
    """Of a, b and c, only b is not trusted, and it would be chosen first. `data` has snapshots and no user."""
    fabric.join("c", info=snapshotter())
    for node_id in "ac":
        fabric.do(UpdateNode(node_id, set_labels={"trusted": "yes"}))
    for name in ("first", "second"):
        fabric.snapshot("data", name)
    fabric.do(DeleteWorkload("default", "db"))
    return fabric


def scaled_to_zero(fabric, placement=TRUSTED):
    fabric.put("idle", replace(using("data", replicas=0), placement=placement))
    fabric.settle()


def workflow_step(fabric, *volumes):
    step = WorkflowStep("dump", job=replace(using(*volumes or ("data",)), type=None, placement=TRUSTED))
    spec = WorkflowSpec(steps=(WorkflowStep("nightly", steps=(step,)),))
    fabric.do(PutWorkflow(s.Metadata("backup", "default"), encode(spec, workflow_pb2.WorkflowSpec)))


def untolerated_taint(fabric):
    fabric.do(UpdateNode("b", set_taints=(Taint("guests", "", s.TaintEffect.NO_SCHEDULE),)))
    scaled_to_zero(fabric, s.Placement())


def anti_affinity(fabric):
    fabric.put("web", replace(using(), placement=s.Placement(zones=("zone-b",), required=True)))
    apart = s.AntiAffinity("web", "node", required=True)
    scaled_to_zero(fabric, s.Placement(anti_affinity=(apart,)))


@pytest.mark.parametrize("user", [scaled_to_zero, workflow_step, untolerated_taint, anti_affinity])
@pytest.mark.parametrize("how", ["drain", "failover", "restore"])
def test_a_transfer_obeys_a_user_that_does_not_run(fabric, user, how):
    user(fabric)
    if how == "drain":
        fabric.drain("a")
    else:
        fabric.do(RemoveNode("a", force=True, abandon_volumes=True))
        fabric.ask(TransferKind[how.upper()], "data", snapshot="first")
    assert (fabric.volume("data").status.node_id, fabric.read("data")) == ("c", "one")


def test_a_refused_move_names_the_step_and_its_volumes_stay_together(fabric):
    fabric.declare("dumps", VolumeSpec(GIB, "a"))
    workflow_step(fabric, "data", "dumps")
    with pytest.raises(FailedPrecondition, match=r"step nightly\.dump .* workflow backup could not run there"):
        fabric.ask(TransferKind.MOVE, "data", to_node="b")
    fabric.ask(TransferKind.MOVE, "data")
    assert fabric.volume("dumps").status.node_id == "c"


def test_the_volume_of_an_ordinal_that_was_scaled_away_obeys_its_workload(fabric):
    spec = replace(numbered(1, size_bytes=GIB), placement=TRUSTED)
    for replicas in (1, 0):
        fabric.put("set", replace(spec, replicas=replicas))
        fabric.settle()
    (name,) = set(fabric.volume_names()) - {"data"}
    with pytest.raises(FailedPrecondition, match="trusted=yes"):
        fabric.ask(TransferKind.MOVE, name, to_node="b")


def test_an_affinity_to_another_user_of_the_volume_does_not_hold_it(fabric):
    fabric.put("db", using("data"))
    scaled_to_zero(fabric, s.Placement(affinity=(s.Affinity("db", topology_key="node", required=True),)))
    fabric.ask(TransferKind.MOVE, "data", to_node="b")
    assert fabric.places("db") == ["b"]


def test_a_clone_obeys_the_users_of_its_source(fabric):
    scaled_to_zero(fabric)
    fabric.do(UpdateNode("a", cordoned=True))
    fabric.declare("clone", VolumeSpec(source=VolumeSource("first")))
    fabric.put("report", replace(using("clone"), placement=s.Placement(zones=("zone-b",))))
    fabric.settle()
    assert fabric.places("report") == ["c"]


@pytest.mark.parametrize("user", [scaled_to_zero, workflow_step])
def test_a_node_that_a_user_names_for_a_clone_gets_the_key_only_if_it_is_permitted(fabric, user):
    user(fabric)
    fabric.holds = lambda task: True
    for node_id in "bc":
        fabric.declare(f"on-{node_id}", VolumeSpec(node=node_id, source=VolumeSource("first")))
    require_trusted(fabric.state, "c", *tasks_of(fabric.state, "c"))
    with pytest.raises(FailedPrecondition, match="trusted=yes"):
        require_trusted(fabric.state, "b", *tasks_of(fabric.state, "b"))


@pytest.mark.parametrize("user", [scaled_to_zero, workflow_step])
def test_after_its_node_is_removed_only_a_permitted_node_prunes(fabric, user):
    user(fabric)
    fabric.holds = lambda task: True
    fabric.set_state("c", NodeState.UNREACHABLE)
    fabric.do(RemoveNode("a", force=True, abandon_volumes=True))
    fabric.do(DeleteVolumeSnapshot("default", "first"))
    fabric.set_state("c", NodeState.READY)
    fabric.advance(60_000)
    assert [each for each in "bc" if assigned_tasks(fabric.state, each)] == ["c"]
    (job,) = tasks_of(fabric.state, "c")
    require_trusted(fabric.state, "c", job)
    fabric.do(UpdateNode("c", set_labels={"trusted": "no"}))
    with pytest.raises(FailedPrecondition, match="may no longer prune"):
        require_trusted(fabric.state, "c", job)


async def test_a_node_that_is_no_longer_permitted_is_refused_the_key_of_its_task(fabric, monkeypatch):
    scaled_to_zero(fabric)
    fabric.holds = lambda task: True
    fabric.do(RemoveNode("a", force=True, abandon_volumes=True))
    fabric.do(DeleteVolumeSnapshot("default", "first"))
    (task,) = assigned_tasks(fabric.state, "c")
    fabric.apply(UpdateNode("c", set_labels={"trusted": "no"}))

    async def open_bucket(*_):
        return "key id", "secret", bytes(32)

    monkeypatch.setattr(task_api, "internal_bucket", open_bucket)
    monkeypatch.setattr(task_api.Envelope, "of", lambda keyring: None)
    monkeypatch.setattr(task_api, "current", lambda: SimpleNamespace(caller=SimpleNamespace(name="c")))
    service = task_api.VolumeTasks(SimpleNamespace(state=fabric.state, keyring=None))
    with pytest.raises(FailedPrecondition, match="may no longer prune"):
        await service.OpenVolumeTask(SimpleNamespace(task_id=task.id), None)
