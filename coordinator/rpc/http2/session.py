"""Wraps the server side of an HTTP/2 connection (http2.c), without sockets or a clock.

It turns received bytes into request records, and responses into bytes to send.
"""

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

STREAMS_MAX: Final = 1024  # maximum concurrent streams per connection
_WINDOW_BYTES: Final = 2 * 2**20  # the flow control window of a stream

Record = tuple[int, int, Any]  # (kind and flags, stream, payload); the payload is bytes, or a pair of them for UNARY


class Broken(Exception):
    """Signals that the connection must be closed: the peer violated HTTP/2, or one side has shut down."""


class Session(Protocol):
    """Describes one connection from its first byte on, as `begin` creates it."""

    def receive(self, data: bytes, /) -> list[Record]:
        """Parses received bytes into records, including stream events since the last call. Consecutive requests with
        the same header fields share one payload object. Raises Broken."""
        ...

    def send(self) -> bytes:
        """Returns the next bytes to send, at most a few hundred KB; empty if there are none now. Raises Broken once the
        session has finished."""
        ...

    def answer(self, stream: int, message: bytes | None, trailers: bytes | None = None, /) -> int:
        """Queues a message, if given, and with `trailers` ends the stream after it. The first call also sends the
        headers. Trailers are NUL-terminated names and values. Returns the stream's unsent bytes, or a negative number
        if it has ended."""
        ...

    def waiting(self, stream: int, /) -> int:
        """Returns the stream's unsent bytes; negative if it has ended."""
        ...

    def hold(self, stream: int, held: bool, /) -> None:
        """Sets whether the stream's flow control window is withheld, which stops the peer once it is full."""
        ...

    def ping(self) -> None: ...

    def leave(self) -> None:
        """Sends GOAWAY: the peer opens no more streams, and open streams continue."""
        ...


@cache
def _library() -> Any:
    """Imports the C extension. Raises OSError with the reason if it is unavailable."""
    try:
        library = import_module(MODULE)
    except ImportError:
        raise OSError("it was not built: a C compiler or the Python headers were missing during installation") from None
    library.start(Broken)
    return library


def why_not() -> str:
    """Returns why the C extension is unavailable; empty if it is available."""
    try:
        _library()
    except OSError as error:
        return str(error)
    return ""


def begin(*, message_bytes_max: int) -> Session:
    """Creates the server side of a connection. `message_bytes_max` limits received messages. Raises OSError."""
    return _library().Session(STREAMS_MAX, message_bytes_max, _WINDOW_BYTES)  # type: ignore[no-any-return]
