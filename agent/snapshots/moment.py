"""Takes one moment of a volume that is in use: its entries, and the data that a snapshot or a copy still lacks.

The pause covers only what has changed since just before it. Listing, hashing and sending happen outside it.
"""

import contextlib
import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from cloudless.agent.snapshots import notes, reflinks, staging
from cloudless.agent.snapshots.file_cache import file_clock_ns
from cloudless.agent.snapshots.freezer import Freezer, turn
from cloudless.agent.snapshots.integrity.inspection import Inspector, unreadable
from cloudless.agent.snapshots.listing import Listing
from cloudless.agent.snapshots.staging import Segment
from cloudless.backups.repository.manifest import Parents
from cloudless.errors import FailedPrecondition


class Staged(NamedTuple):
    path: Parents
    status: os.stat_result
    segments: list[Segment]  # all its data, except blocks that are unreadable


@dataclass(frozen=True, slots=True)
class Moment:
    barrier_ns: int
    files: list[Staged]
    notes: dict[str, bytes]
    clones: reflinks.Clones


@contextlib.contextmanager
def taken(
    listing: Listing,
    freezer: Freezer,
    inspector: Inspector,
    volume: Path,
    lacks: Callable[[os.stat_result], bool],
    *,
    earlier: Callable[[int], int | None] | None = None,
) -> Iterator[Moment]:
    """Pauses the volume briefly, sets aside the data that is lacking, and yields that moment. Afterwards, `listing` is
    of that moment; do not refresh it. `volume`: its directory on the node's own disk. `lacks`: whether a file's data
    must be set aside. `earlier`: see `Clones`. Blocks. Raises CloudlessError, OSError."""
    tree, busy = listing.tree, listing.files(lacks)
    for path, status in busy.items():
        inspector.examine(path, status)
    with (
        contextlib.closing(reflinks.Clones(tree.top, earlier=earlier)) as clones,
        contextlib.closing(staging.Stage(volume)) as stage,
    ):
        freezer.sync()
        listing.prepare_pause()
        clones.add_largest(tree, [(path[:-1], path[-1], status) for path, status in busy.items()])
        if clones.descriptors():
            freezer.sync()  # what was written during the cloning would be synced in the pause
        with turn(tree.top, volume), _naming_missing_space(clones):
            touched = set(listing.refresh())
            listing.read_xattrs(touched)
            with freezer.frozen() as check:
                barrier_ns, staged = file_clock_ns(), []
                touched.update(listing.settle(check), busy)
                for path, status in listing.files(lacks, among=touched).items():
                    with tree.opened(path[:-1], path[-1]) as file:
                        skipped = unreadable(inspector.checksums.findings.get(status.st_ino))
                        clone, shared = clones.get(status.st_ino), clones.shared(status.st_ino, file)
                        segments = stage.add(
                            file, status.st_size, clone=clone, shared=shared, skipped=skipped, check=check
                        )
                    staged.append(Staged(path, status, segments))
                own_files = notes.read(tree)
        yield Moment(barrier_ns, staged, own_files, clones)


@contextlib.contextmanager
def _naming_missing_space(clones: reflinks.Clones) -> Iterator[None]:
    """Adds the lack of space for clones to a PauseExceeded error: without them, a quieter time would not help."""
    try:
        yield
    except FailedPrecondition as error:
        if error.reason != "PauseExceeded" or not clones.lacked_space:
            raise
        raise FailedPrecondition(
            f"{error.message}; the volume has too little free space to clone its large files before the pause",
            reason=error.reason,
            remedy="enlarge it with `cloudlessctl volume resize`, or raise maxPause",
        ) from None


def barrier(freezer: Freezer, top: int, volume: Path) -> int:
    """Freezes the volume briefly, and returns a time after which every write sets a later ctime; see `file_cache`."""
    freezer.sync()
    with turn(top, volume), freezer.frozen():
        return file_clock_ns()
