"""Describes a restore that could not read every file."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2
    from cloudless.resources.volume.transfer import VolumeFill


def damage_of(fill: volume_pb2.VolumeFill | VolumeFill | None) -> str:
    """Describes the files that a partial restore lacks; "" if complete. Takes a VolumeFill, its message or None."""
    if fill is None or not fill.damaged_files:
        return ""
    more = fill.damaged_files - len(fill.damaged_paths)
    paths = ", ".join(fill.damaged_paths) + (f" and {more} more" if more > 0 else "")
    files = "1 file is" if fill.damaged_files == 1 else f"{fill.damaged_files} files are"
    return f"{files} damaged in snapshot {fill.snapshot}, and only partly restored as NAME.damaged: {paths}"
