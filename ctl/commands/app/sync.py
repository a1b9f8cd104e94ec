"""Implements `app sync` and `app approve`."""

import time
from functools import partial
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import app_git_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive_duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.following import read_again
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.app.revisions import Name
from cloudless.ctl.output import formats
from cloudless.ctl.resources.app.resource import STUB, current
from cloudless.errors import DeadlineExceeded, FailedPrecondition
from cloudless.git_follower.names import build_name
from cloudless.resources.app import git
from cloudless.resources.volume.differences import SETTLE

Wait = Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until the commit is applied.")]
_POLL_S: Final = 0.5


@command("sync")
def sync(
    app: App,
    *,
    name: Name,
    rebuild: Annotated[bool, typer.Option("--rebuild", help="Also build images whose sources are unchanged.")] = False,
    wait: Wait = True,
    timeout: options.Timeout = "1h",
    format: options.DataOutput = "table",
) -> None:
    """Poll an app's repository now, and apply its newest commit.

    It also applies a commit again: after a failed build, `compose down` or a rollback.

    \b
    cloudlessctl app sync shop
    """
    timeout_ms = positive_duration_ms(timeout, "--timeout")
    request = app_git_pb2.SyncAppRequest(namespace=app.namespace, name=name, rebuild=rebuild)
    rpc.SyncApp(app.client, request)
    settle(app, name, format, timeout_ms=timeout_ms if wait else 0)


@command("approve")
def approve(
    app: App,
    *,
    name: Name,
    commit: Annotated[str, typer.Argument(metavar="COMMIT", help="At least 7 digits of its id.")],
    wait: Wait = True,
    timeout: options.Timeout = "1h",
    format: options.DataOutput = "table",
) -> None:
    """Apply a commit that waits because it would lose data, undo a restriction or not take effect.

    `describe app` shows the commit and the data. Volumes that leave the app are kept; data outside volumes is erased.

    \b
    cloudlessctl app approve shop 3f9c2ab
    """
    timeout_ms = positive_duration_ms(timeout, "--timeout")
    request = app_git_pb2.ApproveAppCommitRequest(namespace=app.namespace, name=name, commit=commit)
    cause = STUB.get(app, app.namespace, name).git.message
    rpc.ApproveAppCommit(app.client, request)
    if SETTLE in cause:  # the app's status has it only once the commit runs
        app.note(f"warning: {cause}")
    settle(app, name, format, timeout_ms=timeout_ms if wait else 0)


def settle(app: App, name: str, format: str, *, timeout_ms: int) -> None:
    """Waits for the outcome of the app's commit, unless `timeout_ms` is 0. Raises unless it was applied."""
    from cloudless.resources.app.model import VERIFYING

    end_ms, shown, progress = app.clock.monotonic_ms() + timeout_ms, "", ""
    read = partial(STUB.get, app, app.namespace, name)
    while (item := read_again(app, f"app/{name}", read, end_ms=end_ms)).git.phase != git.APPLIED and timeout_ms:
        if not item.HasField("git"):
            raise FailedPrecondition(f"app {name} no longer follows a repository", reason="NotFollowing")
        for reason, cause, step in git.troubles(item.git, f"{name} -n {app.namespace}"):
            raise FailedPrecondition(cause, reason=reason, remedy=step)
        if app.clock.monotonic_ms() >= end_ms:
            remedy = f"it continues; see `cloudlessctl describe app {name}`"
            raise DeadlineExceeded(f"app {name} is still {item.git.phase.lower()}", remedy=remedy)
        if item.git.phase != shown:
            shown, log = item.git.phase, f"cloudlessctl logs -f {build_name(name)} -c build -n {app.namespace}"
            app.note(f"building {item.git.commit.id[:12]}; its log: {log}" if shown == git.BUILDING else "fetching")
        if item.git.message not in ("", progress):
            app.note(progress := item.git.message)
        time.sleep(_POLL_S)
    if format != "table":
        formats.print_data(app, format, formats.plain(item.git))
    elif timeout_ms:
        commit = f"{item.git.commit.id[:12]} ({item.git.commit.subject})"
        app.print(f"app/{name} is at commit {commit}, revision {current(item).number}")
        for line in item.git.message.splitlines():
            app.note(f"note: {line}")
        if SETTLE in item.status.message:
            app.note(f"warning: {item.status.message}")
        if current(item).outcome == VERIFYING:
            history = f"cloudlessctl app history {name} -n {app.namespace}"
            app.note(f"note: the revision is not known to work yet; `{history}` shows its outcome")
