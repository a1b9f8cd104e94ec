"""Compares translated Compose and Kubernetes files with what is deployed, before `cloudlessctl` or the console writes.

compose_apps        compares a project with its app
compose_projects    keeps Compose projects apart
compose_requests    builds the request that applies a project as an app
compose_routes      finds the ingresses that a project no longer has
compose_updates     protects a project's data
kubernetes_kinds    keeps one Kubernetes kind from replacing another
versions            gives the two sides of a diff
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Protocol


class Deployed(Protocol):
    def listed(self, kind: str, keys: Iterable[tuple[str, str]], label: str) -> Iterable[Any]:
        """The API's records of a kind with this label, in the namespaces of these keys. Raises CloudlessError."""
        ...

    def note(self, text: str) -> None:
        """Shows the user a line that begins with `note: ` or `warning: `."""
