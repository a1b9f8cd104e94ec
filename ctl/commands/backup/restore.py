"""`backup restore`."""

from __future__ import annotations

from typing import Annotated

import typer

from cloudless.core.syntax.quantity import parse_bytes
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, positive, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import external
from cloudless.ctl.output import formats

_TIMEOUT = "48h"  # a large volume on a home link


@command("restore")
def restore(
    app: App,
    *,
    url: external.Url,
    snapshot: external.Snapshot,
    endpoint: external.Endpoint,
    credentials_file: external.CredentialsFile,
    name: Annotated[str, typer.Option("--as", metavar="NAME", help="Restore to this name.  [default: its own]")] = "",
    node: Annotated[str, options.node("--node", "The volume's node.  [default: the best that fits]")] = "",
    size: Annotated[
        str, typer.Option("--size", metavar="SIZE", help="Size of a new volume.  [default: grows as it fills]")
    ] = "",
    yes: Annotated[bool, typer.Option("-y", "--yes", help="Replace the contents of an existing volume.")] = False,
    gateway: Annotated[
        str,
        typer.Option("--gateway", metavar="URL", help="S3 gateway for a bucket.  [default: the first that answers]"),
    ] = "",
    region: external.Region = "us-east-1",
    ca_file: external.CaFile = None,
    include_deleted: external.IncludeDeleted = False,
    timeout: options.Timeout = _TIMEOUT,
    format: options.DataOutput = "table",
) -> None:
    """Restore a snapshot from an external S3 bucket into this fabric.

    Any fabric can have taken it.

    SNAPSHOT is an ID or a name from `backup list`, or volume/NAME for the latest. The volume is created in the current
    namespace; apply its workloads afterwards. Its node downloads the data, with the credentials in a temporary secret.
    The external bucket is not changed. After an interruption, run the command again.

    With bucket/NAME, it fills a new or empty bucket with all objects and versions, from this machine through a gateway.

    \b
    cloudlessctl backup restore s3://backups volume/pgdata --endpoint https://s3.example --credentials-file s3.env
    """
    from cloudless.ctl.commands.backup.volume_restore import VolumeRestore

    timeout_ms, size_bytes = duration_ms(timeout, "--timeout"), positive(parse_bytes, size, "--size")
    at = external.destination(url, endpoint, credentials_file, region, ca_file)
    with external.snapshots(app, at, include_deleted=include_deleted) as found:
        stored = external.chosen(app, found, snapshot)
        if not (name := name or stored.about.source):
            raise usage(f"snapshot {stored.id} does not name its volume", "add --as NAME")
        if stored.about.namespace not in ("", app.namespace):
            app.note(f"note: it is restored into namespace {app.namespace}, not {stored.about.namespace}; see -n")
        if stored.about.kind == "bucket":
            if node or size:
                raise usage("--node and --size are only for the snapshot of a volume")
            from cloudless.ctl.commands.backup import bucket_restore

            count = bucket_restore.restore(app, stored, name, gateway=gateway)
            text = f"bucket/{name} restored: {count} objects and versions of snapshot {stored.id}"
            formats.print_result(app, format, external.data(stored) | {"bucket": name}, text)
            return
        VolumeRestore(app, at, stored, name, include_deleted=include_deleted).run(
            node=node, size_bytes=size_bytes, confirmed=yes, timeout_ms=timeout_ms, format=format
        )
