"""Which node reads a snapshot for a user who browses it, and for how long it may."""

from unittest import mock

import pytest

from cloudless.api.v1 import session_pb2
from cloudless.coordinator.core.commands import DeleteWorkload, ReportNode
from cloudless.coordinator.volumes.core.tasks import BUCKET_PREFIX, bucket_grants
from cloudless.coordinator.volumes.snapshots.files_api import data_of, reader_of
from cloudless.coordinator.volumes.snapshots.leases import LEASE_MS, LeaseVolumeRepository
from cloudless.core.model import Feature, NodeState
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import FILES_FEATURE
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.testing.fakes.snapshot_fabric import snapshotter


def test_another_node_reads_only_if_the_users_of_the_volume_may_run_there(fabric):
    snapshot, info = fabric.snapshot("data", "first"), snapshotter()
    with pytest.raises(FailedPrecondition, match="run an earlier release"):
        reader_of(fabric.state, snapshot)
    for node in "ab":
        fabric.do(
            ReportNode(
                node, NodeState.READY, "", replace(info, features=(*info.features, Feature(FILES_FEATURE, True)))
            )
        )
    assert reader_of(fabric.state, snapshot) == "a"
    fabric.set_state("a", NodeState.LOST)
    assert reader_of(fabric.state, snapshot) == "b"
    fabric.do(DeleteWorkload("default", "db"))
    fabric.advance(600_000)
    with pytest.raises(FailedPrecondition, match="no node can read snapshot first"):
        reader_of(fabric.state, snapshot)


def test_a_lease_lets_a_node_only_read_and_it_ends(fabric):
    repository = fabric.snapshot("data", "first").status.repository
    fabric.do(LeaseVolumeRepository("default", repository, "b"))
    fabric.advance(LEASE_MS - 1)
    assert bucket_grants(fabric.state, "b") == {BUCKET_PREFIX + repository: False}
    fabric.advance(1)
    assert not bucket_grants(fabric.state, "b")


async def test_a_slow_reader_gets_the_frames_of_a_node_that_has_ended():
    channel = mock.AsyncMock()
    channel.receive.side_effect = [
        *[session_pb2.ChannelRequest(data=bytes(2**20))] * 3,
        session_pb2.ChannelRequest(end={}),
    ]
    channel.send.side_effect = Unavailable("the channel is closed")
    assert [len(data) async for data in data_of(channel)] == [2**20] * 3
    channel.send.assert_awaited()
