"""Finds the items of a batch that have no result yet."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import msgspec

from cloudless.batch import pages
from cloudless.batch.files import paths
from cloudless.batch.files.contents import Content
from cloudless.batch.files.named import Named
from cloudless.batch.files.project import Project
from cloudless.batch.items.inputs import Input
from cloudless.batch.model import MapOptions, Observer
from cloudless.batch.outputs.merge_journal import MergeJournal
from cloudless.batch.outputs.results import Results
from cloudless.errors import FailedPrecondition
from cloudless.wording import counted

_PROGRESS_S: Final = 0.1


def digest(*parts: object) -> str:
    """Returns the hex SHA-256 of the parts' deterministic JSON encoding."""
    return hashlib.sha256(msgspec.json.encode(parts, order="deterministic")).hexdigest()


@dataclass(frozen=True, kw_only=True)
class Planner:
    """Decides which items have to run. `work` stands for all that decides the results and that all items share."""

    work: str
    project: Project
    is_numbered: bool
    results: Results | None
    merged: MergeJournal | None
    options: MapOptions
    observer: Observer

    def plan(self, items: Sequence[Input], owns: Sequence[Named]) -> tuple[list[pages.Planned], set[str]]:
        """Returns the items to run, and the keys of all. Raises FailedPrecondition (ResultsExist)."""
        todo, known, outdated = [], self.merged.keys if self.merged else set(), []
        options, incomplete, printed, shown_s = self.options, 0, 0, time.monotonic()
        for item, own in zip(items, owns, strict=True):
            if time.monotonic() - shown_s > _PROGRESS_S:
                self.observer.activity(None, f"reading input {item.number} of {len(items)}")
                shown_s = time.monotonic()
            state = self._state(planned := self._planned(item, own))
            if state == "outdated":
                outdated.append(item.name)
            if state == "outdated" and item.block and options.existing != "overwrite":
                self._check_records(planned)
            known.add(planned.key)
            completes = state == "incomplete" and options.existing != "keep" and not options.at_most_once
            incomplete += completes
            if state == "missing" or completes or (state == "outdated" and options.existing == "overwrite"):
                todo.append(planned)
            elif self.merged is not None:
                printed += self.merged.has_lost_output(item.name)
        if outdated and options.existing == "refuse":
            where = self.results.root if self.results and not self.merged else "this directory"
            raise FailedPrecondition(
                f"{where} has {counted(len(outdated), 'result')} of another command, script or input, "
                f"such as {outdated[0]}",
                reason="ResultsExist",
                remedy="--overwrite replaces them, and --keep runs only the inputs without a result",
            )
        if incomplete:
            what = f"files are gone from {counted(incomplete, 'result')}"
            self.observer.note(f"note: {what}, and are made again; --keep leaves such results as they are")
        if printed:
            what = f"the output of {counted(printed, 'item')} with a result is no longer kept, and is not printed"
            self.observer.note(f"warning: {what}; --results keeps outputs")
        if items and items[-1].block and self.results and (old := self.results.blocks_after(len(items))):
            if options.existing != "overwrite":
                what = f"the input has fewer blocks than before, so {old[0]} and later results are old"
                raise FailedPrecondition(what, reason="ResultsExist", remedy="--overwrite deletes them")
            self.results.delete(old)
        return todo, known

    def _check_records(self, planned: pages.Planned) -> None:
        """Raises FailedPrecondition if a block has other records than when it got its result. A block is named by its
        position, so its old result may lack records that no other block has."""
        journal = self.merged or self.results
        if journal is not None and journal.source_of(planned.item.name) not in ("", planned.source):
            raise FailedPrecondition(
                f"{planned.item.text} has other records than when it got its result",
                reason="ResultsExist",
                remedy="--overwrite runs the changed blocks again; --keep would skip their new records",
            )

    def _planned(self, item: Input, own: Named) -> pages.Planned:
        """Computes an item's key from the content of its own files."""
        moved = paths.in_view(item.text) if item.path and paths.in_view(item.text) in self.project.added else ""
        files = (path for path in own.files if moved or self.project.is_users(paths.in_view(path)))
        contents = {path: self.project.content(moved or paths.in_view(path))[1] for path in files}
        given = {path: content.digest for path, content in contents.items()}
        size_bytes = sum(content.size for content in contents.values()) + (item.block.size if item.block else 0)
        source = item.stored.version if item.stored else ""
        if item.block is not None:
            whole = hashlib.sha256()
            for data in Content(pages.pieces_of(item.block), "").parts():
                whole.update(data)
            source = whole.hexdigest()
        # For a single file, or none, this is the key that the journals of every release have.
        content = "".join((source, *(given[path] for path in sorted(given))))
        number = item.number if self.is_numbered else 0
        key = digest(self.work, item.name, content, number, *([item.rows] if item.rows else ()))[:16]
        rest = digest(source, number, item.rows)[:16] if self.merged or item.block else ""
        return pages.Planned(key, item, own, given, rest, source[:32] if item.block else "", size_bytes)

    def _state(self, planned: pages.Planned) -> str:
        """Returns whether an item's result is missing, done, incomplete or outdated. Refuses a foreign directory."""
        results, name = self.results, planned.item.name
        state = "missing" if results is None else results.state(name, planned.key, self.project.is_visible)
        if results is not None and state == "foreign":
            what = f"{results.root / name} exists, and is not the result of a batch"
            raise FailedPrecondition(what, reason="ResultsExist", remedy="move it, or choose other --results")
        if self.merged is None:
            return state
        merged = self.merged.state(planned, self.project.is_visible)
        return state if merged == "missing" and state == "outdated" and not self.merged.has(name) else merged
