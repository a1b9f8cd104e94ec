"""Indexes buffered messages and receipts. Each coordinator derives the index from its state."""

import bisect
from collections import Counter
from collections.abc import Iterator
from typing import Final, NamedTuple

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import EngineRecord
from cloudless.coordinator.workflows.triggers import records
from cloudless.coordinator.workflows.triggers.records import Envelope
from cloudless.workflow.engine.values import json_values

type Topic = tuple[str, str, str]  # namespace, name, correlation key
type _Order = tuple[int, tuple[int, int], int]  # log index, position, number

FABRIC: Final = "*"  # the key of the totals, beside those of the namespaces


class _BufferedMessage(NamedTuple):
    envelope: Envelope
    order: _Order
    size_bytes: int


class Buffer:
    def __init__(self) -> None:
        self.messages, self.bytes, self.receipts = Counter[str](), Counter[str](), Counter[str]()
        self._held: dict[tuple[str, int], _BufferedMessage] = {}
        self._topics: dict[Topic, list[_Order]] = {}
        self._receipts: set[tuple[str, str]] = set()

    def __contains__(self, topic: Topic) -> bool:
        return topic in self._topics

    def of(self, topic: Topic) -> Iterator[tuple[int, Envelope]]:
        """Yields a topic's messages with their numbers, oldest first."""
        for *_, number in self._topics.get(topic, ()):
            yield number, self._held[topic[0], number].envelope

    def update_message(self, state: State, namespace: str, number: int) -> Envelope | None:
        """Reindexes a message from the state. Returns it as it is, or as it was if it is gone."""
        table, before = state.table(EngineRecord), self._held.pop((namespace, number), None)
        if before is not None:
            topic = (namespace, before.envelope.name, before.envelope.key)
            del self._topics[topic][bisect.bisect_left(self._topics[topic], before.order)]
            if not self._topics[topic]:
                del self._topics[topic]
            self._count(namespace, -1, before.size_bytes)
        record = table.get((namespace, f"{records.MESSAGE}{number}"))
        if record is None:
            return None if before is None else before.envelope
        envelope, payload = records.decode(record.data, Envelope), table[namespace, f"{records.PAYLOAD}{number}"]
        # A payload is written once, so its revision is the index of the publication.
        held = _BufferedMessage(envelope, (payload.revision, envelope.position, number), json_values.size(payload.data))
        self._held[namespace, number] = held
        bisect.insort(self._topics.setdefault((namespace, envelope.name, envelope.key), []), held.order)
        self._count(namespace, 1, held.size_bytes)
        return envelope

    def _count(self, namespace: str, more: int, size_bytes: int) -> None:
        """Adjusts the message and byte counts of the namespace and of the fabric."""
        for scope in (namespace, FABRIC):
            self.messages[scope] += more
            self.bytes[scope] += more * size_bytes

    def update_receipt(self, namespace: str, name: str, *, exists: bool) -> None:
        """Adds or removes the receipt in the index, and adjusts its namespace's and the fabric's counts."""
        more = exists - ((namespace, name) in self._receipts)
        (self._receipts.add if exists else self._receipts.discard)((namespace, name))
        for scope in (namespace, FABRIC):
            self.receipts[scope] += more
