"""Decides what a machine that is not the user's own may know of the user's files. Paths are those of a view.

It sees all names in the project, and may test for any directory. It may read what the command names or imports, and
the visible files of the project and the caches of models once an item on one of the user's own machines has read them.
For all else the user is asked.
"""

from __future__ import annotations

import posixpath
import shlex
import time
from collections.abc import Callable, Iterable
from typing import Final

from cloudless.batch.core import batch_files, facts
from cloudless.batch.core.facts import Layout, Question, Refusal, is_below
from cloudless.batch.files import paths
from cloudless.batch.files.named import Named

OWN_READ_S: Final = 5.0  # for which a file is waited for, as one of the user's own machines may be about to read it


class Access:
    """Nodes' threads call `refusal`, and the batch's thread `ask_user`. `has_own`: one of the user's own machines works
    on the batch."""

    def __init__(self, layout: Layout, *, now_s: Callable[[], float] = time.monotonic) -> None:
        self._layout, self.has_own, self._now_s = layout, False, now_s
        self._roots = (layout.directory, *layout.models.values())
        self.files: set[str] = set()
        self.directories: set[str] = set()
        self.beside_inputs: set[str] = set()  # directories outside the project
        self._first_asked_s: dict[str, float] = {}
        self._answers: dict[str, bool | None] = {}  # of the user, by path; None: still to be asked

    def grant(self, named: Named) -> None:
        self.files.update(map(paths.in_view, named.files))
        self.directories.update(map(paths.in_view, named.directories))
        self.beside_inputs.update(
            posixpath.dirname(paths.in_view(path)) for path in named.inputs if paths.is_outside(path)
        )

    def note_own_read(self, path: str) -> None:
        if self._is_visible(path):
            self.files.add(path)

    def _is_visible(self, path: str) -> bool:
        directory, name = posixpath.split(path)
        return _is_plainly_in(path, self._roots) or (directory in self.beside_inputs and not name.startswith("."))

    def allows(self, question: Question) -> bool:
        kind, path = question
        if kind in (facts.ENTRY, facts.WAY) or is_below(path, facts.ADDED):
            return True
        if kind == facts.CONTENT:
            return path in self.files or _is_plainly_in(path, self.directories)
        return path in self.beside_inputs or any(is_below(path, top) for top in (*self._roots, *self.directories))

    def refusal(self, question: Question) -> Refusal | None:
        """Returns why a question that is not allowed is refused, or None while that is not decided."""
        path, is_visible = question.path, self._is_visible(question.path)
        if is_visible and self.has_own:
            if self._now_s() < self._first_asked_s.setdefault(path, self._now_s()) + OWN_READ_S:
                return None
        elif self._answers.setdefault(self._asked_for(question), None) is not False:
            return None
        shown = paths.shown(paths.local(path))
        what = (
            f"it needs {shown}, and its node is not one of your own machines; --include {shlex.quote(shown)} sends it"
        )
        return Refusal(batch_files.FILE_NOT_SENT, what)

    def _asked_for(self, question: Question) -> str:
        """Returns the path about which the user is asked, so that one answer covers the files beside it."""
        path, directory = question.path, posixpath.dirname(question.path)
        is_wide = any(
            is_below(place, directory) for place in (self._layout.home, posixpath.dirname(self._layout.directory))
        )
        return path if question.kind != facts.CONTENT or is_wide or posixpath.basename(path)[0] == "." else directory

    def ask_user(self, confirm: Callable[[str], bool | None]) -> None:
        for path in [path for path, answer in list(self._answers.items()) if answer is None]:
            shown = paths.shown(paths.local(path))
            what = "the visible files of this directory" if path == self._layout.directory else shown
            if answer := bool(confirm(f"May items on machines that are not your own read {what}?")):
                self.files.add(path)
                self.directories = self.directories | {path}
            self._answers[path] = answer


def _is_plainly_in(path: str, directories: Iterable[str]) -> bool:
    """Returns whether the path is in one of the directories, and not hidden there."""
    return any(is_below(path, top) and "/." not in path[len(top.rstrip("/")) :] for top in directories)
