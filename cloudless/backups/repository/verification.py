"""Downloads and authenticates everything that snapshots need."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import NamedTuple

from cloudless.backups.repository import damage, object_list
from cloudless.backups.repository.about import BUCKET, VOLUME
from cloudless.backups.repository.manifest import Location
from cloudless.backups.repository.repository import Reference, Repository, Root
from cloudless.errors import Corrupt
from cloudless.wording import counted


class Verdict(NamedTuple):
    problem: str = ""  # empty: the snapshot can be restored in full
    files: Sequence[str] = ()  # the damaged paths or keys; empty with a problem: nothing can be restored


class Verifier:
    """Verifies snapshots of one repository, and reads a chunk that they share only once."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository
        # By the chunk's id and size: what is wrong with it; empty: nothing.
        self._known: defaultdict[Location, dict[tuple[str, int], str]] = defaultdict(dict)

    def verify(self, snapshot: Reference, on_progress: Callable[[int, int], object]) -> Verdict:
        """Checks all chunks of a snapshot, and returns what is damaged. `on_progress` gets the bytes done and to do."""
        try:
            root = self._repository.root(snapshot)
            bad = self._bad_chunks(root, on_progress)
            files, lacking = self._touched(root, bad)
        except Corrupt as error:
            return Verdict(error.message)
        problems = [f"{next(iter(bad.values()))}, which touches {counted(len(files), 'file')}"] if bad else []
        if lacking:
            problems.append(f"it lacks {len(lacking)} objects that were unreadable when it was taken")
        return Verdict("; ".join(problems), (*files, *lacking))

    def _bad_chunks(self, root: Root, on_progress: Callable[[int, int], object]) -> dict[str, str]:
        """Verifies the chunks not yet checked, and returns the error of each corrupt one by its id."""
        sizes, locations = self._repository.chunk_sizes(root), root.locations
        new = {chunk: size for chunk, size in sizes.items() if (chunk, size) not in self._known[locations[chunk]]}
        done_bytes, total_bytes = 0, sum(new.values())
        for chunk_id, data in self._repository.salvage(new, locations):
            self._known[locations[chunk_id]][chunk_id, new[chunk_id]] = "" if isinstance(data, bytes) else data.message
            done_bytes += new[chunk_id]
            on_progress(done_bytes, total_bytes)
        return {chunk: why for chunk, size in sizes.items() if (why := self._known[locations[chunk]][chunk, size])}

    def _touched(self, root: Root, bad: dict[str, str]) -> tuple[list[str], list[str]]:
        """Returns the files or keys that use a bad chunk, and the keys whose contents the snapshot has never had."""
        if root.about is None or root.about.kind == VOLUME:
            return [damage.shown(entry) for entry in damage.touched(self._repository.entries(root), bad)], []
        listed = object_list.read(self._repository, root) if root.about.kind == BUCKET else []
        keys = [damage.printable(version.key) for version, pieces in listed if any(piece.id in bad for piece in pieces)]
        return keys, [damage.printable(version.key) for version, _ in listed if version.unreadable]
