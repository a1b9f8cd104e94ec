"""Stands in for subsystems in the supervisor, and loads them when it first has work for them."""

import errno
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from cloudless.agent.core.volumes import StoredVolume
from cloudless.agent.subsystems.catalogue import has_entries
from cloudless.agent.subsystems.subsystem import Subsystem
from cloudless.agent.supervisor.volumes import VolumeDisk
from cloudless.core.model import AssignedVolume, Assignment

if TYPE_CHECKING:
    from cloudless.agent.subsystems.logs import Logs
    from cloudless.agent.subsystems.volumes import VolumeFiles


class DiskOnDemand:
    """Implements VolumeDisk. `directory` holds the volumes, if the node has ever had any."""

    def __init__(self, volumes: Subsystem[VolumeFiles], directory: Path) -> None:
        self._volumes, self._directory = volumes, directory
        self._untold: Sequence[AssignedVolume] | None = None  # assignments that arrived before the part was loaded

    @property
    def sample_interval_s(self) -> float:
        return self._disk().sample_interval_s

    def assign(self, volumes: Sequence[AssignedVolume]) -> None:
        """Passes the assigned volumes to the subsystem, or keeps them if it cannot be loaded."""
        part = self._volumes.if_possible() if volumes else self._volumes.loaded
        self._untold = volumes if part is None else None
        if part is not None:
            part.disk.assign(volumes)

    async def scan(self) -> Sequence[StoredVolume]:
        """Returns the stored volumes, without loading the subsystem if there is nothing to report."""
        if self._volumes.loaded is None and not self._untold and not has_entries(self._directory):
            return ()
        return await self._disk().scan()

    async def create(self, volume: AssignedVolume) -> None:
        await self._disk().create(volume)

    async def record_epoch(self, uid: str, epoch: int) -> None:
        await self._disk().record_epoch(uid, epoch)

    async def mark(self, uid: str, generation: int) -> None:
        await self._disk().mark(uid, generation)

    async def grow(self, uid: str, size_bytes: int, *, in_use: bool) -> None:
        await self._disk().grow(uid, size_bytes, in_use=in_use)

    async def delete(self, uid: str) -> None:
        await self._disk().delete(uid)

    def _disk(self) -> VolumeDisk:
        """Returns the volume disk, loading it if necessary. Raises OSError if the subsystem is off, which the
        supervisor does not take for missing volumes."""
        if (part := self._volumes.if_possible()) is None:
            raise OSError(errno.EIO, self._volumes.why_off)
        if self._untold is not None:
            self.assign(self._untold)
        return part.disk


@dataclass(frozen=True)
class RecorderOnDemand:
    """Implements RunRecorder. A replica runs even if its logs cannot be kept."""

    logs: Subsystem[Logs]

    async def starting(self, replica_id: str, container: str, attempt: int) -> None:
        """Tells the log recorder that a container is about to start, if the subsystem can be loaded."""
        if (part := self.logs.if_possible()) is not None:
            await part.recorder.starting(replica_id, container, attempt)

    def started(self, replica_id: str, container: str) -> None:
        """Tells the log recorder that a container has started, if the subsystem can be loaded."""
        if (part := self.logs.if_possible()) is not None:
            part.recorder.started(replica_id, container)

    async def removing(self, replica_id: str, assignment: Assignment | None) -> None:
        """Tells the log recorder that a replica is being removed, if the subsystem can be loaded."""
        if (part := self.logs.if_possible()) is not None:
            await part.recorder.removing(replica_id, assignment)
