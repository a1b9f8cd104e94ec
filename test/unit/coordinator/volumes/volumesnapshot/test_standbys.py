"""Standbys, and the moves and failovers that go from node to node."""

import pytest

from cloudless.coordinator.core.commands import RemoveNode, ReportNode
from cloudless.coordinator.rpc.services.nodes import removal_remedy
from cloudless.coordinator.volumes.core.tasks import assigned_tasks
from cloudless.coordinator.volumes.core.transfers import shown
from cloudless.coordinator.volumes.persistent.state import DeleteVolume
from cloudless.coordinator.volumes.snapshots.commands import RecordVolumeTask
from cloudless.coordinator.volumes.snapshots.copies.plan_standbys import REPLACE_MS
from cloudless.coordinator.volumes.snapshots.copies.transfer_api import TransferVolumeRequest, start_for, warnings_for
from cloudless.coordinator.workloads.core.assignments import nodes_to_notify
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata, ResourceAmounts
from cloudless.core.storage.volume_tasks import VolumeTaskState, VolumeTaskStatus
from cloudless.errors import CloudlessError
from cloudless.resources.volume.model import VolumeSpec, validate_volume
from cloudless.resources.volume.policy import FailoverPolicy
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import VolumeRepository
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, snapshotter, syncer
from cloudless.testing.fakes.volume_fabric import GIB, using

MOVE, RESTORE, FAILOVER = TransferKind
MINUTE = 60_000
SPEC = VolumeSpec(GIB, "a", standby=StandbyPolicy())
AUTOMATIC = replace(SPEC, failover=FailoverPolicy(10 * MINUTE))
AWAY, READY = NodeState.UNREACHABLE, NodeState.READY


@pytest.fixture
def fabric() -> SnapshotFabric:
    """`db` runs on a. Its volume `data` and the standby on b hold "one". Node c has less space."""
    fabric = SnapshotFabric()
    for name, gib in (("a", 10), ("b", 10), ("c", 5)):
        fabric.join(name, info=syncer(gib * GIB))
    fabric.declare("data", SPEC)
    fabric.put("db", using("data"))
    fabric.settle()
    fabric.write("data", "one")
    fabric.advance(MINUTE)
    return fabric


def _standby(fabric, name="data"):
    return shown(fabric.state, fabric.volume(name)).status.standby


def _standbys(fabric):
    """The contents of each, by node."""
    names = (name for name in fabric.volume_names() if name.startswith("data.standby-"))
    return {fabric.volume(name).status.node_id: fabric.read(name) for name in names}


def _where(fabric, name="data"):
    return fabric.volume(name).status.node_id, fabric.read(name)


def _release(fabric):
    fabric.holds = fabric.breaks = lambda task: False
    fabric.settle()


def _refusal(fabric, command):
    return fabric.apply(command).result.message


def test_a_round_begins_each_minute_with_two_entries_and_no_event(fabric):
    entries, events, revision = len(fabric.log), len(fabric.events), fabric.volume("data").revision
    fabric.write("data", "two")
    fabric.advance(MINUTE - 1)
    assert (_standbys(fabric), fabric.now_ms - _standby(fabric).synced_at_ms) == ({"b": "one"}, MINUTE - 1)
    fabric.advance(1)
    assert (_standbys(fabric), _standby(fabric).synced_at_ms) == ({"b": "two"}, fabric.now_ms)
    assert (len(fabric.log) - entries, len(fabric.events), fabric.volume("data").revision) == (2, events, revision)


def test_the_lag_counts_from_the_start_of_a_round_and_only_the_receiver_ends_it(fabric):
    fabric.holds = lambda task: task.receive
    fabric.advance(MINUTE)
    began_ms, (send,) = fabric.now_ms, assigned_tasks(fabric.state, "a")
    assert "only the receiver" in _refusal(
        fabric, RecordVolumeTask("a", VolumeTaskStatus(send.id, VolumeTaskState.DONE))
    )
    fabric.advance(40_000)
    _release(fabric)
    assert _standby(fabric).synced_at_ms == began_ms


def test_both_nodes_are_notified_of_each_change_of_their_tasks(fabric):
    states = [fabric.state]

    def check(applied):
        before, after = states[-1], applied.state
        changed = {each for each in "abc" if assigned_tasks(before, each) != assigned_tasks(after, each)}
        assert changed <= set(nodes_to_notify(before, after, applied.changes))
        states.append(after)

    fabric.observers.append(check)
    fabric.advance(MINUTE)
    fabric.ask(MOVE, "data", to_node="c")
    fabric.holds = lambda task: task.receive
    fabric.advance(MINUTE)
    fabric.do(RemoveNode("c", force=True, abandon_volumes=True))
    assert len(states) > 10


def test_a_standby_catches_up_after_a_sleep(fabric):
    fabric.holds = lambda task: task.receive
    fabric.advance(MINUTE)
    fabric.set_state("b", AWAY)
    _release(fabric)
    fabric.write("data", "two")
    fabric.advance(10 * MINUTE)
    assert (assigned_tasks(fabric.state, "a"), _standby(fabric).message) == ((), "node b is Unreachable")
    fabric.set_state("b", READY)
    assert (_standbys(fabric), _standby(fabric).message) == ({"b": "two"}, "")


@pytest.mark.parametrize("cause", ["drained", "offline", "failing", "outgrown", "named"])
def test_a_standby_is_kept_until_its_replacement_is_usable(fabric, cause):
    fabric.do(ReportNode("c", READY, "changed", syncer(50 * GIB)))
    (old,) = fabric.disks["b"]
    fabric.holds = lambda task: task.receive and task.volume_uid != old
    if cause == "drained":
        fabric.drain("b")
    elif cause == "offline":
        fabric.set_state("b", AWAY)
    elif cause == "failing":
        fabric.breaks = lambda task: task.volume_uid == old
    elif cause == "outgrown":
        fabric.do(ReportNode("b", READY, "changed", syncer(2 * GIB)))
        fabric.declare("data", replace(SPEC, size_bytes=3 * GIB))
    else:
        fabric.declare("data", replace(SPEC, standby=StandbyPolicy("c")))
    fabric.advance(REPLACE_MS + 2 * MINUTE)
    assert (_standbys(fabric), _standby(fabric).node_id) == ({"b": "one", "c": ""}, "b")
    _release(fabric)
    fabric.advance(MINUTE)
    fabric.set_state("b", READY)
    assert _standbys(fabric) == {"c": "one"}


def test_failed_rounds_are_reported_once_and_retried_less_often(fabric):
    fabric.breaks = lambda task: task.send
    entries = len(fabric.log)
    fabric.advance(120 * MINUTE)
    assert fabric.told("volume.standby_failed") == ["cannot update its standby: Broken: by the test"]
    assert (_standby(fabric).message, _standbys(fabric)) == ("Broken: by the test", {"b": "one"})
    assert len(fabric.log) - entries < 50
    _release(fabric)
    fabric.advance(10 * MINUTE)
    assert (_standby(fabric).message, len(fabric.told("volume.standby_current"))) == ("", 2)


def test_a_volume_without_a_place_for_a_standby_states_why_and_gets_one_later():
    fabric = SnapshotFabric("old")
    fabric.join("a", info=syncer())
    fabric.declare("data", SPEC)
    assert _standby(fabric).message == "cannot get a standby: no node fits (old: its agent cannot keep a standby)"
    fabric.do(ReportNode("old", READY, "upgraded", syncer()))
    fabric.advance(MINUTE)
    assert (_standby(fabric).node_id, _standby(fabric).message) == ("old", "")


def test_the_standby_grows_with_the_volume_and_goes_with_it(fabric):
    fabric.declare("data", replace(SPEC, size_bytes=2 * GIB))
    fabric.advance(MINUTE)
    assert [each.size_bytes for each in fabric.disks["b"].values()] == [2 * GIB]
    fabric.declare("data", replace(SPEC, standby=None))
    assert (fabric.disks["b"], _standby(fabric)) == ({}, None)
    fabric.declare("other", SPEC)
    fabric.do(DeleteVolume("default", "other"))
    assert (fabric.volume_names(), fabric.disks["b"]) == (["data"], {})


def test_a_failover_continues_on_the_standby_keeps_the_old_copy_and_makes_a_new_standby(fabric):
    fabric.declare("data", AUTOMATIC)
    (uid,) = fabric.disks["b"]
    fabric.write("data", "two")
    fabric.set_state("a", AWAY)
    fabric.advance(10 * MINUTE - 1)
    assert _where(fabric) == ("a", "two")
    fabric.advance(1)
    assert (_where(fabric), fabric.volume("data").status.uid, fabric.places("db")) == (("b", "one"), uid, ["b"])
    assert (
        "lost everything written after the last update of its standby on b, 10m ago"
        in fabric.told("volume.failed_over")[0]
    )
    assert (_where(fabric, fabric.transfer("data").copy), _standbys(fabric)) == (("a", "two"), {"c": "one"})


def test_a_node_that_returns_before_the_switch_keeps_the_volume_and_its_standby(fabric):
    fabric.write("data", "two")
    fabric.set_state("a", AWAY)
    fabric.holds = lambda task: task.receive
    fabric.ask(FAILOVER, "data")
    fabric.set_state("a", READY)
    _release(fabric)
    fabric.advance(MINUTE)
    assert (_where(fabric), _standbys(fabric), len(fabric.told("volume.standby_created"))) == (
        ("a", "two"),
        {"b": "two"},
        1,
    )


def test_a_failover_awaits_a_sleeping_standby_instead_of_using_an_older_snapshot(fabric):
    fabric.declare("data", AUTOMATIC)
    fabric.snapshot("data", "old")
    fabric.write("data", "two")
    fabric.advance(MINUTE)
    fabric.set_state("a", AWAY)
    fabric.set_state("b", AWAY)
    fabric.advance(60 * MINUTE)
    assert fabric.transfer("data").message == "its standby is on node b, but it is Unreachable"
    fabric.set_state("b", READY)
    fabric.advance(MINUTE)
    assert fabric.transfer("data").message == "node b has just returned, and a may follow"
    fabric.advance(MINUTE)
    assert _where(fabric) == ("b", "two")


@pytest.mark.parametrize(("newer_ms", "contents"), [(MINUTE, "one"), (5 * MINUTE, "two")])
def test_a_failover_uses_a_snapshot_that_is_much_newer_than_the_standby(fabric, newer_ms, contents):
    fabric.set_state("b", AWAY)
    fabric.write("data", "two")
    fabric.advance(newer_ms)
    fabric.snapshot("data", "new")
    fabric.set_state("a", AWAY)
    fabric.set_state("b", READY)
    fabric.ask(FAILOVER, "data")
    assert fabric.read("data") == contents


def test_a_failover_never_undoes_a_restore(fabric):
    fabric.snapshot("data", "good")
    fabric.write("data", "bad")
    fabric.advance(MINUTE)
    fabric.holds = lambda task: task.receive
    fabric.ask(RESTORE, "data", snapshot="good")
    assert (_standbys(fabric), _standby(fabric).synced_at_ms) == ({"b": "bad"}, 0)
    fabric.set_state("a", AWAY)
    _release(fabric)
    fabric.ask(FAILOVER, "data")
    assert fabric.read("data") == "one"


def test_the_standby_of_an_unavailable_volume_is_never_given_up_by_accident(fabric):
    fabric.do(RemoveNode("a", force=True, abandon_volumes=True))
    fabric.declare("data", VolumeSpec(GIB))
    assert "is the standby of volume data" in _refusal(fabric, DeleteVolume("default", _standby(fabric).copy))
    assert "holds the only copy" in _refusal(fabric, RemoveNode("b"))
    fabric.ask(FAILOVER, "data")
    assert (_where(fabric), fabric.places("db")) == (("b", "one"), ["b"])


def test_only_a_user_fails_over_to_a_standby_whose_node_cannot_run_the_replicas(fabric):
    fabric.declare("data", AUTOMATIC)
    fabric.do(ReportNode("b", READY, "changed", replace(syncer(), capacity=ResourceAmounts(50, GIB))))
    assert _standby(fabric).message.startswith("its replicas could not start on b now")
    fabric.set_state("a", AWAY)
    fabric.advance(20 * MINUTE)
    assert "workload db cannot run there" in fabric.transfer("data").message
    fabric.ask(FAILOVER, "data", now=True)
    assert _where(fabric) == ("b", "one")


def test_a_failover_warns_if_the_replicas_cannot_start_on_the_standbys_node(fabric):
    fabric.set_state("a", AWAY)
    asked = TransferVolumeRequest("default", "data", FAILOVER)
    assert warnings_for(fabric.state, start_for(fabric.state, asked, now_ms=fabric.now_ms)) == []
    fabric.do(ReportNode("b", READY, "changed", replace(syncer(), capacity=ResourceAmounts(50, GIB))))
    (warning,) = warnings_for(fabric.state, start_for(fabric.state, asked, now_ms=fabric.now_ms))
    assert "workload db cannot run there" in warning
    assert "`cloudlessctl volume move data -n default`" in warning


def test_the_removal_of_a_dead_node_asks_for_a_failover_only_once(fabric):
    assert "`cloudlessctl drain a`" in removal_remedy(fabric.state, "a", "copy it")
    fabric.set_state("a", AWAY)
    assert "`cloudlessctl volume failover --node a`" in removal_remedy(fabric.state, "a", "")
    fabric.ask(FAILOVER, "data", now=True)
    remedy = removal_remedy(fabric.state, "a", "")
    assert ("volume failover" in remedy, "node remove a --force --abandon-volumes`" in remedy) == (False, True)


def test_volumes_that_are_used_together_get_their_standbys_on_one_node(fabric):
    fabric.declare("logs", replace(SPEC, standby=StandbyPolicy("c")))
    fabric.declare("logs", SPEC)
    fabric.put("shipper", using("data", "logs"))
    fabric.advance(MINUTE)
    assert (_standby(fabric, "logs").node_id, fabric.disks["c"]) == ("b", {})
    fabric.set_state("a", AWAY)
    fabric.ask(FAILOVER, "data")
    assert fabric.places("db") + fabric.places("shipper") == ["b", "b"]


def test_a_drain_continues_the_standby_and_needs_no_more_space(fabric):
    fabric.do(ReportNode("b", READY, "changed", syncer(GIB)))
    (uid,) = fabric.disks["b"]
    fabric.holds = lambda task: task.send and task.send.stopped
    fabric.drain("a")
    fabric.write("data", "last")
    _release(fabric)
    assert (_where(fabric), fabric.volume("data").status.uid, fabric.places("db")) == (("b", "last"), uid, ["b"])
    assert (fabric.disks["a"], _standbys(fabric)) == ({}, {"c": "last"})


def test_a_failed_move_keeps_the_standby(fabric):
    fabric.breaks = lambda task: task.send and task.send.stopped
    fabric.ask(MOVE, "data")
    assert fabric.transfer("data").message == "cannot copy it to b: Broken: by the test"
    assert (fabric.places("db"), _standbys(fabric)) == (["a"], {"b": "one"})


@pytest.mark.parametrize(("target", "uses_store"), [(syncer(), False), (snapshotter(), True)])
def test_a_move_passes_through_the_object_store_only_for_an_older_agent(fabric, target, uses_store):
    fabric.do(ReportNode("c", READY, "changed", target))
    repositories = set()
    fabric.observers.append(lambda applied: repositories.update(applied.state.table(VolumeRepository)))
    fabric.write("data", "two")
    fabric.ask(MOVE, "data", to_node="c")
    assert (_where(fabric), bool(repositories), _standbys(fabric)) == (
        ("c", "two"),
        uses_store,
        {"b": "one" if uses_store else "two"},
    )


def test_a_standby_serves_a_failover_after_the_coordinators_were_restored(fabric):
    backup = fabric.state, fabric.index
    fabric.write("data", "two")
    fabric.advance(MINUTE)
    fabric.holds = lambda task: task.send
    fabric.restore(backup)
    fabric.set_state("a", AWAY)
    fabric.ask(FAILOVER, "data")
    assert _where(fabric) == ("b", "two")


def test_a_failover_without_a_usable_standby_is_refused(fabric):
    fabric.holds = lambda task: task.receive
    fabric.declare("new", SPEC)
    fabric.set_state("a", AWAY)
    with pytest.raises(CloudlessError, match="volume new has no snapshot and no current standby"):
        fabric.ask(FAILOVER, "new")


@pytest.mark.parametrize(
    ("spec", "paths"),
    [
        (AUTOMATIC, []),
        (replace(AUTOMATIC, standby=None), ["spec.failover"]),
        (VolumeSpec(standby=StandbyPolicy("No Name", 1_000)), ["spec.standby.node", "spec.standby.interval"]),
    ],
)
def test_validation(spec, paths):
    assert [each.path for each in validate_volume(Metadata("data", "default"), spec)] == paths
