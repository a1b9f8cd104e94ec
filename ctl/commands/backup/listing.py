"""Implements `backup list`, which lists the snapshots in an external bucket."""

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import external
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import age, instant
from cloudless.ctl.resources.cells import rough_bytes


@command("list")
def list_snapshots(
    app: App,
    *,
    url: external.Url,
    endpoint: external.Endpoint,
    credentials_file: external.CredentialsFile,
    region: external.Region = "us-east-1",
    ca_file: external.CaFile = None,
    include_deleted: external.IncludeDeleted = False,
    format: options.DataOutput = "table",
) -> None:
    """List the snapshots in an external S3 bucket, oldest first. It needs no fabric.

    The other commands take a snapshot's ID or NAME, or its SOURCE for the latest one. Each row of an app is a restore
    point, and its SIZE includes its volumes.

    \b
    cloudlessctl backup list s3://backups --endpoint https://s3.example.com --credentials-file s3.env
    """
    at = external.destination(url, endpoint, credentials_file, region, ca_file)
    with external.snapshots(app, at, include_deleted=include_deleted) as found:
        from cloudless.backups.repository import points

        rows = [
            (
                stored.id,
                stored.source or "-",
                "(unreadable)"
                if stored.problem
                else (stored.about.name or "-")
                + (" (incomplete)" if stored.about.unreadable else "")
                + (f" ({stored.about.inactive})" if stored.about.inactive else "")
                + (" (without its data)" if stored.parts and points.expired_volumes(found, stored) else ""),
                instant(stored.about.taken_at_ms),
                age(stored.about.taken_at_ms, app.clock.now_ms()),
                rough_bytes(stored.about.size_bytes + sum(part.size_bytes for part in stored.parts))
                if stored.described
                else "-",
            )
            for stored in found
        ]
    formats.print_list(app, format, map(external.data, found), ("ID", "SOURCE", "NAME", "TAKEN", "AGE", "SIZE"), rows)
    if count := sum(bool(stored.problem) for stored in found):
        app.note(
            f"warning: {count} of {len(found)} snapshots have another password or are damaged; see `backup verify`"
        )
