"""Implements the agent's side of the stand-in: takes over from one, and leaves one behind."""

import asyncio
import contextlib
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.stand_in import protocol
from cloudless.agent.stand_in.protocol import State
from cloudless.agent.state.descriptors import Descriptors
from cloudless.config import AgentConfig
from cloudless.host import linux

log = structlog.get_logger(__name__)

_ANSWER_S: Final = 15.0
_START_S: Final = 45.0  # imports are slow on a small device; systemd waits 90 s for a stop
_UPDATE_S: Final = 1.0
_CLOSING_S: Final = 0.2  # the connection is only one of the descriptors that the kernel closes
# Resolved at import: after an upgrade, a link to the current release leads to the new one.
_PYTHON: Final = Path(sys.executable).parent.resolve() / Path(sys.executable).name


class StandIn:
    """Connects the agent to its stand-in. Call `find`, `take_over` and `follow` when the agent starts; `prepare` and
    `close` when it stops. A failure of the stand-in is logged, and never stops the agent. Event loop only."""

    def __init__(self, config: AgentConfig, descriptors: Descriptors) -> None:
        self._config = config
        self._descriptors = descriptors
        self._connection: socket.socket | None = None
        descriptors.share(self._evict)

    @property
    def present(self) -> bool:
        return self._connection is not None

    async def find(self) -> None:
        """Gets copies of the descriptors of a stand-in, if there is one. It continues to serve."""
        self._connection = _connect(self._config.data_dir)
        if state := await self._answer():
            self._descriptors.inherit(state.descriptors)

    async def take_over(self) -> State:
        """Pauses the stand-in, and returns its state without descriptors."""
        if self._connection is not None:
            with contextlib.suppress(OSError):  # it has exited
                self._connection.send(protocol.PAUSE)
        state = await self._answer() or State()
        for kept in state.descriptors.values():
            os.close(kept.number)
        return State(paths=state.paths)

    async def follow(self, state: Callable[[], State]) -> None:
        """Keeps the stand-in ready for a crash of this agent. Returns when it has exited."""
        sent = None
        while self._connection is not None:
            try:
                if (now := state()) != sent:
                    protocol.send_state(self._connection, sent := now)
                if not self._connection.recv(64):
                    self._disconnect()
            except BlockingIOError:
                await asyncio.sleep(_UPDATE_S)
            except OSError:
                self._disconnect()
        self._descriptors.close_unused()

    async def prepare(self) -> None:
        """Makes sure that there is a stand-in, which serves after `close`."""
        await self.take_over()  # shows whether a paused one still runs, and postpones its exit
        if self._connection is not None:
            return
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._connection, process = ours, None
        ours.setblocking(False)
        try:
            with theirs:
                process = _start(self._config, theirs)
            async with asyncio.timeout(_START_S):
                if (await protocol.receive(ours))[0] != protocol.READY:
                    raise OSError("it exited")
        except OSError as error:
            log.warning("stand_in.not_started", cause=str(error) or "it is not ready in time")
            if process is not None:
                process.kill()
            self._disconnect()

    def close(self, state: State | None = None) -> None:
        """Sends the final state and disconnects, so that the stand-in serves. `state` is None if this agent has not
        taken over."""
        if self._connection is not None and state is not None:
            with contextlib.suppress(OSError):
                protocol.send_state(self._connection, state)
        self._disconnect()

    async def _answer(self) -> State | None:
        """Returns the stand-in's next state, or None. One that does not answer is killed."""
        if self._connection is None:
            return None
        try:
            async with asyncio.timeout(_ANSWER_S):
                _, state = await protocol.receive(self._connection)
        except (OSError, ValueError) as error:
            log.warning("stand_in.failed", cause=str(error) or "it does not answer")
            self._evict()
            state = None
        if state is None:
            self._disconnect()
        return state

    def _evict(self) -> None:
        """Ends the stand-in at the other end of the connection, if there is one."""
        if self._connection is not None:
            _end(self._connection)

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None


def _start(config: AgentConfig, connection: socket.socket) -> subprocess.Popen[bytes]:
    """Starts the stand-in's process. It avoids asyncio, which kills its subprocesses when the event loop closes."""
    with open(linux.memory_file("settings"), "w+b") as settings:
        settings.write(protocol.encode(config))
        settings.seek(0)
        return subprocess.Popen(
            [_PYTHON, "-P", "-m", "cloudless.agent.stand_in.process", str(connection.fileno())],
            stdin=settings,
            stdout=subprocess.DEVNULL,
            pass_fds=[connection.fileno()],
            start_new_session=True,
        )


def remove(data_dir: Path) -> None:
    """Ends the stand-in of this data directory, if there is one. Blocks."""
    if (connection := _connect(data_dir)) is not None:
        with connection:
            _end(connection)


def _connect(data_dir: Path) -> socket.socket | None:
    """Connects to the stand-in's Unix socket, or returns None if that fails."""
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    connection.setblocking(False)
    try:
        with protocol.address(data_dir) as address:
            connection.connect(address)
    except OSError:
        connection.close()
        return None
    return connection


def _end(connection: socket.socket) -> None:
    """Kills the stand-in and waits until its descriptors are closed. It stores nothing, and a kill also ends one that
    hangs."""
    pid, _, _ = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    closed = select.poll()
    closed.register(connection, select.POLLHUP)
    if pid not in (0, os.getpid()) and not closed.poll(0):  # while it is connected, the process id is its own
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
        closed.poll(_ANSWER_S * 1000)
        time.sleep(_CLOSING_S)
