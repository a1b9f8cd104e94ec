"""A restore names the settings of a bucket that it does not bring back."""

import pytest

from cloudless.api.v1.bucket_pb2 import Bucket, BucketSpec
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
