"""Volumes from creation to deletion, with the real reconciler and state machine."""

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.volumes.core.inventory import assigned_volumes
from cloudless.coordinator.volumes.core.reports import UNCLAIMED_MAX, report_of
from cloudless.coordinator.volumes.core.transfers import shown
from cloudless.coordinator.volumes.persistent.state import DeleteVolume
from cloudless.core.model import NodeState, VolumeObservation, VolumePresence
from cloudless.core.replacing import replace
from cloudless.resources.volume.model import VolumePhase
from cloudless.testing.fakes.fabric_model import NAMESPACE, refusal
from cloudless.testing.fakes.volume_fabric import GIB, VolumeFabric, lender, numbered, using


@pytest.fixture
def fabric():
    """`db` runs on the volume `data`, which is on node a."""
    fabric = VolumeFabric("a")
    fabric.put_volume("data")
    fabric.put("db", using("data"))
    fabric.settle()
    fabric.join("b", info=lender())
    return fabric


def events(fabric, kind):
    return [event.description for event in fabric.state.events if event.type == f"volume.{kind}"]


def test_a_workload_waits_for_its_volume_which_is_bound_in_the_entry_that_places_it():
    fabric = VolumeFabric("a", "b")
    fabric.put("db", using("data"))
    fabric.settle()
    assert "volume data does not exist" in fabric.replicas("db")[0].status.message
    fabric.put_volume("data")
    assert fabric.volume("data").status.phase is VolumePhase.PENDING
    fabric.reconcile_dirty()
    (replica,), volume = fabric.replicas("db"), fabric.volume("data")
    assert (volume.status.node_id, volume.revision) == (replica.node_id, replica.revision)
    assert [each.create for each in assigned_volumes(fabric.state, replica.node_id)] == [True]
    fabric.settle()
    assert [each.create for each in assigned_volumes(fabric.state, replica.node_id)] == [False]
    assert shown(fabric.state, fabric.volume("data")).status.attachments == (replica.id,)


def test_sharers_follow_the_volume(fabric):
    fabric.put("web", using("data", replicas=3))
    fabric.settle()
    assert [replica.node_id for replica in fabric.ready("web")] == ["a"] * 3


def test_volumes_that_one_workload_uses_together_end_up_on_one_node():
    fabric = VolumeFabric("a", "b", "c")
    for name in ("x", "y"):
        fabric.put_volume(name)
        fabric.put(f"first-{name}", using(name))
    fabric.put("second", using("x", "y"))
    fabric.settle()
    assert len(fabric.ready("second")) == 1


def test_two_plans_on_one_snapshot_cannot_overbook_the_lent_space():
    fabric = VolumeFabric("a")
    for name in ("x", "y"):
        fabric.put_volume(name, 6 * GIB)
        fabric.put(name, using(name))
    for name in ("x", "y"):
        fabric.apply(c.ApplyPlan(NAMESPACE, name, replicas=(c.PlannedReplica(name, 1, c.PlacementDecision("a")),)))
    assert (fabric.places("x"), fabric.places("y")) == (["a"], [])
    assert fabric.state.replicas["y"].status.message == "a has no 6Gi left for volumes"


@pytest.mark.parametrize(
    ("size", "node", "reason"),
    [(11 * GIB, "", "NoVolumeSpace"), (0, "b", "VolumeBound")],
)
def test_refused_changes(fabric, size, node, reason):
    assert refusal(fabric.put_volume("data", size, node=node))[1] == reason


def test_a_volume_with_a_node_is_created_at_once(fabric):
    assert refusal(fabric.put_volume("new", node="nowhere"))[1] == "NodeUnknown"
    fabric.put_volume("new", 2 * GIB, node="b")
    fabric.settle()
    assert [(each.name, each.size_bytes) for each in fabric.disks["b"].values()] == [("new", 2 * GIB)]


@pytest.mark.parametrize("size", [0, GIB])
def test_applying_a_smaller_or_no_size_keeps_the_size(fabric, size):
    fabric.put_volume("data", 4 * GIB)
    assert fabric.put_volume("data", size).result.changed == "updated"
    assert fabric.put_volume("data", size).result.changed == "unchanged"
    fabric.settle()
    assert fabric.volume("data").status.node_size_bytes == 4 * GIB
    assert len(events(fabric, "not_shrunk")) == bool(size)


def test_a_volume_without_a_size_grows_until_the_owner_lends_no_more(fabric):
    fabric.fill("data", GIB // 4)
    revision = fabric.volume("data").revision
    fabric.settle()
    volume = fabric.volume("data")
    assert (volume.status.size_bytes, volume.status.used_bytes, volume.revision) == (GIB, GIB // 4, revision)
    fabric.fill("data", GIB * 6 // 10)
    fabric.settle()
    assert fabric.volume("data").status.node_size_bytes == 2 * GIB
    fabric.fill("data", 9 * GIB)
    fabric.settle()
    assert fabric.volume("data").status.size_bytes == 10 * GIB
    assert ["cannot grow" in each for each in events(fabric, "problem")] == [True]
    fabric.apply(c.ReportNode("a", device=lender(20 * GIB)))
    fabric.settle()
    assert (fabric.volume("data").status.size_bytes, fabric.volume("data").status.message) == (15 * GIB, "")


def test_a_volume_with_a_size_does_not_grow(fabric):
    fabric.put_volume("data", GIB)
    fabric.fill("data", GIB)
    fabric.settle()
    assert fabric.volume("data").status.size_bytes == GIB


def test_a_volume_outlives_its_workload(fabric):
    uid = fabric.volume("data").status.uid
    fabric.apply(c.DeleteWorkload(NAMESPACE, "db"))
    fabric.settle()
    fabric.put("db", using("data"))
    fabric.settle()
    assert [(each.node_id, each.volumes[0].uid) for each in fabric.ready("db")] == [("a", uid)]


def test_a_volume_in_use_cannot_be_deleted_even_between_the_stop_and_the_start_of_an_update(fabric):
    assert refusal(fabric.apply(DeleteVolume(NAMESPACE, "data")))[1] == "VolumeInUse"
    fabric.put("db", using("data", image="db:2"))
    fabric.reconcile_dirty()
    fabric.agents_step()
    assert fabric.replicas("db") == []
    assert refusal(fabric.apply(DeleteVolume(NAMESPACE, "data")))[1] == "VolumeInUse"


def test_deletion_waits_for_the_last_writer_and_for_the_node(fabric):
    fabric.lingers = lambda replica: True
    fabric.apply(c.DeleteWorkload(NAMESPACE, "db"))
    fabric.apply(DeleteVolume(NAMESPACE, "data"))
    fabric.settle()
    assert fabric.disks["a"]
    assert refusal(fabric.put_volume("data"))[1] == "VolumeDeleting"
    fabric.lingers = lambda replica: False
    fabric.settle()
    assert (fabric.disks["a"], fabric.volume_names()) == ({}, [])


def test_volumes_per_replica_survive_a_scale_down_and_follow_their_template():
    fabric = VolumeFabric("a", "b")
    fabric.put("db", numbered(3, size_bytes=GIB))
    fabric.settle()
    uids = [each.volumes[0].uid for each in fabric.ready("db")]
    fabric.apply(c.ScaleWorkload(NAMESPACE, "db", 1))
    fabric.settle()
    assert fabric.volume_names() == ["data-db-0", "data-db-1", "data-db-2"]
    assert refusal(fabric.apply(DeleteVolume(NAMESPACE, "data-db-0")))[1] == "VolumeInUse"
    fabric.apply(DeleteVolume(NAMESPACE, "data-db-2"))
    fabric.put("db", numbered(3, size_bytes=2 * GIB))
    fabric.settle()
    assert [each.volumes[0].uid in uids for each in fabric.ready("db")] == [True, True, False]
    assert {fabric.volume(name).status.node_size_bytes for name in fabric.volume_names()} == {2 * GIB}


def test_a_missing_volume_is_lost_and_not_created_again(fabric):
    kept = fabric.disks.pop("a")
    fabric.settle()
    assert (fabric.volume("data").status.phase, fabric.disks["a"]) == (VolumePhase.LOST, {})
    assert ["was lost on a" in each.status.message for each in fabric.replicas("db")] == [True]
    fabric.disks["a"] = kept  # the disk had only not been mounted
    fabric.settle()
    assert len(fabric.ready("db")) == 1


def test_force_does_not_remove_a_node_with_volumes_and_abandoned_ones_stay_lost(fabric):
    fabric.apply(c.ReportNode("a", NodeState.LOST))
    assert refusal(fabric.apply(c.RemoveNode("a", force=True)))[1] == "NodeHoldsVolumes"
    fabric.apply(c.RemoveNode("a", force=True, abandon_volumes=True))
    fabric.settle()
    assert (fabric.volume("data").status.phase, fabric.places("db")) == (VolumePhase.LOST, [])
    fabric.apply(DeleteVolume(NAMESPACE, "data"))
    fabric.put_volume("data")
    fabric.settle()
    assert [each.node_id for each in fabric.ready("db")] == ["b"]


def test_a_volume_that_was_never_created_is_bound_again_when_its_node_is_removed(fabric):
    fabric.put_volume("new")
    fabric.put("other", using("new"))
    fabric.reconcile_dirty()
    first = fabric.volume("new").status.node_id
    fabric.apply(c.RemoveNode(first, force=True, abandon_volumes=True))
    fabric.settle()
    assert fabric.volume("new").status.node_id == fabric.ready("other")[0].node_id != first


def restored(fabric, *, with_volume):
    """A fabric whose log predates the volume's binding, on the same disks."""
    older = VolumeFabric("a", "b")
    older.disks = fabric.disks
    if with_volume:
        older.put_volume("data")
    return older


@pytest.mark.parametrize("with_volume", [False, True])
def test_after_a_restore_an_unknown_volume_is_kept_and_can_be_claimed(fabric, with_volume):
    uid, older = fabric.volume("data").status.uid, restored(fabric, with_volume=with_volume)
    older.settle()
    older.put_volume("data")
    older.put("db", using("data"))
    older.settle()
    assert "apply it with spec.node: a" in older.replicas("db")[0].status.message
    older.put_volume("data", node="a")
    older.settle()
    assert [each.volumes[0].uid for each in older.ready("db")] == [uid]


def test_unknown_data_whose_name_is_taken_is_reported_once_and_listed_when_the_name_is_free(fabric):
    uid, older = fabric.volume("data").status.uid, restored(fabric, with_volume=False)
    older.put_volume("data", node="b")
    older.settle()
    assert [uid in each for each in events(older, "unknown")] == [True]
    older.apply(DeleteVolume(NAMESPACE, "data"))
    older.settle()
    assert (older.volume("data").status.uid, older.volume("data").status.phase) == (uid, VolumePhase.UNCLAIMED)


def test_an_epoch_that_only_the_node_knows_is_overtaken(fabric):
    uid = fabric.volume("data").status.uid
    fabric.disks["a"][uid] = replace(fabric.disks["a"][uid], epoch=1000)
    fabric.settle()
    assert fabric.volume("data").status.epoch > 1000


def test_a_node_cannot_touch_another_nodes_volume_or_fill_the_table(fabric):
    before = fabric.volume("data")
    seen = [VolumeObservation(before.status.uid, NAMESPACE, "data", presence) for presence in VolumePresence]
    seen += [VolumeObservation(f"{n:032x}", NAMESPACE, f"v{n}", VolumePresence.PRESENT) for n in range(300)]
    seen += [VolumeObservation("../x", NAMESPACE, "x", VolumePresence.PRESENT)]
    fabric.apply(c.ReportVolumes("b", tuple(seen), (c.VolumeGrowth(NAMESPACE, "data", 2 * GIB),)))
    assert fabric.volume("data") == before
    assert len(fabric.volume_names()) == 1 + UNCLAIMED_MAX
    told = {each.uid for each in seen}
    assert report_of(fabric.state, "b", seen, with_use=True, told=told) is None
