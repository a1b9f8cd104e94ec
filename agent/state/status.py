"""Holds the status of the node's replicas, and tracks how much of it the coordinator has acknowledged.

The supervisor writes it. A session reads all of it after each Welcome, and then only the changes since the last
acknowledgement. Each change gets the next version number, so a retried report carries the newest status.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from cloudless.core.model import ReplicaStatus

_BURST: Final = 8  # changes that a reader gets without delay: more than one replica has from its start to its removal
_INTERVAL_S_PER_REPLICA: Final = 0.001
_INTERVAL_S_MAX: Final = 0.2


@dataclass(frozen=True, slots=True)
class Observation:
    """Holds a replica's reported status, with the same fields as the `ReplicaObservation` message."""

    replica_id: str
    status: ReplicaStatus
    gone: bool = False
    traceparent: str | None = field(default=None, compare=False)  # see `tracing.span`; not a change by itself


@dataclass(slots=True)
class _Entry:
    observation: Observation
    version: int
    assigned: bool = True  # False: the entry is dropped once the replica's removal is acknowledged


class StatusReports:
    """Holds each replica's latest status and its version. Event loop only. `trace_of` returns a replica's traceparent,
    for `tracing.span`."""

    def __init__(self, trace_of: Callable[[str], str | None] = lambda _: None) -> None:
        self._trace_of = trace_of
        self._entries: dict[str, _Entry] = {}
        self._version = 0
        self._acknowledged = 0
        self._changed = asyncio.Event()

    @property
    def version(self) -> int:
        """Returns a number that grows with each change."""
        return self._version

    @property
    def count(self) -> int:
        return len(self._entries)

    def put(self, replica_id: str, status: ReplicaStatus) -> None:
        self._write(Observation(replica_id, status, traceparent=self._trace_of(replica_id)))

    def put_gone(self, replica_id: str) -> None:
        """Records that the replica was removed. This is reported until acknowledged, and in every full report while the
        coordinator still assigns the replica."""
        entry = self._entries.get(replica_id)
        status = entry.observation.status if entry else ReplicaStatus()
        self._write(Observation(replica_id, status, gone=True, traceparent=self._trace_of(replica_id)))

    def _write(self, observation: Observation) -> None:
        """Stores an observation under the next version and wakes the readers, unless it is unchanged."""
        entry = self._entries.get(observation.replica_id)
        if entry is not None and entry.observation == observation:
            return
        self._version += 1
        assigned = entry.assigned if entry else True
        self._entries[observation.replica_id] = _Entry(observation, self._version, assigned)
        self._changed.set()

    def set_assigned(self, replica_id: str, assigned: bool) -> None:
        """Records whether the replica is still assigned, and sweeps the entries if it is not."""
        entry = self._entries.get(replica_id)
        if entry is not None:
            entry.assigned = assigned
            if not assigned:
                self._sweep()

    def get(self, replica_id: str) -> Observation | None:
        entry = self._entries.get(replica_id)
        return entry.observation if entry else None

    def everything(self) -> tuple[Observation, ...]:
        return tuple(entry.observation for _, entry in sorted(self._entries.items()))

    def since(self, version: int) -> tuple[Observation, ...]:
        """Returns the changes after this version, sorted by replica id."""
        return tuple(entry.observation for _, entry in sorted(self._entries.items()) if entry.version > version)

    async def wait_beyond(self, version: int) -> None:
        """Returns once there is something newer than this version."""
        while self._version <= version:
            self._changed.clear()
            await self._changed.wait()

    def acknowledge(self, version: int) -> None:
        """Records that the coordinator has acknowledged everything up to this version."""
        self._acknowledged = max(self._acknowledged, version)
        self._sweep()

    def _sweep(self) -> None:
        """Drops the entries of removed replicas that are no longer assigned and whose removal is acknowledged."""
        for replica_id, entry in list(self._entries.items()):
            if entry.observation.gone and not entry.assigned and entry.version <= self._acknowledged:
                del self._entries[replica_id]


class PacedReader:
    """Waits for changes on behalf of a task that then visits every replica.

    If that task ran after each change, starting n replicas would cost n squared. So a token bucket batches a long
    series of changes, at an interval that grows with the number of replicas. An occasional change is not delayed.
    """

    def __init__(self, reports: StatusReports) -> None:
        self._reports = reports
        self._refilled_at_s = 0.0  # when the bucket is full again

    async def wait_beyond(self, version: int) -> None:
        """Waits for a newer version of the reports, and then for the rate limit."""
        await self._reports.wait_beyond(version)
        interval_s = min(self._reports.count * _INTERVAL_S_PER_REPLICA, _INTERVAL_S_MAX)
        now_s = asyncio.get_running_loop().time()
        owed_s = min(max(self._refilled_at_s - now_s, 0.0), _BURST * interval_s) + interval_s
        self._refilled_at_s = now_s + owed_s
        if (delay_s := owed_s - _BURST * interval_s) > 0:
            await asyncio.sleep(delay_s)
