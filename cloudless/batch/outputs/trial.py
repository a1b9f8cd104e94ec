"""Finds dependencies between items that no trace shows.

A mounted view sees no lookup in a directory that the item has made, and cannot tell a script's listing of its own
directory from that of Python's importer. If other items write there too, the last item runs again on their files, as it
would in a loop. An equal result clears the others. A different one counts only if further runs repeat it, because a
command may be random.
"""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Set
from typing import Final

from cloudless.batch.files import paths
from cloudless.batch.outputs.merge_journal import MergeJournal
from cloudless.batch.outputs.path_states import ABSENT
from cloudless.batch.outputs.received import Received, gist_of, unwatched_by
from cloudless.batch.pages import Planned
from cloudless.errors import FailedPrecondition

DUE: Final = "TrialDue"  # the item has to run again, on the merged files
UNCONFIRMED: Final = "TrialUnconfirmed"  # it has to run again on the same files
_RUNS: Final = 3  # on the merged files, which must agree on a difference
# Dates, durations and a container's host name can differ from the first run, and then be the same in the next ones.
_INCIDENTAL: Final = r"map-[0-9a-f]{10}[\w-]*|\d+(?:\.\d+)? ?(?:[mun]?s|sec\w*)\b|\d+(?:[-.:]\d+)+|\d{6,}"


class Trial:
    """The journal has the first result, so that a repeat of the command does not evade the trial."""

    def __init__(self, journal: MergeJournal) -> None:
        self._journal = journal
        self._gists: list[dict[str, str]] = []  # of the runs on the merged files
        self.nodes: set[str] = set()  # names that a result may record

    def _gist(self, received: Received) -> dict[str, str]:
        names = (rf"\b{re.escape(name)}\b" for name in sorted(self.nodes, reverse=True))
        return gist_of(received, without=re.compile("|".join((_INCIDENTAL, *names)).encode()))

    def begin(self, planned: Planned, received: Received, with_new_entries: Set[str]) -> None:
        """Raises FailedPrecondition (DUE) if other items have made or filled a directory that was not watched."""
        for path in unwatched_by(received):
            is_made = received.notes.seen.get(paths.in_view(path)) == ABSENT and os.path.isdir(path)
            if is_made or path in with_new_entries:
                self._journal.note_trial(planned.key, self._gist(received))
                raise FailedPrecondition(f"other items write to {paths.shown(path)}/ too", reason=DUE)

    def dependency(self, received: Received) -> str:
        """Returns how a later run of the item on trial shows a dependency, or nothing. Raises FailedPrecondition
        (UNCONFIRMED)."""
        journal, listed = self._journal, set(received.notes.listed)
        for path, state in received.notes.seen.items():
            if ":" in state and posixpath.dirname(path) in listed:  # programs look at each entry of a listing
                continue
            write = journal.writes.get(local := paths.local(path))
            if write is not None and write.original == ABSENT != state and write.item in journal.unverified:
                return f"it looks at {paths.shown(local)}, which another item makes"
        self._gists.append(latest := self._gist(received))
        stable = (name for name in latest if all(gist.get(name) == latest[name] for gist in self._gists))
        if all(journal.first_gist.get(name, latest[name]) == latest[name] for name in stable):
            return ""
        what = "its result changes with the files of the other items"
        if len(self._gists) < _RUNS and not received.notes.is_networked:
            raise FailedPrecondition(what, reason=UNCONFIRMED)
        return what
