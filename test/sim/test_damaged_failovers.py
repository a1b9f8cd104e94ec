"""A failover from a copy with known damage takes the good version where there is one, and otherwise names the files."""

import os
import shutil

import pytest

from cloudless.api.v1 import volume_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.volumes.snapshots.copies import mending
from cloudless.coordinator.volumes.snapshots.copies.transfer_api import TransferVolumeRequest, start_for, warnings_for
from cloudless.coordinator.volumes.snapshots.scrubs import BeginVolumeScrub
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_damage import ScrubAction
from cloudless.ctl.commands.volume.partial import refuse_carried, refuse_partial
from cloudless.errors import Corrupt
from cloudless.resources.volume.transfer import TransferKind, TransferPhase
from cloudless.testing.changes.disks import sequence
from cloudless.testing.changes.disks.model import DAY_MS, NAME
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.storage.disk_faults import rot
from cloudless.testing.storage.snapshot_volumes import described

FAULTS = {
    "a missing file": lambda album: (album / "photo").unlink(),
    "a missing directory": shutil.rmtree,
    "a shortened file": lambda album: os.truncate(album / "photo", 5),
    "a flipped bit": lambda album: rot(album / "photo"),
}


@pytest.fixture
def model(tmp_path):
    """The standby has everything. The snapshots lack `newest`."""
    with sequence.prepared(tmp_path) as made:
        (album := made.fabric.data(NAME) / "album").mkdir()
        (album / "photo").write_bytes(os.urandom(20_000))
        (album / "link").symlink_to("photo")
        made.fabric.advance(DAY_MS)
        made.fabric.snapshot(NAME, "intact")
        (album.parent / "newest").write_text("after the snapshot")
        made.fabric.ask(TransferKind.MOVE, NAME, to_node="b")
        made.fabric.advance(60_000)
        yield made


def lose_node(model):
    """Returns the warnings of a failover."""
    model.fabric.set_state(model.volume.status.node_id, NodeState.LOST)
    asked = TransferVolumeRequest(NAMESPACE, NAME, TransferKind.FAILOVER, skip_lease=True)
    return " ".join(warnings_for(model.fabric.state, start_for(model.fabric.state, asked, now_ms=model.fabric.now_ms)))


def shown(model):
    return to_proto(model.volume, volume_pb2.PersistentVolume)


def contents(data):
    return {path: entry for path, entry in described(data).items() if not (data / os.fsdecode(path)).is_dir()}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_failover_mends_its_standby_from_a_snapshot_before_the_switch(model, fault):
    fabric, standby = model.fabric, model.standby.metadata.name
    expected = contents(fabric.data(NAME))
    FAULTS[fault](fabric.data(standby) / "album")
    lose_node(model)
    fabric.do(BeginVolumeScrub(NAMESPACE, standby, ScrubAction.SCRUB, urgent=True))
    fabric.settle()
    assert "/album" in lose_node(model)
    fabric.ask(TransferKind.FAILOVER, NAME, now=True)
    assert contents(fabric.data(NAME)) == expected
    assert model.volume.status.damage is None
    refuse_partial([shown(model)])


def test_a_failover_names_the_file_that_no_snapshot_has(model):
    fabric = model.fabric
    for name in ("newest", "album/photo"):
        (fabric.data(model.standby.metadata.name) / name).unlink()
    lose_node(model)
    fabric.ask(TransferKind.FAILOVER, NAME, now=True)
    assert (fabric.data(NAME) / "album/photo").exists()
    with pytest.raises(Corrupt, match=r"1 file is missing or altered: /newest"):
        refuse_partial([shown(model)])

    (fabric.data(NAME) / "newest").write_text("put back by the user")
    fabric.do(BeginVolumeScrub(NAMESPACE, NAME, ScrubAction.REPAIR, urgent=True))
    fabric.settle()
    assert (model.volume.status.damage, (fabric.data(NAME) / "newest").read_text()) == (None, "put back by the user")


def test_a_failover_does_not_wait_for_ever_for_a_snapshot_and_a_repair_then_works(model):
    fabric = model.fabric
    expected = contents(fabric.data(NAME))
    (fabric.data(model.standby.metadata.name) / "album/photo").unlink()
    lose_node(model)
    fabric.holds = lambda task: task.scrub
    fabric.ask(TransferKind.FAILOVER, NAME, now=True)
    assert fabric.transfer(NAME).phase is TransferPhase.SENDING
    fabric.advance(mending.WAIT_MS + 1_000)
    with pytest.raises(Corrupt, match="/album/photo") as raised:
        refuse_partial([shown(model)])
    assert "volume repair" in raised.value.remedy

    fabric.holds = lambda task: False
    fabric.do(BeginVolumeScrub(NAMESPACE, NAME, ScrubAction.REPAIR, urgent=True))
    fabric.settle()
    assert (model.volume.status.damage, contents(fabric.data(NAME))) == (None, expected)


def test_a_failover_to_a_standby_that_got_the_damage_names_the_file(model):
    fabric, spec = model.fabric, model.volume.spec
    fabric.declare(NAME, replace(spec, standby=None))
    rot(fabric.data(NAME) / "album/photo")
    fabric.declare(NAME, spec)
    assert "/album/photo" in lose_node(model)
    before = shown(model)
    before.status.transfer.direct, before.status.transfer.snapshot = True, ""
    before.status.standby.copy = model.standby.metadata.name
    with pytest.raises(Corrupt, match="/album/photo") as raised:
        refuse_carried([before])
    assert model.volume.status.damage.snapshots[-1] in raised.value.remedy
