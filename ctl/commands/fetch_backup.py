"""Implements `backup fetch-fabric`, which lists and downloads the backups that coordinators uploaded to S3."""

import contextlib
from pathlib import Path
from typing import Annotated

import typer

from cloudless.backups.control_plane import file_format as file
from cloudless.core.syntax.quantity import format_bytes
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.cluster_backup import check_target, print_backup
from cloudless.ctl.output import formats
from cloudless.ctl.output.progress import Progress
from cloudless.errors import NotFound

_FILE = options.PathType(dir_okay=False)


@command("fetch-fabric")
def fetch_backup(
    app: App,
    *,
    source: Annotated[str, typer.Argument(metavar="s3://BUCKET[/PREFIX][/NAME]")],
    path: Annotated[Path | None, typer.Argument(metavar="[FILE]", click_type=_FILE)] = None,
    endpoint: Annotated[str, typer.Option("--endpoint", metavar="URL", help="The S3 endpoint.")],
    credentials_file: Annotated[
        Path,
        typer.Option(
            "--credentials-file",
            metavar="FILE",
            click_type=_FILE,
            help="Has the lines AWS_ACCESS_KEY_ID=, AWS_SECRET_ACCESS_KEY= and PASSWORD=, as for the coordinator.",
        ),
    ],
    region: Annotated[str, typer.Option("--region", metavar="REGION", help="The bucket's region.")] = "us-east-1",
    ca_file: Annotated[
        Path | None, typer.Option("--ca-file", metavar="FILE", click_type=_FILE, help="The endpoint's CA certificate.")
    ] = None,
    force: options.Overwrite = False,
    format: options.DataOutput = "table",
) -> None:
    """List or download the backups that coordinators uploaded to an S3 bucket.

    Without FILE, it lists them. With FILE, it downloads the named backup or the newest one, decrypts it and verifies
    it, ready for `backup restore-fabric`. It needs no coordinator. Store the file like a private key.

    \b
    cloudlessctl backup fetch-fabric s3://backups/home --endpoint https://s3.example --credentials-file s3.env
    cloudlessctl backup fetch-fabric s3://backups last.backup --endpoint https://s3.example --credentials-file s3.env
    """
    from cloudless.backups.control_plane import remote as remote_backup
    from cloudless.s3.endpoint import S3Directory

    bucket, _, prefix = source.removeprefix("s3://").partition("/")
    if not source.startswith("s3://") or not bucket:
        raise usage("the source must look like s3://BUCKET/PREFIX")
    directory, _, name = prefix.rpartition("/")
    prefix, name = (directory, name) if remote_backup.NAME.fullmatch(name) else (prefix, "")
    if path is not None:
        check_target(path, force=force)
    destination = remote_backup.destination(
        endpoint=endpoint,
        bucket=bucket,
        prefix=prefix,
        region=region,
        credentials_file=credentials_file,
        ca_file=ca_file,
    )
    with contextlib.closing(S3Directory(destination.location)) as objects:
        listed = objects.sizes(name or "fabric-")
        sizes = {key: listed[key] for key in sorted(listed) if remote_backup.NAME.fullmatch(key)}
        if not sizes:
            raise NotFound(
                f"there is no backup at {objects.url}{name}",
                reason="NoSuchBackup",
                remedy="use the coordinator's backup.s3.bucket and backup.s3.prefix",
            )
        if path is None:
            values = ({"name": key, "bytes": size} for key, size in sizes.items())
            rows = [(key, format_bytes(size)) for key, size in sizes.items()]
            formats.print_list(app, format, values, ("NAME", "SIZE"), rows)
            return
        name, received = max(sizes), 0
        with file.BackupWriter(path) as writer, Progress(app) as progress:
            for piece in remote_backup.decrypt(objects.download(name), destination.password):
                writer.write(piece)
                received += len(piece)
                progress.show(f"received {received / 1e6:.1f} MB of {sizes[name] / 1e6:.1f} MB")
            info = writer.finish()
    print_backup(app, path, info, format)
