"""Implements `exposure`, which lists the routes, ports and buckets that are reachable, with their audiences."""

from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.wording import counted

_HEADER = ("OPEN TO", "TYPE", "ADDRESS", "LEADS TO", "APP", "NAMESPACE")


def leads_to(way: pb.Exposure) -> str:
    """Names the backend of a route as the user's Compose file does. A remembered audience has no resource."""
    if not way.name:
        return "nothing (remembered)"
    if way.outage:
        return f"nothing (no answer: {way.outage})"
    return f"service {way.service}" if way.service and way.type == "route" else way.target or "-"


def _target(way: pb.Exposure) -> str:
    """Returns a route's backend by its resource name, as released scripts expect and a fabric-wide list needs."""
    if way.outage:
        return f"{way.target} (no answer: {way.outage})"
    return way.target or leads_to(way)


@command("exposure")
def exposure(
    app: App,
    *,
    anyone: Annotated[bool, typer.Option("--anyone", help="List only what a stranger can reach.")] = False,
    name: Annotated[str, typer.Option("--app", metavar="NAME", help="List only this app.")] = "",
    _: Annotated[bool, typer.Option("-A", "--all-namespaces", hidden=True)] = False,
    format: options.DataOutput = "table",
) -> None:
    """List every route, published port and public bucket, and who gets in.

    What is open to anyone comes first. Without -n, the list has all namespaces that you may see. The fabric does not
    know a firewall or a router in front of a node, or an application's own login.

    \b
    cloudlessctl exposure
    cloudlessctl exposure --anyone
    cloudlessctl exposure --app photos -o json
    """
    request = pb.ListExposuresRequest(namespace=app.namespace, all_namespaces=not app.explicit_namespace, app=name)
    answer = rpc.ListExposures(app.client, request)
    public = [way for way in answer.exposures if way.audience_kind == "anyone"]
    shown = public if anyone else [*answer.exposures, *answer.remembered]
    rows = [(way.open_to, way.type, way.address, _target(way), way.app or "-", way.namespace) for way in shown]
    empty = "nothing is open to anyone" if anyone else "no route, published port or public bucket was found"
    formats.print_list(app, format, map(formats.plain, shown), _HEADER, rows, empty=empty)
    if answer.omitted:
        app.note(f"warning: {counted(answer.omitted, 'more way')} in are not listed; select a namespace with -n")
    elif shown and not anyone and format == "table":
        app.note(f"open to anyone: {len(public)} of {len(answer.exposures)}")
