"""Hands out the node's recovery copy to the holder of the recovery key (`cloudless.backups.control_plane.handout`)."""

import asyncio
import contextlib
import os
import socket
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import structlog

from cloudless.agent.recovery.store import RecoveryStore
from cloudless.agent.rootless import host as host_network
from cloudless.aio.waiting import accept
from cloudless.backups.control_plane import parts
from cloudless.discovery.choice import host_of
from cloudless.identity.credentials import Credentials

if TYPE_CHECKING:
    from cloudless.api.v1.recovery_offer_pb2 import RecoveryOffer

_CLIENTS_MAX: Final = 16
_CLIENTS_OF_HOST_MAX: Final = 4
_CHECK_INTERVAL_S: Final = 60.0

log = structlog.get_logger(__name__)


@dataclass(eq=False, kw_only=True)
class RecoveryServer:
    """Serves the recovery copy, with a thread for each client. `listen` is the setting `mesh.listen`, and `port`
    returns the port that the overlay took, or 0. `revision` returns that of the assignments, and `coordinator` the
    session's address, or ""."""

    store: RecoveryStore
    listen: str
    port: Callable[[], int]
    credentials: Callable[[], Credentials]
    revision: Callable[[], int]
    coordinator: Callable[[], str]

    def __post_init__(self) -> None:
        self._clients: dict[socket.socket, str] = {}  # their hosts; each thread removes its own
        self._newest = (0, 0)

    def newest_index(self) -> int:
        """Returns the log index at which the node's newest copy claims to end; 0 if it has none."""
        with contextlib.suppress(OSError):
            changed_ns = self.store.directory.stat().st_mtime_ns
            if changed_ns != self._newest[0]:  # each attempt to connect asks, and there may be thousands of files
                found = map(parts.parse, os.listdir(self.store.directory))
                self._newest = changed_ns, max((part.index for part in found if part), default=0)
        return self._newest[1]

    async def run(self) -> None:
        """Listens for clients until cancelled. Start it after the overlay, which chooses the port."""
        failure = ""
        while self.listen:
            port = self._wanted_port()
            try:
                with _listener(host_of(self.listen), port) as listener:
                    await self._accept(listener, port)
            except OSError as error:
                if failure != str(error):
                    log.warning("recovery.not_listening", port=port, cause=str(error), remedy="check mesh.listen")
                failure = str(error)
                await asyncio.sleep(_CHECK_INTERVAL_S)
        await asyncio.Event().wait()

    def _wanted_port(self) -> int:
        return self.port() or int(self.listen.rpartition(":")[2])

    async def _accept(self, listener: socket.socket, port: int) -> None:
        """Accepts clients within the limits and serves each in a thread, until the wanted port changes."""
        while port == self._wanted_port():
            try:
                async with asyncio.timeout(_CHECK_INTERVAL_S):
                    client, (host, *_) = await accept(listener)
            except TimeoutError, ConnectionError:
                continue
            hosts = list(self._clients.values())
            if len(hosts) >= _CLIENTS_MAX or hosts.count(host) >= _CLIENTS_OF_HOST_MAX:
                client.close()
                continue
            self._clients[client] = host
            facts = (self.credentials(), self.revision(), self.coordinator())
            threading.Thread(target=self._serve, args=(client, *facts), daemon=True).start()

    def _serve(self, client: socket.socket, own: Credentials, revision: int, coordinator: str) -> None:
        """Hands the recovery files to one client over TLS, logs any failure, and closes the connection."""
        from cloudless.api.v1.recovery_offer_pb2 import RecoveryOffer  # most agents never need these modules
        from cloudless.backups.control_plane import handout

        def offer() -> RecoveryOffer:
            """Logs the access, and returns the offer that lists this node's recovery files."""
            log.warning("recovery.copy_offered", peer=self._clients[client])
            names, node_id = self.store.sizes(), own.spiffe_id.name
            return RecoveryOffer(node_id=node_id, names=names, card=card, revision=revision, coordinator=coordinator)

        try:
            card = self.store.card()
            context = handout.accepting(own.chain_pem + own.key_pem, card.verify_keys)
            handout.serve(client, context, offer, self.store.path)
        except (OSError, ValueError) as error:
            log.debug("recovery.client_failed", peer=self._clients[client], cause=str(error))
        finally:
            client.close()
            del self._clients[client]


def _listener(host: str, port: int) -> socket.socket:
    """Opens a listening TCP socket in the host's network namespace."""
    return host_network.call(lambda: _open(host, port))


def _open(host: str, port: int) -> socket.socket:
    """Returns a non-blocking TCP listener, for both IP families if the host is `::`."""
    if host == "::" and socket.has_dualstack_ipv6():
        listener = socket.create_server((host, port), family=socket.AF_INET6, dualstack_ipv6=True)
    elif ":" in host and host != "::":
        listener = socket.create_server((host, port), family=socket.AF_INET6)
    else:
        listener = socket.create_server(("" if host == "::" else host, port))
    listener.setblocking(False)
    return listener
