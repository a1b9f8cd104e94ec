"""Handles the local terminal: escapes control characters, and provides raw mode, size and input for interactive
programs."""

import os
import re
import select
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

from cloudless.ctl.terminal import signals, windows

CHUNK_BYTES: Final = 64 * 1024
_RESIZE_POLL_S: Final = 0.25
# Control characters and the sequences that they begin, but not colours.
_CONTROL_SEQUENCE: Final = re.compile(
    r"\x1b(?!\[[0-9;:]*m)(?:\[[0-?]*[ -/]*[@-~]|[\]PX^_][^\x07\x1b\n]*(?:\x07|\x1b\\)?|.)?"
    r"|[\x00-\x08\x0b-\x1a\x1c-\x1f\x7f-\x9f]"
)
_COLOURED: Final = re.compile(r"(\x1b[^\n]*)\n")


def sanitize(text: str) -> str:
    """Replaces control characters in untrusted text with spaces, keeping newlines and tabs."""
    return (
        text if text.isprintable() else "".join(char if char.isprintable() or char in "\n\t" else " " for char in text)
    )


def sanitize_lines(lines: bytes) -> bytes:
    """Strips control sequences from interleaved lines of several programs, so that none affects the others' output.
    Colours are kept, and reset at the end of each line."""
    text = _CONTROL_SEQUENCE.sub("", lines.decode(errors="replace"))
    return _COLOURED.sub("\\1\x1b[0m\n", text).encode()


def plain(text: str) -> str:
    """Returns a program's output without control sequences and colours."""
    return sanitize(_CONTROL_SEQUENCE.sub("", re.sub(r"\x1b\[[0-9;:]*m", "", text)))


def size() -> tuple[int, int]:
    """Returns the (columns, rows) of the terminal on stdout, or 80 x 24."""
    try:
        found = os.get_terminal_size(sys.stdout.fileno())
    except OSError, ValueError:
        return 80, 24
    return found.columns or 80, found.lines or 24


@contextmanager
def raw(descriptor: int) -> Iterator[None]:
    """Puts the terminal in raw mode for the block, so that every key, including Ctrl-C, goes to the program."""
    if (console := windows.mode(descriptor, windows.RAW_INPUT)) is not None:
        restore = partial(windows.mode, descriptor, console)
        with signals.restoring(restore):
            try:
                yield
            finally:
                restore()
        return
    import termios
    import tty

    before = termios.tcgetattr(descriptor)
    with signals.restoring(lambda: termios.tcsetattr(descriptor, termios.TCSANOW, before)):
        try:
            tty.setraw(descriptor, termios.TCSADRAIN)  # keep input that was already typed
            yield
        finally:
            termios.tcsetattr(descriptor, termios.TCSADRAIN, before)


@contextmanager
def on_resize(report: Callable[[int, int], None]) -> Iterator[None]:
    """Calls `report(columns, rows)` whenever the terminal changes its size. Only in the main thread."""

    def handle(_number: int, _frame: object) -> None:
        report(*size())

    if not hasattr(signal, "SIGWINCH"):
        with _polling_size(report):
            yield
        return
    before = signal.signal(signal.SIGWINCH, handle)
    try:
        yield
    finally:
        signal.signal(signal.SIGWINCH, before)


@contextmanager
def _polling_size(report: Callable[[int, int], None]) -> Iterator[None]:
    """Polls the terminal's size in a thread during the block, and reports each change."""
    ended = threading.Event()

    def poll(last: tuple[int, int]) -> None:
        """Polls the terminal's size until the end, and reports each change."""
        while not ended.wait(_RESIZE_POLL_S):
            if (now := size()) != last:
                report(*(last := now))

    threading.Thread(target=poll, args=(size(),), daemon=True).start()
    try:
        yield
    finally:
        ended.set()


@contextmanager
def on_signals(report: Callable[[int], bool]) -> Iterator[None]:
    """Calls `report(number)` for the first SIGINT or SIGTERM, which has no other effect if `report` returns True. The
    next signal of either kind is handled normally. Does nothing outside the main thread."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    heard_s: float | None = None

    def handle(number: int, _frame: object) -> None:
        """Reports the first signal, ignores its duplicates, and re-raises others to the old handlers."""
        nonlocal heard_s
        if heard_s is not None and signals.is_same(heard_s):
            return
        if heard_s is None and report(number):
            heard_s = time.monotonic()
            return
        for caught, handler in before.items():
            signal.signal(caught, handler)
        signal.raise_signal(number)

    for number in before:
        signal.signal(number, handle)
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


@contextmanager
def ignoring_interrupts() -> Iterator[None]:
    """Ignores Ctrl-C while another program, such as an editor, has the terminal; both processes receive it. Does
    nothing outside the main thread."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before = signal.signal(signal.SIGINT, lambda *_: None)  # not SIG_IGN, which the other one would inherit
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)


def chunks(descriptor: int, stopped: Callable[[], bool], *, poll_s: float = 0.2) -> Iterator[bytes]:
    """Yields the data read from a descriptor until EOF, or until `stopped` returns True."""
    # A Windows console returns UTF-8 only through Python's own file object.
    is_console = windows.mode(descriptor) is not None
    read = open(descriptor, "rb", 0, closefd=False).read if is_console else partial(os.read, descriptor)  # noqa: SIM115
    while not stopped():
        try:
            ready, _, _ = select.select([descriptor], [], [], poll_s)
        except OSError, ValueError:
            ready = [descriptor]  # anything but a socket on Windows
        if not ready:
            continue
        data = read(CHUNK_BYTES)
        if not data:
            return
        yield data
