"""Turns the outcomes of a batch into results on this machine."""

from __future__ import annotations

import contextlib
import functools
import os
import shutil
import socket
import stat
import tempfile
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

from cloudless.archive.tarstream import BadArchive, Kind
from cloudless.batch import state
from cloudless.batch.core import artifacts, batch_files, batches, facts
from cloudless.batch.core.artifacts import Span
from cloudless.batch.files import paths
from cloudless.batch.files.contents import Content, Extent
from cloudless.batch.files.project import Project
from cloudless.batch.model import MapResult, MapSummary, Observer
from cloudless.batch.outputs import merge, trial
from cloudless.batch.outputs.merge import Merger
from cloudless.batch.outputs.printing import Printer
from cloudless.batch.outputs.received import Received, Written, gist_of, parts_of, receive, rewritten_by, unwatched_by
from cloudless.batch.outputs.results import Results, Staged, lay_out
from cloudless.batch.pages import Planned
from cloudless.batch.remote import Remote
from cloudless.batch.runs import Outcome
from cloudless.batch.state import STATE
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.wording import listed

LAST_LINES: Final = 10
HELD_BYTES_MAX: Final = 64 * 2**20  # of an output in memory, for an observer that does not print it
NOT_COLLECTED: Final = "NotCollected"
CHANGED: Final = "FileChanged"
_LINE_CHARS_MAX: Final = 500
_COMMIT_S: Final = 0.25  # results that arrive together share a sync of the journal
_PORTS_MAX: Final = 16
_WARNINGS_MAX: Final = 20
HELD: Final = "Held"  # until another item has shown what the command makes of a listing
LAST: Final = "Last"  # held until all others are merged, because it may go on trial
SECOND_RUN: Final = (merge.SAME, merge.LISTED, CHANGED, trial.DUE)
_COMING_BACK: Final = (*SECOND_RUN, trial.UNCONFIRMED, HELD, LAST)
_NOT_ABOUT_A_NODE: Final = (
    merge.EXISTS,
    merge.UNSEEN,
    merge.CONFLICT,
    merge.ORDER,
    merge.OUTSIDE,
    merge.LINKED,
    merge.SAME,
    merge.LISTED,
    CHANGED,
    batch_files.FILE_NOT_SENT,
    batches.MODULE_MISSING,
    batches.SYSTEM_MISSING,
    NOT_COLLECTED,
)


class Collector:
    """Stores, merges or prints the results of items, and counts them. Without `results`, an item's output goes to the
    observer. Its files go to `merger`, or else to a directory that is named after the batch.
    `own_nodes` are the user's own machines."""

    def __init__(
        self,
        remote: Remote,
        results: Results | None,
        merger: Merger | None,
        summary: MapSummary,
        observer: Observer,
        *,
        project: Project,
        own_nodes: Collection[str],
    ) -> None:
        self._remote, self._results, self._merger = remote, results, merger
        self._summary, self._observer, self._prints = summary, observer, results is None
        self._failed = (results.root / STATE if results else state.directory_of(summary.batch)) / state.FAILED
        self._project, self._own_nodes = project, own_nodes
        self.without_stderr: set[int] = set()  # the numbers of failed items
        self.is_in_order = False  # each item runs alone, on the results of those before it
        self._trial = ""  # the key of the item that runs again for all that have listed a directory
        self._first_gists: dict[str, object] = {}  # of the items that run again
        self._has_server_at = functools.cache(_is_listening)
        self._held: dict[str, Path] = {}  # archives, by their artifacts
        self._may_wait: Collection[str] = ()
        self._last: set[str] = set()  # the keys of the results that are held for a trial
        self._resources = contextlib.ExitStack()
        self._scratch = Path(self._resources.enter_context(tempfile.TemporaryDirectory(prefix="cloudless-map-")))
        self._unpacked = (
            results.journal.new_path() if results else merger.new_path() if merger else self._scratch / "in"
        )
        self._warnings, self._told, self._has_failed_files = 0, set[str](), self._failed.exists()

    def close(self) -> None:
        self._resources.close()

    @property
    def has_journal(self) -> bool:
        """Returns whether a repeated command can know which results were collected."""
        return self._merger is not None or not self._prints

    def begin_turn(self) -> None:
        if self._merger is not None:
            self._merger.forget()

    def succeeded(
        self, found: Sequence[tuple[Planned, Outcome]], *, may_wait: Collection[str] = ()
    ) -> list[tuple[Planned, Outcome]]:
        """Collects the results of successful items, and returns the items that are held or have to run again.
        `may_wait` has the keys of those that may be held for a trial."""
        self._may_wait = may_wait
        lost: list[tuple[Planned, Outcome]] = []
        staged: list[tuple[Planned, Outcome, Staged]] = []
        since_s = time.monotonic()
        for planned, outcome in found:
            try:
                with self._received(outcome) as received:
                    staged += self._take(planned, outcome, received)
            except NotFound:
                lost.append((planned, outcome._replace(code=artifacts.MISSING, message="its result was lost")))
            except FailedPrecondition as error:
                if error.reason not in _COMING_BACK:
                    raise
                lost.append((planned, outcome._replace(code=error.reason, message=error.message)))
            except (BadArchive, FileExistsError, IsADirectoryError, NotADirectoryError) as error:
                self.failed(planned, outcome._replace(code="InvalidFiles", message=f"cannot store its files: {error}"))
            if time.monotonic() - since_s > _COMMIT_S:
                self._commit(staged)
                since_s = time.monotonic()
        self._commit(staged)
        return lost

    @contextlib.contextmanager
    def _received(self, outcome: Outcome) -> Iterator[Received]:
        """Unpacks a result for the duration of the block. All results share one directory, because removing one takes
        longer than all else that a short item needs."""
        try:
            yield receive(self._archive(outcome), self._unpacked)
        finally:
            with contextlib.suppress(FileNotFoundError):
                for name in os.listdir(self._unpacked):
                    os.unlink(self._unpacked / name)

    def _archive(self, outcome: Outcome) -> Iterable[bytes]:
        """Returns the bytes of an outcome's result archive, and reports the download of a large one."""
        if not outcome.output.artifact:
            return ()
        if (held := self._held.get(outcome.output.artifact)) is not None:
            return Content((Extent(str(held), 0, held.stat().st_size),), "").parts()
        if (span := Span.parse(outcome.output.artifact)).size > artifacts.PART_BYTES:
            self._observer.activity(self._summary, f"receiving {span.size / 1e6:.0f} MB")
        return self._remote.read(span)

    def _take(self, planned: Planned, outcome: Outcome, received: Received) -> list[tuple[Planned, Outcome, Staged]]:
        """Checks a result, and merges, prints or stages it. Returns it if it is staged and must still be committed."""
        is_last = self._last == {planned.key}
        if planned.key in self._last:
            self._last.remove(planned.key)
        elif self._merger is not None and planned.key in self._may_wait and unwatched_by(received):
            self._last.add(planned.key)
            self._hold(outcome, self._merger)
            raise FailedPrecondition("it waits for the other items", reason=LAST)
        try:
            self._check_seen(planned, received)
            if self._merger is None and self._results is not None:
                received.written += rewritten_by(received, self._project)
            self._check_notes(planned, received)
            if self._merger is not None:
                differs = planned.key in self._first_gists and self._first_gists[planned.key] != gist_of(received)
                if self._trial == planned.key:
                    self._merger.ignores_listings = not differs
                is_own = outcome.output.node in self._own_nodes
                depends = differs or self.is_in_order
                self._merger.trial.nodes.update(filter(None, (outcome.output.node, *self._own_nodes)))
                warnings = self._merger.merge(
                    planned, received, is_own=is_own, prints=self._prints, depends=depends, is_last=is_last
                )
                self._warn(planned, warnings)
                received.written = []
        except FailedPrecondition as error:
            if error.reason in (merge.SAME, merge.LISTED):
                self._first_gists[planned.key] = gist_of(received)
            if error.reason == merge.LISTED and self._holds(outcome, received):
                raise FailedPrecondition(error.message, reason=HELD) from None
            if error.reason in _COMING_BACK and (error.reason == CHANGED or not received.notes.is_networked):
                raise
            self._fail(planned, outcome._replace(code=error.reason, message=error.message), received)
            return []
        if self._has_failed_files:
            shutil.rmtree(self._failed / planned.item.name, ignore_errors=True)
        if self._results is not None and not self._prints:
            saw = self._results.journal.note_read(received, self._project.is_visible)
            return [(planned, outcome, self._results.stage(received)._replace(source=planned.source, saw=saw))]
        self._print(planned, outcome, received)
        return []

    def _holds(self, outcome: Outcome, received: Received) -> bool:
        """Keeps the result of an item that has listed a directory, unless this is the one to try again."""
        if not (self._trial or received.notes.is_networked):
            self._trial = outcome.key
        if self._merger is None or self._trial in ("", outcome.key) or outcome.output.artifact in self._held:
            return False
        del self._first_gists[outcome.key]
        self._hold(outcome, self._merger)
        return True

    def _hold(self, outcome: Outcome, merger: Merger) -> None:
        with (path := merger.new_path()).open("wb") as file:
            file.writelines(self._archive(outcome))
        self._held[outcome.output.artifact] = path

    def _check_seen(self, planned: Planned, received: Received) -> None:
        """Reduces a result to what the item has changed and read. Raises FailedPrecondition if it has read another
        content than the project has, as before this call."""
        project, replaced = self._project, set(map(parts_of, received.notes.deleted))

        def is_change(written: Written) -> bool:
            if written.entry.kind is not Kind.DIRECTORY or written.parts in replaced:
                return True
            path = paths.in_view(os.path.join(*written.parts))
            before = None if received.notes.seen.get(path) == facts.ABSENT else project.entry(path)
            return not (before and stat.S_ISDIR(before.mode) and not (before.mode ^ written.entry.mode) & 0o77)

        received.written = list(filter(is_change, received.written))
        written = {paths.in_view(os.path.join(*file.parts)) for file in received.written}
        for path, seen in received.notes.seen.items():
            if not project.is_users(path) or facts.is_below(path, facts.ADDED) or path in project.added:
                continue
            if artifacts.DIGEST.fullmatch(seen) and not project.had(path, seen):
                raise FailedPrecondition(
                    f"{paths.shown(paths.local(path))} has changed since it read that", reason=CHANGED
                )
            is_probe = seen == facts.ABSENT and (path in written or not facts.is_below(path, project.layout.directory))
            if not (is_probe or paths.local(path) in planned.given):
                received.read[paths.local(path)] = seen

    def _check_notes(self, planned: Planned, received: Received) -> None:
        """Warns about what the node noted of an item's files. Raises FailedPrecondition if the item has left a
        result on its node, or has missed a server of this machine."""
        notes, text = received.notes, planned.shown
        if port := next(filter(self._has_server_at, notes.closed_ports[:_PORTS_MAX]), ""):
            what = f"it called localhost:{port}, which is its node and not this computer; use this computer's address"
            raise FailedPrecondition(what, reason=NOT_COLLECTED)
        if strays := [path for path in notes.strays if self._project.is_visible(os.path.expanduser(path))]:
            what = f"{listed(strays, 3)} changed on its node, where nothing collects files"
            if self._merger is not None or not (received.written or batches.STDOUT in received.streams):
                remedy = "write results elsewhere, or hide a program's own settings with --exclude"
                raise FailedPrecondition(f"{what}; {remedy}", reason=NOT_COLLECTED)
            self._warn(planned, [what])
        if notes.incomplete:
            name = "/".join(parts_of(notes.incomplete[0]))
            what = f"the extended attributes and hard links of {name} cannot come back"
            if self._merger is not None:
                raise FailedPrecondition(what, reason=NOT_COLLECTED)
            self._warn(planned, [what])
        if self._merger is not None:
            return
        if above := next((file.parts for file in received.written if file.parts[0] == ".."), None):
            what = f"{'/'.join(above)} is among its results, without the leading .."
            self._once("above", f"note: {text}: {what}; --merge puts files where the command wrote them")
        if notes.deleted:
            name = "/".join(parts_of(notes.deleted[0]))
            self._once("deleted", f"note: {text}: it deleted its copy of {name}; only --merge deletes yours")

    def _once(self, kind: str, text: str) -> None:
        """Shows a note, unless one of this kind was already shown."""
        if kind not in self._told:
            self._told.add(kind)
            self._observer.note(text)

    def _warn(self, planned: Planned, warnings: Iterable[str]) -> None:
        """Reports warnings about an item to the observer, up to a limit for the whole batch."""
        for warning in warnings:
            self._warnings += 1
            if self._warnings <= _WARNINGS_MAX:
                self._observer.note(f"warning: {planned.shown}: {warning}")
            else:
                self._once("many", f"warning: there are more than {_WARNINGS_MAX} warnings about results")

    def _commit(self, staged: list[tuple[Planned, Outcome, Staged]]) -> None:
        """Commits the staged results to the results directory, counts them, and empties the list."""
        if staged and self._results is not None:
            self._results.commit([(planned.item.name, outcome.key, result) for planned, outcome, result in staged])
            for planned, outcome, result in staged:
                self._warn(planned, result.warnings)
                self._count(planned, outcome, self._results.root / planned.item.name)
        staged.clear()

    def _print(self, planned: Planned, outcome: Outcome, received: Received) -> None:
        """Passes an item's output to the observer. Files go to a new results directory, and so does an output that is
        neither printed nor small."""
        stdout = received.streams.get(batches.STDOUT)
        if stdout is not None and isinstance(self._observer, Printer):
            self._observer.output(planned.item.number, stdout)
            stdout = None
        is_small = stdout is None or stdout.stat().st_size <= HELD_BYTES_MAX
        output = stdout.read_bytes() if stdout is not None and is_small else b""
        if is_small and not received.written:
            lines = _last_lines(received.streams.get(batches.STDERR), LAST_LINES + 1)
            if len(lines) > LAST_LINES:
                self._once(
                    "cut", f"note: only the last {LAST_LINES} lines of an item's stderr are shown; --results keeps all"
                )
            for line in lines[-LAST_LINES:]:
                self._observer.note(f"{planned.shown}: {line}")
            self._count(planned, outcome, None, output)
            return
        if self._results is None:
            self._results = Results(Path(tempfile.mkdtemp(prefix=f"{self._summary.batch}-", dir=".")))
            self._resources.callback(self._results.close)
            where = f"{self._results.root.name}/; --results chooses the place"
            self._observer.note(f"note: files go to {where}, and --merge puts files in theirs")
        kept = self._results.stage(received)
        self._results.commit([(planned.item.name, outcome.key, kept)])
        self._warn(planned, kept.warnings)
        self._count(planned, outcome, self._results.root / planned.item.name, output)

    def _count(self, planned: Planned, outcome: Outcome, directory: Path | None, stdout: bytes = b"") -> None:
        """Counts a successful item in the summary, and passes its result to the observer."""
        summary, item, node = self._summary, planned.item, outcome.output.node
        summary.succeeded += 1
        summary.by_node[node] = summary.by_node.get(node, 0) + 1
        result = MapResult(planned.shown, node, outcome.output.ms / 1000, directory, stdout, number=item.number)
        self._observer.result(result)

    def failed(self, planned: Planned, outcome: Outcome) -> None:
        """Fetches what a failed item has produced, and reports the failure."""
        with contextlib.ExitStack() as stack:
            received = Received(self._scratch)
            with contextlib.suppress(NotFound, BadArchive, OSError):
                if outcome.code != "InvalidFiles":
                    received = stack.enter_context(self._received(outcome))
            self._fail(planned, outcome, received)

    def _fail(self, planned: Planned, outcome: Outcome, received: Received) -> None:
        """Records a failure with its last output lines, keeps its files, and tells the observer."""
        item, streams, directory = planned.item, received.streams, None
        lines = _last_lines(streams.get(batches.STDERR)) or _last_lines(streams.get(batches.STDOUT))
        if self._merger is not None and outcome.code in merge.BETWEEN_ITEMS:
            self._merger.note_conflict(planned)
        if batches.STDERR not in streams:
            self.without_stderr.add(item.number)
        output = b""
        # GNU parallel prints it, as `diff` needs. A node sends only the end of a long one.
        if self._prints and (item.rows or item.block) and outcome.code == "ExitStatus" and batches.STDOUT in streams:
            output = streams[batches.STDOUT].read_bytes()
            if len(output) >= batch_files.FAILURE_TAIL_BYTES:
                self._warn(planned, ["only the end of a failed item's output is printed"])
        if received.written:
            with contextlib.suppress(OSError):
                shutil.rmtree(kept := self._failed / item.name, ignore_errors=True)
                kept.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                lay_out(received, kept)
                directory = kept
        result = MapResult(
            planned.shown,
            outcome.output.node if outcome.code not in _NOT_ABOUT_A_NODE else "",
            outcome.output.ms / 1000,
            directory,
            output,
            error=outcome.message or outcome.code,
            code=outcome.code,
            last_lines=lines,
            number=item.number,
        )
        self._summary.failed.append(result)
        self._observer.result(result)


def _is_listening(port: str) -> bool:
    with contextlib.suppress(OSError, ValueError, OverflowError), socket.create_connection(("localhost", int(port)), 1):
        return True
    return False


def _last_lines(path: Path | None, count: int = LAST_LINES) -> tuple[str, ...]:
    """Returns the last non-blank lines of the file's final 64 KiB, each truncated; none for None."""
    if path is None:
        return ()
    with path.open("rb") as file:
        file.seek(max(0, path.stat().st_size - 64 * 2**10))
        lines = (line[:_LINE_CHARS_MAX] for line in file.read().decode(errors="replace").splitlines() if line.strip())
        return tuple(lines)[-count:]
