"""Manages the results directory of a batch: one directory for each input, which appears whole or not at all.

`.cloudless-map/journal` has a JSON object on each line: the format, the batch, the digests of input files, and for
each result its files and the key of the command and input that made it. A line is written before its result gets its
name.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Literal, NamedTuple
from urllib.parse import quote, unquote_to_bytes

from cloudless.archive import tarstream
from cloudless.batch.core import batches
from cloudless.batch.items.inputs import block_name
from cloudless.batch.outputs.journal import Journal, Line
from cloudless.batch.outputs.received import Received, set_date
from cloudless.batch.state import STATE
from cloudless.host import files as host_files
from cloudless.host.file_errors import writing


class _Line(Line, omit_defaults=True):
    result: str = ""
    key: str = ""
    files: tuple[str, ...] = ()  # of the result, percent-encoded
    source: str = ""  # stands for the records of a block


class Staged(NamedTuple):
    """Describes a result that is unpacked, and has no name yet."""

    directory: Path
    files: tuple[str, ...]  # by their paths in it
    warnings: tuple[str, ...]
    source: str = ""
    saw: str = ""


class Results:
    """Stores the results of items in a directory, with a journal. Raises OSError, and FailedPrecondition. Call `close`
    when done."""

    def __init__(self, root: Path) -> None:
        self.root, self.journal = root, Journal(root / STATE, _Line, about=root)
        self._results = {line.result: line for line in self.journal.lines}

    def close(self) -> None:
        self.journal.close()

    def state(
        self, name: str, key: str, is_visible: Callable[[str], bool] = bool
    ) -> Literal["missing", "done", "incomplete", "outdated", "foreign"]:
        """Returns the state of an item's result. `incomplete`: one of its files is gone. `outdated`: of another command
        or input. `foreign`: no batch has made what is at its path."""
        if not os.path.lexists(path := self.root / name):
            return "missing"
        if (known := self._results.get(name)) is None or not path.is_dir():
            return "foreign"
        if known.key != key:
            return "outdated" if known.key else "missing"  # without a key, its replacement was interrupted
        if not self.journal.is_as_seen(known.saw, is_visible):
            return "outdated"
        return "done" if all(os.path.lexists(path / _decoded(file)) for file in known.files) else "incomplete"

    def source_of(self, name: str) -> str:
        return self._results[name].source if name in self._results else ""

    def stage(self, received: Received) -> Staged:
        with writing(self.root):
            return lay_out(received, self.journal.new_path())

    def blocks_after(self, count: int) -> list[str]:
        """Returns the results of the blocks beyond the first `count`, which an earlier and longer input has left."""
        blocks = (name for name, line in self._results.items() if line.files and name > block_name(count))
        return sorted(name for name in blocks if re.fullmatch(r"block-\d{7}", name) and (self.root / name).is_dir())

    def delete(self, names: Sequence[str]) -> None:
        """Deletes results. A directory in which the user has put other files stays, with those."""
        for name in names:
            for file in self._results[name].files:
                (self.root / name / _decoded(file)).unlink(missing_ok=True)
            for directory, _, _ in os.walk(self.root / name, topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(directory)
        self._record([_Line(result=name) for name in names])

    def commit(self, results: Sequence[tuple[str, str, Staged]]) -> None:
        """Syncs staged results, records them, and moves them to their names. Each tuple has a name, a key and a result.
        It replaces only files that the journal knows, so check `state` first."""
        new = []
        paths = [os.path.join(staged.directory, file) for _, _, staged in results for file in staged.files]
        with writing(self.root):
            host_files.sync_all(filter(os.path.getsize, paths))
        for name, key, staged in results:
            files = tuple(quote(os.fsencode(file)) for file in staged.files)
            line = _Line(result=name, key=key, files=files, source=staged.source, saw=staged.saw)
            if name in self._results and (self.root / name).is_dir():
                self._update(line, staged)
            else:
                new.append((line, staged))
        self._record([line for line, _ in new])
        for line, staged in new:
            (self.root / line.result).parent.mkdir(parents=True, exist_ok=True)
            os.rename(staged.directory, self.root / line.result)

    def _record(self, lines: Sequence[_Line]) -> None:
        """Notes the lines in memory by result, and appends them to the journal."""
        self._results |= {line.result: line for line in lines}
        self.journal.record(lines)

    def _update(self, line: _Line, staged: Staged) -> None:
        """Replaces an existing result file by file, because the user may have put files of their own there. A result
        with the same key is only completed."""
        directory, old = self.root / line.result, self._results[line.result]
        if (old.key, old.saw) != (line.key, line.saw):
            for file in set(line.files).difference(old.files):
                _set_aside(directory / _decoded(file))
            self._record([_Line(result=line.result, files=tuple({*old.files, *line.files}))])
            for file in old.files:
                (directory / _decoded(file)).unlink(missing_ok=True)
        for file in (name for name in staged.files if not os.path.lexists(directory / name)):
            (directory / file).parent.mkdir(parents=True, exist_ok=True)
            os.rename(staged.directory / file, directory / file)
        self._record([line])
        shutil.rmtree(staged.directory, ignore_errors=True)


def _decoded(file: str) -> str:
    """Decodes a percent-encoded file name from the journal into a relative path."""
    return "/".join(tarstream.parts(os.fsdecode(unquote_to_bytes(file))))


def _set_aside(path: Path) -> Path | None:
    """Frees a name by adding ~ to it. Returns the new path, or None if the name was free."""
    target = path
    while os.path.lexists(target):
        target = target.with_name(f"{target.name}~")
    return None if target == path else path.rename(target)


def lay_out(received: Received, directory: Path) -> Staged:
    """Moves a result into a new directory, which always gets `stdout`. A path outside the item's working directory
    loses its leading `..`, and no link is made. Raises FileExistsError and NotADirectoryError if paths collide."""
    directory.mkdir()
    links, files = [], []
    for written in received.written:
        path = directory.joinpath(*(part for part in written.parts if part != ".."))
        if written.entry.kind is tarstream.Kind.DIRECTORY:
            path.mkdir(written.entry.mode & 0o777 | 0o700, parents=True, exist_ok=True)
        elif written.entry.kind is not tarstream.Kind.FILE:
            links.append("/".join(written.parts))
        elif os.path.lexists(path):
            raise FileExistsError(f"two of them would be stored as {path.relative_to(directory)}")
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            set_date(written)
            shutil.move(written.content, path)
            files.append(path.relative_to(directory).as_posix())
    warnings = [f"links are not copied: {', '.join(links[:5])}"] if links else []
    for name in dict.fromkeys((batches.STDOUT, *received.streams)):
        path = directory / name
        if received.written and (own := _set_aside(path)) is not None:
            warnings.append(f"its file {name} is stored as {own.name}")
            files = [own.name + file[len(name) :] if file.partition("/")[0] == name else file for file in files]
        if name in received.streams:
            shutil.move(received.streams[name], path)
        else:
            path.touch()
        files.append(name)
    return Staged(directory, tuple(files), tuple(warnings))
