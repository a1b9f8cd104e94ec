"""Describes the damaged files of a copy. Every command may load it, so it needs no model."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2, volume_task_pb2
    from cloudless.core.storage.volume_damage import DamageReport
    from cloudless.resources.volume.integrity import VolumeDamage


def described(report: volume_task_pb2.DamageReport | DamageReport) -> str:
    """Returns a text such as "/a.jpg and 2 other files are damaged". Takes a DamageReport or its message."""
    parts = []
    if report.files:
        others = f" and {counted(report.count - 1, 'other file')}" if report.count > 1 else ""
        others += " may be" if report.uncertain == report.count else " are" if others else " is"
        parts.append(f"{report.files[0].path}{others} damaged")
    if report.missing:
        parts.append(f"{counted(report.missing, 'file')} {'is' if report.missing == 1 else 'are'} missing or altered")
    if report.missing and (paths := report.missing_paths[:5]):
        parts[-1] += f": {', '.join(paths)}{' and others' if report.missing > len(paths) else ''}"
    return ", and ".join(parts)


def may_carry(damage: volume_pb2.VolumeDamage | VolumeDamage, copy: str, taken_at_ms: int | None) -> bool:
    """Returns whether a standby or snapshot may have received its volume's damage. Takes a VolumeDamage, its message or
    None. `taken_at_ms` is None for a standby."""
    if damage is None or not damage.report.count or copy in (*damage.standbys, *damage.snapshots):
        return False
    return taken_at_ms is None or taken_at_ms >= damage.found_at_ms


def doubt(report: DamageReport) -> str:
    """Returns the warning that the report's uncertain files may have been edited rather than damaged."""
    named = ", ".join([file.path for file in report.files if file.uncertain][:3]) or "some files"
    return f"{named} may have been edited by a program that kept the modification time, and a repair would undo that"
