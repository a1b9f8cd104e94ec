"""Recovery copies in memory, for tests and simulations of their retrieval."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from cloudless.api.v1.recovery_copy_pb2 import RecoveryCard, RecoveryEntry, RecoverySegment
from cloudless.api.v1.recovery_offer_pb2 import RecoveryOffer
from cloudless.backups.control_plane import sealing
from cloudless.backups.control_plane.parts import Part
from cloudless.backups.control_plane.recovery_key import RecoveryKey


@dataclass
class MemorySource:
    """A node with these files, which is at the address of its name."""

    name: str
    files: dict[str, bytes] = field(default_factory=dict)
    card: RecoveryCard = field(default_factory=RecoveryCard)
    revision: int = 0
    coordinator: str = ""

    @property
    def label(self) -> str:
        return self.name

    @property
    def address(self) -> str:
        return self.name

    @property
    def offer(self) -> RecoveryOffer:
        return RecoveryOffer(
            node_id=self.name, names=self.files, card=self.card, revision=self.revision, coordinator=self.coordinator
        )

    def fetch(self, names: Sequence[str]) -> Iterator[Iterable[bytes]]:
        yield from ([self.files[name]] for name in names)

    def damage(self, name: str) -> None:
        self.files[name] = self.files[name][:-1] + bytes([self.files[name][-1] ^ 1])


def card_of(key: RecoveryKey, holders: Sequence[str]) -> RecoveryCard:
    contacts = {name: name for name in holders}
    return RecoveryCard(trust_domain="x", verify_keys=[key.sealing.verify_key], holders=holders, contacts=contacts)


@dataclass
class ChainWriter:
    """Each method returns one file, by name."""

    key: RecoveryKey
    chain: str = "0" * 16
    index: int = 0
    number: int = 0

    def base(self, data: bytes, *, index: int, at_ms: int) -> dict[str, bytes]:
        self.index = index
        return self._sealed(data, at_ms=at_ms, is_base=True)

    def segment(
        self, entries: Iterable[RecoveryEntry], *, at_ms: int, card: RecoveryCard | None = None, **more: object
    ) -> dict[str, bytes]:
        segment = RecoverySegment(entries=entries, card=card, **more)  # type: ignore[arg-type]
        self.number += 1
        self.index = segment.entries[-1].index if segment.entries else self.index
        return self._sealed(segment.SerializeToString(), at_ms=at_ms, is_base=False)

    def _sealed(self, data: bytes, *, at_ms: int, is_base: bool) -> dict[str, bytes]:
        name = Part(
            key_id=self.key.id, chain=self.chain, number=self.number, index=self.index, at_ms=at_ms, is_base=is_base
        ).name
        return {name: b"".join(sealing.seal([data], self.key.sealing, name))}
