"""A restore names the settings of a bucket that it does not bring back."""

import itertools
from collections import Counter
from unittest import mock

import pytest

from cloudless.api.v1.bucket_pb2 import Bucket, BucketSpec
from cloudless.backups.repository.manifest import Piece
from cloudless.backups.repository.object_list import Listed, Version
from cloudless.ctl.commands.backup import bucket_restore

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
