"""Defines scrubs and the damage that they find. Each class has the fields of its message in volume_task.proto."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final

from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since

SCRUB_FEATURE: Final = "containerd.volume-scrubs"  # a node without it keeps no checksums, and gets no `scrub`
MEND_FEATURE: Final = "containerd.standby-repairs"  # a node without it gets no repair of a standby
MEND_SCHEMA: Final = 19
FILES_MAX: Final = 50  # that a report lists
PATH_LENGTH_MAX: Final = 256
INTACT: Final = "intact"  # the id of a report without damage
# Reasons for which a round fails, and is repeated at once.
DAMAGE_CHANGED: Final = "DamageChanged"  # the coordinators must learn of the volume's damage before the round counts
COPY_DAMAGED: Final = "CopyDamaged"  # the next round compares the whole copy, and mends it


@quick_frozen
class DamagedFile:
    path: str = ""
    size_bytes: int = 0  # of its damaged blocks
    uncertain: bool = False  # it may also be a write that left the mtime as it was


@quick_frozen
class DamageReport:
    """All damage that a node knows of in one copy."""

    id: str = ""  # equal for equal reports
    files: tuple[DamagedFile, ...] = ()
    count: int = 0  # of damaged files, listed or not
    missing: int = 0  # files that a standby lacked, or had in a form that it never received
    uncertain: int = 0  # of `count`
    missing_paths: Annotated[tuple[str, ...], Since(MEND_SCHEMA)] = ()  # as far as they are known


class ScrubAction(StrEnum):
    SCRUB = "Scrub"  # reads every file, and compares it with its checksums
    REPAIR = "Repair"  # rewrites damaged blocks from a standby or a snapshot
    ACCEPT = "Accept"  # takes the damaged files as they are
