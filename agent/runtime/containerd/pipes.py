"""Non-blocking FIFOs between the agent and a process in a container, on the event loop.

The read end is opened before the writer exists (a dummy writer prevents EOF until `release`), and the write end before
the reader exists. A full pipe provides back-pressure: a reader reads only on demand, so the other side waits.
"""

import asyncio
import contextlib
import os
import select
from pathlib import Path

from cloudless.aio.waiting import ready
from cloudless.host.trees import remove_tree

_CHUNK = 1 << 16
_READER_POLL_S = 0.005


class FifoReader:
    """Implements the agent's end of a process's stdout or stderr."""

    def __init__(self, path: Path) -> None:
        """Creates the FIFO and opens it, with a dummy writer that prevents an early end of file."""
        os.mkfifo(path, 0o600)
        self._path = path
        self._reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        self._dummy = os.open(path, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)

    def release(self) -> None:
        """Closes the dummy writer, so that the real writer's close means EOF. Call once both ends are in use, or never
        will be."""
        if self._dummy >= 0:
            os.close(self._dummy)
            self._dummy = -1

    async def read(self) -> bytes:
        """Returns the next bytes; empty at the end."""
        while self._reader >= 0:
            try:
                return os.read(self._reader, _CHUNK)
            except BlockingIOError:
                await ready(self._reader)
        return b""

    def close(self) -> None:
        """Closes and removes the FIFO. Idempotent."""
        self.release()
        if self._reader >= 0:
            asyncio.get_running_loop().remove_reader(self._reader)
            os.close(self._reader)
            self._reader = -1
        self._path.unlink(missing_ok=True)


class FifoWriter:
    """Implements the agent's end of a process's stdin.

    The shim opens its end in the background, sometimes after it has reported the start. Until then a write would fail,
    and a close would leave the shim waiting forever. Both therefore wait for the shim.
    """

    def __init__(self, path: Path) -> None:
        """Creates the FIFO and opens it, with a dummy reader that lets it open before the process does."""
        os.mkfifo(path, 0o600)
        self._path = path
        self._dummy = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        self._writer = os.open(path, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        self._expects_reader = True

    def release(self) -> None:
        """Closes the dummy reader that allowed opening the write end."""
        if self._dummy >= 0:
            os.close(self._dummy)
            self._dummy = -1

    async def write(self, data: bytes) -> None:
        """Returns once the pipe has taken everything. Raises BrokenPipeError if the reader has closed its end."""
        await self._wait_for_reader()
        view = memoryview(data)
        while view and self._writer >= 0:
            try:
                view = view[os.write(self._writer, view[:_CHUNK]) :]
            except BlockingIOError:
                await ready(self._writer, writing=True)

    async def finish(self) -> None:
        """Closes the stream for writing. Idempotent."""
        await self._wait_for_reader()
        self._close_writer()

    def stop_waiting(self) -> None:
        """Stops waiting for a reader, because the process has ended and none will come."""
        self._expects_reader = False

    async def _wait_for_reader(self) -> None:
        """Polls until the FIFO has had a reader or is closed."""
        # The kernel has no event for a new reader; it reports POLLERR while there is none.
        while self._expects_reader and self._writer >= 0:
            poll = select.poll()
            poll.register(self._writer, select.POLLERR)
            if poll.poll(0):
                await asyncio.sleep(_READER_POLL_S)
            else:
                self._expects_reader = False

    def _close_writer(self) -> None:
        if self._writer >= 0:
            asyncio.get_running_loop().remove_writer(self._writer)
            os.close(self._writer)
            self._writer = -1

    def close(self) -> None:
        """Closes and removes the FIFO. Idempotent."""
        self.release()
        self._close_writer()
        self._path.unlink(missing_ok=True)


class AbandonedFifos:
    """Unblocks shims that wait on the FIFOs of a killed agent. A shim that is starting an exec waits half a minute for
    their other end, and answers no other call meanwhile. This class opens that end; `close` then signals EOF."""

    def __init__(self, folder: Path) -> None:
        """Opens and removes the FIFOs. Everything under `folder` must belong to the agent."""
        self._descriptors: list[int] = []
        for path in folder.glob("*/*"):
            with contextlib.suppress(OSError):  # opening both ends at once never blocks
                self._descriptors.append(os.open(path, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC))
        for directory in folder.glob("*"):
            remove_tree(directory, ignore_errors=True)

    def close(self) -> None:
        """Closes the FIFOs. Idempotent. Call only after any waiting shim has had time to open its FIFO."""
        while self._descriptors:
            os.close(self._descriptors.pop())
