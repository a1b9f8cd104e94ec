"""Keeps a round on the node's own disk until it is complete, so that a copy always has the files of one moment.

    UID/received/blocks   BLOCKS frames; they outlast an interrupted round, and the next one continues them
    UID/received/plan     the copy's next state, and PLAN frames; writing this file commits the round

Every method blocks and raises OSError.
"""

import contextlib
import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict
from pathlib import Path

from cloudless.agent.snapshots.integrity import checksums
from cloudless.agent.snapshots.sync import apply, plan, received, state, wire
from cloudless.agent.snapshots.sync.state import CopyState
from cloudless.agent.snapshots.sync.wire import Frame, Record
from cloudless.agent.volumes.disk.images import RECEIVED
from cloudless.errors import Corrupt, FailedPrecondition
from cloudless.host.files import make_private_directory, sync_directory, write_private


class Journal:
    """Stores the blocks and the plan of a round until it is applied. `top`: a descriptor of the copy's file system.
    `volume`: its directory. `spare_bytes`: what the node's disk can spare for the journal."""

    def __init__(self, top: int, volume: Path, *, spare_bytes: int) -> None:
        self._top, self._volume, self._spare_bytes = top, volume, spare_bytes
        self._directory = volume / RECEIVED
        self._blocks, self._plan = self._directory / state.BLOCKS, self._directory / state.PLAN
        make_private_directory(self._directory)

    @property
    def size_bytes(self) -> int:
        return self._blocks.stat().st_size if self._blocks.exists() else 0

    def discard(self) -> None:
        """Durably deletes the file of received blocks, if any, and counts its space as spare again."""
        if self._blocks.exists():
            self._spare_bytes += self.size_bytes
            self._blocks.unlink()
            sync_directory(self._directory)

    def resume(self) -> Iterator[Record]:
        """Yields the block records of interrupted rounds, and drops what a power cut has damaged."""
        if not self._blocks.exists():
            return
        good_bytes = 0
        with contextlib.suppress(Corrupt):
            for frame in _frames(self._blocks):
                yield from list(frame.records())
                good_bytes += wire.FRAME.size + len(frame.body)
        os.truncate(self._blocks, good_bytes)

    def append(self, frame: Frame) -> None:
        """Appends a frame of blocks. Raises FailedPrecondition (NodeDiskFull), and discards the blocks, if it has no
        space."""
        self._spare_bytes -= len(frame.body)
        if self._spare_bytes < 0:
            self.discard()
            raise FailedPrecondition(
                "the node's disk has no space for the changes of one round",
                reason="NodeDiskFull",
                remedy="free space in the agent's data directory",
            )
        with self._blocks.open("ab") as file:
            file.write(frame.encoded())

    def commit(self, after: CopyState, planned: Sequence[Frame]) -> None:
        """Syncs the journal's blocks, and writes the plan file that makes the round complete."""
        with self._blocks.open("ab") as file:
            os.fsync(file.fileno())
        sync_directory(self._directory)
        write_private(self._plan, b"".join(frame.encoded() for frame in (wire.message(**asdict(after)), *planned)))

    def settle(self, applied: Callable[[int], None] = lambda _: None) -> None:
        """Applies the committed round, if there is one. `applied` gets the size of each frame. Also raises Corrupt."""

        def records() -> Iterator[Record]:
            """Yields the journal's block records, and reports each frame's size as applied."""
            for frame in _frames(self._blocks):
                yield from frame.records()
                applied(len(frame.body))

        if self._plan.exists():
            first, *planned = _frames(self._plan)
            if (after := CopyState(**first.message())) != state.read(self._volume):
                self._apply(plan.decode(record for frame in planned for record in frame.records()), records(), after)
            apply.remove_spares(self._top)
            self.discard()
            self._plan.unlink()
            sync_directory(self._directory)

    def _apply(self, planned: plan.Plan, records: Iterator[Record], after: CopyState) -> None:
        """Applies the plan and blocks to the copy, updates its checksums, and writes its new state."""
        with checksums.opened(self._volume) as known:
            valid = any(known.holds_for(held.token) for held in (state.read(self._volume), after))

            def done() -> None:
                """Marks the checksums as valid for the new state if they were before, and writes that state."""
                if valid:
                    known.vouch(after.token)
                    received.mended(known)
                state.write(self._volume, after)

            apply.apply(self._top, self._volume, planned, records, known, done=done)


def _frames(path: Path) -> Iterator[Frame]:
    """Yields the frames stored in the file. Raises Corrupt."""
    with path.open("rb") as file:
        while header := file.read(wire.FRAME.size):
            kind, length = wire.FRAME.unpack(header.ljust(wire.FRAME.size, b"\xff"))
            if length > wire.FRAME_BYTES_MAX:
                raise wire.malformed()
            yield Frame(kind, file.read(length))
