"""Applies the changes of an item to the user's directory: all of them, or none and the reason.

A node is not trusted. A result may change only its place: the working directory and the paths that the command names,
without the hidden files that exist there.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cloudless.archive import tarstream
from cloudless.batch.core import batches
from cloudless.batch.core.invocation import Invoker
from cloudless.batch.files import mentions, paths
from cloudless.batch.files.payload import Payload
from cloudless.batch.model import Existing
from cloudless.batch.outputs.merge_journal import MergeJournal
from cloudless.batch.outputs.merge_log import Preserving
from cloudless.batch.outputs.path_states import ABSENT, DIRECTORY
from cloudless.batch.outputs.received import Received, Written, parts_of
from cloudless.batch.outputs.transaction import Changes
from cloudless.batch.pages import Planned
from cloudless.errors import FailedPrecondition

EXISTS: Final = "FileExists"
UNSEEN: Final = "FileNotSeen"
CONFLICT: Final = "Conflict"
OUTSIDE: Final = "OutsideProject"


@dataclass(slots=True)
class _Plan(Changes):
    kept: list[str] = field(default_factory=list)  # the user's files that --keep spares
    warnings: list[str] = field(default_factory=list)


class Merger:
    """Applies items' results to the user's files. `inputs` has the absolute paths of all items' inputs.
    `preserving` is as in `MergeLog.apply`."""

    def __init__(
        self,
        journal: MergeJournal,
        sent: Payload,
        invoker: Invoker,
        existing: Existing,
        inputs: Iterable[str] = (),
        *,
        preserving: Preserving | None = None,
    ) -> None:
        self._preserving = preserving
        self._inputs = set(map(paths.resolved, inputs))
        self._journal, self._sent, self._invoker, self._existing = journal, sent, invoker, existing
        self._shared_places = [path for path in sent.named if paths.is_outside(path)]
        self._sizes = {path: os.path.getsize(path) for path in journal.shared}

    def new_path(self) -> Path:
        """Returns an unused path at which a result can be received."""
        return self._journal.journal.new_path()

    def merge(self, planned: Planned, received: Received, *, prints: bool = False) -> list[str]:
        """Applies an item's changes to the user's files, and returns warnings. Raises FailedPrecondition before it has
        changed anything, BadArchive and OSError."""
        plan = _Plan()
        for name in sorted(received.notes.deleted, reverse=True):
            if self._was_seen(path := _absolute(parts_of(name)), planned) and self._admits(path, ABSENT, planned, plan):
                plan.deleted.append(path)
        for written in received.written:
            if self._admits(path := _absolute(written.parts), self._state_after(path, written, planned), planned, plan):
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
            if (path := _absolute(parts_of(name))) in planned.given or path in self._journal.shared:
                plan.dated[path] = time_ns
        printed = prints and batches.STDOUT in received.streams
        return plan.warnings + self._journal.apply(planned, plan, printed=printed, preserving=self._preserving)

    def _state_after(self, path: str, written: Written, planned: Planned) -> str:
        """Returns the state that a written entry gives its path. Refuses a link that leads outside the item's place."""
        kind, target = written.entry.kind, written.entry.target
        if kind is not tarstream.Kind.SYMLINK:
            return str(written.digest) if kind is tarstream.Kind.FILE else DIRECTORY
        # With `..` after another name, a later link could change where this one leads.
        leads_to = os.path.normpath(os.path.join(os.path.realpath(os.path.dirname(path)), target))
        is_plain = ".." not in re.sub(r"^(\.\.?(/|$))*", "", target).split("/")
        if not is_plain or paths.is_hidden(leads_to) or not self._is_in_place(leads_to, planned):
            raise _refusal(OUTSIDE, f"it made {paths.shown(path)} a link to {target[:200]!r}, outside its place")
        return self._journal.link_state(target)

    def _was_seen(self, path: str, planned: Planned) -> bool:
        """Returns whether the path was in the item's view, as a file, stand-in, link or directory."""
        name, trees = paths.view_path(path), (planned.own.tree, self._sent.tree)
        is_listed = any(name in tree.files or path in tree.stand_ins or path in tree.links for tree in trees)
        # What lies behind a link is seen only under its real path.
        return (is_listed or self._journal.state_of(path) == DIRECTORY) and paths.resolved(path) == path

    def _is_in_place(self, path: str, planned: Planned) -> bool:
        """Returns whether the item may change the path: it is in the working directory, beside an input, or named. A
        named path may be the beginning of a name, or a pattern such as frames/%03d.png."""
        if not paths.is_outside(path):
            return True
        beside_inputs = (os.path.join(os.path.dirname(source), "") for source in planned.own.inputs)
        named = (re.split(r"[%$*{]", place)[0] for place in (*self._shared_places, *planned.own.named, *beside_inputs))
        return any(path.startswith(prefix) for prefix in named if len(Path(prefix).parts) > 1)

    def _check_place(self, path: str, after: str, planned: Planned) -> None:
        """Raises FailedPrecondition if the path is outside the item's place, or is hidden, not new and not named."""
        named = (*self._sent.named, *planned.own.named)
        leads_to_named = after == DIRECTORY and any(place.startswith(os.path.join(path, "")) for place in named)
        if not (leads_to_named or self._is_in_place(path, planned)):
            raise _refusal(OUTSIDE, f"it changed {paths.shown(path)}, which is outside this directory and is not named")
        if not paths.is_hidden(path) or path in planned.given or path in self._journal.shared:
            return
        top = next(ancestor for ancestor in reversed((Path(path), *Path(path).parents)) if paths.is_hidden(ancestor))
        is_new = top.parent.resolve() != Path.home().resolve() and (
            not os.path.lexists(top) or self._journal.is_made(str(top))
        )
        if not (is_new or any(paths.is_hidden(place) and Path(path).is_relative_to(place) for place in named)):
            raise _refusal(OUTSIDE, f"it changed {paths.shown(path)}, which is hidden and is not named")

    def _admits(self, path: str, after: str, planned: Planned, plan: _Plan) -> bool:
        """Plans one path's change, and returns whether it is needed. Raises FailedPrecondition on a conflict."""
        journal, shown = self._journal, paths.shown(path)
        now, seen = journal.state_of(path), planned.given.get(path, journal.shared.get(path))
        if path in planned.own.tree.links or path in self._sent.tree.links:
            seen = now
        elif after == DIRECTORY and os.path.islink(path) and os.path.isdir(path):  # a link that was not listed
            return False
        is_replaced = plan.states.get(path, (now, now))[1] != now  # by another kind of entry, after its deletion
        if now == after and after in (ABSENT, DIRECTORY) and not is_replaced:
            # A node returns a directory that it was given only if the item has changed its mode.
            return now == DIRECTORY and any(path in tree.directories for tree in (self._sent.tree, planned.own.tree))
        self._check_place(path, after, planned)
        writer = journal.writes[path].item if journal.is_as_written(path) else None
        other = (writer or "").replace("%2F", "/")
        is_of_other = writer not in (None, planned.item.name) and now != seen and (now != ABSENT or seen is not None)
        if is_replaced or (now == DIRECTORY and after == ABSENT):
            pass
        elif now == after:
            if is_of_other and after != ABSENT and os.lstat(path).st_size:
                has_grown = seen is not None and os.lstat(path).st_size > self._sizes.get(path, 0)
                if has_grown or self._may_append(path, planned):
                    raise _refusal(CONFLICT, f"it may have appended to {shown}, as did the item {other}")
                plan.warnings.append(f"another item wrote the same to {shown}, which has it only once")
        elif is_of_other:
            raise _refusal(CONFLICT, f"it changed {shown}, and so did the item {other}, in another way")
        elif seen is not None and now != seen:
            raise _refusal(CONFLICT, f"it changed {shown}, which has changed here since it was sent")
        elif now != ABSENT and path in self._inputs and seen is None and path not in planned.own.inputs:
            # The item could not see it, so `mv -n` or a search for a free name had no chance.
            raise _refusal(CONFLICT, f"it wrote {shown}, which is another item's input")
        elif now == DIRECTORY:
            raise _refusal(CONFLICT, f"it wrote {shown}, which is a directory here")
        elif now != ABSENT and path not in planned.own.inputs and writer is None:
            if self._existing == "keep":
                plan.kept.append(shown)
                return False
            if not self._was_seen(path, planned):  # here, it might have appended to the file, or skipped it
                raise _refusal(UNSEEN, f"it wrote {shown}, which you have, and which it could not see")
            if self._existing == "refuse":
                raise _refusal(EXISTS, f"it {'deleted' if after == ABSENT else 'changed'} {shown}, which you have")
        if now not in (ABSENT, after) and after != ABSENT and os.path.islink(path) and seen is None:
            plan.warnings.append(f"the link {shown} is replaced, and what it led to is unchanged")
        elif now not in (ABSENT, DIRECTORY, after) and after != ABSENT and os.lstat(path).st_nlink > 1:
            plan.warnings.append(f"{shown} is replaced, and its other hard links are unchanged")
        plan.states[path] = now, after
        return True

    def _may_append(self, path: str, planned: Planned) -> bool:
        """Returns whether the item's command or one of its scripts may append to the file, judged by their text."""
        item = planned.item
        words = self._invoker.spelled(item.text, item.rows, item.number)
        has_slot = any("{%}" in word for word in self._sent.command)  # the spelled command does not have its value
        if words[:2] == ["sh", "-c"] and not has_slot:
            words[2] = mentions.without_other_appends(words[2], os.path.basename(path))
        return self._sent.script_appends or mentions.appends(" ".join(words))


def _absolute(parts: Sequence[str]) -> str:
    return os.path.abspath(os.path.join(".", *parts))


def _refusal(reason: str, what: str) -> FailedPrecondition:
    return FailedPrecondition(what, reason=reason)
