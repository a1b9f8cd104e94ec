"""Pruning against snapshots that run, and by nodes whose task is out of date."""

from __future__ import annotations

import contextlib
import random
import stat

import pytest

from cloudless.backups.repository.manifest import ROOT, Entry
from cloudless.backups.repository.prune import prune
from cloudless.backups.repository.repository import Reference, Repository, SnapshotWriter
from cloudless.errors import Corrupt
from cloudless.testing.fakes.s3 import MemoryObjects
from cloudless.testing.soak import repetitions


def write(repository: Repository, snapshot_id: int, parent: Reference | None, contents: list[bytes]) -> Reference:
    with contextlib.closing(SnapshotWriter(repository, snapshot_id)) as writer:
        if parent is not None:
            writer.build_on(parent, compact=False)
        files = [
            Entry((ROOT,), b"%d" % n, stat.S_IFREG, size=len(data), pieces=writer.add([data]))
            for n, data in enumerate(contents)
        ]
        return writer.finish([Entry((), ROOT, stat.S_IFDIR), *files], {})


def read(repository: Repository, snapshot: Reference) -> list[bytes]:
    root = repository.root(snapshot)
    pieces = [entry.pieces[0] for entry in repository.entries(root)[1:]]
    chunks = dict(repository.fetch({piece.id: piece.size for piece in pieces}, root.locations))
    return [chunks[piece.id] for piece in pieces]


@pytest.mark.parametrize("seed", range(repetitions(25)))
def test_no_prune_harms_a_snapshot_however_late_it_runs(seed: int) -> None:
    rng, objects = random.Random(seed), MemoryObjects()
    repository = Repository(objects, bytes(32))
    objects.put("packs/not-ours", b"x")
    ready: dict[Reference, list[bytes]] = {}
    orders: list[tuple[int, list[Reference]]] = []
    for index in range(2, 40, 2):
        contents = [b"%d" % rng.randrange(8) for _ in range(4)]
        orders.append((index + 1, [*ready, Reference(index, "")]))  # while it runs
        snapshot = write(repository, index, max(ready, default=None), contents)
        if rng.random() < 0.8:  # else its node was stale, and it is never recorded
            ready[snapshot] = contents
        if len(ready) > 2:
            del ready[rng.choice(sorted(ready))]
        for horizon, keep in (orders[-1], rng.choice(orders), (index + 1, list(ready))):
            with contextlib.suppress(Corrupt):
                prune(repository, horizon=horizon, keep=keep)
            assert {each: read(repository, each) for each in ready} == ready
    prune(repository, horizon=100, keep=[])
    assert list(objects.stored) == ["packs/not-ours"]
