"""The golden log of buckets."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.resources.bucket.state import DeleteBucket, PutBucket
from cloudless.core.spec import Metadata
from cloudless.resources.bucket.model import BucketSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, todo = "user/alice", Metadata("todo", "team")
    yield alice, PutBucket(todo, BucketSpec(), 0)
    yield alice, PutBucket(todo, BucketSpec(), 0)  # rejected: it exists
    yield alice, DeleteBucket("team", "todo")
