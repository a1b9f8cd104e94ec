"""Local listening sockets that forward each connection to a replica's port.

Each connection is one gRPC call. HTTP/2 multiplexes the calls over one connection to the coordinator, and its flow
control applies backpressure end to end. Nothing is read from the local client until the replica's side is connected, so
until then the call can be retried on another coordinator or replica.
"""

from __future__ import annotations

import contextlib
import queue
import socket
import struct
import threading
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.aio.flow import Receipts, Window
from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.resources.replica import lookup
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound, Unavailable

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

CONNECTIONS_MAX: Final = 120  # concurrent connections; a node serves 128 channels
RETRY_MS: Final = 10_000  # long enough for a coordinator failover
_RETRY_DELAY_S: Final = 0.2
_CHUNK_BYTES: Final = 64 * 1024
_BACKLOG: Final = 128
_ABORT: Final = struct.pack("ii", 1, 0)  # SO_LINGER: close with a reset
# Error reasons specific to one replica; another replica of the workload may work.
_OF_THIS_REPLICA: Final = frozenset(
    {"ReplicaNotFound", "ReplicaNotPlaced", "ReplicaNotRunning", "NodeNotConnected", "PortUnreachable"}
)


def listen(host: str, port: int) -> socket.socket:
    """A listening socket. Raises InvalidArgument for an address that cannot be resolved, FailedPrecondition
    (`PortInUse`)."""
    try:
        (family, kind, protocol, _, address), *_ = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except OSError as error:
        raise InvalidArgument(f"--address {host}: {error.strerror}", reason="BadAddress") from None
    listener = socket.socket(family, kind, protocol)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(address)
        listener.listen(_BACKLOG)
    except OSError as error:
        listener.close()
        raise FailedPrecondition(
            f"cannot listen on {host}:{port}: {error.strerror}",
            reason="PortInUse",
            remedy="choose another local port, as in 8081:80, or let the system choose: `:80`",
        ) from None
    return listener


class Target:
    """The destination of connections: one replica, or any replica of a workload or service. Thread-safe."""

    def __init__(self, app: App, word: str) -> None:
        """Raises NotFound, FailedPrecondition (`ReplicaNotRunning`)."""
        self._app = app
        self._word = word
        self._lock = threading.Lock()
        found, self.single = lookup.awake(app, word, verb="port-forward")
        self._replica: Any = found[0] if self.single else lookup.one(app, word, verb="port-forward")
        self.name = str(self._replica.id) if self.single else f"{word} ({self._replica.id})"

    def port(self, text: str) -> int:
        """The number of a port that is given by number or by its name in the manifest. A service's own port stands for
        its target port."""
        kind, slash, name = self._word.partition("/")
        if slash and (resource := resources.find(kind)).kind.name == "Service":
            spec = resource.get(self._app, name).spec
            ports = [each for each in spec.ports if field_word(each, "protocol").upper() != "UDP"]
            port = next((each for each in ports if text in (each.name, str(each.port)) and not each.node_only), None)
            if port is not None:
                text = port.target_port or str(port.port)
            elif ports and not spec.all_ports:
                has = ", ".join(f"{each.port} {each.name}".strip() for each in ports[:16])
                raise usage(f"service/{name} has no TCP port {text!r}", f"its ports: {has}")
        if text.isdigit():
            return int(text)
        spec = WORKLOAD.get(self._app, self._replica.workload).spec
        containers = (*spec.init_containers, *spec.containers)
        named = {port.name: port.container_port for c in containers for port in c.ports if port.name}
        if text not in named:
            has = ", ".join(sorted(named)) or "none"
            raise usage(f"workload/{self._replica.workload} has no port {text!r}", f"its named ports: {has}")
        return int(named[text])

    def replica(self) -> Any:
        with self._lock:
            if self._replica is None:
                self._replica = lookup.one(self._app, self._word, verb="port-forward")
                self._app.note(f"now forwarding to replica {self._replica.id}")
            return self._replica

    def mark_failed(self, replica: Any) -> None:
        """If the target is a workload, the next connection selects a replica again."""
        with self._lock:
            if not self.single and self._replica is replica:
                self._replica = None


class Forwarder:
    def __init__(self, app: App, target: Target) -> None:
        self._app = app
        self._target = target
        self._listeners: list[tuple[socket.socket, int]] = []
        self._slots = threading.BoundedSemaphore(CONNECTIONS_MAX)
        self._stopped = threading.Event()
        self._fatal: CloudlessError | None = None
        self._hinted: set[str] = set()

    def add(self, listener: socket.socket, port: int) -> None:
        self._listeners.append((listener, port))

    def run(self, stop: threading.Event) -> None:
        """Runs until `stop` is set. Raises NotFound if the target is a single replica and it is gone."""
        for listener, port in self._listeners:
            threading.Thread(target=self._accept, args=(listener, port), daemon=True).start()
        while not stop.wait(0.2):
            if self._fatal is not None:
                raise self._fatal

    def close(self) -> None:
        self._stopped.set()
        for listener, _ in self._listeners:
            with contextlib.suppress(OSError):
                listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, listener: socket.socket, port: int) -> None:
        while not self._stopped.is_set():
            self._slots.acquire()
            try:
                accepted, address = listener.accept()
            except OSError:
                self._slots.release()
                if self._stopped.wait(0.1):  # if not stopped, file descriptors ran out; wait for connections to close
                    return
                continue
            threading.Thread(target=self._serve, args=(accepted, address, port), daemon=True).start()

    def _serve(self, accepted: socket.socket, address: Any, port: int) -> None:
        try:
            Connection(self._app, self._target, accepted, port).run()
        except CloudlessError as error:
            self._report(f"{address[0]}:{address[1]}", port, error)
            if isinstance(error, NotFound) and self._target.single:
                self._fatal = error
        finally:
            self._slots.release()

    def _report(self, source: str, port: int, error: CloudlessError) -> None:
        self._app.note(f"error: {source} -> {self._target.name}, port {port}: {error.message}")
        if error.remedy and error.reason not in self._hinted:
            self._hinted.add(error.reason)
            self._app.note(f"hint: {error.remedy}")


class Connection:
    """One accepted connection and its RPC, which is retried as long as no data has been sent."""

    def __init__(self, app: App, target: Target, accepted: socket.socket, port: int) -> None:
        self._app = app
        self._target = target
        self._socket = accepted
        self._port = port
        self._messages: Iterator[Any] = iter(())
        self._cancel: Any = None
        self._over = threading.Event()
        self._client_left = False
        self._outgoing: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._window = Window()

    def run(self) -> None:
        """Returns when both sides have ended, and closes the socket, with a reset unless they ended gracefully. Raises
        the error of a failed connection attempt, or Unavailable (`Cut`)."""
        whole = False
        try:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._open()
            whole = self._relay()
        finally:
            self._end()
            self._window.close()
            if not whole:
                with contextlib.suppress(OSError):
                    self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _ABORT)
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RD)  # wakes the thread that reads it
            self._socket.close()

    def _end(self) -> None:
        self._over.set()
        self._outgoing.put(None)
        if self._cancel is not None:
            self._cancel()
            self._cancel = None

    def _open(self) -> None:
        """Returns once the replica's side is connected."""
        began_ms = self._app.clock.monotonic_ms()
        while True:
            replica = None
            try:
                replica = self._target.replica()
                return self._try(replica)
            except CloudlessError as error:
                self._end()
                if replica is not None and error.reason in _OF_THIS_REPLICA:
                    self._target.mark_failed(replica)
                elsewhere = error.reason in _OF_THIS_REPLICA and not self._target.single
                again = elsewhere or isinstance(error, Unavailable) or error.reason == "NodeNotConnected"
                if not again or self._app.clock.monotonic_ms() - began_ms >= RETRY_MS:
                    raise
            time.sleep(_RETRY_DELAY_S)

    def _try(self, replica: types_pb2.Replica) -> None:
        start = control_pb2.PortForwardStart(namespace=replica.namespace, replica_id=replica.id, port=self._port)
        outgoing: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._outgoing = outgoing
        self._over = threading.Event()
        outgoing.put(control_pb2.PortForwardRequest(start=start))
        self._messages, self._cancel = rpc.PortForward(self._app.client, iter(outgoing.get, None))
        for message in self._messages:
            if message.WhichOneof("message") == "connected":
                return
        raise Unavailable("the coordinator ended the call before the connection was established", reason="Cut")

    def _read(self, over: threading.Event) -> None:
        """Reads from the local client, on its own thread, at most one window ahead of the replica's
        acknowledgements."""
        while not over.is_set():
            try:
                data = self._socket.recv(_CHUNK_BYTES)
            except OSError:
                if not over.is_set():  # the local client has disconnected
                    self._client_left = True
                    self._end()
                return
            if not data:
                break
            if not self._window.take(len(data)):
                return
            self._outgoing.put(control_pb2.PortForwardRequest(data=data))
        self._outgoing.put(control_pb2.PortForwardRequest(data_end=True))

    def _write(self, incoming: queue.SimpleQueue[bytes | None]) -> None:
        """Writes to the local client, on its own thread so that acknowledgements are never blocked. Stops at b"" (the
        replica closed its side) or None (the call ended, gracefully or not)."""
        receipts = Receipts()
        try:
            while data := incoming.get():
                self._socket.sendall(data)
                if total := receipts.add(len(data)):
                    self._outgoing.put(control_pb2.PortForwardRequest(received_bytes=total))
            if data is not None:
                self._socket.shutdown(socket.SHUT_WR)
        except OSError:  # the local client has closed the connection
            if not self._over.is_set():
                self._client_left = True
                self._end()

    def _relay(self) -> bool:
        """Relays data in both directions until the end. Returns whether both sides closed gracefully."""
        incoming: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        reader = threading.Thread(target=self._read, args=(self._over,), daemon=True)
        writer = threading.Thread(target=self._write, args=(incoming,), daemon=True)
        ended = False
        reader.start()
        writer.start()
        try:
            for message in self._messages:
                kind = message.WhichOneof("message")
                if kind == "data":
                    incoming.put(message.data)
                elif kind == "received_bytes":
                    self._window.acknowledge(message.received_bytes)
                elif kind == "data_end":
                    ended = True
                    incoming.put(b"")
            if ended:
                writer.join()  # finish writing the received data
        except CloudlessError as error:
            if self._client_left:
                return False
            if isinstance(error, Unavailable):
                raise Unavailable(
                    f"the connection was interrupted: {error.message}",
                    reason="Cut",
                    remedy="connect again: new connections go through another coordinator",
                ) from None
            raise
        finally:
            incoming.put(None)
        return ended and not self._client_left
