"""Deletes the snapshots of a bucket that its policy no longer keeps. The destination has the only list of them.

It runs after the coordinators have recorded the newest snapshot. Every later one builds on that, so `prune` is safe.
"""

from collections.abc import Mapping

from cloudless.backups.repository.about import About
from cloudless.backups.repository.prune import prune
from cloudless.backups.repository.repository import Reference, Repository
from cloudless.errors import Corrupt


def kept(snapshots: Mapping[Reference, About | None], *, keep: int, expire_before_ms: int) -> list[Reference]:
    """Returns the snapshots to keep. The newest complete snapshot always stays. Those that lack objects never displace
    a complete one, and go when one follows. One whose root is damaged (None) stays until `keep` complete ones follow,
    in case the fault passes."""
    complete, lacking, damaged = list[Reference](), list[Reference](), list[Reference]()
    for snapshot, about in sorted(snapshots.items(), key=lambda item: item[0], reverse=True):
        if about is None:
            damaged += [snapshot] if len(complete) < keep else []
        elif about.partial:
            continue
        elif about.unreadable:
            lacking += [] if complete else [snapshot]
        elif not complete or about.taken_at_ms >= expire_before_ms:
            complete.append(snapshot)
    return sorted(complete[:keep] + lacking[:keep] + damaged)


def apply(repository: Repository, newest: Reference, *, keep: int, expire_before_ms: int) -> int:
    """Deletes the snapshots that the policy drops, and returns the number of kept ones. While one of those is damaged,
    it raises Corrupt and deletes nothing."""
    snapshots: dict[Reference, About | None] = {}
    for snapshot in repository.references():
        if snapshot.id < newest.id:
            try:
                snapshots[snapshot] = repository.root(snapshot).about
            except Corrupt:
                snapshots[snapshot] = None
    snapshots[newest] = repository.root(newest).about
    remaining = kept(snapshots, keep=keep, expire_before_ms=expire_before_ms)
    prune(repository, horizon=newest.id, keep=remaining)
    return len(remaining)
