"""Lets `compose up` say each fact once: when it is new, and not again with every later deployment."""

import hashlib
from collections.abc import Collection
from functools import cached_property
from typing import TYPE_CHECKING, Final

from cloudless.ctl.app import App
from cloudless.ctl.commands.compose.project import Project
from cloudless.ctl.resources.app.audiences import audience_lines
from cloudless.ctl.resources.volume.summary import protection_notes

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2, types_pb2
    from cloudless.manifest import FileProblem

NOTED: Final = "compose.cloudless.dev/noted"  # annotation of an app: digests of the warnings about its files
_NOTED_MAX: Final = 100


class News:
    """Compares the app with the state in which it was before the deployment. With `repeats`, everything is new."""

    def __init__(self, app: App, project: Project, *, repeats: bool) -> None:
        self._app, self._project, self._repeats = app, project, repeats
        self._known: set[str] = set()
        self._digests: set[str] = set()  # of the present warnings about the files

    @cached_property
    def _record(self) -> app_pb2.App | None:
        return None if self._repeats else self._app.fabric.get("App", *self._project.key)

    @property
    def _noted(self) -> str:
        return str(self._record.metadata.annotations.get(NOTED, "")) if self._record else ""

    def is_new_warning(self, warning: FileProblem) -> bool:
        """Records the warning, and returns whether the last deployment did not report it."""
        self._digests.add(digest := _digest(warning))
        return digest not in self._noted.split()

    def is_new_orphan(self, workload: types_pb2.Workload) -> bool:
        """Returns whether an orphaned workload was still in the app's last revision, or there is no revision."""
        if self._record is None or not self._record.history:
            return True
        members = self._record.history[-1].members
        return any((member.kind, member.name) == ("Workload", workload.metadata.name) for member in members)

    def annotations(self) -> dict[str, str]:
        """Returns the annotations with which the app remembers the warnings that `is_new_warning` has seen."""
        digests = " ".join(sorted(self._digests)[:_NOTED_MAX])
        return {NOTED: digests} if digests or self._noted else {}

    def look_before(self, workloads: Collection[tuple[str, str]]) -> None:
        """Records the audience lines and protection notes that are true before the deployment."""
        if self._record is not None:
            self._known = {*audience_lines(self._app, *self._project.key), *self._protection(workloads)}

    def print_audiences(self) -> None:
        """Prints the audience lines that are new."""
        self._app.print_lines(line for line in audience_lines(self._app, *self._project.key) if line not in self._known)

    def note_protection(self, workloads: Collection[tuple[str, str]]) -> None:
        """Prints the notes on the volumes' protection that are new."""
        for note in self._protection(workloads):
            if note not in self._known:
                self._app.note(note)

    def _protection(self, workloads: Collection[tuple[str, str]]) -> list[str]:
        """Returns the notes on how the workloads' volumes are protected."""
        return protection_notes(self._app, workloads, shown_name=self._project.names.volume)


def _digest(warning: FileProblem) -> str:
    """Returns a short hash of the warning, without its line number, which every edit above it changes."""
    return hashlib.sha256(f"{warning.path}\n{warning.message}".encode(errors="replace")).hexdigest()[:6]
