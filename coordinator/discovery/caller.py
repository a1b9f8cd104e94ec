"""Remembers where each node connected from, and calls the nodes that lost this coordinator when it moved.

Apart from the fence after a recovery, this is the only case in which a coordinator sends to an address unasked.
The address is the source of the node's last authenticated session; nothing that a node or a user states can change it.
"""

import asyncio
import contextlib
import dataclasses
import json
from collections.abc import Callable, Mapping
from ipaddress import ip_address
from typing import Final

import structlog

from cloudless.aio.clock import Clock
from cloudless.aio.waiting import wait_for_event
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.network.core.subnets import host_of_peer
from cloudless.coordinator.rpc.connections.addresses import joined
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.core.model import Node
from cloudless.core.overlay.paths import Endpoint
from cloudless.discovery import calls, choice
from cloudless.discovery.calls import Contact
from cloudless.host.files import write_private

FILE: Final = "node-addresses.json"
_PORT_MAX: Final = 65535

log = structlog.get_logger(__name__)


class Caller:
    """Calls the nodes that lost this coordinator. Event loop only. `nodes` returns the fabric's nodes."""

    def __init__(self, config: CoordinatorConfig, clock: Clock, nodes: Callable[[], Mapping[str, Node]]) -> None:
        self._config, self._clock, self._nodes = config, clock, nodes
        self._path = config.data_dir / FILE
        self._contacts = self._load()
        self._saved = dict(self._contacts)
        self._here, self._since_ms = "", 0
        self._connected: frozenset[str] = frozenset()
        self._changed = asyncio.Event()

    def connected(self, node_id: str, peer: str, port: int) -> None:
        """Records the address of a node whose session begins. `peer` is as gRPC writes it, and `port` is from Hello."""
        if host := host_of_peer(peer):
            self._contacts[node_id] = Contact(host, port if 0 < port <= _PORT_MAX else 0, self._here)
            self._changed.set()

    def expect(self, contacts: Mapping[str, str], *, through: str = "") -> None:
        """Takes the addresses (host:port, by node id) that former coordinators knew. `through` is the address at which
        the nodes reached those, if it is known."""
        for name, address in contacts.items():
            with contextlib.suppress(ValueError):
                host, port = ip_address(choice.host_of(address)), int(address.rpartition(":")[2])
                self._contacts.setdefault(name, Contact(str(host), port & _PORT_MAX, through))

    def contacts(self) -> dict[str, str]:
        """Returns each node's host:port for calls. That of a node on another coordinator is its first overlay
        endpoint."""
        nodes = self._nodes()
        found = {
            name: node.network.endpoints[0] for name, node in nodes.items() if node.network and node.network.endpoints
        }
        callable_at = {name: contact for name, contact in self._contacts.items() if contact.port and name in nodes}
        return found | {name: joined(contact.host, contact.port) for name, contact in callable_at.items()}

    def left_behind(self) -> dict[str, str]:
        """Returns the nodes that have not connected since this coordinator moved, each with the address that it
        used."""
        names = calls.left_behind(self._contacts, here=self._here, connected=self._connected)
        return {name: self._contacts[name].through for name in names if self._contacts[name].through}

    async def run(
        self, hub: SessionHub, here: Callable[[], str], port: int, send: Callable[[bytes, Endpoint], None]
    ) -> None:
        """Calls the nodes that are left behind and saves their addresses, until cancelled. `here` returns this
        coordinator's address, and `port` is the advertised one."""
        called: dict[str, tuple[int, float]] = {}
        next_s = 0.0
        while True:
            self._changed.clear()
            self._update(hub, here())
            if choice.CALLS in self._config.discovery.methods and (now_s := self._now_s()) >= next_s:
                wanted = calls.to_call(self._contacts, here=self._here, connected=self._connected)
                (names, called), next_s = calls.due(wanted, called, now_s=now_s), now_s + 1
                for name in names:
                    contact, node = self._contacts[name], self._nodes().get(name)
                    if node is not None:
                        send(calls.datagram(node.public_key_sha256, port=port), (contact.host, contact.port))
            if self._contacts != self._saved:
                await self._save()
                await asyncio.sleep(1.0)  # batches the nodes that connect together
            else:
                await wait_for_event(self._changed, 1.0)

    def _update(self, hub: SessionHub, here: str) -> None:
        """Refreshes the contacts and the set of connected nodes from the session hub."""
        if here != self._here:
            self._here, self._since_ms = here, self._clock.monotonic_ms()
        self._connected = hub.connected()
        # Another coordinator has the newer address of a node that is connected there.
        for name in self._connected - hub.sessions():
            self._contacts.pop(name, None)
        for name in calls.left_behind(self._contacts, here=here, connected=()):
            live = hub.live(name)
            if live is not None and live.heartbeat_at_monotonic_ms > self._since_ms:  # its session survived the change
                self._contacts[name] = dataclasses.replace(self._contacts[name], through=here)
            elif live is not None:
                self._connected -= {name}
        if len(self._contacts) > len(self._connected):
            nodes = self._nodes()
            if nodes:  # none: a member has not replayed its log yet
                self._contacts = {name: contact for name, contact in self._contacts.items() if name in nodes}

    def _now_s(self) -> float:
        return self._clock.monotonic_ms() / 1000

    def _load(self) -> dict[str, Contact]:
        """Reads the saved contact address of each node, and returns {} if the file is unusable."""
        try:
            stored = json.loads(self._path.read_bytes())
            return {
                name: Contact(str(ip_address(host)), int(port) & _PORT_MAX, str(through))
                for name, (host, port, through) in stored.items()
            }
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, TypeError, AttributeError) as error:
            log.warning("discovery.addresses_not_read", file=str(self._path), cause=str(error))
            return {}

    async def _save(self) -> None:
        """Saves the contacts. A failed write is not repeated before the next change: a full disk must not fill the
        log."""
        self._saved = dict(self._contacts)
        data = json.dumps(
            {name: (contact.host, contact.port, contact.through) for name, contact in self._saved.items()}
        )
        try:
            await asyncio.to_thread(write_private, self._path, data.encode())
        except OSError as error:
            log.warning("discovery.addresses_not_noted", file=str(self._path), cause=str(error))
