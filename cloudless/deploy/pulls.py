"""Repeats the write of a revision while the coordinator answers that its images are still on their way."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, TypeVar

from cloudless.core.syntax.quantity import format_duration
from cloudless.errors import DeadlineExceeded, FailedPrecondition

T = TypeVar("T")

IMAGES_PENDING: Final = "ImagesPending"
LIMIT_MS: Final = 30 * 60_000


def awaiting(write: Callable[[], T], *, limit_ms: int, show: Callable[[str], None]) -> T:
    """`write` sends a request with `await_images`. It needs no pause, because the coordinator waits for some seconds
    before each such answer. `show` gets the progress. Raises DeadlineExceeded (ImagesPending) after `limit_ms`."""
    end_s = time.monotonic() + limit_ms / 1000
    while True:
        try:
            return write()
        except FailedPrecondition as error:
            if error.reason != IMAGES_PENDING:
                raise
            if time.monotonic() >= end_s:
                raise DeadlineExceeded(
                    f"{error.message}; after {format_duration(limit_ms)}, the app stays at its revision",
                    reason=IMAGES_PENDING,
                    remedy="try again: the pull resumes",
                ) from None
            show(error.message)
