"""The ways back to a volume's data: a repeated `backup restore`, and the copy that a failover has kept."""

import contextlib
from types import SimpleNamespace
from unittest import mock

import pytest

from cloudless.api.v1 import volume_pb2
from cloudless.ctl.commands.backup.volume_restore import VolumeRestore
from cloudless.ctl.resources.volume import protection, resource
from cloudless.errors import FailedPrecondition


def volume(phase, **status):
    return volume_pb2.PersistentVolume(
        metadata={"name": "data"}, status={"phase": f"VOLUME_PHASE_{phase}", "node_id": "n1", **status}
    )


@pytest.mark.parametrize("failure", ["", "the new endpoint is down"])
def test_a_repeated_restore_reports_the_next_attempt_and_not_the_last(monkeypatch, failure):
    app = mock.MagicMock(namespace="default", clock=SimpleNamespace(monotonic_ms=int))
    restore = VolumeRestore(app, mock.Mock(), mock.Mock(), "data", include_deleted=False)
    failed = volume("RESTORING", fill={"snapshot": restore.record, "id": 5, "failure": "the old endpoint is down"})
    ended = volume("RESTORING" if failure else "READY", fill={"id": 9, "failure": failure})
    monkeypatch.setattr(type(resource.STUB), "get", mock.Mock(side_effect=[failed, failed, ended]))
    monkeypatch.setattr("time.sleep", lambda _: None)
    for step in ("_is_filled", "_external", "_import", "_forget"):
        monkeypatch.setattr(VolumeRestore, step, mock.Mock())
    with pytest.raises(FailedPrecondition, match=failure) if failure else contextlib.nullcontext():
        restore.run(node="", size_bytes=0, confirmed=False, timeout_ms=1000)


def test_a_kept_copy_states_how_to_use_it():
    assert "cloudlessctl edit volume data" in protection.how_to_claim(volume("UNCLAIMED", kept_from="db"))
    assert not protection.how_to_claim(volume("READY"))
