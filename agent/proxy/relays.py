"""Gives relayed endpoints (`core.containers.relayed`) an address on this node, for load balancer and ingress.

Each port of such an endpoint gets a listener. A connection to it becomes a tunnel through a coordinator, which checks
the client's namespace and the network policies. If the replica does not answer, the service's other relayed endpoints
are tried.
"""

import asyncio
import contextlib
import dataclasses
import socket
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

import structlog

from cloudless.agent.proxy.dialer import Connection, Relay, tunnel
from cloudless.aio.tasks import TaskSet
from cloudless.api.v1 import session_pb2 as pb
from cloudless.core.service import CatalogueService, ServiceEndpoint
from cloudless.errors import CloudlessError, PermissionDenied, ResourceExhausted, Unavailable

log = structlog.get_logger(__name__)

type Key = tuple[str, str]
# Returns a start with the fields that name a connection's client; None: refuse it.
type Identify = Callable[[socket.socket, CatalogueService], pb.ReachReplicaStart | None]
type _Place = tuple[str, Key, str, int]  # listen address, service, replica, index of the service's port

LISTENERS_MAX: Final = 512
CONNECTIONS_MAX: Final = 512
_TRIED_MAX: Final = 3
_IP_FREEBIND: Final = 15  # the bridge may not have its address yet
_ACCEPT_PAUSE_S: Final = 1.0


def as_the_node(_: socket.socket, service: CatalogueService) -> pb.ReachReplicaStart:
    """Identifies every client as the node itself, acting for the service."""
    return pb.ReachReplicaStart(namespace=service.namespace, service=service.name)


class Relays:
    """Owns the listeners of relayed endpoints. `relayed` has the current ones by service. Event loop only."""

    def __init__(
        self, relayed: Mapping[Key, Sequence[ServiceEndpoint]], relay: Relay, identify: Identify = as_the_node
    ) -> None:
        self._relay = relay
        self._relayed = relayed
        self._identify = identify
        self._services: dict[Key, CatalogueService] = {}
        self._listeners: dict[_Place, socket.socket] = {}
        self._tasks = TaskSet()
        self._connections = 0
        self._failure = ""

    @property
    def addresses(self) -> frozenset[tuple[str, int]]:
        return frozenset(listener.getsockname() for listener in self._listeners.values())

    def expose(self, services: Iterable[CatalogueService], address: str) -> dict[Key, CatalogueService]:
        """Returns the services, with their relayed endpoints at listeners on `address`, which it opens.

        It closes all other listeners, but not their connections.
        """
        found = {service.key: service for service in services}
        self._services = {key: found[key] for key in self._relayed if key in found and address}
        before, self._listeners = self._listeners, {}
        for key, service in self._services.items():
            endpoints = []
            for endpoint in self._relayed[key]:
                places = [
                    (address, key, endpoint.replica_id, at) if port else None for at, port in enumerate(endpoint.ports)
                ]
                ports = tuple(self._listen(place, before.pop(place, None)) if place else 0 for place in places)
                endpoints.append(dataclasses.replace(endpoint, address=address, ports=ports))
            found[key] = dataclasses.replace(service, endpoints=(*service.endpoints, *endpoints))
        for listener in before.values():
            asyncio.get_running_loop().remove_reader(listener)
            listener.close()
        return found

    def close(self) -> None:
        """Withdraws all relayed endpoints, and cancels the open connections."""
        self.expose((), "")
        for task in self._tasks:
            task.cancel()

    def _listen(self, place: _Place, listener: socket.socket | None) -> int:
        """Keeps or opens the listener for a place, and returns its port, or 0 if there can be none."""
        if listener is None:
            try:
                listener = self._open(place[0])
            except (OSError, ResourceExhausted) as error:
                self._warn(place[1], str(error))
                return 0
            asyncio.get_running_loop().add_reader(listener, self._accept, place)
        self._listeners[place] = listener
        return int(listener.getsockname()[1])

    def _open(self, address: str) -> socket.socket:
        """Returns a new listening socket on a free port of the address, unless the limit is reached."""
        if len(self._listeners) >= LISTENERS_MAX:
            raise ResourceExhausted(f"this node relays {LISTENERS_MAX} ports of endpoints already")
        with contextlib.ExitStack() as failed:
            listener = failed.enter_context(socket.socket())
            listener.setsockopt(socket.SOL_IP, _IP_FREEBIND, 1)
            listener.bind((address, 0))
            listener.listen(CONNECTIONS_MAX)
            listener.setblocking(False)
            failed.pop_all()
        return listener

    def _accept(self, place: _Place) -> None:
        """Accepts one client and relays it, or drops it at the limit; pauses accepting after an error."""
        listener, loop = self._listeners[place], asyncio.get_running_loop()
        try:
            client, _ = listener.accept()
        except BlockingIOError, ConnectionError:
            return
        except OSError as error:  # no descriptor is left; the listener would stay readable
            self._warn(place[1], str(error))
            loop.remove_reader(listener)
            loop.call_later(_ACCEPT_PAUSE_S, self._resume, place, listener)
            return
        if self._connections >= CONNECTIONS_MAX:
            client.close()
            return
        self._connections += 1
        self._tasks.spawn(self._serve(client, self._services[place[1]], place))

    def _resume(self, place: _Place, listener: socket.socket) -> None:
        """Resumes accepting on the listener, unless it has been replaced or removed."""
        if self._listeners.get(place) is listener:
            asyncio.get_running_loop().add_reader(listener, self._accept, place)

    async def _serve(self, client: socket.socket, service: CatalogueService, place: _Place) -> None:
        """Identifies the client, and relays its connection to the endpoint until it ends."""
        async with contextlib.AsyncExitStack() as stack:
            stack.callback(self._ended)
            try:
                reader, writer = await asyncio.open_connection(sock=client)
                stack.callback(writer.transport.abort)
                if (who := self._identify(client, service)) is None:
                    return
                connection = await self._connect(who, place)
                stack.push_async_callback(connection.close)
                await connection.join(reader, writer, b"")
                writer.close()
                await writer.wait_closed()
            except CloudlessError as error:
                self._warn(service.key, error.message)
            except OSError:  # the client has gone
                client.close()

    def _ended(self) -> None:
        """Decrements the count of open connections."""
        self._connections -= 1

    async def _connect(self, who: pb.ReachReplicaStart, place: _Place) -> Connection:
        """Opens a tunnel to the place's replica, or else to another endpoint of the same backend."""
        _, key, replica_id, at = place
        serving = [item for item in self._relayed.get(key, ()) if at < len(item.ports) and item.ports[at]]
        backend = next((item.backend for item in serving if item.replica_id == replica_id), 0)
        alike = (item for item in serving if item.backend == backend)  # another backend may have no weight
        failure: CloudlessError = Unavailable("the replica is no longer ready")
        for endpoint in sorted(alike, key=lambda item: item.replica_id != replica_id)[:_TRIED_MAX]:
            start = pb.ReachReplicaStart(replica_id=endpoint.replica_id, port=endpoint.ports[at])
            start.MergeFrom(who)
            try:
                return await tunnel(self._relay(), start)
            except PermissionDenied:
                raise
            except CloudlessError as error:
                failure = error
        raise failure

    def _warn(self, key: Key, cause: str) -> None:
        """Logs why a service was not relayed, unless the cause equals the previous one."""
        if cause != self._failure:
            log.warning("services.not_relayed", service="/".join(key), cause=cause)
        self._failure = cause
