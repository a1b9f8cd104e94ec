"""Restores a sample of a snapshot into memory, and compares it with the volume.

Every chunk is compared with the hash that the capture recorded. That cannot reveal a capture that recorded the wrong
bytes, so a chunk is also compared with the volume's file, if the next capture would skip that file as unchanged.
The check only reads, and needs no freeze.
"""

from __future__ import annotations

import contextlib
import os
import random
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots import notes
from cloudless.agent.snapshots.capture import CACHE_FILE
from cloudless.agent.snapshots.file_cache import FileCache
from cloudless.agent.snapshots.tree import CHANGED, Tree
from cloudless.backups.repository.manifest import Entry, Piece, damaged
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import PACKS, Reference, Repository

SAMPLE_CHUNKS: Final = 128  # each has at most 1Mi, and costs at most one request
_PATH_LENGTH_MAX: Final = 200


def check(
    repository: Repository, top: int, work: Path, *, snapshot: Reference, rng: random.Random, progress: Progress
) -> None:
    """`top` and `work` as for `capture`. Sets `progress.size_bytes` to the size of the sample, and `files` to the
    number of files that it compared with the volume. Blocks. Raises CloudlessError, OSError."""
    progress.begin("reading the file list")
    root = repository.root(snapshot)
    entries = repository.entries(root)
    notes.check(root.notes)
    present = repository.objects.sizes(PACKS)
    for pack, size in sorted(root.packs.items()):
        if present.get(PACKS + pack) != size:
            raise damaged(f"{PACKS}{pack} is missing from the bucket, or has another size")
    uses = {piece.id: (entry, piece) for entry in entries for piece in entry.pieces}
    sample = {one: uses[one][1].size for one in rng.sample(list(uses), min(len(uses), SAMPLE_CHUNKS))}
    progress.begin("restoring a sample", sum(sample.values()))
    cache, compared = FileCache(work / CACHE_FILE, repository.chunk_id(b"")), set()
    with contextlib.closing(Tree(top)) as tree:
        for chunk_id, data in repository.fetch(sample, root.locations):
            entry, piece = uses[chunk_id]
            progress.done_bytes += len(data)
            if (live := _unchanged_bytes(tree, cache, entry, piece)) is None:
                continue
            if live != data:
                path = b"/".join(entry.path[1:]).decode(errors="replace")[-_PATH_LENGTH_MAX:]
                raise damaged(f"it differs from the unmodified file {path!r}; the node's disk may be failing")
            compared.add(entry.path)
    progress.size_bytes, progress.files = progress.done_bytes, len(compared)


def _unchanged_bytes(tree: Tree, cache: FileCache, entry: Entry, piece: Piece) -> bytes | None:
    """None if the file may have changed since the snapshot."""
    try:
        file = tree.open(entry.parents, entry.name)
    except OSError as error:
        if error.errno not in CHANGED:
            raise
        return None
    try:
        data = os.pread(file, piece.size, piece.offset)
        # After the read: a write sets the ctime before it changes any byte.
        return data if piece in (cache.get(os.fstat(file)) or ()) else None
    finally:
        os.close(file)
