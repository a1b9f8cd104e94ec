"""Records what one command has merged into one directory, so that a repeat does only what is missing.

The journal lies in the user's state directory, because the directory itself must end as a local loop would leave it.
Its paths are absolute and percent-encoded.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec

from cloudless.batch.core import batches
from cloudless.batch.files.paths import resolved
from cloudless.batch.outputs import merge_log, path_states
from cloudless.batch.outputs.journal import Journal, Line
from cloudless.batch.outputs.path_states import ABSENT as ABSENT
from cloudless.batch.outputs.path_states import DIRECTORY, LINK, decoded, encoded
from cloudless.batch.outputs.transaction import Changes, link_or_copy
from cloudless.batch.pages import Planned
from cloudless.batch.state import OUTPUTS
from cloudless.host import files
from cloudless.host.file_errors import writing


class _Line(Line, omit_defaults=True):
    """Records one item's merge, or without `item`, the files that all items of `work` were given."""

    item: str = ""
    key: str = ""
    work: str = ""
    source: str = ""
    world: str = ""  # stands for the secrets, the image, the time zone and the variables; release 0.4 has none
    printed: bool = False  # it had output, which no directory of results has kept
    given: dict[str, str] = {}
    wrote: dict[str, tuple[str, str]] = {}
    conflicted: str = ""  # an item that depends on another, or the other on it; the line has nothing else
    on_trial: str = ""  # an item's key; `given` has its first gist, which is to clear the merges since `time_ns`
    time_ns: int = 0  # tells equal merges apart


class Write(NamedTuple):
    """Holds the item that last changed a path, the state that it left, and the state before the first run."""

    item: str
    state: str
    original: str


class MergeJournal:
    """Records the merges of one command. Raises OSError, and FailedPrecondition. Call `close` when done."""

    def __init__(self, directory: Path) -> None:
        """Finishes an interrupted merge, opens and locks the journal in the directory, and replays its lines."""
        merge_log.recover()
        self._log = merge_log.MergeLog(directory)
        self.journal = Journal(directory, _Line, about=Path.cwd())
        self.outputs = directory / OUTPUTS
        self.writes: dict[str, Write] = {}
        self.shared: Mapping[str, str] = {}
        self.conflicted: set[str] = set()
        self.unverified: set[str] = set()  # the merged items that a trial has yet to clear
        self.first_gist: Mapping[str, str] = {}  # of the item on trial
        self._on_trial, self._opened_ns = "", time.time_ns()
        self._items: dict[str, _Line] = {}
        self._works: dict[str, _Line] = {}
        self._work = ""
        self._is_current: dict[str, bool] = {}
        for line in self.journal.lines:
            self._learn(line)

    def close(self) -> None:
        try:
            self.journal.close()
        finally:
            self._log.close(is_interrupted=sys.exception() is not None)

    @property
    def keys(self) -> set[str]:
        return {line.key for line in self._items.values()}

    def has(self, item: str) -> bool:
        return item in self._items

    def has_lost_output(self, item: str) -> bool:
        is_printed = item in self._items and self._items[item].printed
        return is_printed and not (self.outputs / item / batches.STDOUT).exists()

    def keep_output(self, item: str, stdout: Path | None) -> None:
        """Keeps what an item prints, so that a repeat gives the whole output."""
        (kept := self.outputs / item / batches.STDOUT).unlink(missing_ok=True)
        if stdout is not None:
            with writing(self.outputs):
                kept.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                link_or_copy(str(stdout), str(kept))
                files.sync_all([kept])

    def _learn(self, line: _Line) -> None:
        """Updates the in-memory view of items and written paths from a journal line."""
        if line.conflicted:
            self.conflicted.add(line.conflicted)
            return
        if line.on_trial:  # an undo removes the lines of items, and so ends the trial
            self._on_trial, self.first_gist = line.on_trial, line.given
            self.unverified = {name for name, merged in self._items.items() if merged.time_ns >= line.time_ns}
            return
        self.unverified.discard(line.item)
        if line.key == self._on_trial and line.item:
            self.unverified.clear()
        (self._items if line.item else self._works)[line.item or line.work] = line
        for text, (before, after) in line.wrote.items():
            earlier = self.writes.get(path := decoded(text))
            self.writes[path] = Write(
                line.item, after, earlier.original if earlier and earlier.state == before else before
            )
            self.journal.existed[path] = self.writes[path].original != ABSENT

    def begin(self, work: str, shared: Mapping[str, str], packages: str, world: str = "") -> str:
        """Records the current work, and finds which earlier works still match it. `shared` has the digests of the files
        that all items get, and `packages` stands for their environment. Returns the work for the keys of items: a
        matching one of release 0.4, whose results may still be in the fabric."""
        self.shared = shared
        if work not in self._works:
            given = {encoded(path): digest for path, digest in shared.items()}
            self.journal.record([line := _Line(work=work, source=packages, world=world, given=given)])
            self._learn(line)
        self._is_current = {
            name: line.source == packages and line.world in ("", world) and self._has_same_files(line, shared)
            for name, line in self._works.items()
        }
        of_0_4 = (name for name, line in reversed(self._works.items()) if self._is_current[name] and not line.world)
        self._work = next(of_0_4, work)
        return self._work

    def apply(
        self,
        planned: Planned,
        changes: Changes,
        *,
        printed: bool,
        saw: str = "",
        preserving: merge_log.Preserving | None,
    ) -> list[str]:
        """Applies an item's changes as a transaction, records the item, and returns warnings."""
        line = _Line(
            item=planned.item.name,
            key=planned.key,
            work=self._work,
            source=planned.source,
            printed=printed,
            saw=saw,
            given={encoded(path): digest for path, digest in planned.given.items()},
            wrote={encoded(path): states for path, states in changes.states.items()},
            time_ns=time.time_ns(),
        )
        warnings = self._log.apply(changes, msgspec.json.encode(line), preserving)
        self.journal.record([line], syncs=False)  # the log has it
        self._learn(line)
        return warnings

    def note_conflict(self, item: str) -> None:
        self.journal.record([_Line(conflicted=item)], syncs=False)

    def note_trial(self, key: str, gist: dict[str, str]) -> None:
        """Begins a trial for this call's merges, or without any, for the last one of an interrupted call."""
        since_ns = min(self._opened_ns, max((line.time_ns for line in self._items.values()), default=0))
        self.journal.record([line := _Line(on_trial=key, given=gist, time_ns=since_ns)])
        self._learn(line)

    def is_on_trial(self, key: str) -> bool:
        return key == self._on_trial and bool(self.unverified)

    def lookers(self, path: str) -> list[str]:
        """Returns the merged items that have read the path, or tested for it."""
        return [name for name, line in self._items.items() if self.journal.has_seen(line.saw, path)]

    def state_of(self, path: str) -> str:
        return path_states.state_of(path, self.journal.digest)

    @staticmethod
    def link_state(target: str) -> str:
        return LINK + encoded(target)

    def is_as_written(self, path: str) -> bool:
        """Returns whether the command has changed the path, and nobody has since."""
        return path in self.writes and self.writes[path].state == self.state_of(path)

    def is_made(self, path: str) -> bool:
        """Returns whether the command has created what is at the path."""
        path = resolved(path) if self.writes else path
        return path in self.writes and self.writes[path].original == ABSENT and self.is_as_written(path)

    def made_by(self, items: Collection[str]) -> set[str]:
        """Returns the files that these items have created, which they must not find when they run again."""
        made = (path for path, write in self.writes.items() if write.item in items and write.state != DIRECTORY)
        return set(filter(self.is_made, made))

    def _has_same_files(self, line: _Line, now: Mapping[str, str]) -> bool:
        """Returns whether the files given then have the digests in `now`. The command's own changes do not count, and
        neither does what the user has since done to its outputs."""
        before = {decoded(path): digest for path, digest in line.given.items()}
        differing = (path for path in {*before, *now} if before.get(path) != (now.get(path) or self.state_of(path)))
        return all(self.is_as_written(path) or (path not in before and path in self.writes) for path in differing)

    def source_of(self, name: str) -> str:
        return self._items[name].source if name in self._items else ""

    def state(
        self, planned: Planned, is_visible: Callable[[str], bool] = bool
    ) -> Literal["missing", "done", "incomplete", "outdated"]:
        """Returns the state of an item's merged result. `incomplete`: a part of its result was undone. `outdated`: its
        result is of another script or input, or a second run would not start from the same input."""
        if (line := self._items.get(planned.item.name)) is None:
            return "missing"
        changed = {decoded(path): old for path, (old, new) in line.wrote.items() if new not in (old, DIRECTORY)}
        if not changed:
            changed = {decoded(path): old for path, (old, new) in line.wrote.items() if new != old}
        if not changed and line.printed:
            return "missing"
        # A result that has replaced an earlier one is also undone by its deletion.
        undone = {
            path
            for path, old in changed.items()
            if self.state_of(path) in (old, self.writes[path].original) and not self.is_as_written(path)
        }
        is_current = self._is_current.get(line.work) and line.source == planned.source
        is_current = is_current and self._has_same_files(line, planned.given)
        is_current = is_current and self.journal.is_as_seen(
            line.saw, lambda path: path not in self.writes and is_visible(path)
        )
        if undone == changed.keys() and (undone or not is_current):
            return "missing"
        has_lost_input = any(decoded(path) in changed.keys() - undone for path in line.given)
        if not is_current or (undone and has_lost_input):
            return "outdated"
        return "incomplete" if undone else "done"
