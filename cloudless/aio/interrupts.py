"""Makes Ctrl-C exit without a traceback while a program is loading, which takes seconds on a small device.

Programs import this module before any heavy module; no call is needed. A program's own interrupt handling takes
precedence.
"""

from __future__ import annotations

import _thread
import signal
import sys
import time
from contextlib import suppress
from types import TracebackType
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from sys import UnraisableHookArgs

_AGAIN_S: Final = 0.01  # long enough for the finalizer that dropped the interrupt to finish
_BEFORE: Final = sys.excepthook
_BEFORE_UNRAISABLE: Final = sys.unraisablehook
_dropped = False
_hushed = False


def was_dropped() -> bool:
    """Returns, to a signal handler, whether this signal is a dropped interrupt that `again` repeated. True only
    once."""
    global _dropped
    dropped, _dropped = _dropped, False
    return dropped


def hush() -> None:
    """Silences errors from the finalizers of half-constructed objects. Call it after an interrupt."""
    global _hushed
    _hushed = True


def _without_interrupts(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
    """Prints an uncaught exception with the previous hook, unless it is a KeyboardInterrupt."""
    if not issubclass(kind, KeyboardInterrupt):
        _BEFORE(kind, error, trace)


def _not_dropped(unraisable: UnraisableHookArgs) -> None:
    """Repeats an interrupt that Python dropped. Exceptions in finalizers and weak reference callbacks are ignored, and
    every import runs such a callback, so the program would otherwise miss the interrupt."""
    if issubclass(unraisable.exc_type, KeyboardInterrupt):
        with suppress(RuntimeError):  # no new threads: the program is exiting anyway
            _thread.start_new_thread(_interrupt_again, (_thread.get_ident(),))
    elif not _hushed:
        _BEFORE_UNRAISABLE(unraisable)


def _interrupt_again(main_thread: int) -> None:
    """Sleeps briefly, and then interrupts the main thread again."""
    time.sleep(_AGAIN_S)
    again(main_thread)


def again(main_thread: int) -> None:
    """Repeats, from another thread, an interrupt whose KeyboardInterrupt was dropped."""
    global _dropped
    _dropped = True
    if hasattr(signal, "pthread_kill"):
        signal.pthread_kill(main_thread, signal.SIGINT)  # `interrupt_main` would not wake the main thread
    else:  # Windows
        signal.raise_signal(signal.SIGINT)


sys.excepthook = _without_interrupts
sys.unraisablehook = _not_dropped
