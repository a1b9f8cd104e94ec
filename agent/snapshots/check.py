"""Tests the restore of a snapshot, scrubs the other chunks of its repository, and mends them from the volume.

The snapshot is restored into scratch space (`scratch`), and every other chunk is compared with the hash that its
capture recorded. A large repository is read in parts, one per check.
A chunk that is missing or altered is written again if the volume still has its bytes. Encryption is deterministic, so
the pack is then as it was, and every snapshot that uses it is whole.

A sample is also compared with the volume's files that have not changed. That finds a capture that recorded the wrong
bytes, and damage to a file that has no checksums yet. The check needs no freeze.
"""

import contextlib
import json
import os
import random
import zlib
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots import damage, notes, scratch
from cloudless.agent.snapshots.file_cache import CACHE_FILE, FileCache
from cloudless.agent.snapshots.integrity import checksums, inspection
from cloudless.agent.snapshots.integrity.checksums import Checksums
from cloudless.agent.snapshots.integrity.inspection import Disk
from cloudless.agent.snapshots.tree import Tree, unless_changed
from cloudless.backups.repository import manifest
from cloudless.backups.repository.manifest import Entry, Location, Piece, damaged
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import PACKS, Reference, Repository
from cloudless.errors import CloudlessError, Corrupt, NotFound

SAMPLE_CHUNKS: Final = 128  # that are compared with the volume; each has at most 1Mi
WHOLE_BYTES_MAX: Final = 2**30  # a repository up to this size is read whole in every check

Chunks = dict[Location, tuple[str, int]]  # the id and plain size of each


def check(
    repository: Repository,
    top: int,
    work: Path,
    *,
    snapshot: Reference,
    older: Sequence[Reference] = (),
    part: tuple[int, int] = (0, 1),
    rng: random.Random,
    progress: Progress,
    rest: Callable[[], None] = lambda: None,
) -> None:
    """Checks a snapshot and the older ones of its repository, and mends damaged chunks from the volume. `top` and
    `work` as for `capture`. `part`: which of how many. Sets `progress.size_bytes` to the bytes read,
    `restored_percent`, `files` to the number of files that it compared with the volume, `repaired`, and the
    `damaged_snapshots` among the older ones. Blocks. Raises Corrupt if `snapshot` stays damaged, other CloudlessErrors,
    and OSError."""
    progress.begin("reading the file lists")
    root = repository.root(snapshot)
    entries = repository.entries(root)
    notes.check(root.notes)
    uses = {piece.id: (entry, piece) for entry in entries for piece in entry.pieces}
    latest: Chunks = {root.locations[chunk_id]: (chunk_id, piece.size) for chunk_id, (_, piece) in uses.items()}
    packs = dict(root.packs)
    chunks, unlisted = _chunks_of(repository, older, packs)
    chunks |= latest
    present = repository.objects.sizes(PACKS)
    is_small = sum(packs.values()) <= WHOLE_BYTES_MAX
    by_pack: defaultdict[str, Chunks] = defaultdict(dict)
    for where, chunk in chunks.items():
        is_due = is_small or zlib.crc32(where.pack.encode()) % part[1] == part[0]
        if is_due or present.get(PACKS + where.pack) != packs.get(where.pack):
            by_pack[where.pack][where] = chunk
    progress.begin("reading the snapshots", sum(size for in_pack in by_pack.values() for _, size in in_pack.values()))
    candidates = [where for in_pack in by_pack.values() for where in in_pack if where in latest]
    sample = set(rng.sample(candidates, min(len(candidates), SAMPLE_CHUNKS)))
    cache, compared, mended = FileCache(work / CACHE_FILE, repository.chunk_id(b"")), set(), 0
    lost: dict[Location, Corrupt] = {}
    verified: set[Location] = set()
    with contextlib.closing(Tree(top)) as tree, checksums.opened(work) as known:

        def on_chunk(where: Location, chunk_id: str, data: bytes) -> None:
            """Counts a chunk as verified, and compares it with the volume if it is in the sample."""
            if where not in verified:
                if where in sample and _compare(tree, cache, known, *uses[chunk_id], data):
                    compared.add(uses[chunk_id][0].path)
                verified.add(where)
                progress.done_bytes += len(data)

        def test_restore() -> None:
            progress.restored_percent = scratch.test(
                repository,
                work,
                snapshot,
                entries,
                {latest[where][0] for where in candidates},
                rng=rng,
                on_piece=lambda piece, data: on_chunk(root.locations[piece.id], piece.id, data),
                rest=rest,
            )

        with contextlib.suppress(CloudlessError):  # the scrub must still run, and may mend the cause
            test_restore()
        for pack, wanted in sorted(by_pack.items()):
            places = {chunk_id: where for where, (chunk_id, _) in wanted.items() if where not in verified}
            bad: dict[Location, Corrupt] = {}
            for chunk_id, data in repository.salvage(dict(wanted[where] for where in places.values()), places):
                if isinstance(data, Corrupt):
                    bad[places[chunk_id]] = data
                    progress.done_bytes += wanted[places[chunk_id]][1]
                else:
                    on_chunk(places[chunk_id], chunk_id, data)
            if bad or present.get(PACKS + pack) != packs.get(pack):
                found = {where: _read(tree, *uses[wanted[where][0]]) for where in bad if wanted[where][0] in uses}
                written = _mend(repository, pack, packs.get(pack, 0), found, wanted)
                mended += len(written)
                lost |= {where: error for where, error in bad.items() if where not in written}
            if places:
                rest()
        progress.size_bytes, progress.files = progress.done_bytes, len(compared)
        if errors := [error for where, error in lost.items() if where in latest]:
            raise errors[0]
        _describe(repository, older, set(lost), unlisted, mended, progress)
        if not progress.restored_percent:
            test_restore()


def _chunks_of(
    repository: Repository, snapshots: Sequence[Reference], packs: dict[str, int]
) -> tuple[Chunks, list[Reference]]:
    """Returns the chunks of these snapshots, and the snapshots whose list is unreadable. Adds pack sizes to `packs`."""
    chunks: Chunks = {}
    seen, unlisted = set[object](), []
    for snapshot in snapshots:
        try:
            root = repository.root(snapshot)
            packs |= root.packs
            if (listed := tuple(root.locations.values())) in seen:
                continue
            for line in repository.lines(root):
                if (known := hash(line)) not in seen:  # most lines are in every snapshot
                    seen.add(known)
                    pieces = manifest.decode_pieces(json.loads(line).get("c", ()), 2**63, root.locations)
                    chunks |= {root.locations[piece.id]: (piece.id, piece.size) for piece in pieces}
            seen.add(listed)
        except Corrupt, ValueError, TypeError, AttributeError, RecursionError:
            unlisted.append(snapshot)
    return chunks, unlisted


def _describe(
    repository: Repository,
    older: Sequence[Reference],
    lost: set[Location],
    unlisted: Sequence[Reference],
    mended: int,
    progress: Progress,
) -> None:
    """Sets the damaged older snapshots and the number of mended chunks in `progress`. A snapshot that was deleted
    meanwhile is not damaged: a prune deletes its root first."""
    existing = set(repository.references()) if lost or unlisted else set()
    hurt = {snapshot for snapshot in unlisted if snapshot in existing}
    for snapshot in (snapshot for snapshot in older if lost and snapshot in existing - hurt):
        with contextlib.suppress(Corrupt):
            repository.chunk_sizes(root := repository.root(snapshot))
            hurt |= {snapshot} if lost & set(root.locations.values()) else set()
    progress.damaged_snapshots, progress.repaired = tuple(sorted(snapshot.id for snapshot in hurt)), mended


def _mend(
    repository: Repository, pack: str, size: int, found: Mapping[Location, bytes], wanted: Chunks
) -> set[Location]:
    """Rewrites a pack with the good chunks among `found`, and returns those that it has written and read back."""
    stored = {where: repository.cipher.encrypt(data) for where, data in found.items()}
    # Another version of zstd may give other bytes, which can take the place only if they fit.
    good = {
        where
        for where, data in found.items()
        if repository.chunk_id(data) == wanted[where][0] and len(stored[where]) == where.size
    }
    if not good:
        return set()
    try:
        data = bytearray(size)
        with contextlib.suppress(NotFound):
            present = repository.objects.get(PACKS + pack, bytes_max=size)
            data[: len(present)] = present
        for where in good:
            data[where.offset : where.offset + where.size] = stored[where]
        repository.objects.put(PACKS + pack, bytes(data))
        list(repository.fetch(dict(wanted[where] for where in good), {wanted[where][0]: where for where in good}))
    except CloudlessError:  # as with a key that may not replace objects
        return set()
    return good


def _read(tree: Tree, entry: Entry, piece: Piece) -> bytes:
    """Reads a piece's range from the volume's current file, or returns no bytes if that fails."""
    with unless_changed(), tree.opened(entry.parents, entry.name) as file:
        return Disk(file, direct=False).read(piece.offset, piece.size) or b""
    return b""


def _compare(tree: Tree, cache: FileCache, known: Checksums, entry: Entry, piece: Piece, stored: bytes) -> bool:
    """Compares a stored chunk with the volume's file, and returns False if that may have changed since the snapshot.
    `stored` has its hash, so it raises Corrupt only if the file's own checksums vouch for a file that differs."""
    with unless_changed(), tree.opened(entry.parents, entry.name) as file:
        live = Disk(file, direct=False).read(piece.offset, piece.size)
        # After the read: a write sets the ctime before it changes any byte.
        if piece not in (cache.get(status := os.fstat(file)) or ()):
            return False
        if live != stored and not inspection.blame(known, file, entry.path, status, piece.offset, stored):
            raise damaged(f"it differs from the intact file {damage.shown(entry.path)}")
        return True
    return False
