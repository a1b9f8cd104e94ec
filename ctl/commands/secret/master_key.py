"""Implements `secret master-key`, `rotate-master-key` and `migrate-master-key`."""

import time
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import secret_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant, span
from cloudless.errors import DeadlineExceeded

_SLOW_CALL_MS: Final = 130_000  # above the coordinator's own waits, so that its error arrives
_POLL_S: Final = 0.3


@command("master-key")
def show(app: App, *, format: options.DataOutput = "table") -> None:
    """Show the master key's source and rotation.

    \b
    cloudlessctl secret master-key
    """
    info = _info(app)
    if format != "table":
        formats.print_data(app, format, formats.plain(info))
        return
    interval_ms = info.rotation_interval_ms
    for label, text in (
        ("Master key", str(info.master_key)),
        ("Source", f"{info.source}, key {info.key_id}" if info.key_id else "derived from tokens.key"),
        ("Rotated", instant(info.rotated_at_ms) if info.rotated_at_ms else ""),
        ("Rotation", f"every {span(interval_ms)}" if interval_ms else "manual"),
        ("Protects", f"{info.secrets} secrets, {info.versions} versions"),
        ("In progress", _progress(info)),
        ("Problem", info.problem),
        ("Notice", info.notice),
        *(("Left over", copy) for copy in info.remaining_copies),
    ):
        if text:
            app.print(f"{label + ':':<13}{text}")


@command("rotate-master-key")
def rotate(app: App) -> None:
    """Protect all secrets with a new master key.

    The data keys of all kept versions are rewrapped, and secrets stay readable meanwhile. The data itself is not
    re-encrypted. To replace an external key, use `migrate-master-key`.

    \b
    cloudlessctl secret rotate-master-key
    """
    answer = rpc.RotateMasterKey(app.client, secret_pb2.RotateMasterKeyRequest())
    app.print(f"master key {answer.master_key} protects {answer.secrets} secrets")


@command("migrate-master-key")
def migrate(
    app: App,
    *,
    wait: Annotated[str, typer.Option("--wait", metavar="DURATION", help="How long to wait for completion.")] = "10m",
    delete_backups: Annotated[
        bool, typer.Option("--delete-backups", help="Delete the earlier scheduled backups in the data directories.")
    ] = False,
    format: options.DataOutput = "table",
) -> None:
    """Move secrets to an external master key.

    All kept versions are re-encrypted under the key that the coordinators have in master_key.source.

    Nothing changes unless every coordinator confirms the same key. Each then deletes its older log and snapshots, and
    writes a new backup. Earlier backups are kept, and the former key still opens their secrets, unless you add
    --delete-backups. Access tokens of secrets become invalid. Keep a copy of the key: without it, no backup restores a
    secret. Run the command again to resume waiting.

    \b
    cloudlessctl secret migrate-master-key
    """
    deadline_ms = app.clock.monotonic_ms() + duration_ms(wait, "--wait")
    request = secret_pb2.MigrateMasterKeyRequest(delete_backups=delete_backups)
    begun = rpc.MigrateMasterKey(app.client, request, timeout_ms=_SLOW_CALL_MS).begun
    app.note("# every coordinator has the key; re-encrypting" if begun else "# the fabric already uses this key")
    while progress := _progress(info := _info(app)):
        if app.clock.monotonic_ms() >= deadline_ms:
            raise DeadlineExceeded(
                f"the migration continues: {progress}",
                reason="MigrationUnfinished",
                remedy="look for `master_key` in the coordinators' logs, then run this command again",
            )
        time.sleep(_POLL_S)
    if format != "table":
        formats.print_data(app, format, formats.plain(info))
        return
    app.print(f"external key {info.key_id} ({info.source}) protects {info.secrets} secrets, {info.versions} versions")
    app.print("The former key still opens copies from before the migration. Destroy them, or change the values:")
    for place in (
        *info.remaining_copies,
        "backups saved elsewhere, disk images, and the disks of removed coordinators",
    ):
        app.print(f"- {place}")


def _info(app: App) -> secret_pb2.GetMasterKeyInfoResponse:
    return rpc.GetMasterKeyInfo(app.client, secret_pb2.GetMasterKeyInfoRequest())


def _progress(info: secret_pb2.GetMasterKeyInfoResponse) -> str:
    """Returns what a rotation or migration still waits for, or an empty string if it is complete."""
    if info.rotating:
        return f"{info.stale_versions} versions are still under an earlier master key"
    return f"waiting for {', '.join(info.unpurged_coordinators)} to purge" if info.unpurged_coordinators else ""
