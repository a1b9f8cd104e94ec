"""Keeps the cache of batches' files within the owner's terms and the disk's free space, also while no batch runs."""

import asyncio
import contextlib
import shutil
from collections.abc import Callable
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cloudless.agent.core import pressure
from cloudless.agent.core.owner import Terms
from cloudless.agent.paths import CACHE_DIRECTORY
from cloudless.aio.clock import Clock

if TYPE_CHECKING:  # most nodes never need it
    from cloudless.agent.cache.contents import Allowance, ContentCache

PERIOD_S: Final = 60.0
_FREE_THRESHOLDS: Final = 3  # the cache leaves this multiple of the threshold of disk pressure free


class CacheUpkeep:
    """Trims the content cache periodically, and when the owner's terms change. `offered_bytes` returns the owner's
    share of the disk. `threshold_bytes` is the setting `pressure.disk`."""

    def __init__(
        self,
        data_dir: Path,
        clock: Clock,
        *,
        fabric: str,
        terms: Callable[[], Terms | None],
        offered_bytes: Callable[[], int],
        threshold_bytes: int,
    ) -> None:
        self._root, self._clock, self._fabric = data_dir / CACHE_DIRECTORY, clock, fabric
        self._terms, self._offered_bytes, self._threshold_bytes = terms, offered_bytes, threshold_bytes
        self._changed = asyncio.Event()

    @cached_property
    def cache(self) -> ContentCache:
        from cloudless.agent.cache.contents import ContentCache

        return ContentCache(
            self._root,
            fabric=self._fabric,
            allowance=self._allowance,
            spare_bytes=self._spare_bytes,
            now_s=lambda: self._clock.now_ms() / 1000,
        )

    def wake(self) -> None:
        """Requests a trim. Call it when the owner's terms may have changed."""
        self._changed.set()

    async def trim(self) -> int:
        """Trims the cache in a thread, and returns the number of deleted files."""
        with contextlib.suppress(OSError):  # a failing disk must not stop the watch for pressure
            return await asyncio.to_thread(self.cache.trim) if self._root.exists() else 0
        return 0

    async def run(self) -> None:
        """Trims the cache every PERIOD_S and when woken, until cancelled."""
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PERIOD_S):
                    await self._changed.wait()
            self._changed.clear()
            if self._offered_bytes():  # until the device is examined, nothing seems to be lent
                await self.trim()

    def _allowance(self) -> Allowance:
        """Returns the cache size and the namespaces that the owner's terms allow, or 0 without terms."""
        from cloudless.agent.cache.contents import Allowance

        if (terms := self._terms()) is None:
            return Allowance(0)
        return Allowance(terms.cache_bytes(offered_bytes=self._offered_bytes()), terms.namespaces)

    def _spare_bytes(self) -> int:
        """Returns the disk's free space minus a reserve against disk pressure, which may be negative."""
        try:
            usage = shutil.disk_usage(self._root.parent)
        except OSError:
            return 0
        return usage.free - _FREE_THRESHOLDS * pressure.automatic(self._threshold_bytes, of=usage.total, at_most=2**30)
