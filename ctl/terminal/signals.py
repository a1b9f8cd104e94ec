"""Handles signals: the first shuts down gracefully within a deadline, and the second exits immediately.

SIGINT, SIGTERM and SIGHUP all raise KeyboardInterrupt, so files, the terminal and calls are cleaned up the same way. If
cleanup hangs, for example in a library that waits for a thread or a coordinator, the process is terminated.
"""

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
# `timeout` and other tools signal both the process and its group; signals within this time count as one.
_SAME_WITHIN_S: Final = 0.1
_AGAIN_S: Final = 0.1
_SIGNALS: Final = ("SIGINT", "SIGTERM", "SIGHUP")  # not every system has them all

_kept: list[object] = []
_restores: list[Callable[[], object]] = []
_first: tuple[int, float] | None = None  # (signal number, monotonic time)


def prepare() -> None:
    """Installs the handlers. Call once, in the main thread. Signals that were ignored at startup (`nohup`) stay
    ignored."""
    for name in _SIGNALS:
        number = getattr(signal, name, None)
        if number is not None and signal.getsignal(number) in (signal.SIG_DFL, signal.default_int_handler):
            signal.signal(number, _handle)


def has_arrived() -> bool:
    """Returns whether a signal has arrived. Any later error may be caused by it: an interrupt inside a library can
    surface as a different exception."""
    return _first is not None


def keep(held: object) -> None:
    """After a signal, keeps `held` alive until the program exits. An interrupt inside gRPC can leave its locks held
    permanently, and the finalizers of its calls wait for them, so gRPC must not be called again either. Code that
    catches an interrupt passes it here, which marks it as handled."""
    if has_arrived():
        _kept.append(held)


def is_termination() -> bool:
    """Returns whether the first signal was SIGTERM or SIGHUP rather than SIGINT."""
    return _first is not None and _first[0] != signal.SIGINT


def code(own: int) -> int:
    """Returns the exit status: 128 plus the signal number after SIGTERM or SIGHUP, as in a shell, else the command's
    `own`. After SIGINT the command decides, because Ctrl-C may be its normal way to end."""
    return 128 + _first[0] if _first is not None and is_termination() else own


def is_same(first_s: float) -> bool:
    """Returns whether a signal that arrives now duplicates the one at monotonic time `first_s`."""
    return time.monotonic() - first_s < _SAME_WITHIN_S


@contextmanager
def restoring(restore: Callable[[], object]) -> Iterator[None]:
    """Within the block, `restore` is called if the process is terminated without running `finally`. It must not
    block."""
    _restores.append(restore)
    try:
        yield
    finally:
        _restores.remove(restore)


def _handle(number: int, _frame: object) -> None:
    """Raises KeyboardInterrupt for the first signal and starts the grace period; ends the process at a later one."""
    global _first
    if interrupts.was_dropped():
        if _kept or _is_cleaning_up():
            return
        raise KeyboardInterrupt
    if _first is None:
        _first = number, time.monotonic()
        interrupts.hush()
        with suppress(RuntimeError):  # no new thread can be started
            _thread.start_new_thread(_enforce_grace_period, (_thread.get_ident(),))
        raise KeyboardInterrupt
    if not is_same(_first[1]):
        _end()


def _is_cleaning_up() -> bool:
    """Returns whether the main thread is already cleaning up after the interrupt. Call it from that thread."""
    error = sys.exc_info()[1]
    while error is not None and not isinstance(error, KeyboardInterrupt):
        error = error.__context__
    return error is not None


def _enforce_grace_period(main_thread: int) -> None:
    """Repeats the interrupt until it is handled, because a library may swallow it in a bare `except`. Terminates the
    process after `GRACE_S`."""
    until_s = time.monotonic() + GRACE_S
    while (left_s := until_s - time.monotonic()) > 0:
        time.sleep(min(left_s, _AGAIN_S))
        if not _kept:
            interrupts.again(main_thread)
    _end()


def _end() -> None:
    """Runs the registered restore functions, and exits the process at once with 128 plus the signal number."""
    for restore in reversed(_restores):
        with suppress(Exception):
            restore()
    os._exit(128 + (_first[0] if _first else signal.SIGINT))
