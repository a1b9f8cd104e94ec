"""Implements `node token`, which creates, lists and revokes join tokens. A token is printed only once, at creation."""

from collections.abc import Sequence
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import pairs, positive_duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import delete as delete_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant

token = group("token", "Create, list and revoke join tokens.")


# Attributes that a token assigns to the nodes that join with it.
Region = Annotated[str, typer.Option("--region", metavar="REGION", help="Region of the joining nodes.")]
NewIdentity = Annotated[
    bool,
    typer.Option(
        "--new-identity", help="The machine forgets the node that it is or was, as a clone must. Its volumes are kept."
    ),
]
Zone = Annotated[str, typer.Option("--zone", metavar="ZONE", help="Zone of the joining nodes.")]
Labels = Annotated[tuple[str, ...], options.label("joining nodes")]


def make(
    app: App, pattern: str, *, region: str, zone: str, labels: Sequence[str], ttl: str, uses: int
) -> control_pb2.CreateTokenResponse:
    """Creates a join token, and returns its record and its text."""
    return rpc.CreateToken(
        app.client, request_for(pattern, region=region, zone=zone, labels=labels, ttl=ttl, uses=uses)
    )


def request_for(
    pattern: str, *, region: str, zone: str, labels: Sequence[str], ttl: str, uses: int
) -> control_pb2.CreateTokenRequest:
    """Builds a CreateTokenRequest. `pattern` limits node names; an empty `ttl` selects the default."""
    return control_pb2.CreateTokenRequest(
        node_pattern=pattern,
        region=region,
        zone=zone,
        labels=pairs(labels, "--label"),
        ttl_ms=positive_duration_ms(ttl, "--ttl"),
        max_uses=uses,
    )


@command("create")
def create(
    app: App,
    *,
    pattern: Annotated[str, typer.Option("--node", metavar="PATTERN", help="Node names that the token admits.")] = "*",
    region: Region = "",
    zone: Zone = "",
    labels: Labels = (),
    ttl: Annotated[str, typer.Option("--ttl", metavar="DURATION", help="Token lifetime.  [default: 24h]")] = "",
    uses: Annotated[
        int, typer.Option("--uses", metavar="COUNT", min=1, max=100_000, help="How many nodes may join.")
    ] = 1,
    format: options.DataOutput = "table",
) -> None:
    """Create a join token for new nodes.

    The token is printed to stdout and is not stored.

    \b
    cloudlessctl node token create --node 'pi-*' --uses 5 --ttl 1h > join.token
    """
    answer = make(app, pattern, region=region, zone=zone, labels=labels, ttl=ttl, uses=uses)
    if format != "table":
        formats.print_data(app, format, {"jwt": answer.jwt, "token": formats.plain(answer.token)})
        return
    made = answer.token
    times = "once" if made.max_uses == 1 else f"{made.max_uses} times"
    app.note(f"# token {made.id}: admits {made.node_pattern}, {times}, until {instant(made.expires_at_ms)}")
    app.print(answer.jwt)


@command("list")
def list_(app: App, *, format: options.Output = "table", no_headers: options.NoHeaders = False) -> None:
    """List join tokens, without their secret values.

    \b
    cloudlessctl node token list
    """
    get_.show(app, ("tokens",), format=format, no_headers=no_headers)


@command("revoke")
def revoke(
    app: App,
    *,
    ids: Annotated[tuple[str, ...], typer.Argument(metavar="ID...", autocompletion=options.names_of("token"))],
) -> int:
    """Revoke join tokens. Nodes that already joined are not affected.

    \b
    cloudlessctl node token revoke jt-43745d94b9
    """
    return delete_.run(app, tuple(f"token/{name}" for name in ids))


token.add(create, list_, revoke)
