"""Implements `secret token`, `tokens`, `revoke` and `get`, which manage access tokens and read values with them."""

import base64
import sys
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import secret_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive_duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.secret.versions import Name
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.secret.resource import expiry
from cloudless.errors import PermissionDenied

_USES_MAX: Final = 2**31 - 1


@command("token")
def token(
    app: App,
    *,
    name: Name,
    audience: Annotated[str, typer.Option("--audience", metavar="NAME", help="One of the secret's audiences.")],
    ttl: Annotated[str, typer.Option("--ttl", metavar="DURATION", help="Lifetime, at most 24h.")] = "1h",
    max_uses: Annotated[
        int, typer.Option("--max-uses", metavar="N", min=0, max=_USES_MAX, help="Number of reads; 0: no limit.")
    ] = 0,
    format: options.DataOutput = "table",
) -> None:
    """Print an access token that reads one secret.

    Its bearer needs no other credential. The token cannot be shown again; -o json adds its id.

    \b
    cloudlessctl secret token db --audience billing --ttl 1h --max-uses 1 > db.token
    """
    ttl_ms = positive_duration_ms(ttl, "--ttl")
    if not 0 < ttl_ms < 2**63:
        raise usage("--ttl: an access token's lifetime is 1s to 24h")
    request = secret_pb2.GenerateAccessTokenRequest(
        namespace=app.namespace, name=name, audience=audience, ttl_ms=ttl_ms, max_uses=max_uses
    )
    answer = rpc.GenerateAccessToken(app.client, request)
    formats.print_result(app, format, {"token": answer.token, **formats.plain(answer.record)}, answer.token)


@command("tokens")
def tokens(app: App, *, name: Name, format: options.DataOutput = "table") -> None:
    """List the access tokens of a secret that have not expired.

    \b
    cloudlessctl secret tokens db
    """
    request = secret_pb2.ListAccessTokensRequest(namespace=app.namespace, name=name)
    found, now_ms = rpc.ListAccessTokens(app.client, request).tokens, app.clock.now_ms()
    rows = [
        (
            item.id,
            item.audience,
            _status(item),
            f"{item.uses}/{item.max_uses}" if item.max_uses else "unlimited",
            expiry(item.expires_at_ms, now_ms),
            item.created_by,
            age(item.created_at_ms, now_ms),
        )
        for item in found
    ]
    header = ("ID", "AUDIENCE", "STATUS", "USES", "EXPIRES", "CREATOR", "AGE")
    formats.print_list(app, format, map(formats.plain, found), header, rows)


@command("revoke")
def revoke(
    app: App,
    *,
    name: Name,
    token_id: Annotated[str, typer.Argument(metavar="[ID]", show_default=False)] = "",
    every: Annotated[bool, typer.Option("--all", help="Revoke all tokens of the secret.")] = False,
) -> None:
    """Revoke access tokens of a secret.

    `secret tokens` lists their ids.

    \b
    cloudlessctl secret revoke db sat-5f0c2a9e41d7b3886c10
    cloudlessctl secret revoke db --all
    """
    if bool(token_id) == every:
        raise usage("give either a token's id or --all", f"`cloudlessctl secret tokens {name}` lists the ids")
    request = secret_pb2.RevokeAccessTokenRequest(namespace=app.namespace, name=name, token_id=token_id, all=every)
    answer = rpc.RevokeAccessToken(app.client, request)
    app.print(
        f"{token_id or 'all tokens'} of secret/{name} {'revoked' if answer.changed == 'updated' else 'unchanged'}"
    )


@command("get")
def get(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME")],
    key: Annotated[str, typer.Option("--key", metavar="KEY", help="The key whose value to print.")] = "",
    audience: Annotated[
        str, typer.Option("--audience", metavar="NAME", help="Refuse a token for another audience.")
    ] = "",
    format: Annotated[
        str, typer.Option("-o", "--output", metavar="FORMAT", help="json or yaml, with the values in base64.")
    ] = "",
) -> None:
    """Print a value of a secret, using an access token.

    The value is printed exactly, without an added newline. The token comes from --token-file, CLOUDLESS_TOKEN_FILE or
    CLOUDLESS_TOKEN. Without a context, also set CLOUDLESS_API and CLOUDLESS_CA_FILE.

    \b
    cloudlessctl secret get db --key password --token-file db.token
    """
    if format not in ("", "json", "yaml"):
        raise usage(f"-o: unknown format {format!r}", "use json or yaml")
    if not app.context.has_token:
        raise _token_required(name)
    if not key and not format:
        raise usage("no key was given", "give --key, or -o json for all values")
    request = secret_pb2.GetSecretValueRequest(namespace=app.explicit_namespace, name=name, audience=audience, key=key)
    try:
        answer = rpc.GetSecretValue(app.client, request)
    except PermissionDenied as error:
        raise _token_required(name) if error.reason == "NotForThisCaller" else error from None
    if format:
        data = {field: base64.b64encode(answer.data[field]).decode() for field in sorted(answer.data)}
        formats.print_data(app, format, {"version": answer.version, "data": data})
    elif sys.stdout.isatty():
        app.print(answer.data[key].decode(errors="replace"))
    else:
        sys.stdout.buffer.write(answer.data[key])
        sys.stdout.buffer.flush()


def _status(token: secret_pb2.AccessToken) -> str:
    """Returns `Revoked`, `UsedUp` or `Active`."""
    if token.revoked:
        return "Revoked"
    return "UsedUp" if 0 < token.max_uses <= token.uses else "Active"


def _token_required(name: str) -> PermissionDenied:
    """Returns the error that reading the secret's values needs an access token."""
    return PermissionDenied(
        "values can be read only with an access token for the secret",
        reason="TokenRequired",
        remedy=f"create one with `cloudlessctl secret token {name} --audience NAME`, and pass it with --token-file; "
        f"`cloudlessctl describe secret {name}` shows the keys",
    )
