"""The golden log of an app that follows a repository."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.apps.git.state import RecordAppGit, RequestAppSync
from cloudless.coordinator.core.commands import Command
from cloudless.core.spec import Metadata
from cloudless.resources.app.git import AppCommit, AppGitSource, AppGitState
from cloudless.resources.app.model import AppSpec


def commands(start_ms: int) -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1, whose time is `start_ms`. Append only."""
    alice, shop, key = "user/alice", Metadata("shop", "team"), "SHA256:" + "k" * 43
    source = AppGitSource(
        "git@git.example.org:shop.git", "main", "v1", "deploy", ("a.yaml",), ("debug",), 5000, "key", "env", (key,),
        "hook", "buildah:1",
    )  # fmt: skip
    yield alice, PutApp(shop, AppSpec(git=source), role="admin")
    first = AppGitState(alice, "admin", epoch=1, phase="Fetching", changed_at_ms=start_ms)
    waiting = AppGitState(
        alice, "admin", "1.1", 1, AppCommit("c" * 40, "Drop the database", "alice"), "Waiting", "volume/db leaves", 1,
        "cannot fetch", "no node", "b" * 40, key, 2, {"hash": "amd64 image"},
    )  # fmt: skip
    yield "system/git", RecordAppGit("team", "shop", waiting, AppGitState())  # rejected: decided on another state
    yield "system/git", RecordAppGit("team", "shop", first, waiting)
    yield alice, RequestAppSync("team", "shop", approved="ddddddd")  # rejected: another commit waits
    yield alice, RequestAppSync("team", "shop", approved="ccccccc")
    yield "user/bob", RequestAppSync("team", "shop", rebuild=True, role="operator")
    yield alice, PutApp(shop, role="admin")
