"""`cluster admin-context`: issues a context on a coordinator's machine, for a user whose certificate has expired."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.config import kinds
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive_duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output.times import instant
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound

if TYPE_CHECKING:
    from cloudless.contexts import Context

ASK_TIMEOUT_MS: Final = 5_000
STDOUT: Final = "-"
# Error reasons for users whom no certificate gives access.
_LOCKED_OUT: Final = ("UserRevoked", "UserUnknown")


@command("admin-context")
def admin_context(
    app: App,
    *,
    directory: Annotated[Path, options.directory("--data-dir", "The coordinator's data directory.")],
    user: Annotated[str, typer.Option("--user", metavar="NAME", help="An existing user to issue it for.")] = "admin",
    output: Annotated[
        str, typer.Option("--output", metavar="FILE", help="Output file, or - for stdout.  [default: NAME.yaml]")
    ] = "",
    force: options.Overwrite = False,
    ttl: Annotated[str, typer.Option("--ttl", metavar="DURATION", help="Certificate lifetime.  [default: 30d]")] = "",
    coordinators: Annotated[
        tuple[str, ...],
        typer.Option(
            "--coordinator",
            metavar="HOST:PORT",
            help="Coordinator address, in place of the advertised ones; repeatable.",
        ),
    ] = (),
) -> None:
    """Issue a context for a locked-out user, on a coordinator's machine.

    The certificate is signed by the CA in the coordinator's data directory, so this needs no context, no leader and no
    running coordinator. It grants no roles: the user keeps their existing roles, and a revoked user stays locked out.
    The file contains a private key: transfer it securely.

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
    ttl_ms = positive_duration_ms(ttl, "--ttl") or IdentityConfig().user_certificate_ttl_ms
    authority = local.open_authority(directory, app.clock)
    known = coordinators or local.known_coordinators(directory)
    if not known:
        raise NotFound(
            f"{directory} contains no coordinator addresses",
            reason="NoCoordinators",
            remedy="pass --coordinator HOST:PORT with the address of an API listener (listen.api)",
        )
    context = _checked(app, local.signed(authority, user, coordinators=known, ttl_ms=ttl_ms), keep=bool(coordinators))
    made = Contexts().merge(context, make_current=True)
    if output == STDOUT:
        app.print(encode(made).decode(), end="")
    else:
        made.save(path)
        app.print(f"{path}: context {context.name!r} of user/{user}")
        app.note(f"# the file contains a key; run `cloudlessctl config import {path}`, then delete the file")
    app.note(f"# the certificate is valid until {instant(context.expires_at_ms)} and is renewed while in use")


def _check_free(path: Path, *, force: bool) -> None:
    if path.exists() and not force:
        raise FailedPrecondition(
            f"{path} already exists",
            reason="FileExists",
            remedy="choose another name with --output, or overwrite it with --force",
        )
    if not path.parent.is_dir():
        raise NotFound(
            f"directory {path.parent} does not exist", reason="NoSuchFile", remedy="create it, or choose another path"
        )


def _checked(app: App, context: Context, *, keep: bool) -> Context:
    """Tests the context against a running coordinator and, unless `keep` is set, adopts the addresses that it reports.
    Raises if the user is revoked or unknown. If no coordinator answers, the context is still returned."""
    app.context = context
    app.settings.update({"stale": True})
    try:
        with closing(app.client_at(context.coordinators, timeout_ms=ASK_TIMEOUT_MS)) as client:
            answer = rpc.GetStatus(client, control_pb2.GetStatusRequest())
    except CloudlessError as error:
        if error.reason in _LOCKED_OUT:
            raise type(error)(
                error.message,
                reason=error.reason,
                remedy="nothing was written: pass --user NAME for a user who can still manage the fabric",
            ) from None
        app.note(f"# not verified, because no coordinator answers: {error.message}")
        return context
    views = sorted((view for view in answer.coordinators if view.role != "removed"), key=lambda view: not view.asked)
    told = tuple(dict.fromkeys(address for view in views for address in view.coordinator.api_addresses))
    return context if keep or not told else replace(context, coordinators=told)
