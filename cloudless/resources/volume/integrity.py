"""Defines the parts of a volume's status about scrubs and damaged files. The classes mirror volume.proto."""

from __future__ import annotations

from cloudless.core.quick import quick_frozen
from cloudless.core.storage.volume_damage import DamageReport, ScrubAction
from cloudless.resources.volume.transfer import TaskProgress


@quick_frozen
class VolumeScrub:
    """Describes the latest scrub or repair of one copy."""

    id: int = 0  # the log index at which it began
    action: ScrubAction | None = None
    urgent: bool = False  # a user asked for it
    source: str = ""  # of a repair: the name of a snapshot, or of a standby
    started_at_ms: int = 0
    finished_at_ms: int = 0  # 0: it runs
    failure: str = ""
    progress: TaskProgress | None = None  # only if it is urgent
    scrubbed_at_ms: int = 0  # the end of the last complete scrub, which read this much
    size_bytes: int = 0
    files: int = 0
    damaged_files: int = 0  # or missing ones, when it ended


@quick_frozen
class VolumeDamage:
    """Records the damage of a copy until the copy is repaired."""

    report: DamageReport = DamageReport()
    found_at_ms: int = 0
    # These predate the damage, so they may have good versions. Nothing deletes them by itself.
    snapshots: tuple[str, ...] = ()
    standbys: tuple[str, ...] = ()
