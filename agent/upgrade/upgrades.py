"""Stages and requests the releases that a coordinator sends, confirms a release on trial, and reports the state."""

import asyncio
from collections.abc import Callable
from typing import Final

import structlog

from cloudless.agent.channels.frames import Stream
from cloudless.agent.upgrade.transfer import pull
from cloudless.aio.waiting import wait_for_event
from cloudless.api.v1 import session_pb2 as pb
from cloudless.core.model import ReleaseStatus
from cloudless.release.metadata import ReleaseRefused
from cloudless.release.staging import Staging

log = structlog.get_logger(__name__)

_BUSY_INTERVAL_S: Final = 0.5
_IDLE_INTERVAL_S: Final = 2.0  # reports a request of the coordinator on this machine before the updater has unpacked it


class Upgrades:
    """Stages this node's upgrades. Event loop only. `report` receives each change of the status."""

    def __init__(
        self, staging: Staging, *, owner_allows: Callable[[], bool], report: Callable[[ReleaseStatus], None]
    ) -> None:
        self._staging = staging
        self._owner_allows = owner_allows
        self._report = report
        self._status = ReleaseStatus()
        self._receiving = asyncio.Lock()
        self._refreshing = asyncio.Lock()
        self._requested = asyncio.Event()

    async def receive(self, asked: pb.ReleaseOpen, stream: Stream) -> None:
        """Downloads a release over a channel, and requests its installation if asked. Raises as `Staging.begin` and
        `pull`."""
        async with self._receiving:
            if await asyncio.to_thread(self._staging.has_request, asked.request_id):
                return
            download = await asyncio.to_thread(
                self._staging.begin, root=asked.root, targets=asked.targets, owner_allows=self._owner_allows()
            )
            resumed_at = download.offset
            await pull(download, stream, download.locate)
            try:
                await asyncio.to_thread(download.finish)
            except ReleaseRefused:
                if not resumed_at:
                    raise
                await pull(download, stream, download.locate)  # a power cut may have damaged the earlier part
                await asyncio.to_thread(download.finish)
            log.info("upgrade.staged", bundle=download.file.name, resumed_at=resumed_at, request=asked.request_id)
            if asked.request_id:
                await asyncio.to_thread(self._staging.request, asked.request_id, trial_ms=asked.trial_ms)
                await self.refresh()
                self._requested.set()

    async def refresh(self) -> None:
        """Reads the staging status, and reports it if it has changed."""
        async with self._refreshing:
            try:
                status = await asyncio.to_thread(self._staging.status, owner_allows=self._owner_allows())
            except OSError as error:
                log.warning("upgrade.status_unreadable", cause=str(error))
                return
            if status != self._status:
                self._status = status
                self._report(status)

    async def run(self, *, adopted: Callable[[], bool], connected: Callable[[], bool]) -> None:
        """Reports the status, confirms a release on trial and tidies up, until cancelled. The agent is healthy once it
        has adopted its replicas and has had a session."""
        had_session = False
        while self._staging.managed:
            await self.refresh()
            had_session = had_session or connected()
            try:
                if self._status.installing and adopted():
                    waiting_for = "" if had_session else "no coordinator is reachable"
                    await asyncio.to_thread(self._staging.confirm, waiting_for=waiting_for)
                elif not self._status.installing and not self._receiving.locked():
                    async with self._receiving:
                        await asyncio.to_thread(self._staging.tidy)
            except OSError as error:
                log.warning("upgrade.staging_failed", cause=str(error))
            await wait_for_event(self._requested, _BUSY_INTERVAL_S if self._status.installing else _IDLE_INTERVAL_S)
            self._requested.clear()
        await asyncio.Event().wait()
