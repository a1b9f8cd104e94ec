"""Signal handling: the first signal shuts down gracefully within a deadline, and the second exits immediately.

SIGINT, SIGTERM and SIGHUP all raise KeyboardInterrupt, so files, the terminal and calls are cleaned up the same way. If
cleanup hangs, for example in a library that waits for a thread or a coordinator, the process is terminated.
"""

from __future__ import annotations

import _thread
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from cloudless.aio import interrupts

GRACE_S: Final = 1.5
# `timeout` sends its signal twice, to the program and to its group, and so do others: that is one.
_SAME_WITHIN_S: Final = 0.1
_AGAIN_S: Final = 0.1
_SIGNALS: Final = ("SIGINT", "SIGTERM", "SIGHUP")  # not every system has them all

_kept: list[object] = []
_restores: list[Callable[[], None]] = []
_first: tuple[int, float] | None = None  # (number, when by the monotonic clock)


def prepare() -> None:
    """To be called once, in the main thread. What the program was started to ignore (`nohup`) stays ignored."""
    for name in _SIGNALS:
        number = getattr(signal, name, None)
        if number is not None and signal.getsignal(number) in (signal.SIG_DFL, signal.default_int_handler):
            signal.signal(number, _handle)


def has_begun() -> bool:
    """Whether a signal came. What fails from then on may do so because of it: an interrupt within a library can surface
    as quite another error."""
    return _first is not None


def keep(held: object) -> None:
    """Once a signal came, this is not let go before the program ends. An interrupt within gRPC can leave its locks held
    for ever, and the finalizers of its calls wait for those: nothing is to be called there any more, either. Whoever
    catches an interrupt calls this with it: it is heard then."""
    if has_begun():
        _kept.append(held)


def is_told() -> bool:
    """Whether somebody told the program to end, by another signal than an interrupt."""
    return _first is not None and _first[0] != signal.SIGINT


def code(own: int) -> int:
    """The exit code, where the command came to `own`: as shells have it for a program that was told to end. For an
    interrupt the command knows better: it may be how it always ends."""
    return 128 + _first[0] if _first is not None and is_told() else own


def is_same(first_s: float) -> bool:
    """Whether a signal that comes now belongs to one that came at this time of the monotonic clock."""
    return time.monotonic() - first_s < _SAME_WITHIN_S


@contextmanager
def restoring(restore: Callable[[], None]) -> Iterator[None]:
    """Within it, `restore` is called when the program is ended without coming to its `finally`. It must not wait."""
    _restores.append(restore)
    try:
        yield
    finally:
        _restores.remove(restore)


def _handle(number: int, _frame: object) -> None:
    global _first
    if interrupts.was_dropped():
        if _kept or _is_under_way():
            return
        raise KeyboardInterrupt
    if _first is None:
        _first = number, time.monotonic()
        interrupts.hush()
        with suppress(RuntimeError):  # no more threads
            _thread.start_new_thread(_end_late, (_thread.get_ident(),))
        raise KeyboardInterrupt
    if not is_same(_first[1]):
        _end()


def _is_under_way() -> bool:
    """Whether the main thread, which asks, tidies up after the interrupt now."""
    error = sys.exc_info()[1]
    while error is not None and not isinstance(error, KeyboardInterrupt):
        error = error.__context__
    return error is not None


def _end_late(main_thread: int) -> None:
    """Libraries may drop an interrupt, in an `except` for everything: it is repeated until somebody has heard it."""
    until_s = time.monotonic() + GRACE_S
    while (left_s := until_s - time.monotonic()) > 0:
        time.sleep(min(left_s, _AGAIN_S))
        if not _kept:
            interrupts.again(main_thread)
    _end()


def _end() -> None:
    for restore in reversed(_restores):
        with suppress(Exception):
            restore()
    os._exit(128 + (_first[0] if _first else signal.SIGINT))
