"""Reports a restore that could not read every file."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from cloudless.errors import Corrupt
from cloudless.resources.volume.partial import damage_of


def refuse_partial(volumes: Iterable[Any]) -> None:
    """Call it when a restore, clone or failover of these volumes has ended. Raises Corrupt (FilesDamaged)."""
    causes = []
    for volume in volumes:
        status = volume.status
        if lacks := damage_of(status.fill):
            kept = status.transfer.copy if status.transfer.snapshot == status.fill.snapshot else ""
            earlier = f"; its earlier contents are kept as volume/{kept}" if kept else ""
            causes.append(
                f"volume/{volume.metadata.name} is incomplete: {lacks}; all other files were restored{earlier}"
            )
    if causes:
        raise Corrupt(
            "; ".join(causes),
            reason="FilesDamaged",
            remedy="copy those files from another snapshot, or restore that; see `cloudlessctl volume snapshots`",
        )
