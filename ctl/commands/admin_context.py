"""Implements `user restore-access`, which issues a context on a coordinator's machine for a locked-out user."""

import itertools
import os
import time
from collections.abc import Callable, Sequence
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
DATA_DIR: Final = Path("/var/lib/cloudless/coordinator")
# For `machine init`, which may run the cloudlessctl of a release that has no --description.
DESCRIPTION_VARIABLE: Final = "CLOUDLESS_CONTEXT_DESCRIPTION"
_ATTEMPTS: Final = 4
_LOCKED_OUT: Final = ("UserRevoked", "UserUnknown", "RoleRequired", "CredentialRevoked")


@command("restore-access")
def admin_context(
    app: App,
    *,
    directory: Annotated[Path, options.directory("--data-dir", "The coordinator's data directory.")] = DATA_DIR,
    user: Annotated[
        str,
        typer.Option("--user", metavar="NAME", help="An existing user.  [default: admin, or another administrator]"),
    ] = "",
    description: Annotated[
        str,
        typer.Option("--description", metavar="TEXT", help="Its name in `user credentials`, such as a device."),
    ] = "",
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
    If `admin` was revoked or is no administrator, the context is for the oldest user who is one. The file contains a
    private key: transfer it securely.

    \b
    sudo cloudlessctl user restore-access --output - | cloudlessctl config import -
    """
    from cloudless import admin_context as local
    from cloudless.config import IdentityConfig
    from cloudless.contexts import Contexts, encode

    try:
        kinds.DIALLED.check(coordinators)
    except ValueError as error:
        raise usage(f"--coordinator: {error}") from None
    if output not in ("", STDOUT):
        _check_free(Path(output).expanduser(), force=force)
    ttl_ms = positive_duration_ms(ttl, "--ttl") or IdentityConfig().user_certificate_ttl_ms
    authority = local.open_authority(directory, app.clock)
    known = coordinators or local.known_coordinators(directory)
    if not known:
        raise NotFound(
            f"{directory} contains no coordinator addresses",
            reason="NoCoordinators",
            remedy="pass --coordinator HOST:PORT with the address of an API listener (listen.api)",
        )
    description = description or os.environ.get(DESCRIPTION_VARIABLE, "") or "from user restore-access"

    def issue(name: str) -> Context:
        """Signs a certificate for a user with the local CA, and returns the checked context."""
        signed = local.signed(authority, name, coordinators=known, ttl_ms=ttl_ms, description=description)
        return _checked(app, signed, keep=bool(coordinators), as_administrator=not user)

    context = _first_that_works(
        issue, lambda: (user,) if user else local.known_administrators(directory), named=bool(user)
    )
    if not user and context.user != local.FIRST_ADMIN:
        app.note(f"# {local.FIRST_ADMIN} is not an administrator of this fabric, so the context is for {context.user}")
    path = Path(output or f"{context.user}.yaml").expanduser()
    if not output:
        _check_free(path, force=force)
    made = Contexts().merge(context, make_current=True)
    if output == STDOUT:
        app.print(encode(made).decode(), end="")
    else:
        made.save(path)
        app.print(f"{path}: context {context.name!r} of user/{context.user}")
        app.note(f"# the file contains a key; run `cloudlessctl config import {path}`, then delete the file")
    app.note(f"# the certificate is valid until {instant(context.expires_at_ms)} and is renewed while in use")


def _check_free(path: Path, *, force: bool) -> None:
    """Raises an error if the output file exists without `force`, or if its directory is missing."""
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


def _first_that_works(issue: Callable[[str], Context], names: Callable[[], Sequence[str]], *, named: bool) -> Context:
    """Issues a context for the first of the users who is not locked out, with retries. A coordinator notes a change of
    its administrators within a second, and one whose clock is ahead refuses a new certificate for as long after
    `revoke-credential --others`."""
    for attempt in itertools.count(1):
        refusals = []
        for name in names():
            try:
                return issue(name)
            except CloudlessError as error:
                if error.reason not in _LOCKED_OUT:
                    raise
                refusals.append(error)
        first = refusals[0]
        if attempt == _ATTEMPTS or (named and first.reason != "CredentialRevoked"):
            break
        time.sleep(1)
    remedy = "no context was issued: pass --user NAME for a user who can still manage the fabric"
    raise type(first)(first.message, reason=first.reason, remedy=remedy)


def _checked(app: App, context: Context, *, keep: bool, as_administrator: bool) -> Context:
    """Tests the context against a running coordinator and, unless `keep` is set, adopts the addresses that it reports.
    Raises if the user is revoked or unknown. If no coordinator answers, the context is still returned."""
    app.context = context
    app.settings.update({"stale": True})
    try:
        with closing(app.client_at(context.coordinators, timeout_ms=ASK_TIMEOUT_MS)) as client:
            answer = rpc.GetStatus(client, control_pb2.GetStatusRequest())
            if as_administrator:
                rpc.ListUsers(client, control_pb2.ListUsersRequest())
    except CloudlessError as error:
        if error.reason in _LOCKED_OUT:
            raise
        app.note(f"# not verified, because no coordinator answers: {error.message}")
        return context
    views = sorted((view for view in answer.coordinators if view.role != "removed"), key=lambda view: not view.asked)
    told = tuple(dict.fromkeys(address for view in views for address in view.coordinator.api_addresses))
    return context if keep or not told else replace(context, coordinators=told)
