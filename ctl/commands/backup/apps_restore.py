"""Implements `backup restore-data` of one app, several or all. The failure of one does not stop the others."""

import contextlib
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import offsite_pb2
from cloudless.backups.repository import app_copies, catalog
from cloudless.backups.repository.catalog import Stored
from cloudless.ctl.app import App
from cloudless.ctl.commands.backup import external
from cloudless.ctl.commands.backup.app_restore import AppRestore
from cloudless.ctl.commands.backup.app_restore import Options as Options
from cloudless.ctl.output import formats
from cloudless.ctl.output.table import safe
from cloudless.ctl.resources.app import changes
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.backups.control_plane.remote import Destination

_START_MS: Final = 15 * 60_000  # for which the workloads are awaited


def names_of_all(app: App, found: Sequence[Stored]) -> list[str]:
    """Returns the names of the bucket's apps, except those that were deleted or down. Raises NotFound if none."""
    copies = catalog.latest_of_histories([stored for stored in found if stored.about.kind == "app"])
    active = sorted({copy.source for copy in copies if not copy.about.inactive})
    for omitted in (copy for copy in copies if copy.source not in active):
        app.note(f"note: {omitted.source} was {omitted.about.inactive}, and is left out; to restore it, name it")
    if not active:
        remedy = "only `backup target` stores apps; restore volumes one by one, as `backup list` names them"
        raise NotFound("the bucket has no app to restore", reason="SnapshotNotFound", remedy=remedy)
    return active


def note_left_out(app: App, found: Sequence[Stored], command: Callable[..., str]) -> int:
    """Names the data that a restore of all apps does not bring back, and that the fabric lacks. Returns how many such
    copies are not those of a deleted app. `command` makes a restore command of its arguments."""
    latest, used = catalog.latest_of_histories(found), set[str]()
    retired = set[str]()  # the data of apps that were deleted or down, which nobody expects back
    for app_copy in (stored for stored in latest if stored.about.kind == "app"):
        with contextlib.suppress(CloudlessError):  # its restore reports that
            copy, namespace = app_copies.read(app_copy.root()), app_copy.about.namespace
            sources = retired if app_copy.about.inactive else used
            sources.update(f"volume/{namespace}/{volume.metadata.name}" for volume in copy.volumes)
            sources.update(f"bucket/{namespace}/{bucket}" for bucket in copy.buckets)
    left = [
        stored
        for stored in latest
        if stored.source and stored.about.kind in ("volume", "bucket") and stored.source not in used
        if app.fabric.get(stored.about.kind.capitalize(), stored.about.namespace, stored.about.source) is None
    ]
    histories = Counter(stored.source for stored in left)
    for unused in sorted(left, key=lambda stored: stored.source):
        how = command(unused.source if histories[unused.source] == 1 else unused.id, "-n", unused.about.namespace)
        app.note(safe(f"warning: {unused.source} is left out, because no restored app uses it; to restore it: `{how}`"))
    if unknown := sum(not stored.source for stored in latest):
        app.note(
            f"warning: {counted(unknown, 'directory', 'directories')} of the bucket with unreadable or unnamed "
            "snapshots cannot be restored with --all; see `cloudlessctl backup list`"
        )
    return sum(stored.source not in retired for stored in left)


def restore(
    app: App, at: Destination, found: list[Stored], names: Sequence[str], options: Options, *, wait: bool, format: str
) -> None:
    """Restores the named apps, each into its own namespace unless `-n` names one, and prints the result.

    Raises CloudlessError only after trying all.
    """
    errors: list[tuple[str, CloudlessError]] = []
    applied: list[tuple[Stored, Any, bool]] = []  # and whether it can start
    volumes = set[tuple[str, str]]()
    for name in names:
        with _collect_error(errors, name):
            stored = external.chosen(app, found, name, whole=options.is_past)
            with app.in_namespace(app.explicit_namespace or stored.about.namespace):
                work = AppRestore(app, at, found, stored, options=options, restored=volumes, is_exact="/" not in name)
                applied.append((stored, work.run(), all(lack.reason != "ImageMissing" for lack in work.shortfalls)))
            errors += ((name, shortfall) for shortfall in work.shortfalls)
    for stored, item, can_start in applied:
        with _collect_error(errors, stored.source), app.in_namespace(item.metadata.namespace):
            if wait and can_start:
                changes.await_workloads(app, item, timeout_ms=min(options.timeout_ms, _START_MS))
            changes.note_protection(app, item)
    values = [external.data(stored) | {"namespace": item.metadata.namespace} for stored, item, _ in applied]
    lines = (
        f"app/{value['source']} restored in namespace {value['namespace']} from copy {value['id']}" for value in values
    )
    if applied:
        formats.print_result(app, format, {"items": values}, *lines)
        _remind_of_target(app)
    if len(errors) == 1:
        raise errors[0][1]
    for name, error in errors:
        app.note(f"error: {name}: {error}")
    if errors:
        what = f"{len(dict(errors))} of {len(names)} apps are not restored in full"
        raise FailedPrecondition(what, reason="RestoreFailed", remedy="fix the causes above, and run the command again")


@contextlib.contextmanager
def _collect_error(errors: list[tuple[str, CloudlessError]], name: str) -> Iterator[None]:
    """Catches a CloudlessError in the block, and appends it to `errors` with the name."""
    try:
        yield
    except CloudlessError as error:
        errors.append((name, error))


def _remind_of_target(app: App) -> None:
    """Prints a note if the fabric has no off-site target."""
    with contextlib.suppress(CloudlessError):
        if not rpc.GetOffsiteStatus(app.client, offsite_pb2.GetOffsiteStatusRequest(omit_coverage=True)).HasField(
            "target"
        ):
            app.note("note: this fabric makes no off-site copies yet; set its target with `cloudlessctl backup target`")
