"""Implements `log-archive enable`, `disable` and `status`."""

from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import replica_log_pb2 as pb
from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import span
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import pair
from cloudless.wording import counted

log_archive = group("log-archive", "Keep the logs of replicas after their node is gone.")


@command("enable")
def enable(
    app: App,
    *,
    retention: Annotated[
        str, typer.Option("--retention", metavar="DURATION", help="How long to keep lines.  [default: 7d]")
    ] = "",
    quota: Annotated[
        str, typer.Option("--quota", metavar="SIZE", help="Compressed size of all lines.  [default: 1Gi]")
    ] = "",
    format: options.DataOutput = "table",
) -> None:
    """Store the output of all replicas in a bucket, or change the limits.

    `cloudlessctl logs` and the console then also show the lines of deleted replicas and lost nodes. At the quota, the
    oldest lines of the largest namespace are deleted. An option that you omit keeps its value.

    \b
    cloudlessctl log-archive enable
    cloudlessctl log-archive enable --retention 30d --quota 5Gi
    """
    request = pb.SetLogArchiveRequest(
        enabled=True,
        retention_ms=positive(quantity.parse_age, retention, "--retention"),
        quota_bytes=positive(quantity.parse_bytes, quota, "--quota"),
    )
    _show(app, rpc.SetLogArchive(app.client, request).archive, format)


@command("disable")
def disable(app: App, *, format: options.DataOutput = "table") -> None:
    """Stop storing new lines.

    Stored lines stay readable until they expire. To delete them now, delete the bucket.

    \b
    cloudlessctl log-archive disable
    cloudlessctl bucket delete cloudless-logs -n cloudless-system --destroy-objects
    """
    _show(app, rpc.SetLogArchive(app.client, pb.SetLogArchiveRequest()).archive, format)


@command("status")
def status(app: App, *, format: options.DataOutput = "table") -> None:
    """Show the limits and the size of the log archive.

    \b
    cloudlessctl log-archive status
    """
    _show(app, rpc.GetLogArchive(app.client, pb.GetLogArchiveRequest()).archive, format)


def _show(app: App, archive: pb.LogArchive, format: str) -> None:
    """Prints the log archive's settings, size and warnings, or its message in a data format."""
    if format != "table":
        formats.print_data(app, format, formats.plain(archive))
        return
    app.print(pair("Log archive", "enabled" if archive.enabled else "disabled; logs stay only on their nodes"))
    if archive.bucket:
        app.print(pair("Bucket", f"{archive.namespace}/{archive.bucket}"))
        app.print(pair("Retention", span(archive.retention_ms) if archive.retention_ms else "unlimited"))
    if archive.quota_bytes or archive.objects:
        quota = f" of {rough_bytes(archive.quota_bytes)}" if archive.quota_bytes else ""
        app.print(pair("Size", f"{rough_bytes(archive.size_bytes)}{quota}, in {counted(archive.objects, 'object')}"))
    if archive.failure:
        app.note(f"warning: new lines cannot be stored: {archive.failure}")
    if archive.enabled and not archive.holders:
        app.note("warning: no node lends disk space, so the archive holds only 16 MiB")
        app.note("hint: on a node, run `cloudless-agent owner set --object-disk 5Gi`")


log_archive.add(enable, disable, status)
