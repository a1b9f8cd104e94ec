"""Deletes the files of removed replicas once no successor can continue with them."""

import asyncio
from collections.abc import Callable, Collection, Iterable
from typing import Final

import structlog

from cloudless.agent.runtime_api import KeepsFiles, Runtime
from cloudless.aio.waiting import wait_for_event
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

_RETRY_S: Final = 30.0


class FileSweeper:
    """Discards the kept files that neither a coordinator lists nor `in_use` names. Event loop only."""

    def __init__(self, runtime: Runtime, *, in_use: Callable[[], Iterable[str]]) -> None:
        self._runtime, self._in_use = runtime, in_use
        self._listed: frozenset[str] | None = None  # None: no coordinator has answered since the agent started
        self._due = asyncio.Event()

    def keep(self, files_ids: Collection[str]) -> None:
        """Replaces the coordinator's list, which belongs to the newest assignments."""
        self._listed = frozenset(files_ids)
        self.wake()

    def wake(self) -> None:
        self._due.set()

    async def run(self, ready: asyncio.Event) -> None:
        """Sweeps after each change, until cancelled. `ready` is set once `in_use` is complete."""
        if not isinstance(runtime := self._runtime, KeepsFiles):
            return
        await ready.wait()
        while True:
            self._due.clear()
            await wait_for_event(self._due, None if await self._sweep(runtime) else _RETRY_S)

    async def _sweep(self, runtime: KeepsFiles) -> bool:
        """Returns whether every deletion succeeded."""
        succeeded = True
        for files_id in sorted(runtime.kept_files()):
            if self._listed is None or files_id in self._listed or files_id in self._in_use():
                continue
            try:
                await runtime.discard_files(files_id)
            except (CloudlessError, OSError) as error:
                log.warning("files.discard_failed", files=files_id, cause=str(error))
                succeeded = False
            else:
                log.info("files.discarded", files=files_id)
        return succeeded
