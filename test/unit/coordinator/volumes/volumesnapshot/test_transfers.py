"""Moves, restores in place and failovers."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from cloudless.agent.core.volumes import StoredVolume, next_action
from cloudless.api.v1.volumesnapshot_pb2 import CancelVolumeTransferRequest
from cloudless.coordinator.core.commands import RemoveNode, ReportNode, UpdateNode
from cloudless.coordinator.volumes.core.inventory import assigned_volumes
from cloudless.coordinator.volumes.core.tasks import assigned_tasks
from cloudless.coordinator.volumes.persistent.state import DeleteVolume
from cloudless.coordinator.volumes.snapshots.commands import AdvanceVolumeTransfer, RecordVolumeTask, TransferStep
from cloudless.coordinator.volumes.snapshots.copies.transfer_api import Transfers, TransferVolumeRequest, start_for
from cloudless.coordinator.workloads.budgets.state import DeleteDisruptionBudget, PutDisruptionBudget
from cloudless.coordinator.workloads.config_maps.state import DeleteConfigMap, PutConfigMap
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.core.spec import ConfigMapVolume, EnvReference, EnvSource, Metadata, ResourceAmounts, Volume, VolumeMount
from cloudless.core.storage.volume_tasks import VolumeTaskState, VolumeTaskStatus
from cloudless.errors import CloudlessError
from cloudless.resources.configmap.model import ConfigMapSpec
from cloudless.resources.disruptionbudget.model import DisruptionBudgetSpec
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import FailoverPolicy, SnapshotPolicy
from cloudless.resources.volume.transfer import TransferKind, TransferPhase
from cloudless.resources.volumesnapshot.model import VolumeRepository
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, snapshotter
from cloudless.testing.fakes.volume_fabric import GIB, NAMESPACE, lender, numbered, using

MOVE, RESTORE, FAILOVER = TransferKind
PROTECTED = VolumeSpec(GIB, "a", SnapshotPolicy("@daily"), failover=FailoverPolicy(600_000))


def _final(task):
    return task.capture and task.capture.stopped


def _release(fabric):
    fabric.holds = fabric.breaks = lambda task: False
    fabric.settle()


def _where(fabric, name="data"):
    return fabric.volume(name).status.node_id, fabric.read(name)


def test_a_drain_copies_ahead_stops_sends_the_rest_and_starts(fabric):
    (replica,) = fabric.replicas("db")
    fabric.holds = lambda task: task.restore
    fabric.drain("a")
    assert (fabric.transfer("data").phase, fabric.replicas("db")) == ("Copying", [replica])
    fabric.write("data", "two")
    fabric.holds = _final
    fabric.settle()
    assert (fabric.transfer("data").phase, fabric.places("db"), len(fabric.disks["a"])) == ("Sending", [], 1)
    fabric.advance(1_500)
    _release(fabric)

    assert (_where(fabric), fabric.places("db"), fabric.transfer("data").pause_ms) == (("b", "two"), ["b"], 1_500)
    assert fabric.told("volume.moved") == ["moved from a to b; replicas paused for 1s500ms"]
    assert (fabric.volume_names(), fabric.disks["a"], fabric.snapshots()) == (["data"], {}, {})
    assert not fabric.state.table(VolumeRepository)
    fabric.declare("data", VolumeSpec(GIB, "a"))  # its manifest still applies
    fabric.do(RemoveNode("a"))


def test_a_slow_copy_ahead_is_repeated_and_the_copy_grows_with_the_volume(fabric):
    fabric.holds = lambda task: task.restore
    fabric.drain("a")
    fabric.advance(60_000)
    fabric.declare("data", VolumeSpec(3 * GIB))
    _release(fabric)
    assert (fabric.transfer("data").rounds, [each.size_bytes for each in fabric.disks["b"].values()]) == (2, [3 * GIB])


def test_the_old_copy_of_a_restored_volume_does_not_grow(fabric):
    fabric.declare("small", VolumeSpec(16 * 2**20, "a"))
    fabric.snapshot("small", "earlier")
    fabric.ask(RESTORE, "small", snapshot="earlier")
    assert (fabric.transfer("small").phase, fabric.told("volume.grown")) == ("Done", [])


def test_the_old_copy_of_a_moved_volume_does_not_grow(fabric):
    fabric.declare("small", VolumeSpec(GIB // 4, "a"))  # below the free space that a volume without a size keeps
    fabric.drain("a")
    assert (fabric.volume("small").status.node_id, fabric.told("volume.grown")) == ("b", [])


def test_volumes_that_are_used_together_move_to_a_node_that_fits_all_their_users(fabric):
    fabric.declare("logs", VolumeSpec(GIB, "a"))
    fabric.put("shipper", using("data", "logs"))
    fabric.join("c", info=replace(snapshotter(99 * GIB), capacity=ResourceAmounts(150, GIB)))  # room for one of them
    fabric.join("d", info=snapshotter(GIB))
    fabric.settle()
    fabric.drain("a")
    assert [fabric.volume(name).status.node_id for name in ("data", "logs")] == ["b", "b"]
    assert fabric.places("db") + fabric.places("shipper") == ["b", "b"]


def test_replicas_with_ordinals_move_one_at_a_time():
    fabric = SnapshotFabric("a")
    fabric.put("set", numbered(3, size_bytes=GIB, parallel=True))
    fabric.settle()
    fabric.join("b", info=snapshotter())
    serving = []
    fabric.observers.append(lambda _: serving.append(sum(not each.stopping for each in fabric.ready("set"))))
    fabric.drain("a")
    fabric.advance(5_000)
    assert (fabric.places("set"), min(serving)) == (["b"] * 3, 2)


@pytest.fixture
def unrestartable(fabric):
    """Its replica runs, but the config map that a new one needs is deleted. The result puts that back."""
    settings = PutConfigMap(Metadata("settings", NAMESPACE))
    fabric.do(settings)
    spec = using("data")
    container = replace(spec.containers[0], env_from=(EnvSource(config_map_ref=EnvReference("settings")),))
    fabric.put("db", replace(spec, containers=(container,)))
    fabric.advance(60_000)
    fabric.snapshot("data", "earlier")
    fabric.do(DeleteConfigMap(NAMESPACE, "settings"))
    return settings


@pytest.mark.parametrize("asked", [{"kind": MOVE, "to_node": "b"}, {"kind": RESTORE, "snapshot": "earlier"}])
def test_a_transfer_is_refused_if_the_replica_could_not_start_again(fabric, unrestartable, asked):
    with pytest.raises(CloudlessError, match=r"workload db could not start again: config map settings"):
        fabric.ask(name="data", **asked)


@pytest.mark.parametrize(
    ("keys", "optional", "is_refused"), [("y", False, True), ("xy", False, False), ("y", True, False)]
)
def test_a_key_that_is_mounted_by_a_sub_path_is_needed_to_start_again(fabric, keys, optional, is_refused):
    name, spec = Metadata("settings", NAMESPACE), using("data")
    fabric.do(PutConfigMap(name, ConfigMapSpec({"x": "1"})))
    files = Volume("files", config_map=ConfigMapVolume("settings", optional=optional))
    container = replace(spec.containers[0], volume_mounts=(VolumeMount("files", "/etc/x.conf", sub_path="./x"),))
    fabric.put("db", replace(spec, containers=(container,), volumes=(*spec.volumes, files)))
    fabric.advance(60_000)
    fabric.do(PutConfigMap(name, ConfigMapSpec(dict.fromkeys(keys, "2"))))
    if is_refused:
        with pytest.raises(CloudlessError, match="could not start again: config map settings has no key x"):
            fabric.ask(MOVE, "data", to_node="b")
    else:
        fabric.ask(MOVE, "data", to_node="b")
        assert fabric.places("db") == ["b"]


def test_a_drain_keeps_a_replica_running_until_it_can_start_again(fabric, unrestartable):
    (replica,) = fabric.ready("db")
    fabric.drain("a")
    fabric.advance(20_000)
    assert fabric.ready("db") == [replica]
    assert fabric.transfer("data").message.startswith("workload db could not start again: config map settings")
    fabric.do(unrestartable)
    fabric.advance(1_000)
    assert fabric.places("db") == ["b"]


def test_a_disruption_budget_holds_the_stop(fabric):
    fabric.do(PutDisruptionBudget(Metadata("all", "default"), DisruptionBudgetSpec(min_available="1")))
    fabric.drain("a")
    fabric.advance(20_000)
    assert fabric.transfer("data").message == f"a disruption budget keeps {fabric.ready('db')[0].id} running"
    fabric.do(DeleteDisruptionBudget("default", "all"))
    fabric.advance(1_000)
    assert fabric.places("db") == ["b"]


@pytest.mark.parametrize(
    ("info", "cause"),
    [
        (lender(), "b: its agent cannot restore snapshots"),
        (snapshotter(GIB // 2), "b: less than 1Gi of its lent disk space is free"),
        (replace(snapshotter(), capacity=ResourceAmounts(50, GIB)), "b: workload db cannot run there"),
    ],
)
def test_blocked_move_is_explained_and_resumes_when_possible(fabric, info, cause):
    fabric.do(ReportNode("b", NodeState.READY, "changed", info))
    fabric.drain("a")
    entries = len(fabric.log)
    fabric.advance(60_000)
    assert cause in fabric.transfer("data").message
    assert (fabric.places("db"), len(fabric.log)) == ([], entries)
    fabric.do(ReportNode("b", NodeState.READY, "changed", snapshotter()))
    fabric.advance(10_000)
    assert (fabric.places("db"), _where(fabric)) == (["b"], ("b", "one"))


def test_volume_with_on_drain_stay_is_not_moved(fabric):
    fabric.declare("data", VolumeSpec(GIB, on_drain="stay"))
    fabric.drain("a")
    assert (fabric.places("db"), fabric.volume("data").status.transfer) == ([], None)


def test_the_replicas_run_until_a_drain_has_failed_three_times(fabric):
    fabric.breaks = lambda task: task.restore
    fabric.drain("a")
    assert (fabric.transfer("data").message, fabric.places("db")) == (
        "cannot write it on b: Broken: by the test",
        ["a"],
    )
    fabric.advance(20_000)
    assert (fabric.transfer("data").failures, fabric.places("db"), fabric.disks["b"]) == (3, [], {})
    fabric.do(UpdateNode("a", cordoned=False))
    assert (fabric.transfer("data").failures, fabric.places("db"), _where(fabric)) == (0, ["a"], ("a", "one"))


@pytest.mark.parametrize("cause", ["uncordon", "target away", "target wiped", "target removed", "capture"])
def test_a_move_that_fails_in_its_pause_goes_back(fabric, cause):
    fabric.holds = _final
    fabric.drain("a") if cause == "uncordon" else fabric.ask(MOVE, "data")
    assert fabric.places("db") == []
    if cause == "uncordon":
        fabric.apply(UpdateNode("a", cordoned=False))
    elif cause == "target away":
        fabric.set_state("b", NodeState.UNREACHABLE)
    elif cause == "target wiped":
        fabric.disks["b"].clear()
    elif cause == "target removed":
        fabric.apply(RemoveNode("b"))
    else:
        fabric.holds, fabric.breaks = lambda task: False, _final
    fabric.settle()
    fabric.advance(16_000)
    assert (fabric.transfer("data").phase, fabric.places("db"), _where(fabric)) == ("Failed", ["a"], ("a", "one"))
    assert not fabric.snapshots()


def test_the_old_copy_is_kept_if_the_new_one_is_lost_at_the_switch(fabric):
    def wipe(_):
        if fabric.transfer("data").phase == "Starting":
            fabric.disks["b"].clear()

    fabric.observers.append(wipe)
    fabric.ask(MOVE, "data")
    lost, kept = map(fabric.volume, fabric.volume_names())
    assert (lost.status.phase, kept.status.phase, _where(fabric, kept.metadata.name)) == (
        "Lost",
        "Unclaimed",
        ("a", "one"),
    )


def test_a_backup_from_during_a_move_does_not_destroy_the_moved_volume(fabric):
    fabric.holds = lambda task: task.restore
    fabric.ask(MOVE, "data")
    backup = fabric.state
    _release(fabric)
    fabric.write("data", "two")
    (used,) = fabric.disks["b"].values()
    (stale,) = assigned_volumes(backup, "b")
    assert next_action(replace(stale, deleted=True), used, in_use=False) is None
    assert next_action(replace(stale, deleted=True), StoredVolume(used.uid), in_use=False) == "delete"
    fabric.state, fabric.holds = backup, lambda task: True
    fabric.settle()
    assert [_where(fabric, name) for name in fabric.volume_names()[1:]] == [("b", "two")]
    assert fabric.volume(fabric.volume_names()[1]).status.phase == "Unclaimed"


def test_a_restore_stops_the_workload_and_keeps_the_old_data_until_it_is_whole(fabric):
    fabric.snapshot("data", "first")
    fabric.write("data", "two")
    fabric.breaks = lambda task: task.restore
    fabric.ask(RESTORE, "data", snapshot="first")
    assert (fabric.transfer("data").phase, fabric.places("db"), _where(fabric)) == ("Failed", ["a"], ("a", "two"))
    fabric.holds = lambda task: task.restore
    fabric.ask(RESTORE, "data", snapshot="first")
    assert (fabric.places("db"), len(fabric.disks["a"])) == ([], 2)
    _release(fabric)
    assert (fabric.places("db"), _where(fabric), len(fabric.disks["a"])) == (["a"], ("a", "one"), 1)


def test_a_lost_volume_is_restored(fabric):
    fabric.snapshot("data", "first")
    fabric.do(RemoveNode("a", force=True, abandon_volumes=True))
    fabric.ask(RESTORE, "data", snapshot="first")
    assert (fabric.places("db"), _where(fabric), fabric.volume_names()) == (["b"], ("b", "one"), ["data"])


def test_failover_is_opt_in(fabric):
    fabric.snapshot("data", "first")
    fabric.set_state("a", NodeState.UNREACHABLE)
    fabric.advance(86_400_000)
    assert fabric.volume("data").status.transfer is None
    fabric.ask(FAILOVER, "data")
    assert (fabric.places("db"), _where(fabric)) == (["b"], ("b", "one"))


def test_a_failover_waits_states_its_loss_and_keeps_the_returning_copy(fabric):
    fabric.declare("data", PROTECTED)
    assert assignments_for(fabric.state, "a")[0].spec.disruption.lease_duration_ms == 300_000
    assert assignments_for(fabric.state, "a")[0].fails_over
    fabric.advance(120_000)
    fabric.write("data", "two")
    fabric.set_state("a", NodeState.UNREACHABLE)
    assert fabric.told("volume.failover_planned") == [
        "fails over in 10m unless a has it again; that loses everything written after snapshot data.20231114-2213, "
        "taken 2m ago"
    ]
    fabric.advance(599_000)
    assert fabric.places("db") == ["a"]
    fabric.advance(1_000)
    assert (fabric.places("db"), _where(fabric)) == (["b"], ("b", "one"))
    assert "taken 12m ago; the copy on a is kept" in fabric.told("volume.failed_over")[0]

    fabric.set_state("a", NodeState.READY)
    kept = fabric.transfer("data").copy
    assert (fabric.volume(kept).status.phase, _where(fabric, kept)) == ("Unclaimed", ("a", "two"))
    assert assignments_for(fabric.state, "a") == ()
    fabric.do(DeleteVolume("default", kept))
    assert fabric.disks["a"] == {}


def test_a_node_that_returns_before_the_switch_keeps_its_volume(fabric):
    fabric.declare("data", PROTECTED)
    fabric.write("data", "two")
    fabric.holds = lambda task: task.restore
    fabric.set_state("a", NodeState.UNREACHABLE)
    fabric.advance(600_000)
    assert fabric.transfer("data").phase == "Sending"
    fabric.set_state("a", NodeState.READY)
    _release(fabric)
    assert (fabric.places("db"), _where(fabric), fabric.disks["b"]) == (["a"], ("a", "two"), {})


def test_a_failover_does_not_undo_a_restore(fabric):
    fabric.snapshot("data", "good")
    fabric.write("data", "damaged")
    fabric.snapshot("data", "bad")
    fabric.ask(RESTORE, "data", snapshot="good")
    fabric.set_state("a", NodeState.UNREACHABLE)
    fabric.ask(FAILOVER, "data")
    assert _where(fabric) == ("b", "one")


def test_a_manual_failover_waits_for_the_lease_unless_told_not_to(fabric):
    fabric.declare("data", PROTECTED)
    fabric.set_state("a", NodeState.UNREACHABLE)
    fabric.advance(100_000)
    fabric.ask(FAILOVER, "data")
    assert (fabric.transfer("data").wait_ms, fabric.places("db")) == (205_000, ["a"])
    fabric.ask(FAILOVER, "data", now=True)
    assert fabric.places("db") == ["b"]


@pytest.mark.parametrize(
    ("away", "kind", "fields", "text"),
    [
        (False, MOVE, {"to_node": "a"}, "is on node a already"),
        (False, MOVE, {"to_node": "z"}, "does not exist"),
        (False, MOVE, {"snapshot": "first"}, "takes no snapshot"),
        (False, RESTORE, {}, "snapshot is required"),
        (False, FAILOVER, {}, "would lose data for nothing"),
        (True, MOVE, {}, "node a is Unreachable"),
        (True, RESTORE, {"snapshot": "first"}, "use a failover"),
        (True, FAILOVER, {}, "volume data has no snapshot"),
    ],
)
def test_refusals(fabric, away, kind, fields, text):
    if away:
        fabric.set_state("a", NodeState.UNREACHABLE)
    with pytest.raises(CloudlessError, match=text):
        fabric.ask(kind, "data", **fields)


@pytest.mark.parametrize("automatic", [True, False])
def test_a_lost_volume_fails_over_beside_the_volumes_that_it_is_used_with(fabric, automatic):
    fabric.declare("data", PROTECTED if automatic else replace(PROTECTED, failover=None))
    fabric.declare("logs", VolumeSpec(GIB, "a"))
    fabric.put("db", using("data", "logs"))
    fabric.settle()
    del fabric.disks["a"][fabric.volume("data").status.uid]
    fabric.settle()
    if not automatic:
        with pytest.raises(CloudlessError, match="must stay with other volumes on a"):
            fabric.ask(FAILOVER, "data", to_node="b")
        fabric.ask(FAILOVER, "data")
    fabric.advance(600_000)
    assert (fabric.places("db"), _where(fabric)) == (["a"], ("a", "one"))


def test_a_failover_keeps_the_old_copy_of_a_move_that_was_never_confirmed(fabric):
    fabric.declare("data", PROTECTED)
    fabric.write("data", "two")
    fabric.holds = lambda task: fabric.transfer("data").phase == "Sending" and task.restore
    fabric.ask(MOVE, "data")
    (task,) = assigned_tasks(fabric.state, "b")
    fabric.apply(RecordVolumeTask("b", VolumeTaskStatus(task.id, VolumeTaskState.DONE)))
    fabric.apply(
        AdvanceVolumeTransfer("default", "data", fabric.transfer("data").id, TransferPhase.SENDING, TransferStep.SWITCH)
    )
    fabric.holds = lambda task: False
    fabric.set_state("b", NodeState.UNREACHABLE)
    fabric.advance(600_000)
    assert _where(fabric) == ("a", "one")
    assert ("a", "two") in [_where(fabric, name) for name in fabric.volume_names()]


async def test_a_cancellation_holds_when_the_transfer_advances_meanwhile(fabric):
    async def write(command, suffix=""):
        fabric.settle()
        backend.state = (applied := fabric.apply(command)).state
        return applied.result

    fabric.holds = _final
    fabric.apply(start_for(fabric.state, TransferVolumeRequest(NAMESPACE, "data", MOVE), now_ms=fabric.now_ms))
    backend = SimpleNamespace(state=fabric.state, store=AsyncMock(), write=write, remembers=lambda suffix="": False)
    request = CancelVolumeTransferRequest(namespace=NAMESPACE, name="data")
    await Transfers(backend).CancelVolumeTransfer(request, None)
    assert (fabric.transfer("data").phase, fabric.transfer("data").message) == ("Failed", "it was cancelled")
    with pytest.raises(CloudlessError, match="no transfer that can be cancelled"):
        await Transfers(backend).CancelVolumeTransfer(request, None)
