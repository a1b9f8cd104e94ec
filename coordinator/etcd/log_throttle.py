"""Throttles the log lines that repeat while etcd is unreachable or full, which can last for hours."""

import asyncio
from typing import Final

import structlog

from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

PAUSE_S: Final = 60.0


class ThrottledLogger:
    """Logs each event at most once a minute. Event loop only."""

    def __init__(self) -> None:
        self._silent_until_s: dict[str, float] = {}

    def info(self, event: str, error: CloudlessError) -> None:
        """Logs the event with the error, at most once per pause interval."""
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._silent_until_s.get(event, now_s):
            self._silent_until_s[event] = now_s + PAUSE_S
            log.info(event, cause=error.message, remedy=error.remedy)
