"""How the coordinators count, place and move thin volumes."""

import pytest

from cloudless.coordinator.core import versions
from cloudless.coordinator.volumes.core import inventory
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.workloads.core.scheduler.explanations.suggestions import would_fit_if
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.transfer import TransferKind
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, snapshotter
from cloudless.testing.fakes.volume_fabric import GIB, thin_lender, using

MIB = 2**20


def _join(fabric, name):
    info = snapshotter()
    fabric.join(name, info=replace(info, features=(*info.features, thin_lender().features[-1])))


@pytest.fixture
def fabric(monkeypatch):
    """Node a has a pool, and the volume `data` of the workload `db` in it."""
    monkeypatch.setattr(versions, "level", lambda state: 17)
    fabric = SnapshotFabric()
    _join(fabric, "a")
    fabric.declare("data", VolumeSpec())
    fabric.put("db", using("data"))
    fabric.settle()
    fabric.write("data", "one")
    return fabric


def _fill(fabric, used_bytes):
    fabric.fill("data", used_bytes)
    fabric.settle()


def _shape(fabric, name="data"):
    status = fabric.volume(name).status
    return status.node_id, status.thin, status.size_bytes


def test_100_empty_volumes_fit_into_10_gib(fabric):
    for app in range(10):
        names = [f"v{app}-{index}" for index in range(10)]
        for name in names:
            fabric.put_volume(name)
        fabric.put(f"app{app}", using(*names))
    fabric.settle()
    assert {fabric.volume(name).status.phase for name in fabric.volume_names()} == {"Ready"}
    assert inventory.free_bytes(fabric.state, fabric.state.nodes["a"]) == 10 * GIB - 101 * 8 * MIB


def test_lent_space_follows_the_use_without_a_new_revision(fabric):
    revision = fabric.volume("data").revision
    _fill(fabric, 9 * GIB)
    assert fabric.put_volume("large", 2 * GIB, node="a").result.reason == "NoVolumeSpace"
    _fill(fabric, GIB)
    assert fabric.put_volume("large", 2 * GIB, node="a").result.accepted
    assert (fabric.volume("data").revision, fabric.told("volume.grown")) == (revision, [])


@pytest.mark.parametrize(("stated", "size_bytes"), [(5 * GIB, 5 * GIB), (GIB, 3 * GIB), (2 * GIB + 9 * MIB, 3 * GIB)])
def test_a_stated_size_is_reserved_and_holds_the_data(fabric, stated, size_bytes):
    _fill(fabric, 2 * GIB)
    fabric.declare("data", VolumeSpec(stated))
    assert _shape(fabric) == ("a", False, size_bytes)
    assert [(each.thin, each.size_bytes) for each in fabric.disks["a"].values()] == [(False, size_bytes)]


@pytest.mark.parametrize("cause", ["older coordinator", "quota"])
def test_a_volume_has_its_own_file_system_if_it_cannot_be_thin(fabric, monkeypatch, cause):
    if cause == "quota":
        monkeypatch.setattr(inventory, "storage_left", lambda state, namespace: 5 * GIB)
    else:
        monkeypatch.setattr(versions, "level", lambda state: 16)
    fabric.declare("other", VolumeSpec(0, "a"))
    assert _shape(fabric, "other") == ("a", False, GIB)


def test_it_moves_to_an_older_agent_and_back(fabric):
    fabric.join("old", info=snapshotter())
    _fill(fabric, 2 * GIB)
    fabric.ask(TransferKind.MOVE, "data", to_node="old")
    assert (_shape(fabric), fabric.read("data")) == (("old", False, 3 * GIB), "one")
    fabric.ask(TransferKind.MOVE, "data", to_node="a")
    assert (_shape(fabric)[:2], fabric.read("data"), fabric.volume_names()) == (("a", True), "one", ["data"])


def test_a_snapshot_from_when_it_held_more_is_restored(fabric):
    _fill(fabric, 2 * GIB)
    assert fabric.snapshot("data", "large").status.volume_size_bytes == 3 * GIB
    _fill(fabric, 0)
    fabric.write("data", "two")
    fabric.ask(TransferKind.RESTORE, "data", snapshot="large")
    assert (_shape(fabric)[:2], fabric.read("data")) == (("a", True), "one")


def test_a_workload_over_volumes_of_two_nodes_is_told_the_move_that_helps(fabric):
    _join(fabric, "b")
    _fill(fabric, GIB)
    fabric.declare("logs", VolumeSpec(0, "b"))
    fabric.put("backup", using("data", "logs"))
    fabric.settle()
    command, record = (
        f"cloudlessctl volume move logs --to a -n {NAMESPACE}",
        fabric.state.workloads[NAMESPACE, "backup"],
    )
    assert command in repr(fabric.replicas("backup"))
    (remedy,) = would_fit_if(fabric.state, record, weights=Weights(), usage={}, now_ms=fabric.now_ms)
    assert remedy.change == f"run `{command}`"
    fabric.ask(TransferKind.MOVE, "logs", to_node="a")
    assert fabric.places("backup") == ["a"]


def test_a_new_volume_of_an_app_prefers_the_node_of_its_others(fabric):
    _join(fabric, "b")
    fabric.do(PutVolume(Metadata("rows", NAMESPACE, {APP: "shop"}), VolumeSpec(0, "b")))
    fabric.put_volume("files")
    record = WorkloadRecord(Metadata("web", NAMESPACE), using("files"))
    of_app = replace(record, metadata=replace(record.metadata, labels={APP: "shop"}))
    planners = (
        Planner(fabric.state, each, weights=Weights(), usage={}, now_ms=fabric.now_ms) for each in (record, of_app)
    )
    assert [each.place().node_id for each in planners] == ["a", "b"]
