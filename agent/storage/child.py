"""Provides the agent's handle on one run of the storage process."""

import asyncio
import contextlib
import itertools
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from cloudless.agent.storage import orders
from cloudless.agent.storage.orders import Call, Handover, Orders, Report, Setup
from cloudless.aio.waiting import first_done, wait_for_event
from cloudless.errors import Unavailable, from_code

_STOP_TIMEOUT_S: Final = 5.0
_METRICS_TIMEOUT_S: Final = 2.0
_UNREAD_BYTES_MAX: Final = 2**20
_MEMORY_KIB: Final = re.compile(r"^(?:RssAnon|RssShmem|VmSwap):\s*(\d+)", re.MULTILINE)


class Child:
    def __init__(self, process: asyncio.subprocess.Process) -> None:
        """Starts the task that reads the process's reports until it exits."""
        assert process.stdin is not None
        assert process.stdout is not None
        self.pid = process.pid
        self.metrics = ""  # the latest metrics, in Prometheus' text format
        self.failure = ""  # the process's last error message
        self.handover: Handover | None = None  # set if it exits because it is idle
        self.loaded: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._process, self._input, self._output = process, process.stdin, process.stdout
        self._sent: Orders | None = None
        self._answered = asyncio.Event()
        self._calls: dict[int, asyncio.Future[Report]] = {}
        self._numbers, self._calling = itertools.count(1), asyncio.Lock()
        self.ended = asyncio.create_task(self._read())  # its result is the exit status

    @classmethod
    async def start(cls, setup: Setup, sockets: Sequence[int]) -> Child:
        """Starts the storage process and sends it its setup. Raises OSError."""
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-P", "-m", "cloudless.agent.storage.process"),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            pass_fds=sockets,
            limit=orders.LINE_BYTES_MAX,
        )
        child = cls(process)
        child._write(orders.line(setup))
        return child

    def tell(self, latest: Orders) -> None:
        """Sends the orders to the process if they have changed."""
        if latest != self._sent and self._write(orders.line(latest)):
            self._sent = latest

    def memory_bytes(self) -> int:
        """Returns the process's resident and swapped memory, without mapped files, which the kernel can drop; 0 if it
        has ended."""
        try:
            status = Path(f"/proc/{self.pid}/status").read_text()
        except OSError:
            return 0
        return 1024 * sum(map(int, _MEMORY_KIB.findall(status)))

    async def refresh_metrics(self) -> None:
        """Asks the process for its metrics, and waits a limited time for the answer."""
        self._answered.clear()
        if self._write(orders.METRICS):
            await wait_for_event(self._answered, _METRICS_TIMEOUT_S)

    async def call(self, request: bytes) -> bytes:
        """Sends a `ChunkCall` to the process and returns its answer. Raises CloudlessError."""
        number = next(self._numbers)
        answered: asyncio.Future[Report] = asyncio.get_running_loop().create_future()
        self._calls[number] = answered
        try:
            async with self._calling:  # one request at a time waits in the buffer
                with contextlib.suppress(OSError):
                    await self._input.drain()
                written = self._write(orders.line(Call(number, request)))
            if written:
                await first_done(answered, self.ended)
            elif self._input.is_closing():
                await first_done(self.ended)  # its last report says whether it was idle
        finally:
            del self._calls[number]
        if not answered.done():
            raise Unavailable("the node's storage process has stopped", reason="StorageStopped")
        if (report := answered.result()).error is not None:
            code, message, reason, remedy = report.error
            raise from_code(code, message, reason=reason, remedy=remedy)
        return report.answer

    async def stop(self) -> None:
        """Closes the process's input, and kills it if it does not exit in time."""
        self._input.close()
        try:
            await asyncio.wait([self.ended], timeout=_STOP_TIMEOUT_S)
        finally:
            if self._process.returncode is None:
                with contextlib.suppress(ProcessLookupError):
                    self._process.kill()

    def _write(self, line: bytes) -> bool:
        """Writes a line to the process, or returns False if its input is closed or backed up."""
        transport = self._input.transport
        if transport.is_closing() or transport.get_write_buffer_size() > _UNREAD_BYTES_MAX:
            return False
        self._input.write(line)
        return True

    async def _read(self) -> int:
        """Applies the process's reports until its output ends, and returns its exit status."""
        async for line in self._output:
            with contextlib.suppress(msgspec.DecodeError):
                report = msgspec.json.decode(line, type=Report)
                self.failure, self.handover = report.failure, report.handover or self.handover
                if report.loaded:
                    self.loaded.set_result(None)
                if report.metrics is not None:
                    self.metrics = report.metrics
                    self._answered.set()
                if (answered := self._calls.get(report.number)) is not None:
                    answered.set_result(report)
        return await self._process.wait()
