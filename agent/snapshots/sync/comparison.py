"""Brings the source's index and the target's blocks up to date together. Every method blocks and raises OSError and
CloudlessError."""

import contextlib
import itertools
import secrets
import stat
from collections.abc import Iterator, Sequence

from cloudless.agent.snapshots.integrity import blocks
from cloudless.agent.snapshots.integrity.checksums import Recording
from cloudless.agent.snapshots.staging import Segment
from cloudless.agent.snapshots.sync import wire
from cloudless.agent.snapshots.sync.index import Index
from cloudless.agent.snapshots.sync.link import Link
from cloudless.agent.snapshots.sync.pacing import Pace
from cloudless.agent.snapshots.sync.plan import Known, joined
from cloudless.agent.snapshots.sync.records import differences
from cloudless.agent.snapshots.sync.wire import FrameKind, Kind, Record
from cloudless.agent.snapshots.tree import Range, Tree, without
from cloudless.backups.repository import manifest
from cloudless.backups.repository.manifest import Entry, Parents
from cloudless.backups.repository.progress import Progress


class Comparison:
    def __init__(self, link: Link, index: Index, progress: Progress, pace: Pace) -> None:
        self.written: set[int] = set()  # the files of which the target has blocks that it has not applied
        self._link, self._index, self._progress = link, index, progress
        self._batch = wire.Batch(FrameKind.BLOCKS, self._send)
        self._pace = pace

    def rebuild(self, tree: Tree, seed: int) -> None:
        """Builds the index from the copy. Each of its files is the base for the one that it was sent from, which may
        have another name by now, or else for the one that has its path here."""
        index, sent = self._index, {path: known.inode for path, known in self._index.listing.items() if known.is_file}
        index.clear(seed)
        self._link.say(step="describe", seed=index.seed)
        records, later = self._told(), list[Record]()

        def lines() -> Iterator[bytes]:
            """Yields the data of the leading entry records, and sets the first other record aside."""
            for record in records:
                if record.kind != Kind.ENTRY:
                    later.append(record)
                    return
                yield bytes(record.data)

        entries = manifest.decode(lines(), {})
        self._progress.begin("comparing with the copy", sum(entry.size for entry in entries))
        found, taken = list[Known](), set[int]()
        for position, entry in enumerate(entries):
            if entry.link is not None:
                found.append(found[entry.link])
                continue
            origin = sent.get(entry.path, -1) if stat.S_ISREG(entry.mode) else -1
            if (inode := origin if origin >= 0 else _inode(tree, entry)) is None or inode in taken:
                inode = -1 - position
            taken.add(inode)
            found.append(Known(stat.S_IFMT(entry.mode), inode, entry.target))
        for record in itertools.chain(later, records):
            if not 0 <= record.file < len(found):
                raise wire.malformed()
            self._learn(found[record.file].inode, record)
        index.commit(secrets.token_hex(16), {entry.path: known for entry, known in zip(entries, found, strict=True)})
        self._link.say(step="adopt", token=index.token)

    def resume(self) -> None:
        """Learns what the target has received of interrupted rounds."""
        self.written.clear()
        self._link.say(step="resume", seed=self._index.seed)
        for record in self._told():
            self._learn(record.file, record)
            self.written.add(record.file)

    def send(
        self, file: int, size: int, segments: Sequence[Segment], *, kept: list[Range], recording: Recording | None
    ) -> int:
        """Sends the blocks in which the file differs from its copy, and returns their bytes. `segments`: all its data.
        `kept`: whole blocks that are not read, and stay as the copy has them."""
        index, changed_bytes = self._index, 0
        covered = [_rounded(segment.start, segment.end) for segment in segments] + [(_rounded(0, size)[1], 2**63)]
        for start, end in without(list(index.groups(file)), blocks.merged(sorted(covered + kept))):
            self._compare(file, start, None, blocks.HOLE * ((end - start) // blocks.BLOCK_BYTES))
        pieces = blocks.pieces(blocks.without(segments, kept))
        for part, group in itertools.groupby(pieces, lambda piece: piece[0] // blocks.GROUP_BYTES):
            with index.editing(file, part):
                for offset, data in group:
                    changed_bytes += self._compare(file, offset, data, found := blocks.digests(data, index.seed))
                    if recording is not None:
                        recording.add(offset, data, found)
                    self._progress.done_bytes += len(data)
            self._pace.give_way()
        return changed_bytes

    def read(self, path: Parents, start: int, end: int) -> bytes:
        """Returns what the copy has in this range of a file, which lies in one group."""
        self._link.say(step="read", path=joined(path).decode("latin-1"), offset=start, length=end - start)
        return b"".join(bytes(record.data) for record in self._told())

    def flush(self) -> None:
        self._batch.flush()

    def _compare(self, file: int, offset: int, data: bytes | None, new: bytes) -> int:
        """Sends the blocks whose digests differ from the index's, updates the index, and returns the bytes sent."""
        changed_bytes = 0
        if (old := self._index.exchange(file, offset, new)) != new:
            self.written.add(file)
            for record in differences(file, offset, data, old=old, new=new):
                self._batch.add(record)
                changed_bytes += len(record.data)
        return changed_bytes

    def _send(self, frame: wire.Frame) -> None:
        """Sends the frame, and counts its body as transferred bytes."""
        self._link.send(frame)
        self._progress.transferred_bytes += len(frame.body)

    def _told(self) -> Iterator[Record]:
        """Yields the records of the target's answer."""
        while (frame := self._link.receive()).kind == FrameKind.CONTENTS:
            yield from frame.records()

    def _learn(self, file: int, record: Record) -> None:
        """Stores the digests that the target has reported in the index."""
        count, rest = divmod(len(record.data), blocks.DIGEST_BYTES)
        if rest or record.offset % blocks.GROUP_BYTES + count * blocks.BLOCK_BYTES > blocks.GROUP_BYTES:
            raise wire.malformed()
        self._index.exchange(file, record.offset, bytes(record.data))
        self._progress.done_bytes += count * blocks.BLOCK_BYTES


def _inode(tree: Tree, entry: Entry) -> int | None:
    """Returns the inode number at the entry's path, or None if it cannot be read."""
    with contextlib.suppress(OSError):
        return tree.status(entry.parents, entry.name).st_ino
    return None


def _rounded(start: int, end: int) -> tuple[int, int]:
    """Widens a byte range to block boundaries."""
    first, last = blocks.span(start, end)
    return first * blocks.BLOCK_BYTES, last * blocks.BLOCK_BYTES
