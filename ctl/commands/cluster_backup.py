"""Saves and restores backup files of the fabric's state, and recovers from quorum loss."""

from pathlib import Path
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.backups.control_plane import file_format as file
from cloudless.backups.control_plane import recovery
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.client.client import Client
from cloudless.ctl.commands.doctor.command import ask_all
from cloudless.ctl.output import formats
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.times import instant
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.machine import machine_id

# On a large fabric, the first byte can take a long time.
_BACKUP_TIMEOUT_MS = 10 * 60_000


@command("save-fabric")
def backup(
    app: App,
    *,
    path: Annotated[Path, typer.Argument(metavar="FILE", click_type=options.PathType(dir_okay=False))],
    force: options.Overwrite = False,
    format: options.DataOutput = "table",
) -> None:
    """Back up the fabric's state, audit log and keys to one file.

    The backup is checksummed, consistent as of one log entry, and written atomically. Writes continue meanwhile. Anyone
    who has the file can impersonate the fabric: store it like a private key.

    With --stale, no leader is needed: the backup comes from the most up-to-date reachable coordinator.

    \b
    cloudlessctl backup save-fabric fabric.backup
    cloudlessctl backup save-fabric --stale survivor.backup
    """
    check_target(path, force=force)
    client = _newest(app) if app.stale else app.client
    request = control_pb2.BackupRequest(format_max=file.FORMAT, machine_id=machine_id())
    answers, cancel = rpc.Backup(client, request, timeout_ms=_BACKUP_TIMEOUT_MS)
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
    text = f"{path}: entry {info.index} of {info.trust_domain}, {received} bytes, state {info.state_hash}"
    formats.print_result(app, format, _data(path, info), text)


def check_target(path: Path, *, force: bool) -> None:
    """Raises if the file exists without `force`, or if its directory does not exist."""
    if path.exists() and not force:
        raise FailedPrecondition(
            f"{path} already exists", reason="FileExists", remedy="choose another name, or overwrite it with --force"
        )
    if not path.parent.is_dir():
        raise NotFound(f"directory {path.parent} does not exist", reason="NoSuchFile")


def print_backup(app: App, path: Path, info: file.BackupInfo, format: str, **more: str) -> None:
    """Prints the backup's details as a line that calls its checksum verified, or in a data format."""
    made = f"made {instant(info.created_at_ms)} by version {info.version}"
    text = f"{path}: entry {info.index} of {info.trust_domain}, state {info.state_hash}, {made}; checksum verified"
    formats.print_result(app, format, _data(path, info) | more, text)


def _newest(app: App) -> Client:
    """Returns a client of the reachable coordinator with the highest applied index; without a leader, they differ."""
    answered = {reply.address: reply.status.applied_index for reply in ask_all(app) if reply.status is not None}
    if not answered:
        return app.client  # its error gives the cause
    return app.client_at((max(answered, key=answered.__getitem__),))


@command("restore")
def restore(
    app: App,
    *,
    path: Annotated[Path, typer.Argument(metavar="FILE", click_type=options.PathType(dir_okay=False, readable=False))],
    directory: Annotated[
        Path | None, options.directory("--data-dir", "The new coordinator's data directory; must be empty or absent.")
    ] = None,
    check: Annotated[bool, typer.Option("--check", help="Only verify and describe the backup.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Restore a backup as a new cluster, on its first coordinator's machine.

    The file is verified and placed in the data directory. A coordinator started with that directory continues the
    fabric from the backup, as its only member. Add the other coordinators again with new IDs. Stop the old ones
    permanently first: nodes follow whichever coordinator they reach.

    For a systemd service, `deployments/install --role coordinator --name ID --restore FILE` does all of this.

    \b
    cloudlessctl backup restore-fabric fabric.backup --check
    cloudlessctl backup restore-fabric fabric.backup --data-dir /var/lib/cloudless/coordinator
    """
    if check == (directory is not None):
        raise usage("specify exactly one of --data-dir and --check")
    restore_file(app, path, directory, format)


def restore_file(app: App, path: Path, directory: Path | None, format: str) -> None:
    """Verifies a backup file, places it in the data `directory` if one is given, and prints the result."""
    info = file.verify(path) if directory is None else file.place(path, directory.absolute())
    print_backup(app, path, info, format, **({} if directory is None else {"dataDir": str(directory.absolute())}))
    if format == "table" and directory is not None:
        app.print(
            f"start it with: cloudless-coordinator --id NEW_ID --data-dir {directory} "
            f"--identity-trust-domain {info.trust_domain}"
        )
        app.print("or, as a service: set id in its settings, then `systemctl start cloudless-coordinator`")
        app.print("if the fabric has an external master key, set master_key.source too: no backup contains that key")


@command("restore-quorum")
def recover(
    app: App,
    *,
    directory: Annotated[
        Path, options.directory("--data-dir", "The surviving coordinator's data directory.", readable=False)
    ],
    format: options.DataOutput = "table",
) -> None:
    """Recover from permanent quorum loss with one surviving coordinator.

    Run this on the survivor's machine while the survivor is stopped. On its next start it forms a single-member cluster
    with everything in its log, at the same address. Use this only if the other coordinators will never return: if they
    are just stopped, start them instead, and nothing is lost.

    \b
    sudo systemctl stop cloudless-coordinator
    sudo cloudlessctl backup restore-quorum --data-dir /var/lib/cloudless/coordinator
    sudo systemctl start cloudless-coordinator
    """
    recovery.ask(directory)
    if format != "table":
        formats.print_data(app, format, {"dataDir": str(directory.absolute())})
        return
    app.print(f"{directory}: on its next start, this coordinator forms a new cluster from its own log")
    app.print("start it now: sudo systemctl start cloudless-coordinator")


def _data(path: Path, info: file.BackupInfo) -> dict[str, object]:
    """Returns the backup file's path, size and header fields as a dictionary for JSON or YAML."""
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
