"""Maintains the service catalog for nodes: service endpoints, address owners, network policies, and their updates.

Each coordinator builds one from its own state. Changes are batched briefly, so that a rollout of a thousand replicas
does not send a thousand messages to each node.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from itertools import takewhile
from typing import Final, TypeAlias

from prometheus_client import Gauge

from cloudless.api.v1 import service_pb2, session_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key as ServiceKey
from cloudless.coordinator.network.core import policies
from cloudless.coordinator.network.core.address_owners import address_owners_of, nodes_touched
from cloudless.coordinator.network.core.endpoints import Selection, entry_of, services_touched
from cloudless.core.replacing import replace
from cloudless.core.service import Service
from cloudless.resources.networkpolicy.model import NetworkPolicy

SERVICES = Gauge("cloudless_services", "Services in the catalog that this coordinator sends to nodes.")

GATHER_S: Final = 0.05
REST_S_PER_ENDPOINT: Final = 0.0001  # each change resends the whole service, so large ones are sent less often
PART_BYTES: Final = 2**20  # per message; a quarter of the transport's limit
GONE_KEPT: Final = 1000  # tombstones kept for nodes that were disconnected
DIGESTS_KEPT: Final = 4096  # digests of earlier versions; a node that connects with one is sent only the changes
_DIGEST_BYTES: Final = 16
_ANSWERS_KEPT: Final = 16

Key: TypeAlias = ServiceKey | str | tuple[str, str, str]  # a service, a node id, or `policies.KIND` plus a policy's key
Entry: TypeAlias = service_pb2.CatalogueService | service_pb2.CatalogueNode | service_pb2.CataloguePolicy


class Catalogue:
    """Event loop only. `version` grows with each change of an entry, and is 0 before the first."""

    def __init__(self, network: str) -> None:
        self.version = 0
        self._network = network
        self._index = 0
        self._selection: Selection | None = None
        self._entries: dict[Key, Entry] = {}
        self._changed: dict[Key, int] = {}  # the version of each entry's last change, including deletions
        self._forgotten = 0  # deletions before this version are no longer known
        self._dirty: set[Key] = set()
        self._due = asyncio.Event()
        self._policies: Mapping[ServiceKey, NetworkPolicy] = {}  # the policies that the entries reflect
        self._services: Mapping[ServiceKey, Service] = {}  # as of the last `catch_up`
        self._referenced: policies.ReferencedNames | None = None
        self._announced = 0  # the version last announced to all sessions
        self._sum = 0  # sum of the entries' hashes; independent of the order of changes, so equal on all coordinators
        self._digest = b""
        self._versions: dict[bytes, int] = {}  # by digest, the newest last
        self._answers: dict[int, list[session_pb2.Catalogue]] = {}  # cached results of `since`, by the node's version

    def version_of(self, digest: bytes, revision: int, *, state: State, index: int) -> int:
        """The local version of the catalog with this digest, which may come from any coordinator; 0 if the node needs
        the full catalog."""
        if not digest or revision > index:
            return 0
        if not self.version or self._index < revision:  # the node would ignore changes of an earlier revision
            dirty, self._dirty = self._dirty, set()
            self._refresh(state, index, dirty if self.version else {*state.table(Service), *state.nodes})
            self._due.set()
        return self._versions.get(digest, 0)

    def note(self, before: State, after: State, changes: Iterable[Change]) -> None:
        """Marks the entries that a committed batch affects as dirty."""
        changes = tuple(changes)
        touched = services_touched(before, after, changes) | nodes_touched(before, after, changes)
        touched |= policies.members_touched(before, after, changes)
        if touched or any(change.kind == policies.KIND for change in changes):
            self._dirty |= touched
            self._due.set()

    def restart(self, state: State) -> None:
        """Marks every entry as dirty, after a gap in the watch."""
        self._dirty |= {*state.table(Service), *state.nodes, *self._entries}
        self._due.set()

    async def run(
        self,
        state: Callable[[], tuple[State, int]],
        on_change: Callable[[], None],
        *,
        ready: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Soon after each change, waits for `ready` and updates the entries to `state` and its log index. Runs until
        cancelled."""
        while True:
            await self._due.wait()
            await asyncio.sleep(GATHER_S)
            if ready is not None:
                await ready()
            self._due.clear()
            dirty, self._dirty = self._dirty, set()
            self._refresh(*state(), dirty)
            if self._announced != self.version:
                self._announced = self.version
                on_change()
            entries = (self._entries.get(key) for key in dirty)
            endpoints = sum(len(each.endpoints) for each in entries if isinstance(each, service_pb2.CatalogueService))
            if (rest_s := endpoints * REST_S_PER_ENDPOINT - GATHER_S) > 0:
                await asyncio.sleep(rest_s)

    def catch_up(self, state: State, index: int, node_id: str) -> bool:
        """Brings the policies, the services of apps and one node's entry up to `state` at once. Returns True if the
        catalog must precede the node's assignments, or else a new replica would start unrestricted, or resolve the
        names of another app."""
        if not policies.has_policies(state) and not policies.runs_apps(state, node_id):
            return False
        dirty: set[Key] = {node_id}
        if (present := state.table(Service)) is not self._services:
            known, self._services = self._services, present
            dirty |= {key for key, each in present.items() if each.spec.in_app and each is not known.get(key)}
        self._refresh(state, index, dirty if self.version else {*present, *state.nodes})
        if self._announced != self.version:
            self._due.set()
        return True

    def _refresh(self, state: State, index: int, dirty: set[Key]) -> None:
        selection = self._selection = self._selection or Selection(state)
        selection.follow(state)
        if (present := state.table(NetworkPolicy)) is not self._policies:
            known, self._policies = self._policies, present
            dirty |= {(policies.KIND, *key) for key in (*known, *present) if known.get(key) is not present.get(key)}
            if (referenced := policies.referenced_names(state)) != self._referenced:
                self._referenced = referenced
                dirty |= {*state.nodes}
        first = self.version == 0
        version = self.version + 1
        changed = first
        for key in sorted(dirty, key=str):
            entry = _entry(state, key, selection, self._referenced)
            if entry == self._entries.get(key):
                continue
            self._sum += _hash(entry) - _hash(self._entries.get(key))
            if entry is None:
                del self._entries[key]
            else:
                self._entries[key] = entry
            self._changed.pop(key, None)
            self._changed[key] = version  # keeps the newest change last
            changed = True
        if changed or index != self._index:
            self._answers.clear()
        self._index = index
        if changed:
            self.version = version
            self._note_digest()
            self._forget()
            SERVICES.set(len(state.table(Service)))

    def _note_digest(self) -> None:
        self._digest = hashlib.sha256(f"{self._network} {self._sum}".encode()).digest()[:_DIGEST_BYTES]
        self._versions.pop(self._digest, None)
        self._versions[self._digest] = self.version
        if len(self._versions) > DIGESTS_KEPT:
            del self._versions[next(iter(self._versions))]

    def _forget(self) -> None:
        if len(self._changed) - len(self._entries) <= GONE_KEPT:
            return
        gone = [key for key in self._changed if key not in self._entries]
        for key in gone[: max(0, len(gone) - GONE_KEPT)]:
            self._forgotten = self._changed.pop(key)

    def since(self, version: int) -> Sequence[session_pb2.Catalogue]:
        """The messages that update a node from `version` (0: none) to the current version. Shared between sessions."""
        if version not in self._answers:
            if len(self._answers) >= _ANSWERS_KEPT:
                self._answers.clear()
            self._answers[version] = list(self._messages(version))
        return self._answers[version]

    def _messages(self, version: int) -> Iterator[session_pb2.Catalogue]:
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
                policies=[entry for entry in part if isinstance(entry, service_pb2.CataloguePolicy)],
                isolated=True,
                digest=self._digest,
            )
            for key in gone if number == len(parts) else ():
                if isinstance(key, str):
                    message.nodes.add(node_id=key)
                elif len(key) == 3:
                    message.removed_policies.add(namespace=key[1], name=key[2])
                else:
                    message.removed.add(namespace=key[0], name=key[1])
            yield message


def _hash(entry: Entry | None) -> int:
    if entry is None:
        return 0
    data = entry.DESCRIPTOR.name.encode() + entry.SerializeToString(deterministic=True)
    return int.from_bytes(hashlib.sha256(data).digest()[:_DIGEST_BYTES], "big")


def _entry(state: State, key: Key, selection: Selection, referenced: policies.ReferencedNames | None) -> Entry | None:
    """The catalog entry for `key`; None if it was deleted."""
    if isinstance(key, str):
        node = address_owners_of(state, key)
        if node is not None and (members := policies.members_of(state, key, referenced)):
            node = replace(node, members=members)
        return None if node is None else to_proto(node, service_pb2.CatalogueNode)
    if len(key) == 3:
        policy = state.table(NetworkPolicy).get(key[1:])
        if policy is None:
            return None
        spec = to_proto(policy.spec, service_pb2.NetworkPolicySpec)
        return service_pb2.CataloguePolicy(namespace=key[1], name=key[2], spec=spec)
    service = state.table(Service).get(key)
    return None if service is None else to_proto(entry_of(state, service, selection), service_pb2.CatalogueService)


def _parts(entries: Sequence[Entry]) -> Iterator[list[Entry]]:
    """Splits the entries into groups that each fit in a message. Yields at least one group, which may be empty."""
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
