"""Maintains the service catalog for nodes: service endpoints, address owners, and incremental updates to both.

Each coordinator builds one from its own state. Changes are batched briefly, so that a rollout of a thousand replicas
does not send a thousand messages to each node.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import takewhile
from typing import Final, TypeAlias

from prometheus_client import Gauge

from cloudless.api.v1 import service_pb2, session_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.network.address_owners import nodes_touched, residents_of
from cloudless.coordinator.core.network.endpoints import Selection, entry_of, services_touched
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key as ServiceKey
from cloudless.core.service import Service

SERVICES = Gauge("cloudless_services", "Services in the catalog that this coordinator sends to nodes.")

GATHER_S: Final = 0.05
PART_BYTES: Final = 2**20  # of one message; the transport takes four times as much
GONE_KEPT: Final = 1000  # of what is no more, told to those who were away meanwhile

Key: TypeAlias = ServiceKey | str  # a service, or a node by its id
Entry: TypeAlias = service_pb2.CatalogueService | service_pb2.CatalogueNode


class Catalogue:
    """Event loop only. `version` grows with each change of an entry; 0 is nothing yet."""

    def __init__(self, network: str) -> None:
        self.version = 0
        self._network = network
        self._index = 0
        self._selection: Selection | None = None
        self._entries: dict[Key, Entry] = {}
        self._changed: dict[Key, int] = {}  # when each entry changed last, those that are gone included
        self._forgotten = 0  # what went before this version is no longer known
        self._dirty: set[Key] = set()
        self._due = asyncio.Event()

    def note(self, before: State, after: State, changes: Iterable[Change]) -> None:
        """Takes note of what a batch of the log changed."""
        changes = tuple(changes)
        if touched := services_touched(before, after, changes) | nodes_touched(before, after, changes):
            self._dirty |= touched
            self._due.set()

    def restart(self, state: State) -> None:
        """The present state may differ from the last one in anything."""
        self._dirty |= {*state.table(Service), *state.nodes, *self._entries}
        self._due.set()

    async def run(self, state: Callable[[], tuple[State, int]], on_change: Callable[[], None]) -> None:
        """Brings the entries up to `state` (and its log index) soon after something changed. Ends by cancellation."""
        while True:
            await self._due.wait()
            await asyncio.sleep(GATHER_S)
            self._due.clear()
            if self._refresh(*state()):
                on_change()

    def _refresh(self, state: State, index: int) -> bool:
        selection = self._selection = self._selection or Selection(state)
        selection.follow(state)
        dirty, self._dirty = self._dirty, set()
        first = self.version == 0
        version = self.version + 1
        changed = first
        for key in sorted(dirty, key=str):
            entry = _entry(state, key, selection)
            if entry == self._entries.get(key):
                continue
            if entry is None:
                del self._entries[key]
            else:
                self._entries[key] = entry
            self._changed.pop(key, None)
            self._changed[key] = version  # the newest last
            changed = True
        self._index = index
        if changed:
            self.version = version
            self._forget()
            SERVICES.set(len(state.table(Service)))
        return changed

    def _forget(self) -> None:
        gone = [key for key in self._changed if key not in self._entries]
        for key in gone[: max(0, len(gone) - GONE_KEPT)]:
            self._forgotten = self._changed.pop(key)

    def since(self, version: int) -> Iterator[session_pb2.Catalogue]:
        """The messages that bring a node from a version (0: none) to the present one."""
        full = version <= self._forgotten
        keys = list(takewhile(lambda key: full or self._changed[key] > version, reversed(self._changed)))
        present = [self._entries[key] for key in keys if key in self._entries]
        gone = () if full else [key for key in keys if key not in self._entries]
        parts = list(_parts(present))
        for number, part in enumerate(parts, 1):
            message = session_pb2.Catalogue(
                revision=self._index,
                full=full,
                more=number < len(parts),
                network=self._network,
                services=[entry for entry in part if isinstance(entry, service_pb2.CatalogueService)],
                nodes=[entry for entry in part if isinstance(entry, service_pb2.CatalogueNode)],
                isolated=True,
            )
            for key in gone if number == len(parts) else ():
                if isinstance(key, str):
                    message.nodes.add(node_id=key)
                else:
                    message.removed.add(namespace=key[0], name=key[1])
            yield message


def _entry(state: State, key: Key, selection: Selection) -> Entry | None:
    """What nodes are told of it; None: it is gone."""
    if isinstance(key, str):
        node = residents_of(state, key)
        return None if node is None else to_proto(node, service_pb2.CatalogueNode)
    service = state.table(Service).get(key)
    return None if service is None else to_proto(entry_of(state, service, selection), service_pb2.CatalogueService)


def _parts(entries: Sequence[Entry]) -> Iterator[list[Entry]]:
    """The entries in order, as many at a time as fit into one message; at least one time, if with none."""
    part: list[Entry] = []
    size_bytes = 0
    for entry in entries:
        entry_bytes = entry.ByteSize()
        if part and size_bytes + entry_bytes > PART_BYTES:
            yield part
            part, size_bytes = [], 0
        part.append(entry)
        size_bytes += entry_bytes
    yield part
