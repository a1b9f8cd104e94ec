"""Wraps the fast path (fastpath.c): selects its sessions and handles the packets it returns.

aioquic and the fast path take turns on the same QUIC connections, in one thread. `Channel.pull` updates aioquic with
the fast path's traffic; `Channel.push` updates the fast path with aioquic's changes.
"""

import ctypes
import errno
import socket
import struct
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from importlib.util import find_spec
from types import SimpleNamespace
from typing import Any, Final

from cloudless.agent.overlay import quic
from cloudless.agent.overlay.peer_state import Session
from cloudless.aio.datagrams import UdpSocket
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.overlay.packets import CONNECTION_ID_BYTES
from cloudless.core.overlay.paths import Endpoint, Path

MODULE: Final = "cloudless.agent.overlay._fastpath"
_BUFFER_BYTES: Final = 65536
_RANGES_MAX: Final = 64
_GONE: Final = 2**32 - 1
_IPV4_MAPPED: Final = bytes(10) + b"\xff\xff"

_Pointer, _Bytes, _Int, _Size = ctypes.c_void_p, ctypes.c_char_p, ctypes.c_int, ctypes.c_size_t
_Address = ctypes.c_char * 28  # struct sockaddr_in6
_Ranges = ctypes.c_uint64 * (2 * _RANGES_MAX)
_SIGNATURES: Final[dict[str, tuple[Any, list[Any]]]] = {
    "why_not": (_Bytes, []),
    "open": (_Pointer, [_Int, _Int, _Int, _Bytes]),
    "close": (None, [_Pointer]),
    "carry": (_Size, [_Pointer, _Pointer]),
    "receive": (_Size, [_Pointer, _Pointer, _Pointer]),
    "admits": (_Int, [_Pointer, _Bytes, _Size]),
    "route": (_Int, [_Pointer, _Pointer, _Pointer, ctypes.c_uint32]),
    "add": (_Pointer, [_Pointer, ctypes.c_uint32, ctypes.c_uint64]),
    "remove": (None, [_Pointer]),
    "key": (_Int, [_Pointer, _Bytes, _Int]),
    "at": (_Int, [_Pointer, _Bytes, ctypes.c_uint32, _Bytes, ctypes.c_uint32]),
    "name": (_Int, [_Pointer, _Bytes, _Pointer]),
    "choose": (None, [_Pointer, _Int]),
    "due": (_Pointer, [_Pointer]),
    "taken": (ctypes.c_uint, [_Pointer, _Pointer]),
}


class _State(ctypes.Structure):
    """Mirrors the first part of `struct channel`."""

    _fields_ = [
        ("next_number", ctypes.c_uint64),
        ("largest", ctypes.c_int64),
        ("carried_at", ctypes.c_double),
        ("sent_at", ctypes.c_double),
        ("asked_at", ctypes.c_double),
        ("sent_packets", ctypes.c_uint64),
        ("sent_bytes", ctypes.c_uint64),
        ("received_bytes", ctypes.c_uint64),
    ]


@cache
def _library() -> Any:
    """Loads the library. Raises OSError with the reason if the fast path is unavailable."""
    found = find_spec(MODULE)
    if found is None or found.origin is None:
        raise OSError("it was not built: there was no C compiler when the agent was installed")
    library, functions = ctypes.CDLL(found.origin), SimpleNamespace()
    for name, (result, arguments) in _SIGNATURES.items():
        function = getattr(library, f"fastpath_{name}")
        function.restype, function.argtypes = result, arguments
        setattr(functions, name, function)
    if why_not := functions.why_not():
        raise OSError(why_not.decode())
    return functions


def why_unavailable() -> str:
    """Returns why the fast path is unavailable on this device; empty if it is available."""
    try:
        _library()
    except OSError as error:
        return str(error)
    return ""


class FastPath:
    """Drives the C fast path. Event loop only. Packets on `tun` are prefixed with a `struct virtio_net_hdr`. `ipv6` is
    None if this node has no IPv6. Raises OSError."""

    def __init__(self, tun: int, udp: UdpSocket, ipv6: Embedding | None = None) -> None:
        """Loads the C library, and opens its fast path on the TUN device and the UDP socket."""
        self._library = _library()
        self._udp = udp
        self._path = self._library.open(tun, udp.fileno(), udp.joins, ipv6.prefix if ipv6 else None)
        if self._path is None:
            raise MemoryError
        self._buffer = ctypes.create_string_buffer(_BUFFER_BYTES)
        self._source = _Address()
        self._view = memoryview(self._buffer).cast("B")
        self._nodes: dict[str, int] = {}
        self._sessions: dict[int, Session] = {}  # by address of their channel

    def close(self) -> None:
        """Ends all channels."""
        for session in list(self._sessions.values()):
            self.remove(session)
        self._library.close(self._path)

    def route(self, owners: Mapping[int, str], *, here: str) -> None:
        """Sets the node that owns each block of addresses (`routing.owners`)."""
        self._nodes.setdefault(here, 0)
        nodes = [self._nodes.setdefault(name, len(self._nodes)) for name in owners.values()]
        array = ctypes.c_uint32 * len(owners)
        if not self._library.route(self._path, array(*owners), array(*nodes), len(owners)):
            raise MemoryError

    def carry(self) -> Iterable[bytes]:
        """Forwards local replicas' packets, and returns those that Python must handle, usually none. Raises
        OSError(EBADFD) if the device was deleted."""
        length = self._library.carry(self._path, self._buffer)
        if length == _GONE:
            raise OSError(errno.EBADFD, "the device is gone")
        return self._left(length) if length else ()

    def _left(self, length: int) -> Iterator[bytes]:
        """Yields the packet in the buffer, and each further one that the fast path leaves to Python."""
        while length and length != _GONE:  # the next call reports `_GONE`
            yield bytes(self._view[:length])
            length = self._library.carry(self._path, self._buffer)

    def receive(self) -> Iterator[tuple[bytes, Endpoint]]:
        """Delivers packets to local replicas, and yields the datagrams that Python must handle."""
        while length := self._library.receive(self._path, self._buffer, self._source):
            yield bytes(self._view[:length]), _endpoint(self._source.raw)

    def admits(self, datagram: bytes) -> bool:
        """Returns whether a relayed datagram should be processed; False for a replayed or forged one."""
        return bool(self._library.admits(self._path, datagram, len(datagram)))

    def add(self, session: Session) -> None:
        """Moves the session's packets to the fast path, if the session's cipher is supported there."""
        secrets = quic.secrets(session.connection)
        if secrets is None or secrets[2] or session.peer_id not in self._nodes:
            return
        first = quic.newest_packet(session.connection) + 1
        handle = self._library.add(self._path, self._nodes[session.peer_id], first)
        if handle is None:
            raise MemoryError
        session.channel = Channel(self._library, handle, self._path, session, v6=self._udp.v6)
        self._sessions[handle] = session
        quic.count_losses(session.connection)
        for name in session.ids:
            session.channel.name(name)

    def remove(self, session: Session) -> None:
        """Takes the session out of the fast path, if it is in it."""
        if session.channel is not None:
            del self._sessions[session.channel.handle]
            session.channel.close()
            session.channel = None

    def due(self) -> Iterator[Session]:
        """Yields the sessions that have received packets to acknowledge."""
        while handle := self._library.due(self._path):
            yield self._sessions[handle]


class Channel:
    """Holds a session's state in the fast path."""

    def __init__(self, library: Any, handle: int, path: int, session: Session, *, v6: bool) -> None:
        """Wraps the C channel of a session, and pushes the session's state into it."""
        self.handle = handle
        self._library = library
        self._path = path
        self._session = session
        self._v6 = v6
        self._state = _State.from_address(handle)
        self._ranges = _Ranges()
        self._secrets: tuple[bytes, bytes, int] | None = None
        self._at: tuple[Path, bytes] | None = None
        self.push()

    def close(self) -> None:
        """Removes the channel from the C fast path, after which it cannot be used."""
        self._library.remove(self.handle)
        del self._state

    def name(self, name: bytes, *, retired: bool = False) -> None:
        """Registers or retires a connection id of the session."""
        if len(name) == CONNECTION_ID_BYTES:
            self._library.name(self._path, name, None if retired else self.handle)

    def choose(self, chosen: bool) -> None:
        """Sets whether this session carries the packets for its peer."""
        self._library.choose(self.handle, chosen)

    def pull(self, now: float) -> None:
        """Updates aioquic and the session with the fast path's state."""
        state, session = self._state, self._session
        count = self._library.taken(self.handle, self._ranges)
        taken = [(self._ranges[2 * at], self._ranges[2 * at + 1]) for at in range(count)]
        quic.catch_up(session.connection, next_number=state.next_number, largest=state.largest, taken=taken, now=now)
        if state.largest > session.newest:
            session.newest, session.asked_at = state.largest, None
        session.carried_at = max(session.carried_at, state.carried_at)
        session.sent_at = max(session.sent_at, state.sent_at)
        session.asked_at = session.asked_at or state.asked_at or None

    def push(self) -> None:
        """Updates the fast path with the changes of aioquic and the session."""
        connection, path = self._session.connection, self._session.path
        self._state.next_number = quic.next_number(connection)
        secrets = quic.secrets(connection)
        if secrets is not None and secrets != self._secrets:
            self._secrets = secrets
            if not self._library.key(self.handle, quic.keys(secrets[0]) + quic.keys(secrets[1]), secrets[2]):
                raise MemoryError
        at = path, quic.peer_id(connection)
        if at != self._at:
            self._at = at
            address = b"" if path.alias else _sockaddr(path.endpoint, v6=self._v6)
            self._library.at(self.handle, address, len(address), at[1], len(at[1]))

    def carried(self) -> tuple[int, int, int]:
        """Returns the replica packets sent, bytes sent and bytes received since the previous call."""
        state = self._state
        counted = state.sent_packets, state.sent_bytes, state.received_bytes
        state.sent_packets = state.sent_bytes = state.received_bytes = 0
        return counted


def _sockaddr(endpoint: Endpoint, *, v6: bool) -> bytes:
    """Encodes the endpoint as a sockaddr; empty if a socket of this family cannot reach it."""
    host, port = endpoint
    if not v6:
        if ":" in host:
            return b""
        return struct.pack("=H", socket.AF_INET) + struct.pack("!H", port) + socket.inet_aton(host) + bytes(8)
    address = socket.inet_pton(socket.AF_INET6, host) if ":" in host else _IPV4_MAPPED + socket.inet_aton(host)
    return struct.pack("=H", socket.AF_INET6) + struct.pack("!HI", port, 0) + address + bytes(4)


def _endpoint(address: bytes) -> Endpoint:
    """Decodes a raw socket address to host and port, with a mapped IPv4 address as plain IPv4."""
    family, port = struct.unpack_from("=H", address)[0], struct.unpack_from("!H", address, 2)[0]
    if family == socket.AF_INET:
        return socket.inet_ntoa(address[4:8]), port
    return socket.inet_ntop(socket.AF_INET6, address[8:24]).removeprefix("::ffff:"), port
