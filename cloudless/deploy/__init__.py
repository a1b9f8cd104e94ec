"""Implements the client's side of a deployment, for the CLI, the console, the Python client and the git follower.

A front end reads files, builds images, asks and prints. `sequence` does the rest, in one order for all of them.

sequence      plan, upload, write and clean up
fabric        the calls to a fabric, and what the parser must know about it
mounted_files finds the mounted files that would differ from their source
preview       runs the planner (`cloudless.changes`) on listed records
requests      builds the requests of documents and of an app
writes        writes the documents of no app, in order
app_write     writes an app
pulls         waits for the images of a revision
projects      divides documents into Compose projects, and builds a project's request
compose_apps  compares a project with its app
renamed       recognises a project whose directory was renamed
leftovers     routes and uploads that a project without an app no longer has
deletion      checks a deletion by manifest
versions      the two sides of a diff
without_builder  keeps the deployed images of services with `build:`
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, Protocol

NOTHING: Final = "; nothing was applied"


class Deployed(Protocol):
    def listed(self, kind: str, keys: Iterable[tuple[str, str]], label: str) -> Iterable[Any]:
        """Lists the API's records of a kind with this label, in the namespaces of these keys. Raises CloudlessError."""
        ...

    def note(self, text: str) -> None:
        """Shows the user a line that begins with `note: ` or `warning: `."""
