"""Finds the newest recovery copy that can be verified, and decrypts it. All functions block.

A source may lie, withhold files or have a stale copy, as a removed node does. So every holder that any source names is
asked, and names only decide the order of the attempts: a copy counts as far as its files unseal.
"""

import os
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

from cloudless.api.v1.recovery_copy_pb2 import RecoveryCard, RecoverySegment
from cloudless.api.v1.recovery_offer_pb2 import RecoveryOffer
from cloudless.backups.control_plane import file_format, histories, parts, recovered, sealing
from cloudless.backups.control_plane.recovery_key import RecoveryKey, key_id
from cloudless.errors import CloudlessError, Corrupt, DiskFull, NotFound
from cloudless.host.files import make_private_directory

_HOLDERS_MAX: Final = 16  # asked on the word of one card
_ROUNDS_MAX: Final = 4
_COPIES_MAX: Final = 8  # tried for each source


class Source(Protocol):
    """Offers recovery copies from a node, a bucket or a directory. Only a node has an `address`."""

    @property
    def label(self) -> str: ...

    @property
    def address(self) -> str: ...

    @property
    def offer(self) -> RecoveryOffer: ...

    def fetch(self, names: Sequence[str]) -> Iterator[Iterable[bytes]]:
        """Yields the files, each of which is read before the next. Both levels raise CloudlessError."""
        ...


@dataclass(frozen=True, slots=True)
class Verified:
    """Describes a verified copy, which has every write acknowledged before `at_ms`. `directory` has its plaintext."""

    source: Source
    index: int
    at_ms: int
    card: RecoveryCard
    directory: Path | None


@dataclass(frozen=True, slots=True)
class Doubt:
    """Describes a reason not to recover."""

    text: str
    remedy: str


@dataclass(eq=False)
class Retrieval:
    """Searches sources for the newest copy. `ask` returns the nodes that answer at these addresses. The plaintext goes
    below `scratch`; None: it is discarded. `progress` gets a source and the bytes received from it."""

    key: RecoveryKey
    sources: list[Source]
    ask: Callable[[Sequence[str]], Iterable[Source]]
    scratch: Path | None
    progress: Callable[[Source, int], None] = lambda source, received_bytes: None
    failures: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        self._named = len(self.sources)
        self._asked = {source.address for source in self.sources}
        self._tried: set[tuple[str, str]] = set()
        self._best: Verified | None = None

    def newest(self) -> Verified:
        """Returns the newest copy that can be verified. Raises NotFound (NoRecoveryCopy), DiskFull, OSError."""
        self._ask_holders()
        for _ in range(_ROUNDS_MAX):
            self._try_newer()
            if not self._ask_holders():
                break
        self._try_newer()
        if self._best is None:
            causes = self.failures or [f"{source.label} has none" for source in self.sources]
            raise NotFound(
                f"found no usable copy for the recovery key {self.key.id}: {'; '.join(causes[:8])}",
                reason="NoRecoveryCopy",
                remedy="name other nodes or the bucket, and use the fabric's latest recovery key",
            )
        return self._best

    def _ask_holders(self) -> bool:
        """Adds the holders that cards name and that were not asked yet, and returns whether there were any."""
        cards = [source.offer.card for source in self.sources] + ([self._best.card] if self._best else [])
        named = (card.contacts.get(name, "") for card in cards for name in card.holders[:_HOLDERS_MAX])
        new = [address for address in dict.fromkeys(named) if address and address not in self._asked]
        self._asked.update(new)
        self.sources += self.ask(new)
        return bool(new)

    def _try_newer(self) -> None:
        """Reads each copy that claims to be newer than the best one so far, and keeps the best."""
        own = f"{self.key.id}-"
        claims = [
            (copy, source)
            for source in self.sources
            for copy in parts.copies(name for name in source.offer.names if name.startswith(own))[:_COPIES_MAX]
        ]
        for copy, source in sorted(claims, key=lambda claim: _age(claim[0]), reverse=True):
            if (source.label, copy.base.name) in self._tried or (self._best and _age(copy) <= _age(self._best)):
                continue
            self._tried.add((source.label, copy.base.name))
            directory = self.scratch and self.scratch / str(len(self._tried))
            found = self._read(source, copy, directory)
            if found is not None and (self._best is None or _age(found) > _age(self._best)):
                directory, self._best = self._best.directory if self._best else None, found
            if directory is not None:
                shutil.rmtree(directory)

    def _read(self, source: Source, copy: parts.RecoveryCopy, directory: Path | None) -> Verified | None:
        """Downloads and decrypts a copy, and returns its longest intact prefix, or None."""
        found, received_bytes = None, 0

        def unsealed(part: parts.Part) -> Iterator[bytes]:
            return sealing.unseal(counted(next(files)), self.key, part.name)

        def counted(pieces: Iterable[bytes]) -> Iterator[bytes]:
            """Yields the pieces unchanged, and reports the number of bytes received so far."""
            nonlocal received_bytes
            for piece in pieces:
                received_bytes += len(piece)
                self.progress(source, received_bytes)
                yield piece

        if directory is not None:
            make_private_directory(directory)
        with ExitStack() as stack:
            files = stack.enter_context(closing(source.fetch([part.name for part in copy.parts])))  # type: ignore[type-var]
            base, log = (
                stack.enter_context(open(directory / name if directory else os.devnull, "wb"))
                for name in (file_format.REQUEST_FILE, recovered.SEGMENTS_FILE)
            )
            try:
                base.writelines(unsealed(copy.base))
                found = Verified(source, copy.base.index, copy.base.at_ms, RecoveryCard(), directory)
                for part in copy.segments:
                    data = b"".join(unsealed(part))
                    found = _continued(found, part, RecoverySegment.FromString(data))
                    log.write(recovered.framed(data))
            except DiskFull:
                raise
            except CloudlessError as error:
                self.failures.append(f"{source.label}: {error.message}")
        return found

    def connected(self) -> list[Doubt]:
        """Returns the signs that the fabric still has a coordinator."""
        return [
            Doubt(
                f"{source.label} is still connected to a coordinator at {source.offer.coordinator[:300]}",
                "stop any coordinator that still runs, and wait a minute",
            )
            for source in self.sources
            if source.offer.coordinator
        ]

    def doubts(self, copy: Verified) -> list[Doubt]:
        """Returns the signs that a newer copy exists."""
        found = [
            Doubt(f"{source.label} knows a later recovery key", "use the latest recovery key")
            for source in self.sources
            if source.offer.card.verify_keys and key_id(source.offer.card.verify_keys[0]) != self.key.id
        ]
        silent = self.silent_holders(copy)
        # The node on the lost coordinator's machine is expected to be silent, so it counts only if it answers.
        lost = {copy.card.leader_node}.intersection(silent)
        missed = [name for name in silent if name not in lost]
        # A bucket is not lent by an owner, and is never left behind by a removal.
        bucket = any(source.offer.names and not source.offer.node_id for source in self.sources)
        if 2 * len(missed) > len(copy.card.holders) - len(lost) and not bucket:
            text = f"most nodes with a copy did not answer, and may have a newer one: {', '.join(missed)}"
            found.append(Doubt(text, "start them, or add an address at which this machine reaches one"))
        if not copy.card.trust_domain:
            text = f"the copy from {copy.source.label} lacks its log, which names the other nodes with a copy"
            found.append(Doubt(text, "name more nodes"))
        return found

    def silent_holders(self, copy: Verified) -> list[str]:
        """Returns the holders of the copy that did not answer at an address from the user or from the copy itself."""
        heard = {source.offer.node_id for source in self.sources[: self._named]}
        addresses = {source.address for source in self.sources if source.address}
        return [
            name for name in copy.card.holders if name not in heard and copy.card.contacts.get(name) not in addresses
        ]

    def highest_index(self, copy: Verified) -> int:
        """Returns the highest log index that any source claims. An unverified one can only waste indexes, so it
        counts."""
        claims = [source.offer.revision for source in self.sources]
        claims += [part.index for source in self.sources for part in map(parts.parse, source.offer.names) if part]
        return max([copy.index, *(index for index in claims if index < histories.INDEX_MAX)])

    def contacts(self, copy: Verified) -> Mapping[str, str]:
        """Returns the address of each node, by id."""
        named = {source.offer.node_id: source.address for source in self.sources[: self._named] if source.address}
        return {**copy.card.contacts, **named}


def _age(copy: parts.RecoveryCopy | Verified) -> tuple[int, int]:
    """Returns a sort key that is higher for newer copies. The index decides: clocks can be wrong, and a superseded
    coordinator may have written later."""
    return copy.index, copy.at_ms


def _continued(copy: Verified, part: parts.Part, segment: RecoverySegment) -> Verified:
    """Returns the copy extended by a segment. Raises Corrupt unless its new entries follow without a gap."""
    indexes = [entry.index for entry in segment.entries if entry.index > copy.index]
    if indexes != list(range(copy.index + 1, part.index + 1)):
        raise Corrupt(f"{part.name} does not continue entry {copy.index}", reason="RecoveryCopyDamaged")
    card = segment.card if segment.HasField("card") else copy.card
    return Verified(copy.source, max(copy.index, part.index), max(copy.at_ms, part.at_ms), card, copy.directory)
