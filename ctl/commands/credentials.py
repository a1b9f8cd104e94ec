"""Implements the commands of `user` that list and revoke single credentials."""

from collections.abc import Sequence
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import people_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import time_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import age, instant

_HEADER = ("ID", "USER", "KIND", "ISSUED", "LAST USED", "EXPIRES", "MADE WITH", "DESCRIPTION")


@command("credentials")
def credentials(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="[NAME]")] = "",
    all_users: Annotated[bool, typer.Option("--all", help="Of every user.")] = False,
    format: options.DataOutput = "table",
    no_headers: options.NoHeaders = False,
) -> None:
    """List your credentials, or those of a user.

    These are certificates (contexts), the password, sessions, API tokens, devices, S3 keys, invitations and join
    tokens. A certificate from `user restore-access` appears after its first use.

    \b
    cloudlessctl user credentials
    cloudlessctl user credentials ann
    """
    if name and all_users:
        raise usage("NAME and --all are mutually exclusive", "omit one of them")
    found = rpc.ListCredentials(app.client, pb.ListCredentialsRequest(name=name, all_users=all_users)).credentials
    values, rows = map(formats.plain, found), _rows(app, found)
    formats.print_list(app, format, values, _HEADER, rows, empty="no credentials", no_headers=no_headers)


@command("revoke-credential")
def revoke_credential(
    app: App,
    *,
    ids: Annotated[tuple[str, ...], typer.Argument(metavar="[ID]...")] = (),
    others: Annotated[
        bool, typer.Option("--others", help="Revoke all your credentials except the one in use, also unlisted ones.")
    ] = False,
    user: Annotated[str, typer.Option("--user", metavar="NAME", help="With --others: those of this user.")] = "",
    keep: Annotated[
        tuple[str, ...], typer.Option("--keep", metavar="ID", help="Keep this one, and what it made; repeatable.")
    ] = (),
    since: Annotated[
        str, typer.Option("--since", metavar="TIME", help="Keep what they made before this time, such as 2h or a date.")
    ] = "",
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show what would end.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Revoke single credentials, such as that of a lost device, and all that was made with them.

    The user keeps their name, roles and other credentials. Certificates, tokens, devices, invitations and passwords
    that were made with a revoked credential end too, also those of other users. Open streams end within seconds. After
    a theft, pass --since with the last time at which you had the device.

    \b
    cloudlessctl user revoke-credential 3f9a1c07b2e4d5a6 --dry-run
    cloudlessctl user revoke-credential 3f9a1c07b2e4d5a6 --since 6h
    cloudlessctl user revoke-credential --others
    """
    if not (ids or others):
        raise usage("name the credentials, or pass --others", "`cloudlessctl user credentials` lists their ids")
    if user and not others:
        raise usage("--user is for --others", "an id needs no user")
    since_ms = time_ms(since, "--since", now_ms=app.clock.now_ms())
    request = pb.RevokeCredentialRequest(
        ids=ids, others=others, name=user, keep=keep, since_ms=since_ms, dry_run=dry_run
    )
    answer = rpc.RevokeCredential(app.client, request)
    if format != "table":
        formats.print_data(app, format, formats.plain(answer))
        return
    if answer.ended:
        table.show(app, _HEADER, _rows(app, answer.ended))
    count = len(answer.ended)
    app.print(f"{count} credential{'' if count == 1 else 's'} {'would be revoked' if dry_run else 'revoked'}")
    if others:
        app.note(f"# certificates of this user that are not listed {'would end' if dry_run else 'have ended'} too")
    for line in answer.remaining:
        app.note(f"# {line}")


def _rows(app: App, found: Sequence[pb.Credential]) -> list[tuple[str, ...]]:
    now_ms = app.clock.now_ms()
    return [
        (
            item.id,
            item.owner.removeprefix("user/"),
            item.kind,
            instant(item.created_at_ms),
            "in use" if item.current else f"{age(item.used_at_ms, now_ms)} ago" if item.used_at_ms else "-",
            instant(item.expires_at_ms)[:10],
            item.made_with or "-",
            item.description or "-",
        )
        for item in found
    ]
