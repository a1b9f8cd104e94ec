"""Makes the TLS 1.3 connection between two workers. Every function blocks.

It begins with a stream through a coordinator, which has authenticated both nodes. On it the target offers addresses,
the hash of a certificate and a token, all for this connection only. The source tries the addresses, and otherwise
stays on that stream. Either way it checks the certificate, and then proves itself with the token.
"""

import contextlib
import hmac
import secrets
import socket
import threading
from collections.abc import Iterator, Sequence
from typing import Any, Final

from cloudless.agent.snapshots.sync import wire
from cloudless.agent.snapshots.sync.state import PEER_UNREACHABLE
from cloudless.agent.snapshots.sync.wire import Frame
from cloudless.agent.storage import sockets
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity import pinned

_OFFER_S: Final = 60.0
_SILENCE_S: Final = 120
_TOKEN_BYTES: Final = 32
_WELCOME: Final = b"\x01"


class Link:
    """Sends and receives frames over a connection. Every method raises Unavailable (PeerUnreachable)."""

    def __init__(self, connection: socket.socket, *, direct: bool = False) -> None:
        self.direct = direct
        self.sent_bytes = self.received_bytes = 0
        self._connection = connection

    def close(self) -> None:
        self._connection.close()

    def send(self, frame: Frame) -> None:
        with _peer_errors():
            self._connection.sendall(frame.encoded())
        self.sent_bytes += len(frame.body)

    def receive(self) -> Frame:
        """Reads the next frame. Also raises Corrupt."""
        with _peer_errors():
            kind, length = wire.FRAME.unpack(pinned.read(self._connection, wire.FRAME.size))
            if length > wire.FRAME_BYTES_MAX:
                raise wire.malformed()
            self.received_bytes += length
            return Frame(kind, pinned.read(self._connection, length))

    def say(self, **fields: object) -> None:
        self.send(wire.message(**fields))

    def hear(self, **types: type) -> dict[str, Any]:
        return self.receive().message(**types)


def dial(relay: socket.socket, *, direct: bool = True) -> Link:
    """Connects the source to the target, directly or over the relay. Raises Unavailable (PeerUnreachable), Corrupt."""
    relay.settimeout(_OFFER_S)
    offer = Link(relay).hear(addresses=list, certificate=str, token=str)

    def secured(plain: socket.socket) -> socket.socket:
        """Performs the pinned TLS handshake, sends the token, and returns the socket once it is welcomed."""
        with contextlib.ExitStack() as stack:
            connection = stack.enter_context(pinned.secured(plain, offer["certificate"]))
            connection.sendall(offer["token"].encode())
            pinned.read(connection, len(_WELCOME))
            stack.pop_all()
        return connection

    found = None
    addresses = [sockets.split(str(address)) for address in offer["addresses"]] if direct else []
    with contextlib.closing(pinned.connections(addresses)) as connections:
        for plain in connections:
            with contextlib.suppress(OSError):
                found = secured(plain)
                break
    Link(relay).say(direct=found is not None)
    with _peer_errors():
        return _established(found or secured(relay), relay)


def accept(relay: socket.socket, *, host: str | None, names: Sequence[str]) -> Link:
    """Accepts the source's connection, directly or over the relay. It listens on `host`, unless that is None, and only
    until the source has chosen its path. `names`: the hosts at which other nodes reach it. Raises Unavailable
    (PeerUnreachable), Corrupt."""
    context, certificate = pinned.identity()
    token, arrived = secrets.token_hex(_TOKEN_BYTES // 2), list[socket.socket]()

    def secure(plain: socket.socket) -> None:
        """Performs the TLS handshake, checks the peer's token, and hands the connection over."""
        with contextlib.ExitStack() as stack:
            connection = stack.enter_context(context.wrap_socket(plain, server_side=True))
            if not hmac.compare_digest(pinned.read(connection, _TOKEN_BYTES), token.encode()):
                raise ConnectionError("the peer is not the source")
            arrived.append(connection)  # before the source can report that it is connected
            connection.sendall(_WELCOME)
            stack.pop_all()

    def keep_accepting(listener: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                plain = listener.accept()[0]
                plain.settimeout(pinned.HANDSHAKE_S)
                with contextlib.suppress(OSError):
                    secure(plain)

    relay.settimeout(_OFFER_S)
    with contextlib.ExitStack() as stack:
        addresses: Sequence[str] = ()
        with contextlib.suppress(OSError):  # the stream remains
            if host is not None:
                listener = stack.enter_context(sockets.open_listener(host, 0))
                stack.callback(listener.shutdown, socket.SHUT_RDWR)  # wakes the thread
                addresses = sockets.advertised(listener.getsockname()[:2], (), names)
                threading.Thread(target=keep_accepting, args=(listener,), daemon=True).start()
        Link(relay).say(addresses=addresses, certificate=certificate, token=token)
        direct = Link(relay).hear(direct=bool)["direct"]
    with _peer_errors():
        if not direct:
            secure(relay)
    if not arrived:
        raise wire.malformed()
    return _established(arrived[-1], relay)


def _established(connection: socket.socket, relay: socket.socket) -> Link:
    """Returns a Link on the connection, without a timeout: either side may be busy with its disk for long, so only the
    kernel, or the agent's stream, detects silence."""
    connection.settimeout(None)
    if direct := connection.family != socket.AF_UNIX:
        relay.close()
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        options = {socket.TCP_NODELAY: 1, socket.TCP_KEEPIDLE: 10, socket.TCP_KEEPINTVL: 10}
        for option, value in (options | {socket.TCP_USER_TIMEOUT: _SILENCE_S * 1000}).items():
            connection.setsockopt(socket.IPPROTO_TCP, option, value)
    return Link(connection, direct=direct)


@contextlib.contextmanager
def _peer_errors() -> Iterator[None]:
    """Converts an OSError in the block into Unavailable with the reason `PEER_UNREACHABLE`."""
    try:
        yield
    except CloudlessError:
        raise
    except OSError as error:
        what = f"the connection between the nodes broke: {error.strerror or error}"
        raise Unavailable(what, reason=PEER_UNREACHABLE) from None
