"""The snapshots of a fabric with one stable machine, and the laptops that keep copies of them."""

import pytest

from cloudless.coordinator.core.commands import AnnounceCoordinator, DeleteWorkload, ReportNode, UpdateNode
from cloudless.coordinator.storage.holders.state import ReportStorageNode
from cloudless.coordinator.volumes.core import at_stake
from cloudless.coordinator.volumes.core.snapshots import flaw_of, held_by, repository_of
from cloudless.coordinator.volumes.core.table import DeleteVolume
from cloudless.coordinator.volumes.protection.state import SetDefaultProtection
from cloudless.coordinator.volumes.snapshots import default_snapshots, keepers
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot
from cloudless.core import spec as s
from cloudless.core.model import DeviceClass, Feature, NodeState
from cloudless.core.replacing import replace
from cloudless.core.storage.storage_node import StorageNode
from cloudless.core.storage.volume_tasks import LOCAL_FEATURE
from cloudless.resources.snapshotschedule.model import AWAITS_STANDBY
from cloudless.resources.volume.model import VolumePhase, VolumeSpec
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import VolumeRepository
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, syncer
from cloudless.testing.fakes.volume_fabric import GIB, using

HOUR = 3_600_000
SERVER = replace(syncer(), features=(*syncer().features, Feature(LOCAL_FEATURE, True)))
LAPTOP = replace(SERVER, device_class=DeviceClass.LAPTOP)
AT_HOME = replace(using("data"), placement=s.Placement(node_selector={"home": "true"}))


def hold(fabric, node_id, used_gib=0):
    report = StorageNode(node_id, "disk", capacity_bytes=100 * GIB, used_bytes=used_gib * GIB, coordinator_id="c1")
    fabric.do(ReportStorageNode(report))


def home(laptop=LAPTOP, *, server=SERVER, schema=19, node="", workload=None):
    fabric = SnapshotFabric()
    fabric.do(AnnounceCoordinator("c1", "test", schema))
    fabric.do(SetDefaultProtection(copies=True))
    fabric.join("nas", info=server)
    fabric.do(UpdateNode("nas", set_labels={"home": "true"}))
    hold(fabric, "nas")
    fabric.declare("data", VolumeSpec(GIB, node))
    fabric.put("db", workload or using("data"))
    fabric.settle()
    if laptop is not None:
        fabric.join("laptop", info=laptop)
        hold(fabric, "laptop")
    fabric.write("data", "first")
    fabric.advance(HOUR)
    return fabric


def copy(fabric):
    """Gives every keeper all snapshots, and returns the keepers."""
    (repository,) = fabric.state.table(VolumeRepository).values()
    newest = max(each.status.id for each in fabric.snapshots().values())
    found = tuple(replace(each, snapshot_id=newest) for each in keepers.wanted(fabric.state, repository))
    fabric.do(keepers.SetRepositoryKeepers(NAMESPACE, repository.metadata.name, found))
    return [each.node_id + " (full)" * each.full for each in found]


def test_one_node_alone_takes_snapshots():
    fabric = home(None)
    assert [held_by(fabric.state, each) for each in fabric.snapshots().values()] == [("nas",)] * 2


@pytest.mark.parametrize("older", [{"schema": 18}, {"server": syncer()}])
def test_none_is_taken_until_the_coordinators_and_the_agent_can_keep_it_on_its_node(older):
    assert home(**older).snapshots() == {}


def test_a_node_that_cannot_take_them_says_why_until_a_second_stable_node_joins():
    small = replace(syncer(), features=(*syncer().features, Feature(LOCAL_FEATURE, False, "it has little memory")))
    fabric = home(None, server=small)
    assert fabric.snapshots() == {}
    why = default_snapshots.obstacle(fabric.state, fabric.volume("data"))
    assert why == "node nas cannot keep them without a second stable node: it has little memory"
    fabric.join("second", info=SERVER)
    assert default_snapshots.obstacle(fabric.state, fabric.volume("data")) == AWAITS_STANDBY


@pytest.mark.parametrize(
    "changes",
    [
        {"laptop": replace(LAPTOP, metered=True)},
        {"laptop": replace(LAPTOP, owner=replace(LAPTOP.owner, namespaces=("other",)))},
        {"workload": AT_HOME},
        {"laptop": SERVER, "workload": AT_HOME},
        {"node": "nas"},
    ],
)
def test_a_node_that_may_not_have_the_data_is_no_keeper(changes):
    assert copy(home(**changes)) == ["nas"]


def test_an_unused_volume_keeps_its_keepers_but_gets_no_new_one():
    fabric = home()
    copy(fabric)
    fabric.do(DeleteWorkload(NAMESPACE, "db"))
    fabric.join("other", info=LAPTOP)
    hold(fabric, "other")
    assert copy(fabric) == ["nas", "laptop"]


@pytest.mark.parametrize(("used_gib", "left"), [(69, ["laptop"]), (75, ["laptop (full)"]), (91, [])])
def test_the_copy_gives_way_to_other_data_unless_it_is_the_last(used_gib, left):
    fabric = home()
    copy(fabric)
    fabric.set_state("nas", NodeState.LOST)
    hold(fabric, "laptop", used_gib)
    assert copy(fabric) == ["nas", "laptop"]
    fabric.set_state("nas", NodeState.READY)
    assert copy(fabric) == ["nas", *left]


def test_an_owner_who_withdraws_the_namespace_ends_the_copy():
    fabric = home()
    copy(fabric)
    withdrawn = replace(LAPTOP, owner=replace(LAPTOP.owner, namespaces=("other",)))
    fabric.do(ReportNode("laptop", NodeState.READY, "connected", withdrawn))
    assert copy(fabric) == ["nas"]


@pytest.mark.parametrize("returns_in_time", [False, True])
def test_the_newest_snapshot_on_the_laptop_stays_and_is_the_one_that_a_failover_uses(returns_in_time):
    fabric = home()
    copy(fabric)
    there = max(fabric.snapshots())
    fabric.set_state("laptop", NodeState.LOST)
    fabric.write("data", "second")
    fabric.advance(6 * 24 * HOUR, step_ms=HOUR // 3)
    assert (there in fabric.snapshots(), len(fabric.snapshots()) > 6) == (True, True)
    fabric.set_state("laptop", NodeState.READY)
    if returns_in_time:
        copy(fabric)
        fabric.advance(HOUR)
        assert there not in fabric.snapshots()
    fabric.set_state("nas", NodeState.LOST)
    fabric.advance(HOUR)
    fabric.ask(TransferKind.FAILOVER, "data")
    assert fabric.read("data") == ("second" if returns_in_time else "first")


@pytest.mark.parametrize(("node", "refusing", "held"), [("", "", ("nas",)), ("nas", "", ()), ("", "DiskFull", ())])
def test_a_manual_snapshot_is_local_unless_it_would_then_get_fewer_copies(node, refusing, held):
    fabric = home(node=node)
    fabric.do(ReportStorageNode(StorageNode("nas", "disk", capacity_bytes=GIB, refusing=refusing, coordinator_id="c1")))
    snapshot = fabric.snapshot("data", "mine")
    assert held_by(fabric.state, snapshot) == held


def leftover(laptop):
    """Returns a fabric with a manual snapshot of a deleted volume, and a new server. The old one is being drained."""
    fabric = home(laptop)
    fabric.snapshot("data", "mine")
    copy(fabric)
    fabric.do(DeleteWorkload(NAMESPACE, "db"))
    fabric.settle()
    fabric.do(DeleteVolume(NAMESPACE, "data"))
    fabric.advance(HOUR)
    fabric.join("new", info=SERVER)
    hold(fabric, "new")
    fabric.drain("nas")
    return fabric


def test_the_removal_of_the_last_keeper_names_the_snapshots_of_a_deleted_volume():
    fabric = leftover(None)
    assert copy(fabric) == ["nas (full)"], "no rule is left that permits the new node"
    refusal = at_stake.snapshots_refusal(fabric.state, "nas")
    assert f"{NAMESPACE}/mine" in refusal.message
    assert "volume clone" in refusal.remedy
    for name in fabric.snapshots():
        fabric.do(DeleteVolumeSnapshot(NAMESPACE, name))
    assert at_stake.snapshots_refusal(fabric.state, "nas") is None


def test_default_snapshots_need_no_consent_beside_that_for_their_volume():
    fabric = home(None)
    assert fabric.snapshots()
    assert at_stake.snapshots_refusal(fabric.state, "nas") is None
    fabric.snapshot("data", "mine")
    refusal = at_stake.snapshots_refusal(fabric.state, "nas", abandons_volumes=True)
    assert refusal.message.endswith(f"the snapshots {NAMESPACE}/mine")


def test_the_default_snapshots_of_a_lost_volume_are_given_up_only_with_consent():
    fabric = home(None)
    fabric.disks["nas"].clear()
    fabric.settle()
    assert fabric.volume("data").status.phase is VolumePhase.LOST
    refusal = at_stake.snapshots_refusal(fabric.state, "nas")
    assert refusal is not None, "they are all that is left, and a lost volume does not stop the removal"
    assert f"{NAMESPACE}/{max(fabric.snapshots())}" in refusal.message
    assert at_stake.snapshots_refusal(fabric.state, "nas", abandons_volumes=True) is None


def test_the_default_snapshots_of_an_absent_servers_volume_keep_the_laptop_from_being_removed():
    fabric = home()
    copy(fabric)
    fabric.set_state("nas", NodeState.LOST)
    assert at_stake.snapshots_refusal(fabric.state, "laptop", abandons_volumes=True) is not None


@pytest.mark.parametrize(
    ("state", "abandons", "is_refused"),
    [(NodeState.READY, True, True), (NodeState.LOST, False, True), (NodeState.LOST, True, False)],
)
def test_the_default_snapshots_that_a_volume_has_left_behind_are_given_up_only_with_a_dead_node(
    state, abandons, is_refused
):
    fabric = home(None)
    fabric.join("new", info=SERVER)
    hold(fabric, "new")
    fabric.drain("nas")
    fabric.advance(HOUR)
    assert fabric.volume("data").status.node_id == "new"
    fabric.set_state("nas", state)
    assert (at_stake.snapshots_refusal(fabric.state, "nas", abandons_volumes=abandons) is not None) == is_refused


def test_a_drained_node_leaves_the_snapshots_of_a_deleted_volume_to_a_keeper_that_is_present():
    fabric = leftover(LAPTOP)
    fabric.set_state("laptop", NodeState.LOST)
    assert copy(fabric) == ["laptop", "nas (full)"]
    assert at_stake.snapshots_refusal(fabric.state, "nas") is not None
    fabric.set_state("laptop", NodeState.READY)
    assert copy(fabric) == ["laptop"]
    assert at_stake.snapshots_refusal(fabric.state, "nas") is None


def test_a_snapshot_follows_its_volume_to_a_second_server_and_is_never_listed_as_lost():
    fabric = home(None)
    mine = fabric.snapshot("data", "mine")
    fabric.write("data", "second")
    fabric.join("new", info=SERVER)
    hold(fabric, "new")
    fabric.drain("nas")
    fabric.advance(HOUR)
    assert fabric.volume("data").status.node_id == "new"
    for copied in (0, mine.status.id, mine.status.id):
        repository = repository_of(fabric.state, mine)
        found = keepers.wanted(fabric.state, repository)
        found = tuple(replace(each, snapshot_id=copied) if each.node_id == "new" else each for each in found)
        fabric.do(keepers.SetRepositoryKeepers(NAMESPACE, repository.metadata.name, found))
        assert flaw_of(fabric.state, mine) == ""
    assert held_by(fabric.state, mine) == ("new",)
    fabric.ask(TransferKind.RESTORE, "data", snapshot="mine")
    assert fabric.read("data") == "first"
