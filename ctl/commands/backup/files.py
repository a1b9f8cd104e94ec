"""Implements `backup files`, which lists a directory of an external snapshot."""

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import external
from cloudless.ctl.commands.volume.files import Path, print_files


@command("files")
def files(
    app: App,
    *,
    url: external.Url,
    snapshot: external.Snapshot,
    path: Path = "/",
    endpoint: external.Endpoint,
    credentials_file: external.CredentialsFile,
    until: options.At = "",
    region: external.Region = "us-east-1",
    ca_file: external.CaFile = None,
    include_deleted: external.IncludeDeleted = False,
    format: options.DataOutput = "table",
) -> None:
    """List a directory of a snapshot in an external S3 bucket. It needs no fabric.

    SNAPSHOT is an ID or a name from `backup list`, or volume/NAME or bucket/NAME for the latest. To copy a path, use
    `backup restore-files --path`.

    \b
    cloudlessctl backup files s3://backups volume/photos /2025 --endpoint https://s3.example --credentials-file s3.env
    """
    at = external.destination(url, endpoint, credentials_file, region, ca_file)
    with external.snapshots(app, at, include_deleted=include_deleted, until=until) as found:
        from cloudless.backups.repository import object_files, object_list, paths

        stored = external.chosen(app, found, snapshot)
        if stored.about.kind == "app":
            raise usage("the copy of an app has no files to list", "`backup restore-files` writes its sources")
        if stored.about.kind == "bucket":
            objects = object_files.current(object_list.read(stored.repository, stored.root()), "")
            entries = object_files.entries(objects, directory_time_ms=stored.about.taken_at_ms)
        else:
            entries = stored.repository.entries(stored.root())
    print_files(app, format, paths.listing(entries, path))
