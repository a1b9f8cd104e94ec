"""Implements the target's side of a round. It first applies a round that was interrupted after its commit. Then the
source leads:

describe   the source has no index of the copy: send its entries and digests
read       send a range of a file, for a repair
adopt      the source has built an index from that, under this token
resume     send the digests of the blocks in the journal
fill       PLAN, then BLOCKS, then the next state; written at once, so only into a copy that is not whole
update     BLOCKS, then PLAN, then the next state; written through the journal
end
"""

import contextlib
import dataclasses
import os
import stat
from collections.abc import Iterator, Mapping
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Any, Final

from cloudless.agent.snapshots import notes
from cloudless.agent.snapshots.integrity import blocks, checksums
from cloudless.agent.snapshots.integrity.checksums import Checksums, Recording
from cloudless.agent.snapshots.integrity.inspection import Disk, read_from_disk
from cloudless.agent.snapshots.sync import apply, plan, received, state, wire
from cloudless.agent.snapshots.sync.journal import Journal
from cloudless.agent.snapshots.sync.link import Link
from cloudless.agent.snapshots.sync.pacing import REST_S_MAX, Pace
from cloudless.agent.snapshots.sync.records import digests_of
from cloudless.agent.snapshots.sync.state import CopyState
from cloudless.agent.snapshots.sync.wire import Frame, FrameKind, Kind, Record
from cloudless.agent.snapshots.tree import Tree, unless_changed
from cloudless.backups.repository import manifest
from cloudless.backups.repository.manifest import Entry
from cloudless.core.storage.volume_damage import COPY_DAMAGED
from cloudless.errors import FailedPrecondition, Unavailable

_SLACK_BYTES: Final = 16 * 2**20  # a volume's size in bytes is only an estimate of the blocks that it needs
_STATE: Final = {field.name: type(field.default) for field in dataclasses.fields(CopyState)}


@dataclass(eq=False, repr=False)
class Receiver:
    """Receives one round into a copy. `top`: a descriptor of the copy's file system. `volume`: its directory.
    `growth_bytes`: by how much that file system can grow."""

    link: Link
    journal: Journal
    top: int
    volume: Path
    _: KW_ONLY
    round: int
    growth_bytes: int

    def __post_init__(self) -> None:
        self._next = Frame(0, b"")  # the frame after those that `_frames` has yielded
        self._is_described = False

    def run(self) -> None:
        """Serves the source's steps until the round ends. Blocks. Raises CloudlessError, OSError."""
        self._settle(Pace(0))
        held, disk = state.read(self.volume), os.fstatvfs(self.top)
        if self.journal.size_bytes > 2 * (disk.f_blocks * disk.f_frsize + self.growth_bytes):
            self.journal.discard()  # rounds keep failing, and send the same blocks again
        with checksums.opened(self.volume) as known:  # without a token, the source compares the whole copy
            token = held.token if known.holds_for(held.token) else ""
        self.link.say(format=wire.FORMAT, token=token, whole=held.whole, reads=True)
        while (asked := self.link.receive()).message(step=str)["step"] != "end":
            held = state.read(self.volume)
            match asked.message()["step"]:
                case "describe":
                    self.journal.discard()
                    with checksums.opened(self.volume) as known:
                        self._tell(self._contents(known, asked.message(seed=int)["seed"] % 2**63))
                        known.flush()
                        self._is_described = not known.failed
                case "adopt":
                    state.write(self.volume, dataclasses.replace(held, token=asked.message(token=str)["token"][:64]))
                    self._vouch(state.read(self.volume).token if self._is_described else "")
                case "read":
                    self._tell(self._range(asked.message(path=str, offset=int, length=int)))
                case "resume":
                    seed = asked.message(seed=int)["seed"] % 2**63
                    found = self.journal.resume()
                    self._tell(Record(Kind.DIGESTS, *record[1:3], digests_of(record, seed)) for record in found)
                case "fill" if not held.whole:
                    self._fill()
                case "update":
                    self._update(held, Pace(REST_S_MAX if asked.message().get("gives_way") else 0))
                case _:
                    raise wire.malformed()

    def _tell(self, records: Iterator[Record]) -> None:
        """Sends records to the source in content frames, followed by an empty message."""
        for frame in wire.frames(FrameKind.CONTENTS, records):
            self.link.send(frame)
        self.link.say()

    def _vouch(self, token: str) -> None:
        """Marks the copy's checksums as valid for the state with this token."""
        with checksums.opened(self.volume) as known:
            known.vouch(token)

    def _range(self, asked: Mapping[str, Any]) -> Iterator[Record]:
        """Yields one data record with the requested range of a file, with zeros for unreadable blocks."""
        path = plan.checked(asked["path"].encode("latin-1", errors="replace"))
        with contextlib.closing(Tree(self.top)) as tree, unless_changed(), tree.opened(path[:-1], path[-1]) as file:
            start, length = asked["offset"] % 2**62, min(asked["length"] % 2**62, blocks.GROUP_BYTES)
            with contextlib.closing(Disk(file, direct=False)) as disk:
                found = [bytes(blocks.BLOCK_BYTES) if block is None else block for block in disk.blocks(start, length)]
            yield Record(Kind.DATA, data=b"".join(found))

    def _contents(self, known: Checksums, seed: int) -> Iterator[Record]:
        """Yields all entries of the copy, and then the digests of each by its position among them. Records its
        checksums anew."""
        received.clear(known)
        with contextlib.closing(Tree(self.top)) as tree:
            entries, firsts = list[Entry](), dict[int, int]()
            for parents, name, status in tree.walk(live=False):
                entry = Entry(parents, name, status.st_mode, size=status.st_size if stat.S_ISREG(status.st_mode) else 0)
                if (first := firsts.setdefault(status.st_ino, len(entries))) != len(entries):
                    entry.link = first
                elif stat.S_ISLNK(status.st_mode):
                    entry.target = os.readlink(name, dir_fd=tree.directory(parents))
                entries.append(entry)
            yield from (Record(Kind.ENTRY, data=line) for line in manifest.encode(entries, {}))
            for position, entry in enumerate(entries):
                if stat.S_ISREG(entry.mode) and entry.link is None:
                    with tree.opened(entry.parents, entry.name) as file:
                        recording = Recording(known, os.fstat(file))
                        for offset, data in read_from_disk(file, entry.size):
                            found = blocks.UNKNOWN if data is None else blocks.digests(data, seed)
                            yield Record(Kind.DIGESTS, position, offset, found)
                            if data is not None:
                                recording.add(offset, data)
                        recording.end(keep=True)

    def _fill(self) -> None:
        """Receives a plan and its blocks, and applies them directly to the copy, without a journal."""
        self._next = self.link.receive()
        planned = _checked(self._frames(FrameKind.PLAN))
        self._require_base(planned)
        with checksums.opened(self.volume) as known:
            valid = known.holds_for(state.read(self.volume).token)
            state.write(self.volume, CopyState())
            self.journal.discard()
            apply.remove_spares(self.top)
            records = (record for frame in self._frames(FrameKind.BLOCKS) for record in frame.records())
            apply.apply(self.top, self.volume, planned, records, known, done=lambda: None)
            after = dataclasses.replace(self._state(), whole=False)
            if valid:
                known.vouch(after.token)
                received.mended(known)
        state.write(self.volume, after)
        self.link.say()

    def _require_base(self, planned: plan.Plan) -> None:
        """Raises FailedPrecondition unless the copy has what the plan builds on: a committed round must be able to
        end."""
        if not apply.fits(self.top, planned):
            self._vouch("")
            raise FailedPrecondition(
                "a file is missing from the copy", reason=COPY_DAMAGED, remedy="check the disk of its node"
            )

    def _update(self, held: CopyState, pace: Pace) -> None:
        """Receives a round into the journal, checks the free space, commits the round, and applies it."""
        self._next = self.link.receive()
        for frame in self._frames(FrameKind.BLOCKS):
            self.journal.append(frame)
        planned = list(self._frames(FrameKind.PLAN))
        self._require_base(_checked(iter(planned)))
        after, disk = self._state(), os.fstatvfs(self.top)
        if after.size_bytes - held.size_bytes > disk.f_bavail * disk.f_frsize + self.growth_bytes + _SLACK_BYTES:
            raise FailedPrecondition(
                "the copy has no space for the volume's new data",
                reason="VolumeFull",
                remedy="free disk space on its node, or ask the owner to lend more",
            )
        self.journal.commit(after, planned)
        self._settle(pace)

    def _settle(self, pace: Pace) -> None:
        """Applies the committed round, if there is one, and reports the progress to the source."""

        def applied(size_bytes: int) -> None:
            self._mention(done_bytes=size_bytes)
            pace.give_way()

        self._mention(total_bytes=self.journal.size_bytes)
        self.journal.settle(applied)
        self.link.say(done_bytes=-1)

    def _mention(self, **fields: object) -> None:
        """Sends a message, and ignores a broken link: a committed round is applied also if the source has gone."""
        with contextlib.suppress(Unavailable):
            self.link.say(**fields)

    def _frames(self, kind: FrameKind) -> Iterator[Frame]:
        """Yields the incoming frames for as long as they are of this kind."""
        size_bytes = 0
        while self._next.kind == kind:
            if kind is FrameKind.PLAN and (size_bytes := size_bytes + len(self._next.body)) > manifest.BYTES_MAX:
                raise wire.malformed()
            yield self._next
            self._next = self.link.receive()

    def _state(self) -> CopyState:
        """Decodes and validates the copy's new state from the current frame."""
        fields = self._next.message(**_STATE)
        after = CopyState(**{name: fields[name] for name in _STATE})
        numbers = (after.epoch, after.size_bytes, after.files, after.pause_ms)
        if after.round not in (0, self.round) or len(after.token) > 64 or not all(0 <= n < 2**63 for n in numbers):
            raise wire.malformed()
        return after


def _checked(frames: Iterator[Frame]) -> plan.Plan:
    """Decodes a plan from its frames, and validates its notes."""
    planned = plan.decode(record for frame in frames for record in frame.records())
    notes.check(planned.notes)
    return planned
