"""Lists and removes mounts, for tools that must clean up completely."""

import ctypes
import os
import re
from pathlib import Path

_MNT_DETACH = 2
_OCTAL = re.compile(r"\\([0-7]{3})")
_libc = ctypes.CDLL(None, use_errno=True)


def mounted_below(directory: Path) -> list[Path]:
    """Returns the mount points at or below a directory, the deepest first."""
    root = os.path.realpath(directory)
    found = []
    for line in Path("/proc/thread-self/mountinfo").read_text().splitlines():
        point = _OCTAL.sub(lambda match: chr(int(match[1], 8)), line.split(" ")[4])
        if point == root or point.startswith(root + "/"):
            found.append(Path(point))
    return sorted(found, key=lambda path: len(path.parts), reverse=True)


def unmount_below(directory: Path) -> int:
    """Detaches every mount at or below a directory; returns how many. Raises OSError if one refuses."""
    points = mounted_below(directory)
    for point in points:
        if _libc.umount2(os.fsencode(point), _MNT_DETACH) != 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number), str(point))
    return len(points)
