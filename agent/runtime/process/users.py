"""Assigns each replica a dedicated user when the agent runs as root.

Same-user access (signals, terminals, files) therefore cannot reach another replica. A device that is itself a container
may have too few user ids; there, all replicas share one user. A replica that an earlier version started under the
shared user gets its own user once none of its processes runs.
"""

import os
from pathlib import Path
from typing import Final

from cloudless.agent.runtime import ids

SHARED: Final = 65534  # nobody
_TABLES: Final = Path("/proc/self")


def is_root() -> bool:
    """Returns whether the process is really root. `proot -0` only emulates root, and cannot isolate users."""
    if os.geteuid() != 0:
        return False
    try:
        lines = Path("/proc/self/status").read_bytes().splitlines()
    except OSError:  # proot does not hide the file
        return True
    return next(line for line in lines if line.startswith(b"Uid:")).split()[2] == b"0"


def ids_available(wanted: range) -> bool:
    """Returns whether this machine has all of these user and group ids."""
    return all(_maps_range(_TABLES / name, wanted) for name in ("uid_map", "gid_map"))


def _maps_range(table: Path, wanted: range) -> bool:
    """Returns whether the id map covers the whole range, or true if the map cannot be read."""
    try:
        rows = [tuple(map(int, line.split())) for line in table.read_text().splitlines()]
    except OSError:  # a kernel without user namespaces
        return True
    return any(first <= wanted.start and wanted.stop <= first + count for first, _, count in rows)


def hand_over(tree: Path, user: int) -> None:
    """Gives `user` the files of the shared user, and the files that an interrupted call left. No process that can write
    there may be running. Idempotent."""
    for _, folders, files, here in os.fwalk(tree, follow_symlinks=False):
        for name in (*folders, *files):
            status = os.stat(name, dir_fd=here, follow_symlinks=False)
            uid, gid = (user if _is_replica_user(owner) else -1 for owner in (status.st_uid, status.st_gid))
            if (uid, gid) != (-1, -1):
                os.chown(name, uid, gid, dir_fd=here, follow_symlinks=False)


def _is_replica_user(number: int) -> bool:
    return number == SHARED or number in ids.ALL
