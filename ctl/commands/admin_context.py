"""`cluster admin-context`: the way in for whose certificate has ended, made on a coordinator's machine."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from cloudless import kinds
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output.times import instant
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound

if TYPE_CHECKING:
    from cloudless.contexts import Context

ASK_TIMEOUT_MS: Final = 5_000
STDOUT: Final = "-"
# What a coordinator says of people for whom no certificate opens anything.
_SHUT_OUT: Final = ("UserRevoked", "UserUnknown")


@command("admin-context")
def admin_context(
    app: App,
    *,
    directory: Annotated[
        Path,
        typer.Option(
            "--data-dir",
            metavar="FOLDER",
            click_type=options.PathType(file_okay=False),
            help="The coordinator's data folder.",
        ),
    ],
    user: Annotated[str, typer.Option("--user", metavar="NAME", help="For whom; somebody the fabric knows.")] = "admin",
    output: Annotated[
        str, typer.Option("--output", metavar="FILE", help="Where to write it; - is stdout.  [default: NAME.yaml]")
    ] = "",
    force: Annotated[bool, typer.Option("--force", help="Replace the file.")] = False,
    ttl: Annotated[
        str, typer.Option("--ttl", metavar="DURATION", help="Life of the certificate.  [default: 30d]")
    ] = "",
    coordinators: Annotated[
        tuple[str, ...],
        typer.Option(
            "--coordinator", metavar="HOST:PORT", help="Where its coordinators are, if not where they say; repeatable."
        ),
    ] = (),
) -> None:
    """Make a context for who is locked out, on a coordinator's machine.

    It is signed with the authority in the coordinator's data folder, and needs neither a context nor a leader, nor a
    coordinator that runs. It gives no rights: the person has those that they had, and nobody who was revoked gets in.
    The file holds a key: hand it over safely.

    \b
    sudo cloudlessctl cluster admin-context --data-dir /var/lib/cloudless/coordinator --output - |
      cloudlessctl config import -
    """
    from cloudless import admin_context as local
    from cloudless.config import IdentityConfig
    from cloudless.contexts import Contexts, encode

    try:
        kinds.DIALLED.check(coordinators)
    except ValueError as error:
        raise usage(f"--coordinator: {error}") from None
    path = Path(output or f"{user}.yaml").expanduser()
    if output != STDOUT:
        _check_free(path, force=force)
    ttl_ms = duration_ms(ttl, "--ttl") if ttl else IdentityConfig().user_certificate_ttl_ms
    authority = local.open_authority(directory, app.clock)
    known = coordinators or local.known_coordinators(directory)
    if not known:
        raise NotFound(
            f"{directory} does not say where the coordinators are",
            reason="NoCoordinators",
            remedy="name one with --coordinator HOST:PORT, its listener for people (listen.api)",
        )
    context = _checked(app, local.signed(authority, user, coordinators=known, ttl_ms=ttl_ms), keep=bool(coordinators))
    made = Contexts().merge(context, make_current=True)
    if output == STDOUT:
        app.print(encode(made).decode(), end="")
    else:
        made.save(path)
        app.print(f"{path}: context {context.name!r} of user/{user}")
        app.note(f"# it holds a key; take it in with `cloudlessctl config import {path}`, then remove it")
    app.note(f"# the certificate is good until {instant(context.expires_at_ms)}, and renews itself while it is used")


def _check_free(path: Path, *, force: bool) -> None:
    if path.exists() and not force:
        raise FailedPrecondition(
            f"{path} is there already",
            reason="FileExists",
            remedy="choose another name with --output, or replace it with --force",
        )
    if not path.parent.is_dir():
        raise NotFound(f"there is no folder {path.parent}", reason="NoSuchFile", remedy="make it, or choose another")


def _checked(app: App, context: Context, *, keep: bool) -> Context:
    """Tries the context where a coordinator runs, and takes over the addresses that it tells unless they are to `keep`.
    Raises its refusal of this person; that none answers is no reason to make no context."""
    app.context = context
    app.settings.update({"stale": True})
    client = app.client_at(context.coordinators, timeout_ms=ASK_TIMEOUT_MS)
    try:
        answer = client.call("Cluster", "GetStatus", control_pb2.GetStatusRequest())
    except CloudlessError as error:
        if error.reason in _SHUT_OUT:
            raise type(error)(
                error.message,
                reason=error.reason,
                remedy="nothing was written: make one for somebody who may still manage the fabric, with --user NAME",
            ) from None
        app.note(f"# not tried, for no coordinator answers: {error.message}")
        return context
    finally:
        client.close()
    views = sorted((view for view in answer.coordinators if view.role != "removed"), key=lambda view: not view.asked)
    told = tuple(dict.fromkeys(address for view in views for address in view.coordinator.api_addresses))
    return context if keep or not told else replace(context, coordinators=told)
