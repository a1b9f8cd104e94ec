"""Starts, finds and stops the HAProxy processes of one directory, and talks to them.

Each configuration is a generation: a numbered directory, and a daemon that is not a child of the agent. It binds its
ports or inherits them from the previous generation, reads its files, and drops its privileges. The previous generation
then stops accepting, and exits when its last connection closes.
"""

import asyncio
import contextlib
import os
import re
import select
import shutil
import signal
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.ingress.configuration.config import ADMIN_SOCKET, DIRECTORY_VARIABLE, LOG_VARIABLE, MAIN_FILE
from cloudless.agent.runtime import ids
from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.host.trees import remove_tree

VERSION_MIN: Final = (2, 4)
_SYSTEM_PATH: Final = "/usr/local/sbin:/usr/sbin:/sbin"
_TIMEOUT_S: Final = 120.0
_POLL_S: Final = 0.005
_ANSWER_BYTES_MAX: Final = 2**28
_COMMANDS_PER_LINE: Final = 25  # a line must fit HAProxy's buffer of 16 KiB


@dataclass(frozen=True, slots=True)
class Program:
    path: str
    version: tuple[int, int, int]


@dataclass(frozen=True, slots=True)
class Generation:
    directory: Path
    pid: int


@dataclass(frozen=True, slots=True)
class Activity:
    """Holds counters that change whenever a request begins or ends in a process."""

    connections: int  # without those to the admin socket
    requests: int
    tasks: int  # each request in progress has one


def program(name: str) -> Program:
    """Finds HAProxy and its version. Blocks. Raises FailedPrecondition (ProxyMissing)."""
    path = shutil.which(name) or shutil.which(name, path=_SYSTEM_PATH)
    remedy = "install the Debian or Ubuntu package on the node: apt-get install haproxy"
    if path is None:
        raise FailedPrecondition(f"{name} is not installed", reason="ProxyMissing", remedy=remedy)
    banner = ""
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        banner = subprocess.run([path, "-v"], capture_output=True, text=True, timeout=_TIMEOUT_S, check=False).stdout
    found = re.search(r"version (\d+)\.(\d+)(?:\.(\d+))?", banner)
    if found is None or (version := (int(found[1]), int(found[2]), int(found[3] or 0))) < VERSION_MIN:
        raise FailedPrecondition(f"{path} is not HAProxy 2.4 or later", reason="ProxyMissing", remedy=remedy)
    return Program(os.path.abspath(path), version)


def write(directory: Path, files: Mapping[str, str]) -> None:
    """Replaces a directory. Blocks."""
    remove_tree(directory, ignore_errors=True)
    directory.mkdir(mode=0o700)
    for name, text in files.items():
        (directory / name).write_bytes(text.encode())


def check(haproxy: Program, directory: Path) -> str:
    """Returns why HAProxy rejects the configuration in a directory, or "" if it is valid. Blocks."""
    return _run([haproxy.path, "-c", "-f", MAIN_FILE], directory, log=2)


def tuning(haproxy: Program) -> list[str]:
    """Returns the option that turns on HAProxy's shared memory cache. Without it each request calls malloc, since a few
    large buffers fill a thread's own cache."""
    return ["-dMglobal"] if haproxy.version >= (2, 6) else []


def launch(haproxy: Program, directory: Path, *, replaces: Generation | None, log: int) -> str:
    """Starts a generation, and returns the failure, if any. A failure does not affect the running generation. `log`:
    the descriptor of the access log. Blocks."""
    argv = [haproxy.path, "-D", "-f", str(directory / MAIN_FILE), "-p", "pid", *tuning(haproxy)]
    if replaces is not None:
        argv += ["-x", str(replaces.directory / ADMIN_SOCKET)]
    if others := running(directory.parent):
        argv += ["-sf", *map(str, others)]
    return _run(argv, directory, log=log)


def _run(argv: Sequence[str], directory: Path, *, log: int) -> str:
    """Runs HAProxy, and returns its first alert if it fails, or ""."""
    # The launch must survive a killed agent, so it writes to a file and has its own session.
    with (directory / "output").open("w+b") as output:
        try:
            status = subprocess.run(
                argv,
                cwd=directory,
                env={"TZ": "UTC", DIRECTORY_VARIABLE: str(directory), LOG_VARIABLE: str(log)},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                pass_fds=[log],
                start_new_session=True,
                timeout=_TIMEOUT_S,
                check=False,
            ).returncode
        except subprocess.TimeoutExpired:
            return f"it did not start within {_TIMEOUT_S:.0f} s"
        output.seek(0)
        alerts = re.findall(r"^\[ALERT\].*?: (.*)", output.read().decode(errors="replace"), re.MULTILINE)
    return "" if status == 0 else next(iter(alerts), f"it exited with status {status}")


def generations(root: Path) -> list[Path]:
    """Returns the generations' directories, newest first."""
    return sorted((path for path in root.iterdir() if path.name.isdigit()), key=lambda path: -int(path.name))


def running(root: Path) -> list[int]:
    """Returns the process ids of all generations, the oldest generation first. Blocks."""
    found, ours = [], re.compile(rb"\0-D\0-f\0%s/(\d+)/" % re.escape(bytes(root)))
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if number := ours.search(Path("/proc", pid, "cmdline").read_bytes()):
                user = re.search(rb"^Uid:\s+(\d+)", Path("/proc", pid, "status").read_bytes(), re.MULTILINE)
                if user is not None and int(user[1]) in (os.geteuid(), ids.INGRESS, ids.NOBODY):
                    found.append((int(number[1]), int(pid)))
    return [pid for _, pid in sorted(found)]


def stop(pids: Iterable[int]) -> None:
    """Kills the processes, and waits until they have exited. Blocks."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            handle = linux.open_process(pid)
            try:
                linux.send_signal(handle, signal.SIGKILL)
                poller = select.poll()
                poller.register(handle, select.POLLIN)
                poller.poll(_TIMEOUT_S * 1000)
            finally:
                os.close(handle)


async def adopt(directory: Path) -> Generation | None:
    """Returns the generation that accepts requests with this configuration, or None. Raises TimeoutError."""
    try:
        found = re.search(r"^Pid: (\d+)", await ask(directory, ["show info"]), re.MULTILINE)
    except ConnectionError, FileNotFoundError:
        return None
    return Generation(directory, int(found[1])) if found else None


async def ask(directory: Path, commands: Sequence[str]) -> str:
    """Sends commands to a generation's process, and returns its answers. Raises OSError."""
    answers = []
    for at in range(0, len(commands), _COMMANDS_PER_LINE):
        async with asyncio.timeout(_TIMEOUT_S):
            reader, writer = await asyncio.open_unix_connection(directory / ADMIN_SOCKET)
            with contextlib.closing(writer):
                writer.write(f"{';'.join(commands[at : at + _COMMANDS_PER_LINE])}\n".encode())
                answers.append(await reader.read())
    return b"".join(answers).decode(errors="replace")


class Predecessor:
    """Holds a connection to a process that is about to be replaced, and so keeps it alive until `close`."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._turn = asyncio.Lock()

    @classmethod
    async def open(cls, directory: Path) -> Predecessor:
        """Connects to a generation's admin socket in interactive mode. Raises OSError."""
        made = cls(*await asyncio.open_unix_connection(directory / ADMIN_SOCKET, limit=_ANSWER_BYTES_MAX))
        try:
            await made.ask("prompt")
        except BaseException:
            made.close()
            raise
        return made

    async def wait_for_handover(self) -> None:
        """Waits until the process has handed all new requests to its successor. Raises OSError."""
        async with asyncio.timeout(_TIMEOUT_S):
            while "Stopping: 1" not in await self.ask("show info"):  # noqa: ASYNC110 (HAProxy can only be polled)
                await asyncio.sleep(_POLL_S)

    async def activity(self) -> Activity:
        """Reads the process's counts of connections, requests and tasks. Raises OSError."""
        info = dict(re.findall(r"^(\w+): (\d+)$", await self.ask("show info"), re.MULTILINE))
        return Activity(*(int(info.get(name, 0)) for name in ("CurrConns", "CumReq", "Tasks")))

    async def ask(self, command: str) -> str:
        """Sends one command and returns its answer. Raises OSError."""
        try:
            async with self._turn, asyncio.timeout(_TIMEOUT_S):
                self._writer.write(f"{command}\n".encode())
                return (await self._reader.readuntil(b"\n> ")).decode(errors="replace")
        except asyncio.IncompleteReadError, asyncio.LimitOverrunError:
            raise ConnectionResetError("HAProxy does not respond") from None

    def close(self) -> None:
        self._writer.close()


def rows(answer: str, columns: Sequence[str]) -> list[dict[str, str]]:
    """Parses these columns from the output of `show stat`."""
    found, places = [], []
    for line in answer.splitlines():
        if line.startswith("# "):
            names = line[2:].split(",")
            places = [names.index(column) for column in columns]
        elif places and len(values := line.split(",")) > max(places):
            found.append({column: values[place] for column, place in zip(columns, places, strict=True)})
    return found
