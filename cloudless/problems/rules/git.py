"""Problems of apps that follow a repository."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.app.git import troubles


def problems(facts: Facts) -> Iterator[Problem]:
    """The app itself keeps running, so each is a warning."""
    for app in facts.apps:
        namespace, name = app.metadata.namespace, app.metadata.name
        for reason, cause, step in troubles(app.git, f"{name} -n {namespace}"):
            yield Problem(Severity.WARNING, "app", name, reason, " ".join(cause.split()), step, namespace)
