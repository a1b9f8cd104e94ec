"""Relays the input and output of an `exec` between its channel and its process."""

import asyncio
import contextlib
import signal
from typing import Any, Final

from cloudless.agent.channels.frames import Stream, receive, send
from cloudless.agent.runtime_api import ExecSession
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import CloudlessError

_FRAME_BYTES: Final = 64 * 1024
# A child may hold the output open after the program exits. Time spent on a slow reader does not count.
_OUTPUT_GRACE_S: Final = 1.0
_OUTPUT_GRACE_STEPS: Final = 10  # so that a stall of the agent counts as one step
_LATE_OUTPUT_BYTES_MAX: Final = 16 * 2**20  # more than a runtime buffers


class ExecRelay:
    """Moves bytes between one stream and one process until the process has ended."""

    def __init__(self, session: ExecSession, stream: Stream) -> None:
        self._session = session
        self._stream = stream
        self._is_sending = False
        self._sent_bytes = 0

    async def run(self) -> int:
        """Relays input and output until the process exits, and returns its exit code."""
        output = asyncio.ensure_future(self._send_output())
        code = asyncio.ensure_future(self._session.wait())
        incoming = asyncio.ensure_future(self._take_input())
        tasks: tuple[asyncio.Future[Any], ...] = (incoming, output, code)
        try:
            while not code.done():
                await asyncio.wait([task for task in tasks if not task.done()], return_when=asyncio.FIRST_COMPLETED)
                if incoming.done():
                    incoming.result()  # raises if the peer has disconnected
                if output.done():
                    output.result()
            await self._finish_output(output)
            return code.result()
        finally:
            await cancel_all(tasks)
            del output, code, incoming, tasks  # see `until_disconnected`

    async def _finish_output(self, output: asyncio.Future[None]) -> None:
        """Waits for the output that remains after the process has exited, within a time and a size limit."""
        limit, idle_steps = self._sent_bytes + _LATE_OUTPUT_BYTES_MAX, 0
        while not output.done() and idle_steps < _OUTPUT_GRACE_STEPS and self._sent_bytes < limit:
            await asyncio.wait([output], timeout=_OUTPUT_GRACE_S / _OUTPUT_GRACE_STEPS)
            idle_steps += not self._is_sending
        if output.done():
            output.result()

    async def _send_output(self) -> None:
        async for is_stderr, data in self._session.output():
            self._is_sending = True
            for start in range(0, len(data), _FRAME_BYTES):
                piece = data[start : start + _FRAME_BYTES]
                frame = pb.ChannelRequest(stderr=piece) if is_stderr else pb.ChannelRequest(stdout=piece)
                await send(self._stream, frame)
            self._is_sending = False
            self._sent_bytes += len(data)

    async def _take_input(self) -> None:
        """Passes input, resizes and signals to the process. Ends only by raising, when the peer disconnects. Input that
        an exiting process no longer reads is dropped."""
        while True:
            message = await receive(self._stream)
            with contextlib.suppress(CloudlessError, BrokenPipeError, ConnectionError):
                match message.WhichOneof("frame"):
                    case "stdin":
                        await self._session.write_stdin(message.stdin)
                    case "stdin_closed":
                        await self._session.close_stdin()
                    case "resize":
                        columns, rows = message.resize.columns, message.resize.rows
                        if 0 < columns <= 10_000 and 0 < rows <= 10_000:
                            await self._session.resize(columns=columns, rows=rows)
                    case "signal":
                        if 0 < message.signal < signal.NSIG:
                            await self._session.signal(message.signal)
                    case _:
                        pass


async def discard_output(session: ExecSession) -> None:
    """Drops a command's output until it exits, and then closes its session."""
    with contextlib.suppress(CloudlessError):
        try:
            async for _ in session.output():
                pass
            await session.wait()
        finally:
            await asyncio.shield(session.close())
