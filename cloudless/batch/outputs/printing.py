"""Prints the outputs of a batch in chunks, optionally in the order of its inputs or with a tag before each line."""

from __future__ import annotations

import contextlib
import dataclasses
import io
import tempfile
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, Final

from cloudless.batch.core import batches
from cloudless.batch.core.batch_files import VIEW_ROOT
from cloudless.batch.items.inputs import Input
from cloudless.batch.model import MapResult, MapSummary, Observer
from cloudless.host.file_errors import writing

_CHUNK_BYTES: Final = 2**20


class Printer(Observer):
    """Passes everything on to `inner`, but gives outputs to `show`, also those in a directory of results. Outputs that
    wait for an earlier one are kept in a temporary file, so call `close` however the batch ends."""

    def __init__(
        self,
        inner: Observer,
        show: Callable[[bytes], None],
        results: Path | None,
        *,
        keeps_order: bool,
        tags: bool,
    ) -> None:
        self._inner, self._show = inner, show
        self.results = results  # where the outputs of earlier calls are
        self._items: dict[int, Input] = {}
        self._keeps_order, self._tags = keeps_order, tags
        self._due: deque[int] = deque()
        self._ended: dict[int, Path | tuple[int, int]] = {}  # a file, or an offset and a size in the spill
        self._given = 0  # the item whose output was given before its result
        self._spill = tempfile.TemporaryFile()  # noqa: SIM115

    def note(self, text: str) -> None:
        self._inner.note(text)

    def activity(self, summary: MapSummary | None, text: str) -> None:
        self._inner.activity(summary, text)

    def planned(self, items: Sequence[Input], numbers: Sequence[int]) -> None:
        """Records the items to print, including those with earlier results, so that a repeat gives the whole output."""
        self._inner.planned(items, numbers)
        self._items = {item.number: item for item in items}
        if self.results is not None:
            missing = set(numbers)
            earlier = (item for item in items if item.number not in missing)
            self._ended = {item.number: self.results / item.name / batches.STDOUT for item in earlier}
        self._due = deque(sorted({*numbers, *self._ended}) if self._keeps_order else self._ended)
        self._print_due()

    def output(self, number: int, path: Path) -> None:
        """Prints or queues an item's output of any size. The file need not outlast the call."""
        self._given = number
        if not self._keeps_order or self._due[0] == number:
            self._end(number, path)
        else:
            self._end(number, self._spilled(self._chunks(path)))

    def result(self, result: MapResult) -> None:
        """Queues a result's output, prints all that is due, and passes the result on without its output."""
        if result.number == self._given:
            pass
        elif result.directory is not None and not result.stdout and not result.error:
            self._end(result.number, result.directory / batches.STDOUT)
        else:
            self._end(result.number, self._spilled([result.stdout]))
        self._inner.result(dataclasses.replace(result, stdout=b""))

    def confirm(self, question: str) -> bool | None:
        return self._inner.confirm(question)

    def _spilled(self, chunks: Iterable[bytes]) -> tuple[int, int]:
        with writing(tempfile.gettempdir()):
            return self._spill.seek(0, io.SEEK_END), sum(map(self._spill.write, chunks))

    def _end(self, number: int, place: Path | tuple[int, int]) -> None:
        self._ended[number] = place
        if not self._keeps_order:
            self._due.append(number)
        self._print_due()

    def close(self) -> None:
        """Prints the outputs that still wait for an item which has not ended."""
        with self._spill:
            self._due = deque(sorted(self._ended))
            self._print_due()

    def _print_due(self) -> None:
        """Prints the outputs of ended items in input order, up to the first item that has not ended."""
        while self._due and self._due[0] in self._ended:
            item = self._items[number := self._due.popleft()]
            values = " ".join(value for row in item.rows for value in row) if item.rows or item.block else item.text
            tag, starts_line = f"{values}\t".replace(VIEW_ROOT, "/").encode(), True
            for data in self._chunks(self._ended.pop(number)):
                if self._tags:
                    self._show((tag if starts_line else b"") + data[:-1].replace(b"\n", b"\n" + tag) + data[-1:])
                else:
                    self._show(data)
                starts_line = data.endswith(b"\n")
        if not self._ended:
            self._spill.truncate(0)

    def _chunks(self, place: Path | tuple[int, int]) -> Iterator[bytes]:
        """Yields an item's output in chunks, from its file or from a range of the spill file."""
        if isinstance(place, Path):
            with contextlib.suppress(FileNotFoundError), place.open("rb") as file:  # --keep allows a deleted output
                yield from _read(file, place.stat().st_size)
        else:
            self._spill.seek(place[0])
            yield from _read(self._spill, place[1])


def _read(file: BinaryIO, size: int) -> Iterator[bytes]:
    """Yields up to `size` bytes in chunks, from the file's current position."""
    while data := file.read(min(size, _CHUNK_BYTES)):
        size -= len(data)
        yield data
