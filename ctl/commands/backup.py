"""`cluster backup`, `restore` and `recover`: the whole fabric as one file, or out of what a survivor has."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from cloudless import backup as file
from cloudless import recovery
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.client.client import Client
from cloudless.ctl.commands.doctor.command import ask_all
from cloudless.ctl.output import formats
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.times import instant
from cloudless.errors import FailedPrecondition, NotFound

# Making it takes a while on a large fabric before the first byte comes.
_BACKUP_TIMEOUT_MS = 10 * 60_000


@command("backup")
def backup(
    app: App,
    *,
    path: Annotated[Path, typer.Argument(metavar="FILE", click_type=options.PathType(dir_okay=False))],
    force: Annotated[bool, typer.Option("--force", help="Replace the file.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Save the whole fabric, its keys included, into one file.

    It is consistent as of one entry of the log and checksummed throughout, and it appears under its name whole or not
    at all. Whoever has it can be this fabric: keep it where private keys belong. Writes go on meanwhile.

    With --stale it needs no leader, and is what the coordinator has that knows most of those that answer.

    \b
    cloudlessctl cluster backup fabric.backup
    cloudlessctl cluster backup --stale survivor.backup
    """
    formats.check_data(format)
    if path.exists() and not force:
        raise FailedPrecondition(
            f"{path} is there already", reason="FileExists", remedy="choose another name, or replace it with --force"
        )
    if not path.parent.is_dir():
        raise NotFound(f"there is no folder {path.parent}", reason="NoSuchFile")
    client = _newest(app) if app.stale else app.client
    answers, cancel = client.stream("Cluster", "Backup", control_pb2.BackupRequest(), timeout_ms=_BACKUP_TIMEOUT_MS)
    try:
        with file.BackupWriter(path) as writer, Progress(app) as progress:
            received = 0
            for answer in answers:
                writer.write(answer.data)
                received += len(answer.data)
                progress.show(f"received {received / 1e6:.1f} MB of {max(answer.total_bytes, received) / 1e6:.1f} MB")
            info = writer.finish()
    finally:
        cancel()
        if client is not app.client:
            client.close()
    if format != "table":
        formats.print_data(app, format, _data(path, info))
        return
    app.print(f"{path}: entry {info.index} of {info.trust_domain}, {received} bytes, state {info.state_hash}")


def _newest(app: App) -> Client:
    """Of the coordinators that answer, the one that has most: without a leader, they differ."""
    answered = [one for one in ask_all(app) if one.status is not None]
    if not answered:
        return app.client  # its error says why
    return app.client_at((max(answered, key=lambda one: one.status.applied_index).address,))


@command("restore")
def restore(
    app: App,
    *,
    path: Annotated[Path, typer.Argument(metavar="FILE", click_type=options.PathType(dir_okay=False))],
    directory: Annotated[
        Path | None,
        typer.Option(
            "--data-dir",
            metavar="FOLDER",
            click_type=options.PathType(file_okay=False),
            help="The new coordinator's data folder, empty or not there yet.",
        ),
    ] = None,
    check: Annotated[bool, typer.Option("--check", help="Only read the file and say what it is.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Begin a new cluster from a backup, on the machine of its first coordinator.

    Every byte of the file is checked, and it is put into the data folder; the coordinator that is then started with
    that folder continues the fabric, alone, as of the backup. Add the other coordinators anew, under new ids. Stop the
    old ones for good first: nodes go with whoever they reach.

    For a service of systemd, `deployments/install --role coordinator --name ID --restore FILE` does all of this.

    \b
    cloudlessctl cluster restore fabric.backup --check
    cloudlessctl cluster restore fabric.backup --data-dir /var/lib/cloudless/coordinator
    """
    from cloudless.ctl.arguments import usage

    formats.check_data(format)
    if check == (directory is not None):
        raise usage("either --data-dir or --check")
    info = file.verify(path) if directory is None else file.place(path, directory.absolute())
    if format != "table":
        placed = {} if directory is None else {"dataDir": str(directory.absolute())}
        formats.print_data(app, format, _data(path, info) | placed)
        return
    _say(app, path, info)
    if directory is not None:
        app.print(
            f"start it with: cloudless-coordinator --id NEW_ID --data-dir {directory} "
            f"--identity-trust-domain {info.trust_domain}"
        )
        app.print("or, as a service: set id in its settings, then `systemctl start cloudless-coordinator`")


@command("recover")
def recover(
    app: App,
    *,
    directory: Annotated[
        Path,
        typer.Option(
            "--data-dir",
            metavar="FOLDER",
            click_type=options.PathType(file_okay=False),
            help="The surviving coordinator's data folder.",
        ),
    ],
    format: options.DataOutput = "table",
) -> None:
    """Go on with one coordinator when most of them are lost for good.

    On the machine of a survivor, which must be stopped. Its next start makes a new cluster of it alone, with everything
    that its log holds; nodes and contexts find it where it was. Only for coordinators that never come back: those that
    are merely off are started instead, and nothing is lost.

    \b
    sudo systemctl stop cloudless-coordinator
    sudo cloudlessctl cluster recover --data-dir /var/lib/cloudless/coordinator
    sudo systemctl start cloudless-coordinator
    """
    formats.check_data(format)
    recovery.ask(directory)
    if format != "table":
        formats.print_data(app, format, {"dataDir": str(directory.absolute())})
        return
    app.print(f"{directory}: the next start of this coordinator begins a new cluster with what it has")
    app.print("start it now: sudo systemctl start cloudless-coordinator")


def _data(path: Path, info: file.BackupInfo) -> dict[str, Any]:
    return {
        "path": str(path),
        "bytes": path.stat().st_size,
        "trustDomain": info.trust_domain,
        "index": info.index,
        "term": info.term,
        "stateHash": info.state_hash,
        "createdAtMs": info.created_at_ms,
        "version": info.version,
        "schema": info.schema,
        "engine": info.engine,
    }


def _say(app: App, path: Path, info: Any) -> None:
    made = f"made {instant(info.created_at_ms)} by version {info.version}"
    app.print(
        f"{path}: entry {info.index} of {info.trust_domain}, state {info.state_hash}, {made}; every byte is right"
    )
