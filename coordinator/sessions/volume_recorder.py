"""Writes a node's volume report to the log, as `status_recorder` does for its replicas."""

from collections.abc import Awaitable, Callable
from typing import Final

from cloudless.aio.clock import Clock
from cloudless.api.v1 import session_pb2
from cloudless.api.v1.convert import from_proto
from cloudless.coordinator.core.commands import ReportVolumes
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core import headroom
from cloudless.coordinator.volumes.core.reports import report_of
from cloudless.coordinator.volumes.core.table import VOLUMES_MAX
from cloudless.core.model import NodeUsage, VolumeObservation

USE_INTERVAL_MS: Final = 5_000  # minimum time between a node's entries that only update volume usage


class VolumeRecorder:
    """Keeps the node's latest report. The node sends it again in each session, so nothing is acknowledged."""

    def __init__(self, node_id: str, clock: Clock) -> None:
        self._node_id = node_id
        self._clock = clock
        self._observations: tuple[VolumeObservation, ...] = ()
        self._told: set[str] = set()  # uids of unrecorded volumes that were already logged with their name
        self._use_due_ms = 0
        self._usage: NodeUsage | None = None

    def take(self, report: session_pb2.VolumeReport) -> None:
        self._observations = tuple(from_proto(volume, VolumeObservation) for volume in report.volumes[:VOLUMES_MAX])

    def take_usage(self, usage: NodeUsage | None) -> None:
        self._usage = usage

    def due(self, state: State) -> ReportVolumes | None:
        """Returns the next command that the log lacks, about free capacity or volumes, or None."""
        return self._headroom(state) or self._report(state)

    def _headroom(self, state: State) -> ReportVolumes | None:
        """Returns the command that records the node's free capacity for volumes, or None if none is due."""
        return None if self._usage is None else headroom.report_of(state, self._node_id, self._usage)

    def _report(self, state: State) -> ReportVolumes | None:
        """Returns the command that records the node's observed volumes, or None if none is due."""
        if not self._observations:
            return None
        with_use = self._clock.monotonic_ms() >= self._use_due_ms
        return report_of(state, self._node_id, self._observations, with_use=with_use, told=self._told)

    async def record(self, state: State, propose: Callable[[ReportVolumes], Awaitable[None]]) -> None:
        """Proposes the node's volume headroom and its volume report, each if it is due."""
        if (command := self._headroom(state)) is not None:
            await propose(command)
        if (command := self._report(state)) is not None:
            await propose(command)
            self._use_due_ms = self._clock.monotonic_ms() + USE_INTERVAL_MS
            self._told.update(volume.uid for volume in command.volumes if volume.name)
