"""Finds problems of apps that follow a repository."""

from collections.abc import Iterator
from typing import Final

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.app.git import troubles

_EFFECTS_SHOWN_MS: Final = 24 * 3_600_000


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields the problems of following a repository. The app itself keeps running, so each is a warning."""
    for app in facts.apps:
        namespace, name = app.metadata.namespace, app.metadata.name
        for reason, cause, step in troubles(app.git, f"{name} -n {namespace}"):
            yield Problem(Severity.WARNING, "app", name, reason, " ".join(cause.split()), step, namespace)
        # Nobody reads the notes of a commit, but the channels announce a problem. A first commit was watched.
        if app.git.effects and app.git.pushed and facts.now_ms - app.git.changed_at_ms < _EFFECTS_SHOWN_MS:
            commit, step = app.git.commit.id[:12], "if you did not mean that, revert the commit"
            cause = f"since commit {commit}, {'; '.join(app.git.effects)}"
            yield Problem(Severity.WARNING, "app", name, "CommitChangedAccess", cause, step, namespace, part=commit)
