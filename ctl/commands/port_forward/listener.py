"""Listens on local sockets, and forwards each connection to a replica's port.

Each connection is one gRPC call. HTTP/2 multiplexes the calls over one connection to the coordinator, and its flow
control applies backpressure end to end. Nothing is read from the local client until the replica's side is connected, so
until then the call can be retried on another coordinator or replica.
"""

import contextlib
import socket
import threading
import time
from typing import Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.client._calls.port_relay import PortRelay
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.resources.replica import lookup
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound, Unavailable

CONNECTIONS_MAX: Final = 120  # concurrent connections; a node serves 128 channels
RETRY_MS: Final = 10_000  # long enough for a coordinator failover
_RETRY_DELAY_S: Final = 0.2
_BACKLOG: Final = 128
# Error reasons specific to one replica; another replica of the workload may work.
_OF_THIS_REPLICA: Final = frozenset(
    {"ReplicaNotFound", "ReplicaNotPlaced", "ReplicaNotRunning", "NodeNotConnected", "PortUnreachable"}
)


def listen(host: str, port: int) -> socket.socket:
    """Returns a listening socket. Raises InvalidArgument for an unresolvable host, FailedPrecondition (`PortInUse`)."""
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
    """Holds the destination of connections: one replica, or any replica of a workload or service. Thread-safe."""

    def __init__(self, app: App, word: str) -> None:
        """Finds the replica that `word` names. Raises NotFound, FailedPrecondition (`ReplicaNotRunning`)."""
        self._app = app
        self._word = word
        self._lock = threading.Lock()
        found, self.single = lookup.awake(app, word, verb="port-forward")
        self._replica: Any = found[0] if self.single else lookup.one(app, word, verb="port-forward")
        self.name = str(self._replica.id) if self.single else f"{word} ({self._replica.id})"

    def port(self, text: str) -> int:
        """Returns the number of a port given by number or by name. A service's own port stands for its target port."""
        kind, slash, name = self._word.partition("/")
        if slash and (resource := resources.find(kind)).kind.name == "Service":
            spec = resource.get(self._app, name).spec
            ports = [entry for entry in spec.ports if field_word(entry, "protocol").upper() != "UDP"]
            port = next(
                (entry for entry in ports if text in (entry.name, str(entry.port)) and not entry.node_only), None
            )
            if port is not None:
                text = port.target_port or str(port.port)
            elif ports and not spec.all_ports:
                has = ", ".join(f"{entry.port} {entry.name}".strip() for entry in ports[:16])
                raise usage(f"service/{name} has no TCP port {text!r}", f"its ports: {has}")
        if text.isdigit():
            return int(text)
        spec = WORKLOAD.get(self._app, self._replica.workload).spec
        containers = (*spec.init_containers, *spec.containers)
        named = {port.name: port.container_port for container in containers for port in container.ports if port.name}
        if text not in named:
            has = ", ".join(sorted(named)) or "none"
            raise usage(f"workload/{self._replica.workload} has no port {text!r}", f"its named ports: {has}")
        return int(named[text])

    def replica(self) -> Any:
        """Returns the replica to connect to, and selects another one if the last has failed."""
        with self._lock:
            if self._replica is None:
                self._replica = lookup.one(self._app, self._word, verb="port-forward")
                self._app.note(f"now forwarding to replica {self._replica.id}")
            return self._replica

    def mark_failed(self, replica: object) -> None:
        """Makes the next connection select a replica again, unless the target is a single replica."""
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
        """Accepts connections until `stop` is set. Raises NotFound if the target is a single replica and it is gone."""
        for listener, port in self._listeners:
            threading.Thread(target=self._accept, args=(listener, port), daemon=True).start()
        while not stop.wait(0.2):
            if self._fatal is not None:
                raise self._fatal

    def close(self) -> None:
        """Signals the forwarder to stop, and shuts down and closes its listening sockets."""
        self._stopped.set()
        for listener, _ in self._listeners:
            with contextlib.suppress(OSError):
                listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, listener: socket.socket, port: int) -> None:
        """Accepts connections while slots are free, and serves each on a new thread, until stopped."""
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
        """Relays one connection to the replica's port, reports any error, and frees its slot."""
        try:
            with contextlib.closing(PortRelay(self._app.client, accepted)) as relay:
                accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._open(relay, port)
                relay.run()
        except CloudlessError as error:
            self._report(f"{address[0]}:{address[1]}", port, error)
            if isinstance(error, NotFound) and self._target.single:
                self._fatal = error
        finally:
            self._slots.release()

    def _open(self, relay: PortRelay, port: int) -> None:
        """Connects the relay to the replica's port, trying other coordinators and replicas for a while."""
        began_ms = self._app.clock.monotonic_ms()
        while True:
            replica = None
            try:
                replica = self._target.replica()
                start = control_pb2.PortForwardStart(namespace=replica.namespace, replica_id=replica.id, port=port)
                return relay.open(start)
            except CloudlessError as error:
                relay.cancel()
                if replica is not None and error.reason in _OF_THIS_REPLICA:
                    self._target.mark_failed(replica)
                elsewhere = error.reason in _OF_THIS_REPLICA and not self._target.single
                again = elsewhere or isinstance(error, Unavailable) or error.reason == "NodeNotConnected"
                if not again or self._app.clock.monotonic_ms() - began_ms >= RETRY_MS:
                    raise
            time.sleep(_RETRY_DELAY_S)

    def _report(self, source: str, port: int, error: CloudlessError) -> None:
        """Prints a connection's error, with its hint only the first time for each reason."""
        self._app.note(f"error: {source} -> {self._target.name}, port {port}: {error.message}")
        if error.remedy and error.reason not in self._hinted:
            self._hinted.add(error.reason)
            self._app.note(f"hint: {error.remedy}")
