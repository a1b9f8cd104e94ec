"""Stores the proxy's access log. HAProxy writes to a named pipe, and the agent moves its contents to a file in large
pieces.

A slow or full disk therefore never delays a request. While no agent runs, the pipe holds about 7,000 lines, and HAProxy
drops the rest. HAProxy could not share a file with its successor, because it clears O_APPEND.
"""

import asyncio
import contextlib
import fcntl
import os
from pathlib import Path
from typing import Final

FILE: Final = "access.log"
ROTATED_FILE: Final = "access.log.1"
_PIPE: Final = "log.pipe"
_PIPE_BYTES: Final = 2**20
_GATHER_S: Final = 0.1


def open_pipe(memory: Path) -> int:
    """Opens the pipe read-write, so that its contents survive while either process is down. Raises OSError."""
    with contextlib.suppress(FileExistsError):
        os.mkfifo(memory / _PIPE, 0o600)
    pipe = os.open(memory / _PIPE, os.O_RDWR | os.O_NONBLOCK)
    with contextlib.suppress(OSError):  # fails if the user has too many pipes
        fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, _PIPE_BYTES)
    return pipe


async def keep(memory: Path, directory: Path, *, bytes_max: int) -> None:
    """Moves the pipe's contents to the log file, which it rotates at `bytes_max`, until cancelled. Raises OSError."""
    pipe, readable, loop = open_pipe(memory), asyncio.Event(), asyncio.get_running_loop()
    try:
        while True:
            loop.add_reader(pipe, readable.set)
            await readable.wait()
            loop.remove_reader(pipe)
            await asyncio.sleep(_GATHER_S)
            readable.clear()
            with contextlib.suppress(OSError):  # on a full disk, these lines are lost
                await asyncio.to_thread(_append, directory, os.read(pipe, _PIPE_BYTES), bytes_max)
    finally:
        loop.remove_reader(pipe)
        os.close(pipe)


def _append(directory: Path, lines: bytes, bytes_max: int) -> None:
    """Appends lines to the log file, and rotates it once it reaches `bytes_max`."""
    with (directory / FILE).open("ab") as file:
        file.write(lines)
        full = file.tell() >= bytes_max
    if full:
        (directory / FILE).replace(directory / ROTATED_FILE)
