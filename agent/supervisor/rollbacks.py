"""Keeps replicas off volumes whose data may be older than the fabric's: on a clone, or on a restored disk."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

import structlog

from cloudless.agent.core.volumes import StoredVolume
from cloudless.agent.state.generation import Generation
from cloudless.core.model import AssignedVolume
from cloudless.core.replacing import replace
from cloudless.core.storage.generations import VOLUME_OLDER

# After its start, an agent waits this long for a coordinator's verdict before it starts a replica on a volume.
VERDICT_S: Final = 10.0

log = structlog.get_logger(__name__)


class RollbackGuard:
    """Tracks the coordinators' verdict on this device, and detects volumes that were rolled back. Event loop only."""

    def __init__(self, generation: Generation) -> None:
        self.generation = generation
        self.awaits_verdict = True
        self._watchers: list[Callable[[], None]] = []

    def watch(self, watcher: Callable[[], None]) -> None:
        """Calls `watcher` after each change of `held` or `awaits_verdict`."""
        self._watchers.append(watcher)

    @property
    def held(self) -> str:
        """Returns why the fabric refuses this device, or "" if it does not."""
        return self.generation.wanted.held

    def judged(self, cause: str = "") -> None:
        """Records a coordinator's verdict: it refused this device for `cause`, or without one sent it assignments."""
        if self.awaits_verdict or cause != self.held:
            self.awaits_verdict = False
            self.generation.note_held(cause)
            for watcher in self._watchers:
                watcher()

    def expected(self, assigned: Mapping[str, AssignedVolume]) -> dict[str, int]:
        """Returns the least mark that each volume must have, by uid. Call it before a scan, during which marks may
        advance."""
        marks = self.generation.wanted.volumes.items()
        return {uid: mark for uid, mark in marks if uid not in assigned or assigned[uid].accepted_index <= mark}

    @staticmethod
    def examined(volume: StoredVolume, expected: Mapping[str, int]) -> StoredVolume:
        """Returns the volume, marked as broken and absent if its mark is older than expected.

        A volume without a mark may have lost it to a repair of its file system, which is no evidence.
        """
        if volume.error or not 0 < volume.mark < expected.get(volume.uid, 0):
            return volume
        return replace(volume, error=VOLUME_OLDER, absent=True, broken=True)

    async def run(self) -> None:
        """Runs the generation's task until cancelled, and stops waiting for a verdict after `VERDICT_S`."""
        timer = asyncio.get_running_loop().call_later(VERDICT_S, lambda: self.judged(self.held))
        try:
            await self.generation.run()
        finally:
            timer.cancel()

    async def keep_marks(
        self,
        mark: Callable[[str, int], Awaitable[None]],
        *,
        scanned: Callable[[], Awaitable[tuple[Mapping[str, AssignedVolume], Mapping[str, StoredVolume]]]],
    ) -> None:
        """Marks each volume in service with the stored generation. `scanned` waits for the next scan. Runs until
        cancelled, beside the scans, because a mark waits while its file system is frozen."""
        tried: dict[str, tuple[int, int]] = {}
        while True:
            assigned, stored = await scanned()
            generation = self.generation.stored.generation
            marks = {uid: least for uid, least in self.expected(assigned).items() if uid in assigned or uid in stored}
            tried = {uid: last for uid, last in tried.items() if uid in assigned}
            for uid, volume in sorted(assigned.items()):
                if volume.create or volume.restoring:  # its contents are replaced
                    marks.pop(uid, None)
                    continue
                found, attempt = stored.get(uid), (generation, volume.accepted_index)
                if found is None or found.error or found.external or generation <= 0 or tried.get(uid) == attempt:
                    continue
                tried[uid] = attempt
                # After an acceptance the mark passes it, so that the next rollback is noticed again.
                value = max(generation, volume.accepted_index)
                try:
                    await mark(uid, value)
                    marks[uid] = value
                except OSError as error:
                    log.info("volume.not_marked", uid=uid, cause=str(error))
            self.generation.note_volumes(marks)
