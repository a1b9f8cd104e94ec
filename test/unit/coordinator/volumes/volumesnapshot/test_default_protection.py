"""The standbys and snapshots that volumes get without a setting."""

import pytest

from cloudless.coordinator.access.core.quotas.usage import namespace_use
from cloudless.coordinator.core.commands import (
    AnnounceCoordinator,
    DeleteWorkload,
    RemoveNode,
    ReportNode,
    ReportVolumes,
    UpdateNode,
)
from cloudless.coordinator.storage.holders.state import ReportStorageNode
from cloudless.coordinator.volumes.core import headroom
from cloudless.coordinator.volumes.core.transfers import lease_ms, shown
from cloudless.coordinator.volumes.persistent.state import DeleteVolume
from cloudless.coordinator.volumes.protection.state import SetDefaultProtection
from cloudless.coordinator.volumes.snapshots import default_snapshots
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, PutVolumeSnapshot
from cloudless.core import spec as s
from cloudless.core.model import DeviceClass, NodeHeadroom, NodeState, NodeUsage, Taint
from cloudless.core.replacing import replace
from cloudless.core.storage.storage_node import StorageNode
from cloudless.resources.quota import model as quota
from cloudless.resources.snapshotschedule.model import is_default
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import VolumeSource
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import VolumeRepository
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, syncer
from cloudless.testing.fakes.volume_fabric import GIB, VolumeFabric, numbered, using

MINUTE, HOUR = 60_000, 3_600_000
SPEC = VolumeSpec(2 * GIB)


def _hold(fabric, node_id, used_gib=0):
    fabric.do(
        ReportStorageNode(
            StorageNode(node_id, "disk", capacity_bytes=100 * GIB, used_bytes=used_gib * GIB, coordinator_id="c1")
        )
    )


def _fabric(other=None, *, spec=SPEC, workload=None):
    """`db` and its volume `data` are on a. Node b joins afterwards, unless `other` is False."""
    fabric = SnapshotFabric()
    fabric.do(AnnounceCoordinator("c1", "0.3.0", 18))
    fabric.do(SetDefaultProtection(copies=True))
    fabric.join("a", info=syncer())
    _hold(fabric, "a")
    fabric.declare("data", spec)
    fabric.put("db", workload or using("data"))
    fabric.settle()
    fabric.write("data", "one")
    if other is not False:
        fabric.join("b", info=other or syncer())
        _hold(fabric, "b")
    fabric.advance(MINUTE)
    return fabric


@pytest.fixture
def fabric():
    return _fabric()


def _standby(fabric, name="data"):
    return shown(fabric.state, fabric.volume(name)).status.standby


def _copies(fabric):
    """The nodes of the standbys, and the number of snapshots."""
    standbys = [fabric.volume(name).status.node_id for name in fabric.volume_names() if ".standby-" in name]
    return standbys, len(fabric.snapshots())


def _be_idle(fabric, fingerprint=7):
    status = fabric.volume("data").status
    disk = fabric.disks[status.node_id]
    disk[status.uid] = replace(disk[status.uid], fingerprint=fingerprint)
    fabric.settle()


def test_a_volume_gets_a_standby_and_a_snapshot_but_no_lease_and_no_failover(fabric):
    assert (_copies(fabric), _standby(fabric).by_default, lease_ms(fabric.volume("data"))) == ((["b"], 1), True, 0)
    fabric.set_state("a", NodeState.LOST)
    fabric.advance(2 * HOUR)
    assert fabric.volume("data").status.node_id == "a"
    fabric.ask(TransferKind.FAILOVER, "data")
    assert (fabric.volume("data").status.node_id, fabric.read("data")) == ("b", "one")


def test_the_history_keeps_the_last_hours_and_days_without_events(fabric):
    _be_idle(fabric)
    events = len(fabric.events)
    for hours in (*[12] * 9, 1, 1):
        VolumeFabric.advance(fabric, hours * HOUR)  # without the rounds in between
        fabric.advance(0)
    hours = sorted((fabric.now_ms - each.status.started_at_ms) // HOUR for each in fabric.snapshots().values())
    assert (hours[:3], len(hours) in (6, 7), hours[-1] in range(60, 96)) == ([0, 1, 2], True, True)
    assert len(fabric.events) == events


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"other": False}, "there is no other node"),
        ({"other": replace(syncer(), metered=True)}, "b: it is on a metered link"),
        ({"other": replace(syncer(), device_class=DeviceClass.LAPTOP)}, "b: it is portable"),
        ({"other": syncer(2 * GIB + 2**20)}, "b: too little of its lent disk space is free"),
        ({"spec": replace(SPEC, node="a")}, "it is pinned to node a"),
        (
            {
                "other": replace(syncer(), arch="arm64"),
                "workload": replace(using("data"), placement=s.Placement(node_selector={"arch": "amd64"})),
            },
            "b: the rules of db, which uses the data, exclude it",
        ),
    ],
)
def test_a_copy_that_cannot_be_made_is_stated_once(changes, why):
    fabric = _fabric(**changes)
    entries = len(fabric.log)
    fabric.advance(2 * HOUR)
    assert why in _standby(fabric).message
    assert (_copies(fabric), len(fabric.log), len(fabric.told("volume.standby_problem"))) == (([], 0), entries, 1)


def test_a_volume_without_a_workload_keeps_its_standby_but_gets_no_new_one(fabric):
    fabric.do(DeleteWorkload(NAMESPACE, "db"))
    fabric.advance(HOUR)
    assert _copies(fabric)[0] == ["b"]
    fabric.join("c", info=syncer())
    fabric.do(RemoveNode("b", force=True))
    assert (_copies(fabric)[0], "no workload uses it" in _standby(fabric).message) == ([], True)


@pytest.mark.parametrize("by", ["drain", "move"])
def test_a_volume_without_a_workload_changes_places_with_its_standby(fabric, by):
    fabric.do(DeleteWorkload(NAMESPACE, "db"))
    fabric.join("c", info=syncer(100 * GIB))
    if by == "drain":
        fabric.drain("a")
        fabric.advance(HOUR)
        assert (_copies(fabric)[0], "a: it is" in _standby(fabric).message) == ([], True)
        fabric.do(UpdateNode("a", cordoned=False, draining=False))
    else:
        fabric.ask(TransferKind.MOVE, "data", to_node="b")
    fabric.advance(MINUTE)
    assert (fabric.volume("data").status.node_id, _copies(fabric)[0]) == ("b", ["a"])


@pytest.mark.parametrize("is_used_again", [False, True])
def test_deleting_a_workload_does_not_send_its_data_to_a_node_that_it_excluded(fabric, is_used_again):
    fabric.do(UpdateNode("b", set_labels={"private": "true"}))
    private = replace(using("data"), placement=s.Placement(node_selector={"private": "true"}))
    if is_used_again:
        fabric.do(DeleteWorkload(NAMESPACE, "db"))
    fabric.ask(TransferKind.MOVE, "data", to_node="b")
    fabric.put("db", private)
    fabric.advance(HOUR)
    assert (len(fabric.ready("db")), _copies(fabric)[0]) == (1, [])
    fabric.do(DeleteWorkload(NAMESPACE, "db"))
    fabric.advance(HOUR)
    assert _copies(fabric)[0] == []


def test_restored_files_of_another_volume_do_not_go_to_the_vacated_node(fabric):
    fabric.do(DeleteWorkload(NAMESPACE, "db"))
    fabric.drain("a")
    fabric.declare("other", replace(SPEC, node="b"))
    fabric.write("other", "private")
    fabric.snapshot("other", "theirs")
    fabric.ask(TransferKind.RESTORE, "data", snapshot="theirs")
    fabric.do(UpdateNode("a", cordoned=False, draining=False))
    fabric.advance(MINUTE)
    assert (fabric.read("data"), _copies(fabric)[0]) == ("private", [])


def _restore_private_files(fabric):
    """The unused `data` gets the files of a volume whose workload excludes b."""
    fabric.do(DeleteWorkload(NAMESPACE, "db"))
    fabric.do(UpdateNode("a", set_labels={"private": "true"}))
    fabric.declare("other", SPEC)
    fabric.put("vault", replace(using("other"), placement=s.Placement(node_selector={"private": "true"})))
    fabric.settle()
    fabric.write("other", "private")
    fabric.snapshot("other", "theirs")
    fabric.ask(TransferKind.RESTORE, "data", snapshot="theirs")
    fabric.advance(HOUR)
    assert fabric.read("data") == "private"


def test_the_standby_of_an_unused_volume_does_not_get_restored_files_that_its_node_may_not_have(fabric):
    _restore_private_files(fabric)
    assert _copies(fabric)[0] == []


def _delete_the_snapshot(fabric):
    fabric.do(DeleteVolumeSnapshot(NAMESPACE, "theirs"))
    return "data"


def _restore_an_own_snapshot(fabric):
    fabric.snapshot("data", "mine")
    fabric.ask(TransferKind.RESTORE, "data", snapshot="mine")
    return "data"


def _clone_and_delete_the_snapshot(fabric):
    fabric.snapshot("data", "mine")
    fabric.declare("clone", VolumeSpec(2 * GIB, "a", source=VolumeSource("mine")))
    fabric.advance(MINUTE)
    fabric.do(DeleteVolumeSnapshot(NAMESPACE, "mine"))
    return "clone"


@pytest.mark.parametrize(
    "then", [lambda _: "data", _delete_the_snapshot, _restore_an_own_snapshot, _clone_and_delete_the_snapshot]
)
def test_a_drain_takes_restored_files_only_where_the_rules_of_their_origin_permit(fabric, then):
    _restore_private_files(fabric)
    name = then(fabric)
    fabric.advance(HOUR)
    fabric.join("c", info=syncer(10 * GIB))
    fabric.do(UpdateNode("c", set_labels={"private": "true"}))
    fabric.drain("a")
    fabric.advance(HOUR)
    assert (fabric.volume(name).status.node_id, fabric.read(name)) == ("c", "private")


def test_a_claimed_copy_goes_only_where_the_workloads_of_its_volume_permit(fabric):
    for node_id in "ab":
        fabric.do(UpdateNode(node_id, set_labels={"private": "true"}))
    fabric.put("db", replace(using("data"), placement=s.Placement(node_selector={"private": "true"})))
    fabric.advance(HOUR)
    fabric.set_state("a", NodeState.LOST)
    fabric.advance(2 * HOUR)
    fabric.ask(TransferKind.FAILOVER, "data")
    fabric.set_state("a", NodeState.READY)
    fabric.join("c", info=syncer())
    (kept,) = (name for name in fabric.volume_names() if fabric.volume(name).status.kept_from)
    fabric.declare(kept, VolumeSpec(node="a"))  # claims it
    fabric.advance(MINUTE)
    fabric.drain("a")
    fabric.advance(HOUR)
    assert fabric.volume(kept).status.node_id == "b"


def test_volumes_that_were_origin_volume_each_other_can_be_drained(fabric):
    _restore_private_files(fabric)
    fabric.snapshot("data", "mine")
    fabric.ask(TransferKind.RESTORE, "other", snapshot="mine")
    fabric.advance(HOUR)
    fabric.do(DeleteWorkload(NAMESPACE, "vault"))
    fabric.drain("a")
    fabric.advance(HOUR)
    moved = {(each.node_id, each.origin_volume) for each in (fabric.volume(name).status for name in ("data", "other"))}
    assert moved == {("b", "other"), ("b", "data")}


def test_no_snapshot_is_taken_while_a_holder_may_not_have_the_data(fabric):
    fabric.join("c", info=syncer())
    fabric.do(UpdateNode("c", set_taints=(Taint("guest", "", s.TaintEffect.NO_SCHEDULE),)))
    _hold(fabric, "c")
    fabric.advance(HOUR)
    assert _copies(fabric) == (["b"], 1)
    assert "node c holds objects" in default_snapshots.obstacle(fabric.state, fabric.volume("data"))


def test_nothing_is_sent_over_a_link_that_becomes_metered(fabric):
    fabric.do(ReportNode("a", NodeState.READY, "connected", replace(syncer(), metered=True)))
    entries = len(fabric.log)
    fabric.advance(2 * HOUR)
    assert (len(fabric.log), "metered" in _standby(fabric).message) == (entries, True)


@pytest.mark.parametrize(
    "end", [lambda f: f.declare("data", replace(SPEC, protection="none")), lambda f: f.do(SetDefaultProtection(False))]
)
def test_opting_out_deletes_only_the_default_copies(fabric, end):
    fabric.snapshot("data", "mine")
    end(fabric)
    assert (_copies(fabric), list(fabric.snapshots()), _standby(fabric)) == (([], 1), ["mine"], None)


def test_a_template_opts_its_volumes_out(fabric):
    template = s.PersistentVolumeSource(per_replica=s.VolumeTemplate(GIB, protection="none"))
    fabric.put("cache", replace(numbered(1), volumes=(s.Volume("data", persistent=template),)))
    fabric.settle()
    assert (fabric.volume("data-cache-0").spec.protection, _standby(fabric, "data-cache-0")) == ("none", None)


def test_the_only_copies_left_stay_whatever_asks_for_their_space(fabric):
    fabric.set_state("a", NodeState.LOST)
    fabric.do(ReportVolumes("b", headroom=NodeHeadroom(0)))
    _hold(fabric, "b", 99)
    fabric.do(SetDefaultProtection(False))
    fabric.advance(HOUR)
    assert _copies(fabric) == (["b"], 1)
    assert fabric.put_volume("large", 9 * GIB, node="b").result.reason == "NoVolumeSpace"


def test_deleting_the_volume_leaves_nothing_behind_but_an_edited_snapshot(fabric):
    fabric.advance(HOUR)
    first = next(iter(fabric.snapshots().values()))
    fabric.do(PutVolumeSnapshot(replace(first.metadata, annotations={"keep": "yes"}), first.spec))
    fabric.do(DeleteWorkload(NAMESPACE, "db"))
    fabric.do(DeleteVolume(NAMESPACE, "data"))
    assert (fabric.volume_names(), list(fabric.snapshots())) == ([], [first.metadata.name])


def test_deleting_the_volume_removes_its_repository(fabric):
    fabric.do(DeleteWorkload(NAMESPACE, "db"))
    fabric.do(DeleteVolume(NAMESPACE, "data"))
    assert (fabric.snapshots(), len(fabric.state.table(VolumeRepository))) == ({}, 0)


def test_no_quota_counts_default_copies(fabric):
    (snapshot,) = fabric.snapshots().values()
    use = namespace_use(fabric.state, NAMESPACE, (quota.STORAGE, *quota.COUNTED.values()))
    assert is_default(snapshot)
    assert (use[quota.STORAGE], use[quota.COUNTED["volume"]], use[quota.COUNTED["volumesnapshot"]]) == (2 * GIB, 1, 0)


@pytest.mark.parametrize("before_gib", [0, 1])
def test_a_standby_gives_way_to_a_volume_in_the_entry_that_needs_the_space(fabric, before_gib):
    if before_gib:
        fabric.declare("large", VolumeSpec(GIB, "b"))
    name = _standby(fabric).copy
    assert fabric.put_volume("large", 9 * GIB, node="b").result.accepted
    assert fabric.volume(name).deleting
    fabric.advance(HOUR)
    assert (_copies(fabric)[0], len(fabric.told("volume.standby_gave_way"))) == ([], 1)
    assert "b: less than 2Gi of its lent disk space is free" in _standby(fabric).message


def test_a_standby_that_was_asked_for_keeps_its_space(fabric):
    name = _standby(fabric).copy
    fabric.declare("data", replace(SPEC, standby=StandbyPolicy()))
    assert (_standby(fabric).copy, _standby(fabric).by_default) == (name, False)
    assert fabric.put_volume("large", 9 * GIB, node="b").result.reason == "NoVolumeSpace"


def test_a_standby_gives_way_before_the_disk_fills_and_returns_with_the_space(fabric):
    fabric.do(ReportVolumes("b", headroom=NodeHeadroom(GIB // 2)))
    fabric.advance(HOUR)
    assert (_copies(fabric)[0], len(fabric.told("volume.standby_gave_way"))) == ([], 1)
    assert "too little of its disk is free" in _standby(fabric).message
    fabric.do(ReportVolumes("b", headroom=NodeHeadroom(5 * GIB)))
    assert _copies(fabric)[0] == ["b"]


def test_snapshots_give_way_as_the_object_store_fills(fabric):
    fabric.advance(2 * HOUR)
    counts = []
    for used_gib in (75, 85, 95):
        _hold(fabric, "b", used_gib)
        fabric.advance(HOUR)
        counts.append(_copies(fabric)[1])
    assert (counts, len(fabric.told("volume.snapshots_gave_way"))) == ([3, 1, 0], 2)


def test_the_standbys_node_is_drained_and_removed_without_a_flag(fabric):
    fabric.drain("b")
    fabric.do(RemoveNode("b"))
    assert (_copies(fabric)[0], _standby(fabric).message) == ([], "cannot get a standby: there is no other node")


def test_an_idle_volume_has_one_round_an_hour_and_one_as_soon_as_it_changes(fabric):
    _be_idle(fabric)
    fabric.advance(MINUTE)
    synced_at_ms = _standby(fabric).synced_at_ms
    fabric.advance(55 * MINUTE)
    assert (_standby(fabric).synced_at_ms, _standby(fabric).current) == (synced_at_ms, True)
    fabric.write("data", "two")
    _be_idle(fabric, 8)  # as after a change while the node was not connected
    assert fabric.read(_standby(fabric).copy) == "two"
    fabric.advance(HOUR)
    assert _standby(fabric).synced_at_ms == fabric.now_ms


def test_free_space_is_recorded_in_steps_and_pressure_with_its_cause(fabric):
    def report(**usage):
        command = headroom.report_of(fabric.state, "a", NodeUsage(**usage))
        return command is not None and fabric.apply(command).result.accepted

    assert [report(volume_room_bytes=gib * GIB) for gib in (100, 95, 80)] == [True, False, True]
    low = {"volume_room_bytes": 80 * GIB, "pressure": ("disk",)}
    assert [report(**low, pressure_detail=text) for text in ("", "films", "more films")] == [False, True, False]
    assert fabric.told("node.pressure") == ["is low on disk: films"]
