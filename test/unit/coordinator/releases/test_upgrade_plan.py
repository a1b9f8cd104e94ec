"""The planner of upgrades, on a state that every decision is applied to."""

import pytest

from cloudless.coordinator.core.commands import AnnounceCoordinator, RemoveNode, ReportNode, UpdateNode
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.releases.core import catalog, plan, starting, turns
from cloudless.coordinator.releases.core.catalog import Release, ReleaseFile
from cloudless.coordinator.releases.core.draft import Draft
from cloudless.coordinator.releases.core.machines import Facts
from cloudless.coordinator.releases.core.turns import Delivery
from cloudless.coordinator.releases.core.upgrade import CoordinatorRelease, ReportCoordinatorRelease, upgrade_of
from cloudless.coordinator.releases.core.upgrade import UpgradePhase as Phase
from cloudless.coordinator.releases.stored.state import PutRelease
from cloudless.coordinator.workloads.core.reconcile.offline_grace import UPGRADE_MS, grace_ms
from cloudless.core.model import DeviceClass, NodeState, ReleaseStatus, UpgradeResult
from cloudless.core.replacing import replace
from cloudless.core.spec import Disruption, Metadata
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.fakes.fabric_model import Fabric, device

OLD = ReleaseStatus("1.0.0", 1, "amd64", "key")
NEW = replace(OLD, version="2.0.0", serial=2)
BUNDLES = tuple(ReleaseFile(f"cloudless-2.0.0-linux-{each}.tar.gz") for each in ("amd64", "arm64"))
RELEASE = Release(Metadata("2.0.0-2", ""), version="2.0.0", serial=2, keys=("key",), files=BUNDLES, build="2.0.0+ab")


class Fleet(Fabric):
    """Coordinators are named c1, c2 and so on, and nodes n0, n1 and so on."""

    def __init__(self, nodes=4, members=(NEW,)):
        super().__init__()
        self.leader, self.healthy = "c1", set()
        self.deliver = lambda turn: Delivery()
        self.apply(PutRelease(RELEASE))
        for number, status in enumerate(members, 1):
            self.apply(AnnounceCoordinator(f"c{number}", "1.0.0", SCHEMA))
            self.healthy.add(f"c{number}")
            self.report(f"c{number}", status)
        for number in range(nodes):
            self.join(f"n{number}", info=replace(device(), release=OLD))
        self.now_ms += 3_600_000

    @property
    def upgrade(self):
        return upgrade_of(self.state)

    def facts(self):
        return Facts(self.state, self.index, self.now_ms, self.leader, frozenset(self.healthy))

    def write(self, draft):
        if (command := draft.command()) is not None:
            assert self.apply(command).result.accepted
        return command

    def start(self, release=RELEASE, skip=()):
        self.write(starting.start(self.facts(), release, skip))
        if self.upgrade.phase is Phase.BACKING_UP:
            draft = Draft(self.facts(), self.upgrade)
            draft.change(phase=Phase.RUNNING)
            self.write(draft)
        return self.step()

    def step(self, after_ms=0):
        """Plans until nothing changes, and returns the machines that install."""
        self.now_ms += after_ms
        for _ in range(50):
            self.draft = Draft(self.facts(), self.upgrade)
            plan.advance(self.draft, {each: self.deliver(each) for each in self.upgrade.turns}, leading_ms=10**6)
            if self.write(self.draft) is None:
                return [each.machine.partition("/")[2] for each in self.upgrade.turns if each.installing]
        raise AssertionError("the planner does not come to rest")

    def report(self, name, status, **fields):
        if name.startswith("c"):
            self.apply(ReportCoordinatorRelease(CoordinatorRelease(Metadata(name, ""), 0, status, (RELEASE.id,))))
        else:
            self.apply(ReportNode(name, device=replace(self.state.nodes[name].device, release=status, **fields)))

    def finish(self, name, outcome="Installed", *, retryable=False, arch="amd64"):
        (turn,) = (each for each in self.upgrade.turns if each.machine.endswith(f"/{name}"))
        result = UpgradeResult(turn.request_id, "2.0.0", outcome, "Cause", "the cause", retryable)
        self.report(name, replace(NEW if outcome == "Installed" else OLD, result=result, arch=arch))
        return self.step()

    def connect(self, name, online=True):
        self.apply(ReportNode(name, NodeState.READY if online else NodeState.UNREACHABLE, "test"))

    def standing(self, name):
        found = self.draft.standing(self.draft.machines[f"node/{name}"])
        return f"{found.stage} {found.reason}".strip()


def test_coordinators_go_one_at_a_time_with_the_leader_last_and_only_while_all_are_healthy():
    fleet = Fleet(members=(OLD, OLD, OLD))
    assert fleet.start() == ["c2"]
    fleet.healthy.remove("c2")
    assert fleet.finish("c2") == []
    assert "coordinator/c2 to be healthy" in fleet.draft.waiting_for
    fleet.healthy.add("c2")
    assert fleet.step() == ["c3"]
    assert (fleet.finish("c3"), fleet.draft.transfer_leadership) == ([], True)
    fleet.leader = "c2"
    assert fleet.step() == ["c1"]
    assert fleet.finish("c1") == ["n0"]


def test_one_node_goes_first_then_batches_and_then_new_devices_get_the_release():
    fleet = Fleet(nodes=12)
    assert (fleet.start(), catalog.current(fleet.state)) == (["n0"], None)
    busy = fleet.finish("n0")
    assert (len(busy), catalog.current(fleet.state).id) == (3, RELEASE.id)
    while busy:
        assert fleet.upgrade.phase is Phase.RUNNING
        busy = fleet.finish(busy[0])
    assert fleet.upgrade.phase is Phase.COMPLETE
    fleet.join("n99", info=replace(device(), release=OLD))
    assert fleet.step() == ["n99"]


@pytest.mark.parametrize("label", [INGRESS_LABEL, GATEWAY_LABEL])
def test_at_most_half_of_the_nodes_with_a_role_restart_together(label):
    fleet = Fleet(nodes=12)
    for name in ("n0", "n1", "n2"):
        fleet.apply(UpdateNode(name, set_labels={label: "true"}))
    busy = fleet.start()
    while busy:
        assert len({"n0", "n1", "n2"} & set(busy)) <= 1
        busy = fleet.finish(busy[0])
    assert fleet.upgrade.phase is Phase.COMPLETE


def test_each_architecture_is_tried_on_one_node():
    fleet = Fleet(nodes=12)
    for number in range(1, 12):
        fleet.report(f"n{number}", replace(OLD, arch="arm64"))
    assert (fleet.start(), fleet.finish("n0"), len(fleet.finish("n1", arch="arm64"))) == (["n0"], ["n1"], 3)


@pytest.mark.parametrize(
    ("status", "fields", "standing"),
    [
        (None, {}, "Excluded NoUpdater"),
        (replace(OLD, unable_reason="OwnerForbids"), {}, "Excluded OwnerForbids"),
        (replace(OLD, root_id="other"), {}, "Excluded ReleaseForeignKey"),
        (replace(OLD, arch="riscv64"), {}, "Excluded ReleaseWrongArchitecture"),
        (replace(OLD, version="3.0.0"), {}, "Done Newer"),
        (ReleaseStatus(unable_reason="NoUpdater"), {"agent_version": RELEASE.build}, "Done"),
        (OLD, {"power_source": "battery"}, "Waiting OnBattery"),
        (OLD, {"metered": True}, "Waiting Metered"),
    ],
)
def test_a_node_that_cannot_be_upgraded_is_named_does_not_block_and_follows(status, fields, standing):
    fleet = Fleet(nodes=2)
    fleet.report("n0", status, **fields)
    assert (fleet.start(), fleet.finish("n1")) == (["n1"], [])
    assert (fleet.upgrade.phase, fleet.standing("n0")) == (Phase.COMPLETE, standing)
    fleet.report("n0", OLD, power_source="mains", metered=False)
    assert fleet.step() == ["n0"]


def test_a_rollback_stops_the_upgrade_until_a_user_retries():
    fleet = Fleet()
    fleet.start()
    assert (fleet.finish("n0", "RolledBack"), fleet.step(10**8)) == ([], [])
    assert (fleet.upgrade.stop.message, fleet.standing("n0")) == ("node/n0 rolled back: the cause", "Failed Cause")
    assert fleet.start() == ["n0"]
    fleet.finish("n0", "RolledBack")
    assert (fleet.start(skip=["n0"]), fleet.standing("n0")) == (["n1"], "Excluded Skipped")


def test_an_interrupted_first_node_is_retried_alone_and_three_times():
    fleet = Fleet()
    busy = fleet.start()
    for _ in range(turns.ATTEMPTS):
        assert (busy, fleet.finish("n0", "RolledBack", retryable=True)) == (["n0"], [])
        busy = fleet.step(120_000)
    assert (busy, fleet.upgrade.phase) == ([], Phase.STOPPED)


def test_a_node_that_cannot_receive_the_bundle_is_retried_with_backoff_and_does_not_block():
    fleet = Fleet(nodes=2)
    fleet.deliver = lambda turn: Delivery("DiskFull", "no space") if turn.machine == "node/n0" else Delivery()
    assert (fleet.start(), fleet.finish("n1"), fleet.step(15_000), fleet.step(30_000)) == (["n1"], [], [], [])
    assert (fleet.upgrade.phase, fleet.standing("n0")) == (Phase.COMPLETE, "Waiting DiskFull")
    fleet.deliver = lambda turn: Delivery()
    assert (fleet.step(59_000), fleet.step(1_000)) == ([], ["n0"])


@pytest.mark.parametrize("ending", ["recovers", "is removed", "is retried"])
def test_a_silent_node_stops_the_upgrade_but_not_permanently(ending):
    fleet = Fleet()
    fleet.start()
    fleet.connect("n0", False)
    assert (fleet.step(turns.RETURN_MS), fleet.upgrade.stop.reason) == (["n0"], turns.SILENT)
    if ending == "recovers":
        fleet.connect("n0")
        assert fleet.finish("n0") == ["n1"]
    elif ending == "is removed":
        assert fleet.apply(RemoveNode("n0")).result.accepted
        assert fleet.step() == ["n1"]
    else:
        assert fleet.start() == ["n1"]
    assert (fleet.upgrade.phase, fleet.upgrade.stop) == (Phase.RUNNING, None)


def test_a_laptop_is_not_the_first_node_and_may_sleep_in_its_turn():
    fleet = Fleet(nodes=3)
    for name in ("n0", "n1"):
        fleet.report(name, OLD, device_class=DeviceClass.LAPTOP)
    assert (fleet.start(), fleet.finish("n2")) == (["n2"], ["n0"])
    fleet.connect("n0", False)
    assert (fleet.step(turns.RETURN_MS), fleet.finish("n1"), fleet.upgrade.phase) == (["n1"], [], Phase.COMPLETE)
    fleet.connect("n0")
    assert fleet.step() == ["n0"]


def test_a_cancelled_upgrade_lets_an_installation_end_and_starts_no_other():
    fleet = Fleet()
    fleet.start()
    fleet.write(starting.cancel(fleet.facts(), actor="user/alice"))
    assert (fleet.step(), fleet.finish("n0"), fleet.upgrade.phase) == (["n0"], [], Phase.CANCELLED)


def test_a_restored_backup_does_not_repeat_the_upgrade():
    fleet = Fleet(members=(OLD,))
    fleet.write(starting.start(fleet.facts(), RELEASE))
    fleet.restore(fleet.backup())
    assert (fleet.step(), fleet.upgrade.phase) == ([], Phase.CANCELLED)


@pytest.mark.parametrize(
    ("status", "reason"),
    [
        (replace(NEW, serial=3), "ReleaseOlder"),
        (replace(OLD, root_id="other"), "ReleaseForeignKey"),
        (replace(OLD, unable_reason="NoUpdater"), "NoUpdater"),
    ],
)
def test_a_release_that_a_coordinator_cannot_install_is_refused(status, reason):
    with pytest.raises(CloudlessError) as raised:
        Fleet(members=(OLD, status)).start()
    assert raised.value.reason == reason


def test_a_signed_downgrade_is_accepted_and_a_second_release_must_wait():
    fleet = Fleet(members=(replace(OLD, version="3.0.0"),))
    downgrade = replace(RELEASE, metadata=Metadata("2.0.0-5", ""), serial=5, downgrade=True)
    fleet.apply(PutRelease(downgrade))
    fleet.start(downgrade)
    assert starting.start(fleet.facts(), downgrade).command() is None  # it attaches
    with pytest.raises(CloudlessError, match="is in progress"):
        fleet.start()


def test_a_release_that_a_downgrade_withdrew_is_refused():
    fleet = Fleet(members=(replace(OLD, serial=5),))
    fleet.apply(
        PutRelease(replace(RELEASE, metadata=Metadata("1.0.0-5", ""), version="1.0.0", serial=5, downgrade=True))
    )
    with pytest.raises(CloudlessError, match="was signed before the downgrade") as raised:
        fleet.start()
    assert raised.value.reason == "ReleaseOlder"
    assert starting.start(fleet.facts(), replace(RELEASE, serial=6)).upgrade.phase is Phase.BACKING_UP


def test_no_node_waits_for_a_cancelled_upgrade():
    fleet = Fleet(nodes=2)
    fleet.start()
    fleet.write(starting.cancel(fleet.facts(), actor="admin"))
    fleet.step()
    assert fleet.standing("n1") == "Excluded Cancelled"
    assert (fleet.finish("n0"), fleet.start()) == ([], ["n1"])


def test_the_replicas_of_a_node_that_installs_are_not_replaced_meanwhile():
    fleet = Fleet()
    fleet.report("n0", replace(OLD, installing="n7"))
    waits_ms = [grace_ms(Disruption(1_000), fleet.state.nodes[name], fleet.state.nodes) for name in ("n0", "n1")]
    assert waits_ms == [UPGRADE_MS, 1_000]
