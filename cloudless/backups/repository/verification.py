"""Downloads and authenticates everything that snapshots need."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable

from cloudless.backups.repository import object_list
from cloudless.backups.repository.about import BUCKET, VOLUME
from cloudless.backups.repository.manifest import Location, damaged
from cloudless.backups.repository.repository import PACKS, Reference, Repository
from cloudless.errors import Corrupt


class Verifier:
    """Verifies snapshots of one repository, and reads a chunk that they share only once."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository
        self._good: defaultdict[Location, set[tuple[str, int]]] = defaultdict(set)  # the chunk's id and size

    def verify(self, snapshot: Reference, on_progress: Callable[[int, int], object]) -> str:
        """The first damage; empty if the snapshot can be restored. `on_progress` gets the bytes done and to do."""
        try:
            self._read(snapshot, on_progress)
        except Corrupt as error:
            return error.message
        return ""

    def _read(self, snapshot: Reference, on_progress: Callable[[int, int], object]) -> None:
        repository = self._repository
        root = repository.root(snapshot)
        if root.about is None or root.about.kind == VOLUME:
            repository.entries(root)
        elif root.about.kind == BUCKET:
            object_list.read(repository, root)
        sizes = repository.chunk_sizes(root)
        present = repository.objects.sizes(PACKS)
        for pack, size in root.packs.items():
            if present.get(PACKS + pack) != size:
                raise damaged(f"{PACKS}{pack} {'has the wrong size' if PACKS + pack in present else 'is missing'}")
        new = {one: size for one, size in sizes.items() if (one, size) not in self._good[root.locations[one]]}
        done_bytes, total_bytes = 0, sum(new.values())
        for chunk_id, data in repository.fetch(new, root.locations):
            self._good[root.locations[chunk_id]].add((chunk_id, len(data)))
            done_bytes += len(data)
            on_progress(done_bytes, total_bytes)
        if root.about is not None and root.about.unreadable:
            raise Corrupt(f"it lacks {root.about.unreadable} objects that were unreadable when it was taken")
