"""Runs the S3 transfers of steps in one process, which stays while steps follow each other.

The S3 client is too large for the agent's own process, and too slow to start for each transfer. An order is a line of
JSON on the process's stdin, and its answer a line on its stdout.
"""

import asyncio
import contextlib
import dataclasses
import itertools
import json
import sys
from collections.abc import Mapping
from typing import Final

from cloudless.agent import parts
from cloudless.errors import CloudlessError, Unavailable, from_code
from cloudless.release.parts import AWS
from cloudless.s3.endpoint import S3Location

IDLE_S: Final = 30.0
_PROGRAM: Final = "cloudless.agent.steps.transfer_process"


class Transfers:
    """Sends orders to the transfer process, and starts that on demand. Event loop only."""

    def __init__(self) -> None:
        self._process: asyncio.subprocess.Process | None = None
        self._starting = asyncio.Lock()
        self._waiting: dict[int, asyncio.Future[CloudlessError | None]] = {}
        self._numbers = itertools.count()
        self._reader: asyncio.Task[None] | None = None
        self._idle: asyncio.TimerHandle | None = None

    async def do(self, verb: str, location: S3Location, order: Mapping[str, object], *data: bytes) -> None:
        """Runs one transfer, and raises its error. A cancellation ends the process, so that nothing is written
        afterwards; other transfers then fail as in an outage."""
        await parts.OWN.ensure(AWS)
        number, process = next(self._numbers), await self._running()
        answer = self._waiting[number] = asyncio.get_running_loop().create_future()
        sizes = [len(content) for content in data]
        line = {"number": number, "verb": verb, "location": dataclasses.asdict(location), "sizes": sizes, **order}
        try:
            assert process.stdin is not None
            process.stdin.writelines((json.dumps(line).encode(), b"\n", *data))
            error = await answer
        except asyncio.CancelledError:
            await self._end(process)
            raise
        finally:
            del self._waiting[number]
            if not self._waiting and self._process is process:
                self._idle = asyncio.get_running_loop().call_later(IDLE_S, self._kill, process)
        if error is not None:
            raise error

    async def aclose(self) -> None:
        """Ends the transfer process, if one is running."""
        if self._process is not None:
            await self._end(self._process)

    async def _running(self) -> asyncio.subprocess.Process:
        """Returns the transfer process, and starts it if necessary."""
        async with self._starting:
            if self._idle is not None:
                self._idle.cancel()
            if self._process is None:
                if self._reader is not None:
                    await asyncio.wait([self._reader])
                pipe = asyncio.subprocess.PIPE
                self._process = await asyncio.create_subprocess_exec(
                    sys.executable, "-I", "-m", _PROGRAM, stdin=pipe, stdout=pipe
                )
                self._reader = asyncio.create_task(self._read(self._process))
            return self._process

    async def _read(self, process: asyncio.subprocess.Process) -> None:
        """Delivers the process's answers to their callers, and fails those that still wait when it ends."""
        assert process.stdout is not None
        async for line in process.stdout:
            number, *failure = json.loads(line)
            if (answer := self._waiting.get(number)) is not None and not answer.done():
                answer.set_result(from_code(failure[0], failure[1], reason=failure[2]) if failure else None)
        self._kill(process)
        what = f"the transfer process ended with status {await process.wait()}"
        for answer in (future for future in self._waiting.values() if not future.done()):
            answer.set_result(Unavailable(what, reason="UploadInterrupted"))

    def _kill(self, process: asyncio.subprocess.Process) -> None:
        """Kills the process without waiting for it, and forgets it if it is the current one."""
        self._process = None if self._process is process else self._process
        with contextlib.suppress(ProcessLookupError):
            process.kill()

    async def _end(self, process: asyncio.subprocess.Process) -> None:
        """Kills the transfer process, and waits for it to exit."""
        self._kill(process)
        await process.wait()
