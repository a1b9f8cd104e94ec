"""Keeps one coordinator's storage map as numbered versions, so that each session is sent only what it lacks. It is
pure."""

from collections import deque
from typing import Any, Final

from cloudless.api.v1 import storage_pb2 as pb
from cloudless.api.v1.convert import fill
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core.storage_nodes import holders
from cloudless.coordinator.storage.holders import rules
from cloudless.core.storage.chunk_placement import Holder
from cloudless.core.storage.storage_node import StorageNode

_VERSIONS_KEPT: Final = 64

_Entry = tuple[Holder | None, str]  # and the key hash, if the node is a client


class StorageMaps:
    def __init__(self) -> None:
        self.version = 0
        self._entries: dict[str, _Entry] = {}
        self._changes: deque[list[str]] = deque(maxlen=_VERSIONS_KEPT)  # the nodes that each version changed
        self._probes: dict[str, tuple[str, ...]] = {}
        self._messages: dict[int | None, pb.StorageMap] = {}  # of this version, by the one that they start from
        self._followed: tuple[Any, Any] = (None, None)

    def follow(self, state: State) -> bool:
        """Updates the map to `state`, and returns whether there is a new version."""
        nodes, records = state.nodes, state.table(StorageNode)
        if nodes is self._followed[0] and records is self._followed[1]:
            return False
        self._followed = nodes, records
        entries: dict[str, _Entry] = {node_id: (holder, "") for node_id, holder in holders(state).items()}
        for (_, node_id), record in records.items():
            if node_id in nodes and (record.coordinator_id or record.disk_id):
                entries[node_id] = entries.get(node_id, (None,))[0], nodes[node_id].public_key_sha256
        probes: dict[str, list[str]] = {}
        for node_id, probers in rules.witnesses(state).items():
            for prober in probers:
                probes.setdefault(prober, []).append(node_id)
        self._probes = {prober: tuple(probed) for prober, probed in probes.items()}
        changed = [name for name in {*entries, *self._entries} if entries.get(name) != self._entries.get(name)]
        if changed:
            self._entries, self._messages = entries, {}
            self._changes.append(changed)
            self.version += 1
        return bool(changed)

    def probe(self, node_id: str) -> tuple[str, ...]:
        """Returns the holders that this node should probe."""
        return self._probes.get(node_id, ())

    def since(self, known: int | None) -> pb.StorageMap:
        """Returns the delta from an earlier version, or from none, to this one."""
        if known is not None and self.version - known > len(self._changes):
            known = None
        if known not in self._messages:
            message = self._messages[known] = pb.StorageMap(full=known is None)
            if known is not None:
                missed = list(self._changes)[len(self._changes) - (self.version - known) :]
                message.removed[:] = sorted({node_id for changed in missed for node_id in changed})
            for node_id in sorted(self._entries) if known is None else message.removed:
                holder, key = self._entries.get(node_id, (None, ""))
                if holder is not None:
                    fill(holder, message.holders.add())
                if key:
                    message.clients.add(node_id=node_id, public_key_sha256=key)
        return self._messages[known]
