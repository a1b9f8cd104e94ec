"""Runs an additional process under a container's restrictions, attached to pipes or a terminal.

It is launched from the container's stored record, so it has no more privileges than the container. It is terminated
when the agent exits, when its container exits, and by `close`.
"""

import asyncio
import contextlib
import fcntl
import os
import signal
import struct
import sys
import tempfile
import termios
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import BinaryIO

from cloudless.agent.runtime.exec_output import ExecOutput
from cloudless.agent.runtime.process import landlock, records
from cloudless.agent.runtime.process.failures import refused
from cloudless.agent.runtime.process.users import SHARED
from cloudless.agent.runtime_api import ExecRequest
from cloudless.aio.waiting import ready
from cloudless.errors import InvalidArgument
from cloudless.host import linux

LAUNCHER = Path(__file__).with_name("launch.py")
_CHUNK = 64 * 1024


class _Terminal:
    """Implements the agent's end of a pseudo terminal."""

    def __init__(self, master: int) -> None:
        self.master = master
        os.set_blocking(master, False)

    async def read(self) -> bytes:
        """Returns the next output; b"" once every process has closed its end."""
        while True:
            try:
                return os.read(self.master, _CHUNK)
            except BlockingIOError:
                await ready(self.master)
            except OSError:  # EIO: the other end is closed
                return b""

    async def write(self, data: bytes) -> None:
        """Writes all of the data to the terminal, and silently gives up on an error."""
        view = memoryview(data)
        while view:
            try:
                view = view[os.write(self.master, view) :]
            except BlockingIOError:
                await ready(self.master, writing=True)
            except OSError:
                return

    def resize(self, *, columns: int, rows: int) -> None:
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))


class ProcessExec:
    """Implements ExecSession."""

    def __init__(self, process: asyncio.subprocess.Process, terminal: _Terminal | None) -> None:
        self._process = process
        self._terminal = terminal
        if terminal:
            self._output = ExecOutput({False: terminal.read})
        else:
            assert process.stdout
            assert process.stderr
            self._output = ExecOutput(
                {False: partial(process.stdout.read, _CHUNK), True: partial(process.stderr.read, _CHUNK)}
            )
        self.closed = False

    @property
    def pid(self) -> int:
        """Returns the process id; 0 once it has exited."""
        return self._process.pid if self._process.returncode is None else 0

    def output(self) -> AsyncIterator[tuple[bool, bytes]]:
        return self._output.chunks()

    async def write_stdin(self, data: bytes) -> None:
        """Writes to the terminal or the stdin pipe, and ignores a process that no longer reads."""
        if self._terminal:
            await self._terminal.write(data)
        elif self._process.stdin:
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                self._process.stdin.write(data)
                await self._process.stdin.drain()

    async def close_stdin(self) -> None:
        """Closes the stdin pipe, or sends Ctrl-D if the process has a terminal."""
        if self._terminal:
            await self._terminal.write(b"\x04")  # Ctrl-D: a terminal's only end of file
        elif self._process.stdin:
            self._process.stdin.close()

    async def resize(self, *, columns: int, rows: int) -> None:
        if self._terminal and not self.closed:
            self._terminal.resize(columns=columns, rows=rows)

    def kill(self, number: int = signal.SIGKILL) -> None:
        """Signals the process and its group. Skips a reaped process, because its pid may have been reused."""
        if self._process.returncode is None:
            try:
                os.killpg(self._process.pid, number)
            except ProcessLookupError:  # the launcher has no group of its own yet
                with contextlib.suppress(ProcessLookupError):
                    self._process.send_signal(number)

    async def signal(self, number: int) -> None:
        self.kill(number)

    async def wait(self) -> int:
        """Waits for the process, and returns its exit code, or 128 plus the signal that killed it."""
        code = await self._process.wait()
        return 128 - code if code < 0 else code

    async def close(self) -> None:
        """Kills the process, waits for it, and closes its streams."""
        if self.closed:
            return
        self.closed = True
        self.kill()
        self._output.read_the_rest()  # asyncio reports the exit only after the end of the pipes
        await self._process.wait()
        await self._output.close()
        if self._process.stdin:
            self._process.stdin.close()
        if self._terminal:
            os.close(self._terminal.master)


def _record(spec: records.Record, request: ExecRequest) -> dict[str, list[str]]:
    """Returns the container's launch record with the exec's command, environment and terminal."""
    environment = dict(item.split("=", 1) for item in spec.get("env", []))
    if request.tty:
        environment.setdefault("TERM", "xterm")
    environment |= request.env
    changed = {"arg": list(request.command), "env": [f"{name}={value}" for name, value in environment.items()]}
    if request.tty:
        changed["tty"] = ["1"]
        if "landlock" in spec:  # allow only this terminal, so that /dev/stderr can be opened
            changed["landlock_rule"] = [*spec["landlock_rule"], *landlock.to_use("/proc/self/fd/0")]
    return {**spec, **changed}


async def start(spec: records.Record, request: ExecRequest) -> ProcessExec:
    """Starts an exec, and returns once its program has been executed. `spec`: the record of the container's present
    attempt. Raises InvalidArgument when there is no such program, FailedPrecondition when it cannot be confined."""
    try:
        encoded = records.encode(_record(spec, request))
    except ValueError as error:
        raise InvalidArgument(str(error), reason="BadValue") from None
    error_read, error_write = os.pipe()
    terminal: _Terminal | None = None
    slave = -1
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(os.close, error_read)
        record = cleanup.enter_context(_in_memory(encoded))
        unowned = cleanup.enter_context(contextlib.ExitStack())
        command = [sys.executable, "-I", "-S", str(LAUNCHER), str(record.fileno()), str(error_write), str(os.getpid())]
        with contextlib.ExitStack() as handed_over:
            handed_over.callback(os.close, error_write)
            stdin = asyncio.subprocess.PIPE if request.stdin else asyncio.subprocess.DEVNULL
            stdout = stderr = asyncio.subprocess.PIPE
            if request.tty:
                master, slave = os.openpty()
                unowned.callback(os.close, master)
                handed_over.callback(os.close, slave)
                terminal = _Terminal(master)
                terminal.resize(columns=request.columns, rows=request.rows)
                if os.fstat(slave).st_mode & 0o077:  # some systems allow group writes; Android forbids chmod
                    os.fchmod(slave, 0o600)
                if "uid" in spec and records.number(spec, "uid") != SHARED:
                    os.chown(slave, records.number(spec, "uid"), records.number(spec, "gid"))
                stdin = stdout = stderr = slave
            process = await asyncio.create_subprocess_exec(
                *command,
                stdin=stdin,
                stdout=stdout,
                stderr=stderr,
                env={},
                pass_fds=(record.fileno(), error_write),
            )
        session = ProcessExec(process, terminal)
        unowned.pop_all()  # the session closes the terminal
        reading = asyncio.ensure_future(asyncio.to_thread(os.read, error_read, _CHUNK))
        try:
            report = await asyncio.shield(reading)
        except BaseException:  # the caller is gone, so the process must not keep running
            await session.close()
            await reading
            raise
        if failure := records.launch_failure(spec, report):
            await session.close()
            raise refused(failure, in_image="proot" in spec)
        return session


def _in_memory(data: bytes) -> BinaryIO:
    """Returns an in-memory file with this data, positioned at its start; a temporary file if the system has none."""
    file: BinaryIO
    try:
        file = os.fdopen(linux.memory_file("record"), "w+b")
    except OSError:
        file = tempfile.TemporaryFile()  # noqa: SIM115
    file.write(data)
    file.flush()
    file.seek(0)
    return file
