"""Implements `user can-i`, which checks what you may do, and `user token`, which manages API tokens."""

import re
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import auth_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.user.bindings import Roles, role_bindings
from cloudless.ctl.resources.user.resource import roles
from cloudless.resources import KINDS, NODE, WORKLOAD, Kind

token = group("token", "Create, list and revoke API tokens.")

_TYPES: Final = (
    *KINDS,
    NODE,
    WORKLOAD,
    Kind("Replica", "replicas", aliases=("pod", "pods")),
    Kind("Event", "events"),
    Kind("User", "users"),
)
_WRITES: Final = ("apply", "create", "put", "update", "edit")
# Commands whose RPC does not follow from their name.
_METHODS: Final = {
    "cp": "Copy", "port-forward": "PortForward", "attach": "Exec", "exec": "Exec", "logs": "Logs", "top": "GetUsage",
    "scale": "ScaleWorkload", "rollout": "ControlRollout", "cordon": "UpdateNode", "drain": "UpdateNode",
    "PutWorkload": "ApplyWorkloads", "PutNode": "UpdateNode", "DeleteNode": "RemoveNode", "DeleteUser": "RevokeUser",
    "GetUser": "ListUsers", "GetEvent": "ListEvents",
}  # fmt: skip


def _method(verb: str, type_name: str) -> str:
    """Returns the name of the RPC that a verb and a resource type stand for."""
    if not type_name or verb in _METHODS:
        return _METHODS.get(verb, verb)
    kind = next((kind for kind in _TYPES if type_name.lower() in kind.names), None)
    if kind is None:
        raise usage(f"unknown type {type_name!r}", f"use one of {', '.join(kind.plural for kind in _TYPES)}")
    method = ("Put" if verb in _WRITES else verb.capitalize()) + (
        kind.plural_name if verb in ("list", "watch") else kind.name
    )
    return _METHODS.get(method, method)


def _ttl_ms(text: str) -> int:
    """Parses `--ttl`; empty text gives 0. Unlike other duration flags, it also accepts whole days."""
    if days := re.fullmatch(r"([1-9][0-9]{0,4})d", text):
        return int(days[1]) * 24 * 3_600_000
    if text and not duration_ms(text, "--ttl"):
        raise usage("--ttl: a token must expire", "use 1s to 366d")
    return duration_ms(text, "--ttl") if text else 0


def _data_without_hash(api_token: auth_pb2.ApiToken) -> dict[str, object]:
    return {key: value for key, value in formats.plain(api_token).items() if key != "secretSha256"}


@command("can-i")
def can_i(
    app: App,
    *,
    verb: Annotated[str, typer.Argument(metavar="VERB|RPC")],
    type_name: Annotated[str, typer.Argument(metavar="[TYPE]", show_default=False)] = "",
    all_namespaces: Annotated[bool, typer.Option("-A", "--all-namespaces", help="In every namespace.")] = False,
    format: options.DataOutput = "table",
) -> int:
    """Check whether your credential and roles permit an action.

    Prints yes, or prints no and exits with status 1. VERB is get, list, watch, apply or delete with a TYPE,
    or a command such as logs, exec or scale. Policies and quotas can still refuse a permitted request.

    \b
    cloudlessctl user can-i delete workloads -n shop
    cloudlessctl user can-i exec
    cloudlessctl user can-i RotateMasterKey
    """
    request = auth_pb2.CanIRequest(method=_method(verb, type_name), namespace="*" if all_namespaces else app.namespace)
    answer = rpc.CanI(app.client, request)
    value = formats.plain(answer) | {"allowed": answer.allowed}
    formats.print_result(app, format, value, "yes" if answer.allowed else "no")
    if format == "table" and not answer.allowed:
        app.note(f"# {answer.method}: {answer.explanation}")
    return 0 if answer.allowed else 1


@command("create")
def create(
    app: App,
    *,
    bindings: Roles,
    ttl: Annotated[
        str, typer.Option("--ttl", metavar="DURATION", help="Token lifetime, at most 366d.  [default: 30d]")
    ] = "",
    description: Annotated[str, typer.Option("--description", metavar="TEXT", help="What the token is for.")] = "",
    format: options.DataOutput = "table",
) -> None:
    """Create an API token with some of your roles.

    The token is printed once, to stdout; the fabric stores only its hash. Use it with --token-file, CLOUDLESS_TOKEN or
    the header `Authorization: Bearer TOKEN`. It loses any role that you lose.

    \b
    cloudlessctl user token create --role operator@shop --ttl 90d --description ci > ci.token
    """
    request = auth_pb2.CreateApiTokenRequest(
        bindings=role_bindings(app, bindings), ttl_ms=_ttl_ms(ttl), description=description
    )
    answer = rpc.CreateApiToken(app.client, request)
    if format != "table":
        formats.print_data(app, format, {"bearerToken": answer.bearer_token, "token": _data_without_hash(answer.token)})
        return
    made = answer.token
    app.note(f"# API token {made.id}: {roles(made.bindings)}, until {instant(made.expires_at_ms)}")
    app.print(answer.bearer_token)


@command("list")
def list_(app: App, *, format: options.DataOutput = "table", no_headers: options.NoHeaders = False) -> None:
    """List your API tokens, without their secret values. A cluster admin sees everyone's.

    \b
    cloudlessctl user token list
    """
    tokens, _ = rpc.ListApiTokens.pages(app.client, auth_pb2.ListApiTokensRequest())
    tokens.sort(key=lambda item: item.created_at_ms)
    header, empty = ("ID", "OWNER", "ROLES", "EXPIRES", "DESCRIPTION"), "No API tokens found."
    rows = [
        (item.id, item.owner, roles(item.bindings), instant(item.expires_at_ms), item.description) for item in tokens
    ]
    formats.print_list(app, format, map(_data_without_hash, tokens), header, rows, empty=empty, no_headers=no_headers)


@command("revoke")
def revoke(app: App, *, ids: Annotated[tuple[str, ...], typer.Argument(metavar="ID...")]) -> None:
    """Revoke API tokens. Their open streams end within seconds.

    A token's id is the part between its two underscores.

    \b
    cloudlessctl user token revoke 3f9a1c07b2e4
    """
    for token_id in ids:
        rpc.RevokeApiToken(app.client, auth_pb2.RevokeApiTokenRequest(id=token_id))
        app.print(f"API token {token_id} revoked")


token.add(create, list_, revoke)
