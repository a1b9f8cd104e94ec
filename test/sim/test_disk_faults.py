"""The model test of disk faults (`cloudless.testing.changes.disks`), and the cases that it must not leave to chance."""

import os
from collections import Counter

import pytest

from cloudless.backups.repository import catalog
from cloudless.backups.repository.repository import Reference
from cloudless.coordinator.apps.restore_points import lineage
from cloudless.coordinator.core.commands import RemoveNode
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.volumes.core.table import DeleteVolume
from cloudless.coordinator.volumes.snapshots.scrubs import BeginVolumeScrub
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_damage import ScrubAction
from cloudless.resources.app.model import App
from cloudless.resources.app.restore_point import RestorePoint
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.resources.volume.transfer import TransferKind, TransferPhase
from cloudless.testing.changes.disks import commands, faults, offsite, sequence
from cloudless.testing.changes.disks.model import DAY_MS, NAME
from cloudless.testing.changes.sequence import SequenceFailed
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.sim_raft import mutants
from cloudless.testing.storage.disk_faults import rot

pytestmark = pytest.mark.timeout(1800)

# Each takes out a part of the protection: a function, a text in it, and its replacement.
MUTANTS = {
    "a move trusts its copy": ("agent.snapshots.integrity.scrub:Scrub.verify", "checksums = self.checksums", "return"),
    "a round copies damage": ("agent.snapshots.sync.sender:Sender._send_file", "if finding is not None:", "if False:"),
    "a chown hides a flipped bit": ("agent.snapshots.integrity.inspection:_is_flipped", "return True", "return False"),
    "a point gets later data": ("backups.repository.points:data_of", "[] if is_exact else later", "later"),
    "a time gets later data": (
        "backups.repository.points:as_of",
        "in earlier if each.reference not in unfinished",
        "in found",
    ),
    "a volume returns with the size of its files": (
        "backups.repository.points:real_size",
        "return max(",
        "return min(",
    ),
    "a missing pack goes unnoticed": ("backups.repository.read_back:Reading._read", 'min(missing, default="")', '""'),
}
FIRST_SEEDS = (1, 13, 32)  # each finds some of them


@pytest.fixture
def model(tmp_path):
    with sequence.prepared(tmp_path) as made:
        yield made


def damage(model, copy=NAME):
    name = min(model.files)
    rot(model.fabric.data(copy) / name)
    return name


def test_no_sequence_destroys_the_last_good_copy(tmp_path):
    counts = sequence.run(tmp_path, 3, steps=20)
    assert (counts["failovers"] > 0, counts["restores by time"] > 0) == (True, True)


def test_a_restore_by_name_passes_over_a_later_snapshot_that_is_known_to_be_lost(model):
    fabric = model.fabric
    offsite.change_target(model)
    commands.snapshot(model)
    commands.write(model)
    commands.snapshot(model)
    newest = fabric.snapshots()[model.snapshots()[-1]].status
    stored = fabric.opened(newest.repository)[0].stored
    for name in [name for name in stored if name.startswith(f"packs/{newest.id:019}")]:
        del stored[name]
    fabric.set_state("a", NodeState.LOST)  # so that no new one replaces it
    offsite.restore_elsewhere(model)
    assert model.counts["restores on a fresh fabric"]


def test_the_point_after_a_failover_to_the_standby_has_the_newest_snapshot(model):
    fabric = model.fabric
    fabric.ask(TransferKind.RESTORE, NAME, snapshot=model.snapshots()[0])
    fabric.advance(DAY_MS + 1000)
    newest = fabric.snapshot(NAME, "newest")
    fabric.advance(1000)
    fabric.declare(NAME, replace(model.volume.spec, snapshots=None))
    fabric.set_state(model.volume.status.node_id, NodeState.LOST)
    fabric.ask(TransferKind.FAILOVER, NAME, now=True)
    assert fabric.transfer(NAME).direct
    assert lineage.off_site_snapshots(fabric.state, fabric.state.table(App)[NAMESPACE, model.app]) == {NAME: newest}


def test_a_restore_by_time_passes_over_a_point_that_has_lost_its_file_list(tmp_path):
    assert sequence.run(tmp_path, 117, steps=18)["restores by time"]


@pytest.mark.soak
def test_no_sequence_of_many_destroys_the_last_good_copy(tmp_path_factory):
    counts = sum((sequence.run(tmp_path_factory.mktemp("disks"), seed) for seed in range(100)), Counter())
    wanted = (*faults.FAULTS, *(each.__name__ for each in commands.COMMANDS | offsite.COMMANDS))
    wanted += ("files repaired", "moves done", "restores by time")
    assert [each for each in wanted if not counts[each]] == []


@pytest.mark.soak
@pytest.mark.parametrize("name", MUTANTS)
def test_a_random_sequence_finds_a_missing_protection(name, tmp_path_factory):
    function, old, new = MUTANTS[name]
    with (
        mutants.applied(mutants.Mutant(name, function, ((old, new),))),
        pytest.raises(SequenceFailed, match=r"Data|Truth"),
    ):
        any(not sequence.run(tmp_path_factory.mktemp("disks"), seed) for seed in (*FIRST_SEEDS, *range(100)))


def test_the_weekly_scrub_finds_damage_and_retention_keeps_the_good_version_until_a_repair(model):
    fabric, name = model.fabric, damage(model)
    fabric.advance(7 * DAY_MS)
    assert model.reported() == {name}
    assert fabric.told("volume.damaged") == [f"on a, /{name} is damaged; run `cloudlessctl volume repair data`"]
    kept, good = model.volume.status.damage.snapshots, model.files[name]
    with (fabric.data(NAME) / name).open("r+b") as file:  # from now on, snapshots store it as it is
        file.seek(8192 + len(good))
        file.write(b"more")
    fabric.advance(3 * DAY_MS)
    assert [each for each in model.snapshots() if fabric.files_in(each)[name] == good] == list(kept)

    fabric.do(BeginVolumeScrub(NAMESPACE, NAME, ScrubAction.ACCEPT, urgent=True))
    assert (model.volume.status.damage, len(model.snapshots())) == (None, 2)


def test_the_standby_with_the_good_version_stays_and_is_the_only_target_of_a_move(model):
    fabric, name, standby = model.fabric, damage(model), model.standby.metadata.name
    fabric.declare(NAME, replace(model.volume.spec, standby=StandbyPolicy("c", DAY_MS)))
    assert (model.reported(), fabric.volume_names()) == ({name}, [NAME, standby])
    assert "stays on b until the volume is repaired" in model.volume.status.standby.message
    assert "good versions" in fabric.apply(DeleteVolume(NAMESPACE, standby)).result.message
    assert not fabric.apply(RemoveNode("b", force=True)).result.accepted

    fabric.ask(TransferKind.MOVE, NAME, to_node="c")
    assert "volume repair" in fabric.transfer(NAME).message
    fabric.ask(TransferKind.MOVE, NAME, to_node="b")
    assert (model.volume.status.node_id, model.damaged(), model.reported()) == ("b", set(), set())


def test_a_move_mends_a_damaged_standby_first(model):
    damage(model, model.standby.metadata.name)
    model.fabric.ask(TransferKind.MOVE, NAME, to_node="b")
    assert (model.fabric.transfer(NAME).phase, model.damaged()) == (TransferPhase.DONE, set())
    assert len(model.fabric.told("volume.standby_damaged")) == 1


def test_a_failover_to_a_standby_that_got_the_damage_keeps_the_good_snapshot(model):
    fabric, spec = model.fabric, model.volume.spec
    fabric.declare(NAME, replace(spec, standby=None))
    name = damage(model)
    fabric.declare(NAME, spec)
    fabric.set_state("a", NodeState.LOST)
    fabric.ask(TransferKind.FAILOVER, NAME, now=True)
    fabric.advance(4 * DAY_MS)
    assert f"which it has left, /{name} is damaged" in fabric.told("volume.damaged")[-1]
    assert model.damaged() == {name}
    assert set(model.good_copies()[name]) & set(model.snapshots())


def test_that_failover_also_keeps_the_older_snapshots_because_the_newest_may_be_lost(model):
    fabric, spec = model.fabric, model.volume.spec
    fabric.advance(DAY_MS)
    newest = fabric.snapshots()[model.snapshots()[-1]].status
    del fabric.buckets[newest.repository].stored[Reference(newest.id, newest.root).object_name]
    fabric.declare(NAME, replace(spec, standby=None))
    name = damage(model)
    fabric.declare(NAME, spec)
    fabric.set_state("a", NodeState.LOST)
    fabric.ask(TransferKind.FAILOVER, NAME, now=True)
    fabric.advance(4 * DAY_MS)
    assert model.good_copies()[name]


def test_a_volume_with_unsent_changes_leaves_a_full_disk(model, monkeypatch):
    monkeypatch.setattr("cloudless.agent.snapshots.staging.MEMORY_BYTES_MAX", 1)  # as if the changes were large
    commands.write(model)
    faults.FAULTS["full disk in the volume"](model)
    model.fabric.log_task = (tasks := []).append
    model.fabric.drain("a")
    assert tasks[0].startswith("send on a: NodeDiskFull")
    assert (model.volume.status.node_id, model.damaged()) == ("b", set())


def test_neither_a_drain_nor_a_repair_undoes_what_may_be_an_edit(model):
    fabric, path = model.fabric, model.fabric.data(NAME) / min(model.files)
    before, edited = path.stat(), bytes([path.read_bytes()[0] ^ 1]) + path.read_bytes()[1:]
    path.write_bytes(edited)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    running = set(fabric.state.replicas)
    fabric.drain("a")
    fabric.advance(600_000)
    assert "may have been edited" in fabric.transfer(NAME).message
    assert {each.id for each in fabric.state.replicas.values() if not each.stopping} == running
    assert (
        "would undo" in fabric.apply(BeginVolumeScrub(NAMESPACE, NAME, ScrubAction.REPAIR, urgent=True)).result.message
    )

    fabric.do(BeginVolumeScrub(NAMESPACE, NAME, ScrubAction.ACCEPT, urgent=True))
    fabric.advance(3_600_000)
    assert (model.volume.status.node_id != "a", fabric.files_of(NAME)[path.name]) == (True, edited)


def test_the_copies_of_points_expire_with_them_and_the_first_of_each_revision_stays(model):
    fabric = model.fabric
    offsite.change_target(model)
    fabric.declare(NAME, replace(model.volume.spec, snapshots=None, standby=None))  # hourly, from now on
    for hour in range(30):
        fabric.advance(DAY_MS // 24)
        if hour == 10:
            offsite.deploy(model)
    offsite.read_back_all(model)
    kept = sorted(fabric.state.table(RestorePoint).values(), key=lambda point: point.created_at_ms)
    to = protection_of(fabric.state).offsite.destination
    found = catalog.find(fabric.targets[to.prefix], fabric.passwords[to.secret])
    held = {point.copy.root for point in kept}
    others = [each for each in found if each.about.kind == "app" and each.reference.root not in held]
    assert {point.volumes[0].snapshot for point in kept} == set(model.snapshots())
    assert [each.about.name for each in others] == ["shop.revision-1", "shop.revision-2"]

    fabric.objects(to.prefix, kept[-2].copy.repository).delete(
        Reference(kept[-2].copy.id, kept[-2].copy.root).object_name
    )
    offsite.read_back_all(model)
    assert fabric.state.table(RestorePoint)[NAMESPACE, kept[-2].metadata.name].copy is None
