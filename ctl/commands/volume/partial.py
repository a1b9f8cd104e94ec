"""Reports a restore that could not read every file, or whose copy was damaged."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from cloudless.errors import Corrupt
from cloudless.resources.volume.damage import described, may_carry
from cloudless.resources.volume.partial import damage_of

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2


def refuse_partial(volumes: Iterable[volume_pb2.PersistentVolume]) -> None:
    """Raises Corrupt (FilesDamaged) if a finished restore, clone or failover left a volume incomplete or damaged."""
    causes, volumes = [], list(volumes)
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
    if damaged := [item for item in volumes if item.status.damage.report.id]:
        first = damaged[0].metadata
        raise Corrupt(
            "; ".join(
                f"volume/{vol.metadata.name} is in service, but {described(vol.status.damage.report)}"
                for vol in damaged
            ),
            reason="FilesDamaged",
            remedy=f"`cloudlessctl volume repair {first.name} -n {first.namespace}` tries its other snapshots, and "
            "`cloudlessctl backup restore-files` brings back an older version",
        )


def refuse_carried(volumes: Iterable[volume_pb2.PersistentVolume]) -> None:
    """Raises Corrupt (FilesDamaged) if a volume was damaged before its standby was made, which then has the damage too.

    It takes the volumes as they were when their failover began.
    """
    for volume in volumes:
        status = volume.status
        if status.transfer.direct and may_carry(status.damage, status.standby.copy, None):
            good = status.damage.snapshots
            raise Corrupt(
                f"volume/{volume.metadata.name} is in service, but {described(status.damage.report)}, as it was before",
                reason="FilesDamaged",
                remedy=f"`cloudlessctl backup restore-files` can bring them back from snapshot {good[-1]}"
                if good
                else "no snapshot is older than the damage; replace the files with `cloudlessctl cp`",
            )
