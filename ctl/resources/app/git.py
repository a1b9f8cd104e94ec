"""Builds the lines of `describe app` about its git repository."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from cloudless.ctl.output.times import age
from cloudless.ctl.resources.describe import block, pair
from cloudless.resources.app.git import APPLIED, troubles

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2


def git_lines(item: app_pb2.App, now_ms: int) -> Iterator[str]:
    """Yields the lines on the app's repository, commit and sync problems, or none if it follows none."""
    if not item.spec.HasField("git"):
        return
    source, git, metadata = item.spec.git, item.git, item.metadata
    followed = f"tag {source.tag}" if source.tag else f"branch {source.branch}" if source.branch else ""
    yield pair("Follows", ", ".join(filter(None, (source.url, followed, source.path, f"as {git.owner}"))))
    if git.host_key:
        yield pair("Host key", git.host_key)
    commit = " ".join(filter(None, (git.commit.id[:12], git.commit.subject))) or "none yet"
    yield pair("Commit", f"{commit}: {git.phase.lower()}, {age(git.changed_at_ms, now_ms)} ago")
    found = list(troubles(git, f"{metadata.name} -n {metadata.namespace}"))
    lines = [line for _, cause, step in found for line in (*cause.splitlines(), step)] or git.message.splitlines()
    later = (
        revision for revision in item.history if git.phase == APPLIED and revision.created_at_ms > git.changed_at_ms
    )
    if by_hand := [
        revision for revision in later if not revision.cause.startswith(("commit ", "update ", "rollback of update "))
    ]:
        lines.append(f"revision {by_hand[-1].number} ({by_hand[-1].cause}) has replaced this commit")
        lines.append("the next commit, or `cloudlessctl app sync`, applies the repository again")
    if lines:
        yield from block("Git", lines)
