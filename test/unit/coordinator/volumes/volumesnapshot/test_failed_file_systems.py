"""Volumes and standbys whose file system fails while their node stays online, and snapshots that fail."""

import pytest

from cloudless.coordinator.core.commands import AnnounceCoordinator
from cloudless.coordinator.volumes.core.tasks import assigned_tasks
from cloudless.coordinator.volumes.core.transfers import shown
from cloudless.coordinator.volumes.snapshots.copies.plan_standbys import REMOUNT_MS
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import FailoverPolicy, SnapshotPolicy
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import SnapshotPhase
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, syncer
from cloudless.testing.fakes.volume_fabric import GIB, using

MOVE, RESTORE, FAILOVER = TransferKind
MINUTE = 60_000
SPEC = VolumeSpec(GIB, "a", standby=StandbyPolicy())
DAILY = SnapshotPolicy("@daily")


@pytest.fixture
def fabric() -> SnapshotFabric:
    """`db` runs on a. Its volume `data` and the standby on b hold "one". Node c has less space."""
    fabric = SnapshotFabric()
    fabric.do(AnnounceCoordinator("c1", "0.3.0", 18))
    for name, gib in (("a", 20), ("b", 10), ("c", 5)):
        fabric.join(name, info=syncer(gib * GIB))
    fabric.declare("data", SPEC)
    fabric.put("db", using("data"))
    fabric.settle()
    fabric.write("data", "one")
    fabric.advance(MINUTE)
    return fabric


def _break(fabric, name="data", *, error="its file system has failed", broken=True):
    status = fabric.volume(name).status
    disk = fabric.disks[status.node_id]
    disk[status.uid] = replace(disk[status.uid], error=error, broken=broken and bool(error))
    fabric.settle()


def _standby(fabric):
    return shown(fabric.state, fabric.volume("data")).status.standby


def _where(fabric):
    return fabric.volume("data").status.node_id, fabric.read("data"), len(fabric.ready("db"))


def test_its_replicas_stop_and_name_the_failover_which_keeps_the_old_copy(fabric):
    _break(fabric)
    (waiting,) = fabric.replicas("db")
    assert "run `cloudlessctl volume failover data -n" in waiting.placement.summary
    assert fabric.told("volume.failed") == ["failed on a: its file system has failed"]
    with pytest.raises(FailedPrecondition, match="use a failover"):
        fabric.ask(MOVE, "data")
    fabric.ask(FAILOVER, "data")
    assert _where(fabric) == ("b", "one", 1)
    assert fabric.volume(fabric.transfer("data").copy).status.node_id == "a"
    assert _standby(fabric).node_id == "c"  # and not the node with the failed disk, which has more space


def test_its_replicas_start_again_when_it_is_mounted_again(fabric):
    _break(fabric)
    _break(fabric, error="")
    assert (_where(fabric), len(fabric.told("volume.recovered"))) == (("a", "one", 1), 1)


def test_replicas_keep_running_if_only_the_agent_cannot_open_it(fabric):
    _break(fabric, error="volume.json is damaged", broken=False)
    assert (_where(fabric), bool(fabric.volume("data").status.failed_at_ms)) == (("a", "one", 1), True)


def test_the_failover_policy_acts_on_it(fabric):
    fabric.declare("data", replace(SPEC, failover=FailoverPolicy(5 * MINUTE)))
    fabric.advance(5 * MINUTE)
    _break(fabric)
    fabric.advance(5 * MINUTE - 1)
    assert _where(fabric)[0] == "a"
    fabric.advance(1)
    assert _where(fabric) == ("b", "one", 1)


def test_no_round_or_snapshot_reads_it(fabric):
    fabric.holds = lambda task: True
    fabric.declare("data", replace(SPEC, snapshots=SnapshotPolicy("* * * * *", keep=1)))
    fabric.advance(MINUTE)
    assert len(assigned_tasks(fabric.state, "a")) == 2
    fabric.write("data", "")
    _break(fabric)
    fabric.holds = lambda task: False
    fabric.advance(10 * MINUTE)
    assert (fabric.read(_standby(fabric).copy), fabric.stored) == ("one", {})


def test_a_failover_from_a_snapshot_avoids_its_node_and_a_restore_is_possible(fabric):
    fabric.declare("data", VolumeSpec(GIB, "a"))
    fabric.snapshot("data", "first")
    _break(fabric)
    fabric.ask(FAILOVER, "data")
    assert _where(fabric) == ("b", "one", 1)
    _break(fabric)
    fabric.ask(RESTORE, "data", snapshot="first")
    assert _where(fabric) == ("b", "one", 1)


def test_a_failed_standby_is_not_used_and_is_replaced(fabric):
    _break(fabric, _standby(fabric).copy)
    assert (_standby(fabric).node_id, _standby(fabric).synced_at_ms) == ("b", 0)
    fabric.advance(REMOUNT_MS)
    assert (_standby(fabric).node_id, fabric.read(_standby(fabric).copy)) == ("c", "one")
    assert len(fabric.volume_names()) == 2


def test_a_failed_scheduled_snapshot_is_retried_with_backoff(fabric):
    fabric.breaks = lambda task: task.capture
    fabric.declare("data", VolumeSpec(GIB, "a", DAILY))
    attempts = []
    for minutes in (1, 1, 1, 3, 1):
        fabric.advance(minutes * MINUTE)
        attempts.append(len(fabric.told("volume.snapshot_failed")))
    assert attempts == [2, 2, 3, 3, 4]
    fabric.breaks = lambda task: False
    fabric.advance(60 * MINUTE)
    assert [each.status.phase for each in fabric.snapshots().values()] == [SnapshotPhase.READY]


def test_the_healthy_volumes_of_its_replicas_follow_it_with_all_their_data(fabric):
    fabric.declare("data", replace(SPEC, failover=FailoverPolicy(MINUTE)))
    fabric.declare("logs", VolumeSpec(GIB, "a"))
    fabric.put("db", using("data", "logs"))
    fabric.advance(2 * MINUTE)
    fabric.write("logs", "latest")
    _break(fabric)
    fabric.advance(MINUTE)
    assert (_where(fabric), fabric.volume("logs").status.node_id, fabric.read("logs")) == (
        ("b", "one", 1),
        "b",
        "latest",
    )


def test_a_companion_without_protection_starts_empty_and_its_old_copy_is_kept(fabric):
    fabric.declare("cache", VolumeSpec(GIB, protection="none"))
    fabric.put("db", using("data", "cache"))
    fabric.settle()
    fabric.write("cache", "old")
    fabric.set_state("a", NodeState.LOST)
    fabric.ask(FAILOVER, "data")
    assert (_where(fabric), fabric.volume("cache").status.node_id, fabric.read("cache")) == (("b", "one", 1), "b", "")
    assert [fabric.read(name) for name in fabric.volume_names() if name.startswith("cache.kept-")] == ["old"]
