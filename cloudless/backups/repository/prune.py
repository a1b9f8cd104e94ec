"""Deletes the objects that no snapshot needs, without a lock or a clock.

The coordinator names every snapshot that exists at one log index, the horizon. A snapshot that begins later has a
higher id, and reuses only packs of its parent, which was either named or began later too. So an earlier object that no
named snapshot uses stays unused forever, and a prune is safe however late it runs.
"""

import re
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from cloudless.backups.repository.repository import PACKS, ROOTS, TRANSFERS, Reference, Repository

_OURS: Final = re.compile(r"(?:packs|roots)/([0-9]{19})-[0-9a-f]{16,64}")


def prune(repository: Repository, *, horizon: int, keep: Sequence[Reference]) -> int:
    """Deletes the unused roots and packs from before `horizon`, and returns the bytes freed. Idempotent. If the root of
    a kept snapshot is unreadable, it raises Corrupt and deletes nothing: a later snapshot may use that root's packs."""
    running = {snapshot.id for snapshot in keep if not snapshot.root}
    needed: set[str] = set()
    for snapshot in keep:
        if snapshot.root:
            needed |= {snapshot.object_name, *(PACKS + pack for pack in repository.root(snapshot).packs)}
    freed_bytes = 0
    for prefix in (ROOTS, PACKS):  # roots first, so that every remaining root has its packs
        unused = {
            name: size
            for name, size in repository.objects.sizes(prefix).items()
            if (ours := _OURS.fullmatch(name)) and int(ours[1]) < horizon
            if int(ours[1]) not in running and name not in needed
        }
        with ThreadPoolExecutor(TRANSFERS) as threads:
            list(threads.map(repository.objects.delete, unused))
        freed_bytes += sum(unused.values())
    return freed_bytes
