"""Limits the rate of background work."""

import asyncio
from typing import Final

_FILE_BYTES: Final = 16 << 10  # the minimum cost of a file, for its seeks and syncs
_BURST_S: Final = 0.1


class Pacer:
    def __init__(self) -> None:
        self._due_s = 0.0

    async def spend(self, size: int, bytes_per_s: int) -> None:
        """Waits long enough after work on `size` bytes to keep the rate within `bytes_per_s`."""
        now_s = asyncio.get_running_loop().time()
        self._due_s = max(self._due_s, now_s - _BURST_S) + max(size, _FILE_BYTES) / max(bytes_per_s, 1)
        await asyncio.sleep(max(self._due_s - now_s, 0))
