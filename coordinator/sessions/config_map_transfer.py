"""Sends the config maps of a node's assignments, each once per session however many replicas use it.

The signed set names each config map by its SHA-256. Contents that the node lacks are sent before the set, in small
parts. Every part shows the node that its coordinator is alive, so a slow link delays the set but does not break the
session.
"""

import hashlib
from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.api.v1 import session_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.core.model import Assignment, ConfigMapData
from cloudless.core.replacing import replace

PART_BYTES: Final = 16 * 2**10


class ConfigMapTransfer:
    """Tracks the config maps sent in one session. The node keeps only the contents that the last set uses."""

    def __init__(self) -> None:
        self._last: dict[tuple[str, str], tuple[ConfigMapData, bytes]] = {}  # (data, digest) by namespace and name
        self._unsent: dict[bytes, ConfigMapData] = {}

    def follow(self, assignments: Iterable[Assignment]) -> list[session_pb2.ConfigMapDigest]:
        """Returns the digests for the next set, and queues the contents that the node lacks. Send `parts` before that
        set."""
        used = {
            (assignment.namespace, data.name): data for assignment in assignments for data in assignment.config_maps
        }
        before, self._last = self._last, {}
        sent = {digest for _, digest in before.values()}
        for key, data in sorted(used.items()):
            known = before.get(key)
            digest = known[1] if known is not None and known[0] == data else hashlib.sha256(_encoded(data)).digest()
            self._last[key] = data, digest
            if digest not in sent:
                self._unsent[digest] = data
        return [
            session_pb2.ConfigMapDigest(namespace=namespace, name=name, sha256=digest)
            for (namespace, name), (_, digest) in self._last.items()
        ]

    def parts(self) -> Iterator[session_pb2.ConfigMapContent]:
        """Yields the unsent contents in small parts, and empties the queue."""
        while self._unsent:
            digest, data = self._unsent.popitem()
            encoded = _encoded(data)
            for start in range(0, len(encoded), PART_BYTES):
                yield session_pb2.ConfigMapContent(sha256=digest, data=encoded[start : start + PART_BYTES])


def without_contents(assignment: Assignment) -> Assignment:
    """Returns the assignment with its config maps reduced to their names."""
    if not assignment.config_maps:
        return assignment
    return replace(assignment, config_maps=tuple(ConfigMapData(data.name) for data in assignment.config_maps))


def _encoded(data: ConfigMapData) -> bytes:
    encoded: bytes = to_proto(data, session_pb2.ConfigMapData).SerializeToString(deterministic=True)
    return encoded
