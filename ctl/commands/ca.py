"""Implements `cluster ca`, which rotates the fabric's root certificate."""

from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import authority_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.describe import pair

ca = group("ca", "Print the trust bundle, and rotate the root certificate and the issuing CA.")


def _status(app: App) -> pb.AuthorityStatus:
    return rpc.GetAuthorityStatus(app.client, pb.GetAuthorityStatusRequest()).status


def _next_step(status: pb.AuthorityStatus) -> str:
    """Returns the user's next step in the CA's rotation, or "" if it is stable."""
    if status.phase == "stable":
        return ""
    if status.phase == "preparing":
        return "the coordinators are fetching the new keys; check with `cloudlessctl cluster ca status`"
    if any(dependent.blocking for dependent in status.dependents):
        return "when no member blocks it, run `cloudlessctl cluster ca finish`"
    return "run `cloudlessctl cluster ca finish`"


def _show(app: App, status: pb.AuthorityStatus, format: str) -> None:
    """Prints the CA's phase, next step, roots and awaited members, as tables or in a data format."""
    if format != "table":
        formats.print_data(app, format, formats.plain(status))
        return
    app.print(
        pair("Phase", status.phase + (f", since {instant(status.changed_at_ms)}" if status.changed_at_ms else ""))
    )
    if next_step := _next_step(status):
        app.print(pair("Next", next_step))
    app.print()
    roots = [(root.sha256[:16], root.role, instant(root.expires_at_ms)) for root in status.roots]
    table.show(app, ("ROOT", "ROLE", "EXPIRES"), roots)
    if status.dependents:
        app.print()
        rows = [
            (
                dependent.member,
                dependent.public_key_sha256[:12] or "-",
                "yes" if dependent.blocking else "no",
                dependent.detail,
            )
            for dependent in status.dependents
        ]
        table.show(app, ("WAITING FOR", "KEY", "BLOCKS FINISH", "DETAIL"), rows)


@command("status")
def status(app: App, *, format: options.DataOutput = "table") -> None:
    """Show the roots, the phase of a rotation, and the members that still depend on the old root.

    \b
    cloudlessctl cluster ca status
    """
    _show(app, _status(app), format)


@command("rotate")
def rotate(
    app: App,
    *,
    force: Annotated[bool, typer.Option("--force", help="Rotate although older agents would be cut off.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Create a new root and issuing CA, and move the fabric to them.

    The coordinator that answers needs the current root key, ca/root.key, to cross-sign the new root. Both roots are
    trusted until you run `cluster ca finish`. During a rotation, this command changes nothing.

    \b
    cloudlessctl cluster ca rotate
    """
    signing = next(root.sha256 for root in _status(app).roots if root.role == "signing")
    request = pb.RotateAuthorityRequest(current_root_sha256=signing, force=force)
    _show(app, rpc.RotateAuthority(app.client, request).status, format)


@command("finish")
def finish(
    app: App,
    *,
    force: Annotated[bool, typer.Option("--force", help="Finish although members depend on the old root.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Stop trusting the old root, and delete its keys.

    This cannot be undone. It is refused while `cluster ca status` lists a member that blocks it. After `cluster ca
    abort`, it retires the new root instead.

    \b
    cloudlessctl cluster ca finish
    """
    _status(app)  # any call moves this context to the signing root, so that the caller does not block the step
    request = pb.FinishAuthorityRotationRequest(force=force)
    _show(app, rpc.FinishAuthorityRotation(app.client, request).status, format)


@command("abort")
def abort(app: App, *, format: options.DataOutput = "table") -> None:
    """Go back to the old root.

    If the new root has not signed anything, it is deleted. Otherwise members move back to the old root, and `cluster ca
    finish` then retires the new one.

    \b
    cloudlessctl cluster ca abort
    """
    request = pb.AbortAuthorityRotationRequest()
    _show(app, rpc.AbortAuthorityRotation(app.client, request).status, format)


@command("bundle")
def bundle(app: App) -> None:
    """Print the fabric's trust bundle.

    Clients that use a token verify the coordinators with it.

    \b
    cloudlessctl cluster ca bundle > ca.pem
    """
    app.print(app.context.bundle.rstrip("\n"))


ca.add(bundle, status, rotate, finish, abort)
