"""Applies the changes of an item to the user's directory: all of them, or none and the reason.

A result from a lent node may change only its place: the working directory and the paths that the command names. No
result changes the hidden files that exist. Items do not see each other's changes, so an item conflicts with one that
comes before it in the inputs and changes what it has read or tested for. After such a conflict, the same
command runs its items in order. `trial` finds the conflicts that an item's trace does not show.
"""

from __future__ import annotations

import os
import re
import stat
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cloudless.archive import tarstream
from cloudless.batch.core import batches
from cloudless.batch.files import paths
from cloudless.batch.files.named import Named
from cloudless.batch.files.project import Project
from cloudless.batch.model import Existing
from cloudless.batch.outputs.merge_journal import MergeJournal
from cloudless.batch.outputs.path_states import ABSENT, DIRECTORY, has_state
from cloudless.batch.outputs.received import Received, Written, listed_by, parts_of
from cloudless.batch.outputs.transaction import Changes
from cloudless.batch.outputs.trial import Trial
from cloudless.batch.pages import Planned
from cloudless.errors import FailedPrecondition

EXISTS: Final = "FileExists"
UNSEEN: Final = "FileNotSeen"
CONFLICT: Final = "Conflict"
ORDER: Final = "ItemsInConflict"
SAME: Final = "SameFile"  # only with that file present does it show whether the item replaces it or appends
LISTED: Final = "ListedDirectory"  # only a second run shows whether the files of other items matter to it
OUTSIDE: Final = "OutsideProject"
LINKED: Final = "HardLinked"
BETWEEN_ITEMS: Final = (ORDER, SAME, LISTED)


@dataclass(slots=True)
class _Plan(Changes):
    seen: Mapping[str, str] = field(default_factory=dict)
    is_networked: bool = False
    kept: list[str] = field(default_factory=list)  # the user's files that --keep spares
    warnings: list[str] = field(default_factory=list)


class Merger:
    """Applies items' results to the user's files. `named` is what the command names for all items, and
    `numbers` has the position of each item's name in the inputs."""

    def __init__(
        self, journal: MergeJournal, project: Project, named: Named, existing: Existing, numbers: Mapping[str, int]
    ) -> None:
        self._numbers = numbers
        self._journal, self._project, self._named, self._existing = journal, project, named, existing
        self._changed_by: dict[str, Planned] = {}  # in this call, like the next
        self._seen_by: dict[str, Planned] = {}  # the last in the inputs
        self._listed, self._with_new_entries = set[str](), set[str]()  # directories
        self.ignores_listings = False  # an item has done the same with and without the files of others
        self._kept_links = Counter[str]()  # to the files that only got a new date, for the undo
        self.trial = Trial(journal)

    def new_path(self) -> Path:
        """Returns an unused path at which a result can be received."""
        return self._journal.journal.new_path()

    def note_conflict(self, planned: Planned) -> None:
        self._journal.note_conflict(planned.item.name)

    def forget(self) -> None:
        """Notes that the next items see all changes so far."""
        for known in (self._changed_by, self._listed, self._with_new_entries):
            known.clear()

    def merge(
        self,
        planned: Planned,
        received: Received,
        *,
        is_own: bool = False,
        prints: bool = False,
        depends: bool = False,
        is_last: bool = False,
    ) -> list[str]:
        """Applies an item's changes to the user's files, and returns warnings. `depends`: what it has seen of other
        items matters to it. `is_last`: it may go on trial. Raises FailedPrecondition before it has changed anything,
        BadArchive and OSError."""
        if self._journal.is_on_trial(planned.key):
            if dependency := self.trial.dependency(received):
                raise _refusal(ORDER, dependency)
            self.ignores_listings = True
        seen = {paths.local(path): state for path, state in received.notes.seen.items()}
        plan = _Plan(seen={**self._journal.shared, **planned.given, **seen}, is_own=is_own)
        plan.is_networked = received.notes.is_networked
        deleted = {
            path
            for name in received.notes.deleted
            for path in self._with_contents(_absolute(parts_of(name)), planned, plan)
        }
        for path in sorted(deleted, reverse=True):
            if self._admits(path, ABSENT, planned, plan):
                plan.deleted.append(path)
        touched = set(deleted)
        for written in received.written:
            touched.add(path := _absolute(written.parts))
            if self._admits(path, self._state_after(path, written, planned, plan), planned, plan):
                plan.written[path] = written
        if plan.kept and any(before not in (ABSENT, after) for before, after in plan.states.values()):
            raise _refusal(EXISTS, f"it changed {plan.kept[0]}, which stays, so its input must stay too")
        plan.warnings += (f"{name} stays as it was" for name in plan.kept)
        for path in plan.written:
            above = next(
                parent for parent in map(str, Path(path).parents) if parent in plan.written or os.path.lexists(parent)
            )
            if not (plan.states[above][1] == DIRECTORY if above in plan.states else os.path.isdir(above)):
                raise _refusal(CONFLICT, f"it wrote {paths.shown(path)}, but {paths.shown(above)} is no directory here")
        for name, time_ns in received.notes.dated.items():
            self._check_place(path := _absolute(parts_of(name)), "", planned, plan)
            plan.dated[path] = time_ns
        changed = [path for path, (before, after) in plan.states.items() if after != before]
        read = {path: state for path, state in seen.items() if path not in touched}
        self._check_order(planned, read, changed)
        listed, with_new_entries = listed_by(received), _with_new_entries(plan)
        if depends:
            self._check_no_later(planned, {*read, *changed}, changed, listed)
        if not self.ignores_listings and (both := listed & self._with_new_entries | with_new_entries & self._listed):
            raise _refusal(LISTED, f"items list {paths.shown(min(both))}/, in which others add or delete files")
        if is_last and not self.ignores_listings:
            self.trial.begin(planned, received, self._with_new_entries)
        printed, saw = (
            prints and batches.STDOUT in received.streams,
            self._journal.journal.note_read(received, self._project.is_visible),
        )
        self._journal.keep_output(planned.item.name, received.streams[batches.STDOUT] if printed else None)
        plan.warnings += self._journal.apply(planned, plan, printed=printed, saw=saw, preserving=self._project.preserve)
        self._kept_links.update(plan.dated.keys())
        self._listed |= listed
        self._with_new_entries |= with_new_entries
        self._changed_by |= dict.fromkeys(changed, planned)
        self._seen_by |= {
            path: planned for path in read if _number(self._seen_by.get(path, planned)) <= _number(planned)
        }
        return plan.warnings

    def _check_order(self, planned: Planned, read: Mapping[str, str], changed: Sequence[str]) -> None:
        """Raises FailedPrecondition if a loop would have shown one item the changes of another."""
        for path in read.keys() & self._changed_by.keys():
            is_earlier = _number(other := self._changed_by[path]) < _number(planned)
            if is_earlier and not has_state(path, read[path], self._journal.journal.digest):
                raise _refusal(ORDER, f"it looked at {paths.shown(path)} before the item {other.shown} changed that")
        for path in changed:
            if _number(other := self._seen_by.get(path, planned)) > _number(planned):
                raise _refusal(ORDER, f"it changed {paths.shown(path)} after the item {other.shown} looked at that")

    def _check_no_later(self, planned: Planned, used: set[str], changed: Sequence[str], listed: set[str]) -> None:
        """Raises FailedPrecondition if the item builds on the work of one that a loop runs after it."""
        writes = self._journal.writes
        used = used | {path for path in (writes if listed else ()) if os.path.dirname(path) in listed}
        others = [(path, writes[path].item) for path in used & writes.keys() if writes[path].state != DIRECTORY]
        others += ((path, name) for path in changed for name in self._journal.lookers(path))
        for path, name in others:
            if self._numbers.get(name, 0) > _number(planned):
                raise _refusal(ORDER, f"it uses {paths.shown(path)}, as did the later item {name.replace('%2F', '/')}")

    def _with_contents(self, path: str, planned: Planned, plan: _Plan) -> Iterator[str]:
        """Yields a deleted path, and all that the item saw below it."""
        if (entry := self._project.entry(paths.in_view(path))) is None:
            return
        self._check_place(path, ABSENT, planned, plan)
        yield path
        for directory, entries in self._project.below(paths.in_view(path)) if stat.S_ISDIR(entry.mode) else ():
            yield from (os.path.join(paths.local(directory), name) for name in entries)

    def _state_after(self, path: str, written: Written, planned: Planned, plan: _Plan) -> str:
        """Returns the state that a written entry gives its path. Refuses a link that leads outside the item's place."""
        kind, target = written.entry.kind, written.entry.target
        if kind is not tarstream.Kind.SYMLINK:
            return str(written.digest) if kind is tarstream.Kind.FILE else DIRECTORY
        # With `..` after another name, a later link could change where this one leads.
        leads_to = os.path.normpath(os.path.join(os.path.realpath(os.path.dirname(path)), target))
        is_plain = ".." not in re.sub(r"^(\.\.?(/|$))*", "", target).split("/")
        if not is_plain or paths.is_hidden(leads_to) or not self._is_in_place(leads_to, planned, plan):
            raise _refusal(OUTSIDE, f"it made {paths.shown(path)} a link to {target[:200]!r}, outside its place")
        return self._journal.link_state(target)

    def _is_in_place(self, path: str, planned: Planned, plan: _Plan) -> bool:
        """Returns whether the item may change the path. From a lent node it must be in the working directory, beside an
        input, or named. A named path may be the beginning of a name, or a pattern such as frames/%03d.png."""
        if not paths.is_outside(path) or not self._project.is_users(paths.in_view(path)):
            return not paths.is_outside(path)
        beside_inputs = (os.path.join(os.path.dirname(source), "") for source in planned.own.inputs)
        named = (re.split(r"[%$*{]", place)[0] for place in (*self._named.places, *planned.own.places, *beside_inputs))
        return plan.is_own or any(path.startswith(prefix) for prefix in named if len(Path(prefix).parts) > 1)

    def _check_place(self, path: str, after: str, planned: Planned, plan: _Plan) -> None:
        """Raises FailedPrecondition if the path is outside the item's place, or is hidden, not new and not named."""
        named = (*self._named.places, *planned.own.places)
        leads_to_named = after == DIRECTORY and any(place.startswith(os.path.join(path, "")) for place in named)
        # In a view, a link is followed, so no honest result has a path that leads through one.
        if any(map(os.path.islink, Path(path).parents)) or not (
            leads_to_named or self._is_in_place(path, planned, plan)
        ):
            raise _refusal(OUTSIDE, f"it changed {paths.shown(path)}, which is outside this directory and is not named")
        if not paths.is_hidden(path):
            return
        top = next(ancestor for ancestor in reversed((Path(path), *Path(path).parents)) if paths.is_hidden(ancestor))
        is_new = top.parent.resolve() != Path.home().resolve() and (
            not os.path.lexists(top) or self._journal.is_made(str(top))
        )
        if not (is_new or any(paths.is_hidden(place) and Path(path).is_relative_to(place) for place in named)):
            raise _refusal(OUTSIDE, f"it changed {paths.shown(path)}, which is hidden and is not named")

    def _is_as_seen(self, path: str, plan: _Plan) -> bool:
        """Returns whether the path is what the item has started from, or an earlier output that was hidden from it."""
        is_untouched = not (path in self._changed_by or self._project.has_changed(paths.in_view(path)))
        if path not in plan.seen or (self._journal.is_made(path) and not self._project.is_visible(path)):
            return is_untouched
        if has_state(path, plan.seen[path], self._journal.journal.digest):
            return True
        # Another item may have written the same again.
        entry = self._project.entry(in_view := paths.in_view(path))
        is_rewritten = entry is not None and entry.stamp == plan.seen[path] and os.path.isfile(path)
        return is_rewritten and self._project.content(in_view)[1].digest == self._journal.state_of(path)

    def _admits(self, path: str, after: str, planned: Planned, plan: _Plan) -> bool:
        """Plans one path's change, and returns whether it is needed. Raises FailedPrecondition on a conflict."""
        journal, shown = self._journal, paths.shown(path)
        now = journal.state_of(path)
        is_replaced = plan.states.get(path, (now, now))[1] != now  # after its deletion
        if now == after == ABSENT:
            return False
        self._check_place(path, after, planned, plan)
        if now == after == DIRECTORY and not is_replaced:  # only its mode may have changed
            return not self._project.has_changed(paths.in_view(path))
        writer = journal.writes[path].item.replace("%2F", "/") if journal.is_as_written(path) else None
        if is_replaced or (now == DIRECTORY and after == ABSENT):
            pass
        elif now == DIRECTORY:
            raise _refusal(CONFLICT, f"it wrote {shown}, which is a directory here")
        elif not self._is_as_seen(path, plan):
            if writer is not None and now != after:
                raise _refusal(ORDER, f"it changed {shown}, and so did the item {writer}, in another way")
            if writer is not None and os.lstat(path).st_size:
                raise _refusal(SAME, f"it may have appended to {shown}, as did the item {writer}")
            if writer is not None and not (self.ignores_listings or plan.is_networked):
                raise _refusal(LISTED, f"it may have tested for {shown}, which the item {writer} has made")
            if writer is None and plan.seen.get(path, ABSENT) == ABSENT:
                raise _refusal(UNSEEN, f"it wrote {shown}, which you have, and which it could not see")
            if writer is None:
                raise _refusal(CONFLICT, f"it changed {shown}, which has changed here since it was sent")
        elif now not in (ABSENT, after) and not _is_input(path, planned) and writer is None:
            if self._existing == "keep":
                plan.kept.append(shown)
                return False
            if self._existing == "refuse":
                raise _refusal(EXISTS, f"it {'deleted' if after == ABSENT else 'changed'} {shown}, which you have")
        # A result does not say whether the item wrote in place, which changes all names, or replaced this one.
        if now not in (ABSENT, DIRECTORY) and after != ABSENT and os.lstat(path).st_nlink > 1 + self._kept_links[path]:
            raise _refusal(LINKED, f"it changed {shown}, which has other hard links; replace it with a copy first")
        plan.states[path] = plan.states.get(path, (now,))[0], after
        return True


def _with_new_entries(plan: Changes) -> set[str]:
    return {os.path.dirname(path) for path, states in plan.states.items() if ABSENT in states}


def _is_input(path: str, planned: Planned) -> bool:
    return not planned.own.inputs.isdisjoint((path, *map(str, Path(path).parents)))


def _number(planned: Planned) -> int:
    return planned.item.number


def _absolute(parts: Sequence[str]) -> str:
    return os.path.abspath(os.path.join(".", *parts))


def _refusal(reason: str, what: str) -> FailedPrecondition:
    return FailedPrecondition(what, reason=reason)
