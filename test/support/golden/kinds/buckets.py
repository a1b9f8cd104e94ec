"""The golden log of buckets."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.access.secrets.master_keys import BeginRotation, FinishRotation, ResealedKey, ResealSecrets
from cloudless.coordinator.core.commands import Command, PutUser
from cloudless.coordinator.storage.buckets.keys import RemoveBucketKey
from cloudless.coordinator.storage.buckets.state import ConfigureBucket, DeleteBucket
from cloudless.resources.bucket.model import BucketSpec
from cloudless.testing.buckets import OWNER, add_key, put_bucket


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    admin = "user/admin"
    yield admin, put_bucket("photos", namespace="team")
    yield admin, put_bucket("photos")  # rejected: another namespace has the name
    yield admin, ConfigureBucket("team", "photos", 1, "versioning", BucketSpec(versioning="enabled"))
    yield admin, put_bucket("photos", namespace="team")  # rejected: versioning cannot be switched off
    yield admin, PutUser(OWNER)
    yield admin, add_key("CLKONE", namespace="team", bucket="photos", read_only=True)
    yield admin, add_key("CLKTWO", namespace="team")
    yield admin, RemoveBucketKey("team", "CLKTWO")
    yield admin, BeginRotation()
    yield admin, ResealSecrets(1, keys=(ResealedKey("bucket/photos", b"sealed bucke", b"resealed"),))
    yield admin, FinishRotation(1)  # rejected: the access key is left
    yield admin, DeleteBucket("team", "photos")
    yield admin, FinishRotation(1)
