"""Allocates user ids to replicas. Nothing else on the device uses these ids.

All are in the range that systemd reserves for containers, above the ids that useradd(8) writes to /etc/subuid. Each
runtime has its own range, so the runtimes need no coordination.
"""

import hashlib
from collections.abc import Mapping
from typing import Final

from cloudless.core.rules.security import USERS_OF_A_NAMESPACE
from cloudless.errors import ResourceExhausted

_FIRST: Final = 2**30
_SINGLE: Final = 2**23  # the range size for a runtime with one id per replica
CONTAINERS: Final = range(_FIRST, _FIRST + 12_000 * USERS_OF_A_NAMESPACE, USERS_OF_A_NAMESPACE)
PROCESSES: Final = range(CONTAINERS.stop, CONTAINERS.stop + _SINGLE)
MODULES: Final = range(PROCESSES.stop, PROCESSES.stop + _SINGLE)
INGRESS: Final = MODULES.stop  # the user id of the ingress proxy
ALL: Final = range(_FIRST, INGRESS + 1)
NOBODY: Final = 65534


class IdAllocator:
    """Allocates ids from `ids` to replicas, so that no two replicas of a device share one."""

    def __init__(self, ids: range) -> None:
        self._ids = ids
        self._of: dict[str, int] = {}

    def allocate(self, replica_id: str, *, like: str = "") -> int:
        """Allocates and returns the replica's user id, or the first id of its range. With `like`, it is the id of that
        earlier replica, unless either met a collision. Idempotent. Raises ResourceExhausted."""
        if replica_id not in self._of:
            taken = set(self._of.values())
            start = int.from_bytes(hashlib.sha256((like or replica_id).encode()).digest()[:4])
            places = (self._ids[(start + step) % len(self._ids)] for step in range(len(self._ids)))
            free = next((uid for uid in places if uid not in taken), None)
            if free is None:
                raise ResourceExhausted("no user ids are left for another replica", reason="NoUserIds")
            self._of[replica_id] = free
        return self._of[replica_id]

    def restore(self, known: Mapping[str, int]) -> None:
        self._of = dict(known)

    def release(self, replica_id: str) -> None:
        self._of.pop(replica_id, None)
