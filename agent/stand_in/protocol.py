"""Defines the messages between an agent and a stand-in, on a Unix socket in the data directory.

The two may be of different releases, so fields and verbs are only ever added.

    stand-in: STATE when an agent connects, and in answer to PAUSE; READY once, to the agent that started it
    agent:    PAUSE, then STATE after each change. The stand-in resumes when the connection closes
"""

import contextlib
import os
import socket
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import msgspec

from cloudless.agent.network.attached import AttachedReplica
from cloudless.agent.state.descriptors import Kept
from cloudless.aio.waiting import ready
from cloudless.config import AgentConfig
from cloudless.core.overlay.paths import Endpoint
from cloudless.host import linux

READY, STATE, PAUSE = b"ready", b"state", b"pause"
SOCKET_FILE: Final = "stand-in.sock"
_DESCRIPTORS_MAX: Final = 253  # SCM_MAX_FD


@dataclass(frozen=True, slots=True)
class State:
    """Holds the state that is not in the data directory. `paths`: as in `Overlay.paths`."""

    descriptors: Mapping[str, Kept] = field(default_factory=dict)
    residents: Mapping[str, AttachedReplica] = field(default_factory=dict)
    paths: Mapping[str, Endpoint | None] = field(default_factory=dict)
    coordinators: tuple[str, ...] = ()


@contextlib.contextmanager
def address(data_dir: Path) -> Iterator[str]:
    """Yields the socket's address, which is short enough whatever the directory's path. Raises OSError."""
    directory = os.open(data_dir, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{directory}/{SOCKET_FILE}"
    finally:
        os.close(directory)


def encode(value: State | AgentConfig) -> bytes:
    return msgspec.json.encode(value, enc_hook=str)  # paths and addresses


def decode[T](data: bytes, kind: type[T]) -> T:
    """Decodes JSON as `kind`. Raises ValueError."""
    try:
        return msgspec.json.decode(data, type=kind, dec_hook=lambda wanted, text: wanted(text))
    except msgspec.DecodeError as error:
        raise ValueError(str(error)) from None


def send_state(connection: socket.socket, state: State) -> None:
    """Sends the state and its descriptors. The body travels as a file, so any size is sent at once. Raises OSError."""
    with open(linux.memory_file("state"), "wb") as body:
        body.write(encode(state))
        body.flush()
        socket.send_fds(connection, [STATE], [body.fileno(), *(kept.number for kept in state.descriptors.values())])


async def receive(connection: socket.socket) -> tuple[bytes, State | None]:
    """Returns the next verb with its state, if any; the verb is b"" at the end of the connection. The caller owns the
    state's descriptors. Raises OSError, and ValueError for a state that this release cannot read."""
    await ready(connection.fileno())
    try:
        verb, numbers, _, _ = socket.recv_fds(connection, 64, _DESCRIPTORS_MAX)
    except ConnectionResetError:  # the peer left a message unread; its own messages may still be queued
        verb, numbers, _, _ = socket.recv_fds(connection, 64, _DESCRIPTORS_MAX)
    for number in numbers:
        os.set_inheritable(number, False)
    try:
        if verb != STATE or not numbers:
            return verb, None
        body = os.pread(numbers[0], os.fstat(numbers[0]).st_size, 0)
        sent = decode(body, State)
        pairs = zip(sent.descriptors.items(), numbers[1:], strict=True)
        descriptors = {name: Kept(kept.settings, number) for (name, kept), number in pairs}
        del numbers[1:]
        return verb, replace(sent, descriptors=descriptors)
    finally:
        for number in numbers:
            os.close(number)
