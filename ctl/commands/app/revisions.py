"""Implements `app history`, `app diff` and `app rollback`."""

import difflib
from collections.abc import Iterator
from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2, app_update_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.app.update import undo
from cloudless.ctl.output import formats, pull_wait, table
from cloudless.ctl.resources.app import changes, contents
from cloudless.ctl.resources.app.resource import HISTORY_HEADINGS, STUB, current, history_rows
from cloudless.errors import NotFound

Name = Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("app"))]
KeepClosed = Annotated[
    bool, typer.Option("--keep-closed", help="Leave closed the routes and ports that the revision would open.")
]


@command("history")
def history(
    app: App, *, name: Name, format: options.DataOutput = "table", no_headers: options.NoHeaders = False
) -> None:
    """List the revisions of an app. The last one is current. One that has failed shows its cause.

    \b
    cloudlessctl app history shop
    """
    item = STUB.get(app, app.namespace, name)
    if format == "table":
        table.show(app, HISTORY_HEADINGS, history_rows(item, app.clock.now_ms()), show_header=not no_headers)
    else:
        formats.print_data(app, format, {"items": [formats.plain(revision) for revision in item.history]})


@command("diff")
def diff(
    app: App,
    *,
    name: Name,
    old: Annotated[int, typer.Argument(metavar="[FROM]", min=0, help="Default: the previous revision.")] = 0,
    new: Annotated[int, typer.Argument(metavar="[TO]", min=0, help="Default: the current revision.")] = 0,
) -> int:
    """Show how two revisions of an app differ.

    Compares their resources and image digests; the values of secrets are not shown. Exits with status 0 if nothing
    differs, and 1 if something does. To compare a file with the fabric, use `cloudlessctl diff -f`.

    \b
    cloudlessctl app diff shop
    cloudlessctl app diff shop 3 5
    """
    new = new or current(STUB.get(app, app.namespace, name)).number
    if not old and new < 2:
        raise NotFound(f"app {name} has no earlier revision", reason="RevisionNotKept")
    numbers = old or new - 1, new
    before, after = (_manifests_and_images(app, contents.fetch(app, name, number)) for number in numbers)
    lines = [
        line for key in sorted({*before, *after}) for line in _lines(key, before.get(key), after.get(key), numbers)
    ]
    app.print_lines(map(table.safe, lines))
    return int(bool(lines))


def _manifests_and_images(app: App, found: app_pb2.GetAppContentResponse) -> dict[str, object]:
    return contents.manifests(app, found.content) | {"images": dict(sorted(found.revision.images.items()))}


def _lines(key: str, before: Any, after: Any, numbers: tuple[int, int]) -> Iterator[str]:
    """Returns the unified diff of one resource between two revisions, with secret values hidden."""
    if key.startswith("secret/"):
        earlier = before["data"] if before else {}
        before = before and before | {"data": dict.fromkeys(earlier, "(hidden)")}
        marks = (
            {k: "(hidden)" if earlier.get(k, v) == v else "(changed)" for k, v in after["data"].items()}
            if after
            else {}
        )
        after = after and after | {"data": marks}
    old, new = (formats.to_yaml(manifest).splitlines() if manifest else [] for manifest in (before, after))
    first, second = (f"{key} in revision {number}" for number in numbers)
    return difflib.unified_diff(old, new, first, second, lineterm="")


@command("rollback")
def rollback(
    app: App,
    *,
    name: Name,
    revision: Annotated[
        int, typer.Argument(metavar="[REVISION]", min=0, help="Default: the last one that has not failed.")
    ] = 0,
    restore_data: Annotated[
        bool,
        typer.Option("--restore-data", help="Undo the latest change of images: return to its old images and data."),
    ] = False,
    yes: Annotated[bool, typer.Option("-y", "--yes", help="Confirm --restore-data.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only report what would change.")] = False,
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until the workloads are available.")] = True,
    timeout: options.Timeout = "5m",
    erase_data: options.EraseData = False,
    allow_wider: options.AllowWider = False,
    keep_closed: KeepClosed = False,
    format: options.DataOutput = "table",
) -> None:
    """Return to the resources and images of an earlier revision.

    The rollback is a new revision. Volumes keep their present data, which an older version may not be able to read.
    With --restore-data they return to their snapshots from before the latest change of images, and their present data
    is kept as snapshots. Host paths, buckets and excluded volumes are never restored. For another time, use
    `app restore`.

    If the revision would let more clients in than now, choose --keep-closed or --allow-wider.

    \b
    cloudlessctl app rollback shop
    cloudlessctl app rollback shop 3 --dry-run
    cloudlessctl app rollback shop --restore-data --yes
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    if restore_data and revision:
        raise usage("--restore-data undoes the latest update, and takes no revision")
    if allow_wider and keep_closed:
        raise usage("--allow-wider and --keep-closed are mutually exclusive")
    fields: dict[str, Any] = {"namespace": app.namespace, "name": name, "dry_run": dry_run, "erase_data": erase_data}
    fields |= {"allow_wider": allow_wider, "keep_closed": keep_closed}
    if restore_data:
        waits_ms = timeout_ms if wait else 0
        undo(app, app_update_pb2.UndoAppUpdateRequest(**fields), yes=yes, timeout_ms=waits_ms, format=format)
        return
    request = app_pb2.RollbackAppRequest(**fields, number=revision, await_images=True)
    answer = pull_wait.awaiting(app, lambda: rpc.RollbackApp(app.client, request), limit_ms=timeout_ms)
    changes.report(app, answer, format, dry_run=dry_run)
    if wait and not dry_run:
        changes.await_workloads(app, answer.app, timeout_ms=timeout_ms)
