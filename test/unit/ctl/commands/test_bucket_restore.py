"""A restore names the settings of a bucket that it does not bring back."""

import itertools
from collections import Counter
from datetime import UTC, datetime
from unittest import mock

import pytest

from cloudless.api.v1.bucket_pb2 import Bucket, BucketSpec
from cloudless.api.v1.offsite_pb2 import GetOffsiteStatusResponse
from cloudless.api.v1.volume_pb2 import PersistentVolume
from cloudless.backups.repository.manifest import Piece
from cloudless.backups.repository.object_list import Listed, Version
from cloudless.ctl.commands.backup import bucket_restore, fabric_restore
from cloudless.errors import FailedPrecondition, NotFound, Unavailable
from cloudless.resources.snapshotschedule.model import EXEMPT

CORS = [{"origins": ["https://example.org"], "methods": ["GET"]}]


def omissions(saved, **bucket):
    return "\n".join(bucket_restore.omissions(saved, Bucket(metadata={"name": "b", "namespace": "shop"}, **bucket)))


def test_a_private_bucket_with_its_saved_settings_lacks_nothing():
    saved = BucketSpec(cors=CORS, quota_bytes=2**30)
    assert not omissions(saved, spec=saved)


@pytest.mark.parametrize("access", ["policy", "read"])
def test_policies_and_acls_are_named(access):
    saved = BucketSpec(public_access=access)
    assert "put-bucket-policy --bucket b" in omissions(saved, spec=saved)


def test_an_existing_bucket_gets_the_saved_values_to_copy():
    text = omissions(BucketSpec(cors=CORS, public_access="site", quota_bytes=2**30), spec={"quota_bytes": 2**30})
    assert "cloudlessctl edit bucket b -n shop" in text
    assert 'publicAccess: "site"' in text
    assert "https://example.org" in text
    assert "quota" not in text


def test_a_damaged_object_is_left_out_and_all_others_are_restored(monkeypatch):
    monkeypatch.setattr(bucket_restore, "PART_BYTES", 2)
    contents = {"a": [b"a"], "large": [b"12", b"34", None, b"78"], "small": [None, b"s"], "z": [b"z"]}
    histories = [
        [Listed(Version(key, data_id="1", size=8 if key == "large" else len(pieces)), [Piece(0, 1, "")] * len(pieces))]
        for key, pieces in contents.items()
    ]
    client = mock.MagicMock()
    uploads = bucket_restore._Uploads(client, "b", itertools.chain(*contents.values()), Counter())
    uploads.run(mock.MagicMock(), histories)
    assert {each.kwargs["Key"]: each.kwargs["Body"] for each in client.put_object.mock_calls} == {"a": b"a", "z": b"z"}
    assert [each.key for each in uploads.damaged] == ["large", "small"]
    assert (client.abort_multipart_upload.call_count, client.complete_multipart_upload.call_count) == (1, 0)


def test_a_fabric_restore_drops_only_the_unreadable_versions_of_an_exempt_bucket(monkeypatch):
    def get_object(**named):
        if named["VersionId"] == "large":
            raise Unavailable("no node has the chunk")
        return {"Body": mock.Mock()}

    app, buckets, s3 = mock.Mock(), mock.Mock(), mock.MagicMock()
    client = s3.connected.return_value.__enter__.return_value
    client.get_object, client.delete_objects.return_value = get_object, {}
    s3.translated.return_value.__exit__.return_value = False
    common = {"Size": 1, "LastModified": datetime(2026, 1, 1, tzinfo=UTC)}
    versions = [
        {"Key": key, "VersionId": size} | common for key, size in (("a", "small"), ("a", "large"), ("b", "small"))
    ]
    s3.pages.return_value = [{"Versions": versions}]
    monkeypatch.setattr(bucket_restore, "s3_client", s3)
    monkeypatch.setattr(fabric_restore, "BUCKETS", buckets)
    bucket = Bucket(metadata={"name": "cache", "labels": {bucket_restore.RESTORING: "fabric"}}, status={"objects": 2})
    restore = fabric_restore.FabricRestore(app, mock.Mock())
    with pytest.raises(NotFound, match="no snapshot"):
        restore._restore_bucket(bucket, [])
    bucket.metadata.labels[EXEMPT] = "true"
    client.head_object.side_effect = Unavailable("the gateway has gone")
    with pytest.raises(Unavailable, match="has gone"):
        restore._restore_bucket(bucket, [])
    client.head_object.side_effect = None
    restore._restore_bucket(bucket, [])
    doomed = {"Objects": [{"Key": "a", "VersionId": "large"}], "Quiet": True}
    client.delete_objects.assert_called_once_with(Bucket="cache", Delete=doomed)
    app.note.assert_called_once_with("warning: bucket cache is exempt from snapshots, so it has lost 1 object: 'a'")
    assert dict(buckets.put_metadata.call_args.args[2].labels) == {EXEMPT: "true"}


def test_a_repeated_fabric_restore_does_not_call_a_lost_volume_restored(monkeypatch):
    app, volumes = mock.Mock(), mock.Mock()
    lost = PersistentVolume(metadata={"name": "db", "namespace": "shop"}, status={"phase": "VOLUME_PHASE_LOST"})
    monkeypatch.setattr(fabric_restore, "status", lambda _: GetOffsiteStatusResponse(target={}))
    monkeypatch.setattr(fabric_restore, "VOLUMES", volumes)
    volumes.items.return_value = ([lost], 0)
    with pytest.raises(FailedPrecondition, match="volume shop/db is still lost"):
        fabric_restore.FabricRestore(app, mock.Mock()).run()
    volumes.items.return_value = ([], 0)
    fabric_restore.FabricRestore(app, mock.Mock()).run()
    app.note.assert_called_once_with("note: the fabric's data is restored already")
