"""Implements `volume snapshot`, `snapshots` and `clone`."""

from contextlib import suppress
from datetime import UTC, datetime
from itertools import count
from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import spec_pb2, volume_pb2, volumesnapshot_pb2
from cloudless.core.syntax.quantity import parse_bytes
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, pairs, positive
from cloudless.ctl.cli import options
from cloudless.ctl.cli.following import TIMEOUT, Volume, Wait, follow
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands import get as get_
from cloudless.ctl.commands.volume.partial import refuse_partial
from cloudless.ctl.output import formats
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volume import resource as volumes
from cloudless.ctl.resources.volume.resource import STUB as VOLUMES
from cloudless.ctl.resources.volumesnapshot.resource import (
    STUB,
    VOLUMESNAPSHOT,
    message,
    pause,
    phase,
    progress,
    snapshots_of,
)
from cloudless.errors import AlreadyExists, CloudlessError, Conflict, FailedPrecondition
from cloudless.resources.volume.damage import described


@command("snapshot")
def snapshot(
    app: App,
    *,
    volume: Volume,
    name: Annotated[str, typer.Option("--name", metavar="NAME", help="Name.  [default: VOLUME.DATE-TIME]")] = "",
    labels: Annotated[tuple[str, ...], options.label("snapshot")] = (),
    wait: Wait = True,
    timeout: options.Timeout = TIMEOUT,
    format: options.DataOutput = "table",
) -> None:
    """Take a snapshot of a volume, also while it is in use.

    It holds the files as they would be after a power cut, and stores only what has changed since the last snapshot.
    It is kept until you delete it, even if the volume is deleted. For a schedule, set the volume's spec.snapshots.
    With an off-site target or a destination, the command also waits until the snapshot has been copied there.

    \b
    cloudlessctl volume snapshot pgdata --name before-upgrade
    cloudlessctl delete volumesnapshot before-upgrade
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    record = ask(app, volume, name, pairs(labels, "--label"))
    if wait:
        record = stored(app, record, timeout_ms)
        if found := described(VOLUMES.get(app, app.namespace, record.spec.volume).status.damage.report):
            app.note(f"warning: {found}; the snapshot has the good version only if an earlier one had it")
    status, shown = record.status, f"volumesnapshot/{record.metadata.name}"
    if format != "table":
        formats.print_data(app, format, VOLUMESNAPSHOT.data(record))
    elif wait:
        sizes = f"{rough_bytes(status.size_bytes)}, {rough_bytes(status.transferred_bytes)} added"
        app.print(f"{shown} ready: {sizes}; replicas paused for {pause(status.pause_ms)}")
    else:
        app.print(f"{shown} created")


@command("snapshots")
def snapshots(
    app: App,
    *,
    volume: Annotated[str, typer.Argument(metavar="[VOLUME]", autocompletion=options.names_of("volume"))] = "",
    format: options.Output = "table",
    selector: options.Selector = "",
    all_namespaces: options.AllNamespaces = False,
    no_headers: options.NoHeaders = False,
) -> None:
    """List the snapshots of one volume or of all, oldest first.

    \b
    cloudlessctl volume snapshots pgdata -o wide
    """
    query = Query("" if all_namespaces else app.namespace, all_namespaces, selector)
    get_.show_items(app, VOLUMESNAPSHOT, snapshots_of(app, query, volume), query, format=format, no_headers=no_headers)


@command("clone")
def clone(
    app: App,
    *,
    source: Annotated[str, typer.Argument(metavar="SNAPSHOT", autocompletion=options.names_of("volumesnapshot"))],
    name: Annotated[str, typer.Argument(metavar="NAME")],
    size: Annotated[
        str, typer.Option("--size", metavar="SIZE", help="Size.  [default: the original's, and grows as it fills]")
    ] = "",
    node: Annotated[
        str, typer.Option("--node", metavar="NODE", help="Create it there now.  [default: with its first replica]")
    ] = "",
    wait: Wait = True,
    timeout: options.Timeout = TIMEOUT,
    format: options.DataOutput = "table",
) -> None:
    """Create a volume with the contents of a snapshot.

    With volume/NAME in place of a snapshot, a snapshot of that volume is taken first. The new volume is filled when it
    gets its node, and its replicas wait for that.

    \b
    cloudlessctl volume clone before-upgrade pgdata-test
    cloudlessctl volume clone volume/pgdata pgdata-test --node nas
    """
    timeout_ms, size_bytes = duration_ms(timeout, "--timeout"), positive(parse_bytes, size, "--size")
    if source.startswith("volume/"):
        source = _taken(app, ask(app, source.removeprefix("volume/"), "", {}), timeout_ms).metadata.name
        app.note(f"note: volumesnapshot/{source} is kept until you delete it")
    origin = volume_pb2.VolumeSource(snapshot=source.removeprefix("volumesnapshot/"))
    request = volume_pb2.PutVolumeRequest(
        metadata=spec_pb2.Metadata(name=name, namespace=app.namespace),
        spec=volume_pb2.VolumeSpec(size_bytes=size_bytes, node=node, source=origin),
        expected_revision=0,
    )
    try:
        record = rpc.PutVolume(app.client, request).volume
    except AlreadyExists, Conflict:
        raise AlreadyExists(
            f"volume {name!r} already exists in namespace {app.namespace}",
            remedy=f"to replace its contents: cloudlessctl volume restore {name} {origin.snapshot}",
        ) from None
    if wait and node:
        record = filled(app, name, timeout_ms)
        refuse_partial([record])
    text = f"volume/{name} created from snapshot {origin.snapshot}"
    formats.print_result(app, format, volumes.VOLUME.data(record), text)
    if not node:
        app.note("note: it is filled on the node of its first replica")


def take(app: App, volume: str, labels: dict[str, str], timeout_ms: int) -> str:
    """Takes a snapshot for another command, and returns its name once ready. Raises CloudlessError and leaves none."""
    record = ask(app, volume, "", labels)
    try:
        return str(_taken(app, record, timeout_ms).metadata.name)
    except CloudlessError, KeyboardInterrupt:
        with suppress(CloudlessError):
            STUB.delete(app, app.namespace, record.metadata.name)
        raise


def ask(app: App, volume: str, name: str, labels: dict[str, str]) -> volumesnapshot_pb2.VolumeSnapshot:
    """Requests a snapshot of the volume, under `name` or a free generated one, and returns its record."""
    volumes.STUB.get(app, app.namespace, volume)  # a snapshot of a misspelt volume would wait for it
    stem = f"{volume[:200].rstrip('.-')}.{datetime.fromtimestamp(app.clock.now_ms() / 1000, UTC):%Y%m%d-%H%M%S}"
    for number in count(1):
        request = volumesnapshot_pb2.PutVolumeSnapshotRequest(
            metadata=spec_pb2.Metadata(
                name=name or (stem if number == 1 else f"{stem}-{number}"), namespace=app.namespace, labels=labels
            ),
            spec=volumesnapshot_pb2.VolumeSnapshotSpec(volume=volume),
            expected_revision=0,
        )
        try:
            return rpc.PutVolumeSnapshot(app.client, request).volumesnapshot
        except AlreadyExists, Conflict:
            if name:
                break
    raise AlreadyExists(
        f"volume snapshot {name!r} already exists in namespace {app.namespace}", remedy="use another name"
    )


def _taken(app: App, record: volumesnapshot_pb2.VolumeSnapshot, timeout_ms: int) -> Any:
    """Waits until the snapshot is taken, and returns it. Raises FailedPrecondition (SnapshotFailed),
    DeadlineExceeded."""
    name = record.metadata.name
    if record.status.message:
        app.note(f"waiting: {record.status.message}")
    record = follow(
        app,
        f"volumesnapshot/{name}",
        read=lambda: STUB.get(app, app.namespace, name),
        doing=lambda item: (message(item) or phase(item)) if phase(item) in ("Pending", "Capturing") else "",
        timeout_ms=timeout_ms,
    )
    if not record.status.root:
        raise FailedPrecondition(
            f"volumesnapshot/{name} failed: {record.status.message}",
            reason="SnapshotFailed",
            remedy=f"fix the cause, remove it with `cloudlessctl delete volumesnapshot {name}`, and try again",
        )
    return record


def stored(app: App, record: volumesnapshot_pb2.VolumeSnapshot, timeout_ms: int) -> Any:
    """Waits until the snapshot is taken and, if it has a destination, copied there. Returns it. Raises
    FailedPrecondition (SnapshotFailed, OffsiteCopyFailed), DeadlineExceeded."""
    record, name = _taken(app, record, timeout_ms), record.metadata.name
    if record.status.HasField("upload"):
        record = follow(
            app,
            f"volumesnapshot/{name}",
            read=lambda: STUB.get(app, app.namespace, name),
            doing=lambda item: "uploading" if item.status.HasField("upload") and not item.status.upload.failure else "",
            timeout_ms=timeout_ms,
        )
    if failure := record.status.upload.failure:
        raise FailedPrecondition(
            f"volumesnapshot/{name} is ready in the fabric, but is not off-site yet: {failure}",
            reason="OffsiteCopyFailed",
            remedy="fix the cause; the fabric retries the upload",
        )
    return record


def filled(app: App, name: str, timeout_ms: int, *, earlier_id: int = 0) -> Any:
    """Waits until a volume is filled from its snapshot, and returns it.

    If the attempt `earlier_id` fails, it waits for the next. Raises FailedPrecondition (RestoreFailed),
    DeadlineExceeded.
    """

    def doing(volume: volume_pb2.PersistentVolume) -> str:
        """Returns the fill's present activity, or an empty string once it has ended."""
        fill, busy = volume.status.fill, volumes.phase(volume) in ("Creating", "Restoring")
        if busy and fill.failure and fill.id == earlier_id:
            return "its node tries again within a minute"
        return (volume.status.message or progress(fill.progress) or "restoring") if busy and not fill.failure else ""

    record = follow(
        app,
        f"volume/{name}",
        read=lambda: volumes.STUB.get(app, app.namespace, name),
        doing=doing,
        timeout_ms=timeout_ms,
    )
    if volumes.phase(record) != "Ready":
        raise FailedPrecondition(
            f"volume/{name} was not filled: {record.status.fill.failure or 'it is ' + volumes.phase(record)}",
            reason="RestoreFailed",
            remedy=f"its node retries; see `cloudlessctl describe volume {name}`",
        )
    return record
