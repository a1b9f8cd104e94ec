"""The server side of an HTTP/2 connection (http2.c), without sockets or a clock.

It turns received bytes into request records, and responses into bytes to send.
"""

from __future__ import annotations

from functools import cache
from importlib import import_module
from typing import Any, Final, Protocol

MODULE: Final = "cloudless.coordinator.rpc.http2._http2"

# Kinds of records, and their flags: see http2.c.
REQUEST: Final = 1
MESSAGE: Final = 2
END: Final = 3
GONE: Final = 4
TOO_LARGE: Final = 5
MALFORMED: Final = 6
UNARY: Final = 7
KIND: Final = 0xFF
LAST: Final = 0x100
COMPRESSED: Final = 0x200

STREAMS_MAX: Final = 1024  # of a connection
_WINDOW_BYTES: Final = 2 * 2**20  # that a peer may send on a stream before it is read

Record = tuple[int, int, Any]  # what (a kind and flags), stream, payload: bytes, of UNARY a pair of them


class Broken(Exception):
    """The connection is at its end and is to be closed: the peer does not speak HTTP/2, or one of the two has taken its
    leave."""


class Session(Protocol):
    """One connection, from its first byte on. Made by `begin`."""

    def receive(self, data: bytes, /) -> list[Record]:
        """What these bytes say, and what became of calls since the last time. Requests with the same header fields, one
        after the other, have the same object as payload. Raises Broken."""
        ...

    def send(self) -> bytes:
        """The next bytes for the peer, some hundred KB at most; empty: there are none for now. Raises Broken once all
        was sent and said."""
        ...

    def answer(self, stream: int, message: bytes | None, trailers: bytes | None = None, /) -> int:
        """Sends a message, if there is one, and with `trailers` the end behind it; the first call begins the answer.
        Trailers are names and values, each with a zero behind it. Returns how many bytes wait to be sent there, less
        than 0 where the stream has ended."""
        ...

    def waiting(self, stream: int, /) -> int:
        """How many bytes wait to be sent on a stream; less than 0: it has ended."""
        ...

    def hold(self, stream: int, held: bool, /) -> None:
        """Whether the peer of a stream has to stop once its room is full."""
        ...

    def ping(self) -> None: ...

    def leave(self) -> None:
        """Tells the peer to open no more streams here; those that are open go on."""
        ...


@cache
def _library() -> Any:
    """The module. Raises OSError, with why there is none."""
    try:
        library = import_module(MODULE)
    except ImportError:
        raise OSError("it was not built: a C compiler or the Python headers were missing during installation") from None
    library.start(Broken)
    return library


def why_not() -> str:
    """Why there can be no sessions on this machine; empty: there can."""
    try:
        _library()
    except OSError as error:
        return str(error)
    return ""


def begin(*, message_bytes_max: int) -> Session:
    """A server's side of a new connection. `message_bytes_max`: of what the peer sends. Raises OSError."""
    return _library().Session(STREAMS_MAX, message_bytes_max, _WINDOW_BYTES)  # type: ignore[no-any-return]
