"""Implements `backup key`, which creates or replaces the recovery key. The key is generated here, and never sent
anywhere."""

import sys
from collections.abc import Mapping
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import auth_pb2, control_pb2
from cloudless.api.v1 import recovery_copy_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.backups.control_plane.recovery_key import RecoveryKey
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.errors import CloudlessError, Conflict, PermissionDenied


@command("key")
def key(
    app: App,
    *,
    replace: Annotated[
        bool, typer.Option("--replace", help="Replace the present key. The copies that it opens are deleted.")
    ] = False,
    format: options.DataOutput = "table",
) -> None:
    """Create the recovery key, and print it once.

    With a recovery key, nodes and the bucket of backup.s3 keep an encrypted copy of the coordinators' state, a few
    seconds old. Only the key opens it. Store the key outside the fabric, for example in a password manager: it cannot
    be shown again, and together with a copy it gives full control of the fabric.

    \b
    cloudlessctl backup key
    cloudlessctl backup key --replace
    """
    status = _status(app)
    if status.recovery_key_id and not replace:
        where = f"it is in {status.recovery_key_file} on {status.coordinator_id}; " if status.recovery_key_file else ""
        raise Conflict(
            f"the fabric already has a recovery key, with the id {status.recovery_key_id}",
            reason="RecoveryKeyExists",
            remedy=f"{where}to get a new one, add --replace",
        )
    answer = rpc.CanI(app.client, auth_pb2.CanIRequest(method=rpc.PutRecoveryKey.name, namespace="*"))
    if not answer.allowed:  # asked first, because the key is printed before it is registered
        raise PermissionDenied(answer.explanation, remedy="ask an administrator")
    print_and_register(app, format, {}, replaces=status.recovery_key_id)


def unseen_key_id(app: App) -> str | None:
    """Returns the id of the recovery key that a new fabric has left in a file.

    Returns an empty string if the fabric has no key, and None if it needs no new one.
    """
    status = _status(app)
    needed = status.recovery_key_file or (status.HasField("recovery_key_id") and not status.recovery_key_id)
    return str(status.recovery_key_id) if needed else None


def print_and_register(app: App, format: str, result: Mapping[str, object], *lines: str, replaces: str) -> None:
    """Generates a recovery key, prints it with a command's result, and registers it with the fabric.

    Printing comes first: an interruption must not leave the fabric with a key that nobody has seen.
    """
    new = RecoveryKey.generate()
    formats.print_result(app, format, {**result, "recoveryKey": new.text, "recoveryKeyId": new.id}, *lines, new.text)
    sys.stdout.flush()
    request = pb.PutRecoveryKeyRequest(key=to_proto(new.sealing, pb.SealingKey), replaces=replaces)
    try:
        rpc.PutRecoveryKey(app.client, request)
    except CloudlessError, KeyboardInterrupt:
        app.note("warning: the fabric has not confirmed this key; keep any earlier key, and run `backup key` again")
        raise
    app.note("# this is the recovery key; store it outside the fabric now, because it is not shown again")


def _status(app: App) -> control_pb2.GetStatusResponse:
    return rpc.GetStatus(app.client, control_pb2.GetStatusRequest(omit_state_hash=True))
