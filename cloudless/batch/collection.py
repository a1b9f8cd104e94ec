"""Turns the outcomes of a batch into results on this machine."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

from cloudless.archive.tarstream import BadArchive
from cloudless.batch.model import MapResult, MapSummary, Observer
from cloudless.batch.pages import Planned
from cloudless.batch.remote import Remote
from cloudless.batch.results import Results, Staged, unpack
from cloudless.batch.runs import Outcome
from cloudless.errors import NotFound
from cloudless.workflow import artifacts, batches
from cloudless.workflow.artifacts import Span

LAST_LINES: Final = 10
PRINTED_BYTES_MAX: Final = 64 * 2**20
_LINE_CHARS_MAX: Final = 500
_COMMIT_S: Final = 0.25  # results that arrive together share a sync of the journal


class Collector:
    """Without `results`, an item's output goes to the observer, and its files to a directory named after the batch."""

    def __init__(self, remote: Remote, results: Results | None, summary: MapSummary, observer: Observer) -> None:
        self._remote, self._results, self._summary, self._observer = remote, results, summary, observer
        self._prints = results is None
        self._resources = contextlib.ExitStack()
        self._scratch = Path(self._resources.enter_context(tempfile.TemporaryDirectory(prefix="cloudless-map-")))

    def close(self) -> None:
        self._resources.close()

    def succeeded(self, found: Sequence[tuple[Planned, Outcome]]) -> list[tuple[Planned, Outcome]]:
        """Returns those whose result the coordinators no longer have."""
        lost: list[tuple[Planned, Outcome]] = []
        staged: list[tuple[Planned, Outcome, Staged]] = []
        since_s = time.monotonic()
        for item, outcome in found:
            try:
                if not self._prints and self._results is not None:
                    staged.append((item, outcome, self._results.stage(self._archive(outcome))))
                else:
                    self._print(item, outcome)
            except NotFound:
                lost.append((item, outcome._replace(code=artifacts.MISSING, message="its result was lost")))
            except (BadArchive, FileExistsError, NotADirectoryError) as error:
                self.failed(item, outcome._replace(code="InvalidFiles", message=f"cannot store its files: {error}"))
            if time.monotonic() - since_s > _COMMIT_S:
                self._commit(staged)
                since_s = time.monotonic()
        self._commit(staged)
        return lost

    def _archive(self, outcome: Outcome) -> Iterable[bytes]:
        if not outcome.output.artifact:
            return ()
        if (span := Span.parse(outcome.output.artifact)).size > artifacts.PART_BYTES:
            self._observer.activity(self._summary, f"receiving {span.size / 1e6:.0f} MB")
        return self._remote.read(span)

    def _commit(self, staged: list[tuple[Planned, Outcome, Staged]]) -> None:
        if staged and self._results is not None:
            self._results.commit([(item.item.name, outcome.key, each) for item, outcome, each in staged])
            for item, outcome, each in staged:
                self._count(item, outcome, each, self._results.root / item.item.name)
        staged.clear()

    def _print(self, item: Planned, outcome: Outcome) -> None:
        if not outcome.output.artifact:
            self._count(item, outcome, None, None)
            return
        with self._unpacked(outcome) as staged:
            stdout, stderr = (staged.directory / name for name in (batches.STDOUT, batches.STDERR))
            if not staged.has_files and stdout.stat().st_size <= PRINTED_BYTES_MAX:
                for line in _last_lines(stderr):
                    self._observer.note(f"{item.item.text}: {line}")
                self._count(item, outcome, None, None, stdout.read_bytes())
                return
            output = stdout.read_bytes() if stdout.is_file() and stdout.stat().st_size <= PRINTED_BYTES_MAX else b""
        if self._results is None:
            self._results = Results(Path(tempfile.mkdtemp(prefix=f"{self._summary.batch}-", dir=".")))
            self._resources.callback(self._results.close)
            self._observer.note(
                f"note: files and large outputs go to {self._results.root.name}/; --results chooses the place"
            )
        kept = self._results.stage(self._archive(outcome))
        self._results.commit([(item.item.name, outcome.key, kept)])
        self._count(item, outcome, kept, self._results.root / item.item.name, output)

    @contextlib.contextmanager
    def _unpacked(self, outcome: Outcome) -> Iterator[Staged]:
        directory = Path(tempfile.mkdtemp(dir=self._scratch))
        try:
            yield unpack(self._archive(outcome), directory / "item")
        finally:
            shutil.rmtree(directory, ignore_errors=True)

    def _count(
        self, item: Planned, outcome: Outcome, staged: Staged | None, directory: Path | None, stdout: bytes = b""
    ) -> None:
        summary, node = self._summary, outcome.output.node
        summary.succeeded += 1
        summary.by_node[node] = summary.by_node.get(node, 0) + 1
        for warning in staged.warnings if staged is not None else ():
            self._observer.note(f"warning: {item.item.text}: {warning}")
        self._observer.result(
            MapResult(item.item.text, node, outcome.output.ms / 1000, directory, stdout, number=item.item.number)
        )

    def failed(self, item: Planned, outcome: Outcome) -> None:
        lines: tuple[str, ...] = ()
        with contextlib.suppress(NotFound, BadArchive, OSError):
            if outcome.output.artifact and outcome.code != "InvalidFiles":
                with self._unpacked(outcome) as staged:
                    lines = _last_lines(staged.directory / batches.STDERR) or _last_lines(
                        staged.directory / batches.STDOUT
                    )
        node, seconds = outcome.output.node, outcome.output.ms / 1000
        result = MapResult(
            item.item.text,
            node,
            seconds,
            error=outcome.message or outcome.code,
            code=outcome.code,
            last_lines=lines,
            number=item.item.number,
        )
        self._summary.failed.append(result)
        self._observer.result(result)


def _last_lines(path: Path) -> tuple[str, ...]:
    with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
        file.seek(max(0, path.stat().st_size - 64 * 2**10))
        lines = (each[:_LINE_CHARS_MAX] for each in file.read().decode(errors="replace").splitlines() if each.strip())
        return tuple(lines)[-LAST_LINES:]
    return ()
