"""Sends a source to a volume's node in segments. The node keeps them apart from the volume's files until all are there.

To resume, the source is read again from its start, and what the node has is only compared.
"""

import contextlib
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, replace
from typing import Any

from cloudless.api.v1 import session_pb2 as pb
from cloudless.archive import segments
from cloudless.archive.report import Report
from cloudless.archive.segments import Segment
from cloudless.archive.tarstream import BadArchive
from cloudless.ctl.commands.cp import transfer
from cloudless.ctl.commands.volume.sources import Source
from cloudless.ctl.commands.volume.target import Target
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument
from cloudless.wording import counted

_NOTE_EVERY_MS = 10_000


def step(target: Target, action: pb.ImportAction, **fields: Any) -> None:
    """Sends any import step but ADD to the volume's node. Call `state_of` first. Raises CloudlessError."""
    start = target.start(upload=True, import_step=pb.ImportStep(action=action, **fields))
    target.repeated(lambda: transfer.query(target.app, start))


def state_of(target: Target) -> Any:
    """Returns the volume's import state. Raises FailedPrecondition if its node cannot import."""
    if (state := target.repeated(target.state)) is None:
        raise outdated(target)
    return state


def outdated(target: Target) -> FailedPrecondition:
    what = f"the agent on the node of volume/{target.name} is outdated, and cannot import"
    return FailedPrecondition(what, reason="FeatureMissing", remedy="run `cloudlessctl upgrade`")


@dataclass(eq=False)
class Import:
    """Imports one source into a volume.

    `prepare` makes the volume ready. It is called once the source has proved readable, so that a mistyped command
    leaves nothing behind.
    """

    target: Target
    source: Source
    may_replace: bool = False
    prepare: Callable[[], None] = lambda: None

    def __post_init__(self) -> None:
        self.resumed_bytes = 0  # of content, which an earlier command had sent
        self._has_begun = self._has_sent = False
        self._noted_ms = self.target.app.clock.monotonic_ms()

    def run(self) -> Segment:
        """Runs the import, and returns the last segment, which has the totals. Raises CloudlessError."""
        app, name = self.target.app, self.target.name
        try:
            with Progress(app) as self._line:
                while (last := self._repeated()) is None:
                    self._line.clear()
                    app.note(f"note: {self.source.name} differs from the interrupted import, so that starts over")
                    step(self.target, pb.IMPORT_ACTION_BEGIN, replace=self.may_replace)
                    if not self.source.is_repeatable:
                        raise FailedPrecondition(f"cannot read {self.source.name} twice", reason="ImportChanged")
                step(self.target, pb.IMPORT_ACTION_FINISH, position=last.position, replace=self.may_replace)
                return last
        except CloudlessError, KeyboardInterrupt:
            if self._has_begun:
                cancel = f"cloudlessctl -n {self.target.namespace} volume import {name} --cancel"
                app.note(f"note: no replica starts on volume/{name} until you repeat the command, or run: {cancel}")
            raise

    def _repeated(self) -> Segment | None:
        """Makes an attempt, and retries it after a transient failure if the source is on a node."""
        return self.target.repeated(self._attempt) if self.source.node else self._attempt()

    def _attempt(self) -> Segment | None:
        """Sends the segments that the node lacks and returns the last, or None if the node has part of another
        source."""
        previous, reached, last = "", None, None
        self.resumed_bytes = 0
        with contextlib.closing(self._segments()) as cut:
            for segment in cut:
                reached = self._begin() if reached is None else reached
                if segment.number > segments.number_of(reached):
                    if not self._add(segment, previous, last.size_bytes if last else 0):
                        return None
                elif segment.number == segments.number_of(reached) and segment.position != reached:
                    return None
                else:
                    self.resumed_bytes = segment.size_bytes
                    self._show("compared with the interrupted import", segment.size_bytes)
                previous, last = segment.position, replace(segment, data=bytearray())
        return last if last is not None and last.number >= segments.number_of(reached or "") else None

    def _segments(self) -> Generator[Segment]:
        """Yields the source's archive cut into segments, and then warns about the entries left out."""
        report = Report()
        try:
            with contextlib.closing(self.source.pieces()) as pieces:
                why = "a device, or outside the directories that are kept"
                yield from segments.cut(pieces, strip=self.source.strip, left_out=lambda at: report.leave_out(at, why))
        except BadArchive as error:
            remedy = "give a directory, or a whole tar archive: plain, or compressed with gzip, bzip2, xz or zstd"
            raise InvalidArgument(f"{self.source.name}: {error}", reason="BadArchive", remedy=remedy) from None
        transfer.note_left_out(self.target.app, report)

    def _begin(self) -> str:
        """Prepares the volume, begins or resumes the import, and returns the position that the node has reached."""
        self.prepare()
        state = state_of(self.target)
        resumes = state.importing and state.position and (self.may_replace or not state.has_files)
        if not resumes:
            try:
                step(self.target, pb.IMPORT_ACTION_BEGIN, replace=self.may_replace)
            except FailedPrecondition as error:
                what = f"cannot import into volume/{self.target.name}: {error.message}"
                raise FailedPrecondition(what, reason=error.reason, remedy=error.remedy) from None
        self._has_begun = True
        return str(state.position) if resumes else ""

    def _add(self, segment: Segment, previous: str, done_bytes: int) -> bool:
        """Sends one segment. Returns False if the node's earlier data turns out not to match the source."""
        sent = [done_bytes]

        def pieces() -> Iterator[bytes]:
            """Resets the count of bytes sent, and returns the segment's data in frame-sized chunks."""
            sent[0], view = done_bytes, memoryview(segment.data)
            return (bytes(view[at : at + transfer.FRAME_BYTES]) for at in range(0, len(view), transfer.FRAME_BYTES))

        def count(more: int) -> None:
            """Adds the bytes to the count sent and updates the progress line."""
            sent[0] += more
            self._show("sent", min(sent[0], segment.size_bytes))

        add = pb.ImportStep(action=pb.IMPORT_ACTION_ADD, previous=previous, position=segment.position)
        add.continues = segment.continues
        try:
            self.target.send(pieces, count, import_step=add)
        except FailedPrecondition as error:
            if error.reason == "ImportChanged" and previous and not self._has_sent:
                return False
            raise
        self._has_sent = True
        return True

    def _show(self, verb: str, done_bytes: int) -> None:
        """Updates the progress line, and prints it as an occasional note if there is no terminal."""
        app, total = self.target.app, self.source.size_bytes
        share = f" of {rough_bytes(total)} ({min(100, 100 * done_bytes // total)} %)" if total else ""
        text = f"volume/{self.target.name}: {rough_bytes(done_bytes)}{share} {verb}"
        self._line.show(text)
        if not self._line.is_live and app.clock.monotonic_ms() >= self._noted_ms + _NOTE_EVERY_MS:
            self._noted_ms = app.clock.monotonic_ms()
            app.note(text)

    def summary(self, last: Segment) -> str:
        """Returns the final message of the import, with its file count, size and resumed bytes."""
        resumed = f"; {rough_bytes(self.resumed_bytes)} had arrived before" if self.resumed_bytes else ""
        size = rough_bytes(last.size_bytes) if last.size_bytes >= 1024 else counted(last.size_bytes, "byte")
        totals = f"{last.files:,} file{'' if last.files == 1 else 's'}, {size}"
        return f"volume/{self.target.name} imported from {self.source.name} ({totals}{resumed})"
