"""Says what fills a disk that is low on space: Cloudless's own directories, or other files."""

import contextlib
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cloudless.agent.core.pressure import Volume
from cloudless.agent.runtime import disk_use

_MIB: Final = 2**20
_NAMED_MAX: Final = 3
_CONTENTS: Final = {"persistent": "volumes", "chunks": "objects"}  # by directory below the data directory


def what_fills(volume: Volume, folders: Sequence[Path]) -> str:
    """Returns a description of what fills the disk. `folders` are the data directory, then the other ones. Blocks."""
    sizes, unknown = Counter[str](), False
    parts = list(folders[1:])
    with contextlib.suppress(OSError):
        parts += folders[0].iterdir()
    other_bytes = volume.used_bytes
    for part in parts:
        try:
            if part.is_dir() and part.stat().st_dev == volume.device:
                sizes[_CONTENTS.get(part.name, str(part))] += (size_bytes := disk_use.size_bytes(part))
                other_bytes -= size_bytes
        except OSError, ValueError:
            unknown = True
    named = [f"{name} {_size(size)}" for name, size in sizes.most_common(_NAMED_MAX) if size >= _MIB]
    others = (
        "other files, and directories too large to measure," if unknown else "files outside Cloudless's directories"
    )
    own = f"; Cloudless has {', '.join(named)}" if named else ""
    return f"{others} take {_size(max(0, other_bytes))} of {_size(volume.size_bytes)}{own}"


def _size(size_bytes: int) -> str:
    return f"{size_bytes / 2**30:.1f}Gi" if size_bytes >= 2**30 else f"{size_bytes // _MIB}Mi"
