"""Tracks how long the storage process has had no work."""

import asyncio


class Activity:
    """Tracks idle time. Enter it for the duration of each piece of work, on the event loop only."""

    def __init__(self) -> None:
        self._clock = asyncio.get_running_loop().time
        self._running = 0
        self._last_s = self._clock()

    def __enter__(self) -> None:
        self._running += 1

    def __exit__(self, *_: object) -> None:
        """Counts one piece of work as finished, and restarts the idle time."""
        self._running -= 1
        self.touch()

    def touch(self) -> None:
        self._last_s = self._clock()

    @property
    def idle_s(self) -> float:
        return 0.0 if self._running else self._clock() - self._last_s
