"""Implements `workflow pool`, which lists pools and sets their sizes."""

from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import trigger_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats, table
from cloudless.errors import NotFound
from cloudless.wording import counted
from cloudless.workflow.engine.limits import POOL_SLOTS_MAX


@command("pool")
def pool(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="[NAME]")] = "",
    slots: Annotated[
        int | None,
        typer.Option("--slots", metavar="N", min=0, max=POOL_SLOTS_MAX, help="Set its size. With 0, no task starts."),
    ] = None,
    delete: Annotated[bool, typer.Option("--delete", help="Remove its limit.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """List the pools of a namespace, or set the size of one.

    A step with `pool: NAME` waits for a free slot before each attempt. All workflows of the namespace share the pool.
    A pool without a size has no limit.

    \b
    cloudlessctl workflow pool database --slots 4
    cloudlessctl workflow pool
    """
    if slots is None and not delete:
        _list(app, name, format)
        return
    if not name or (delete and slots is not None):
        raise usage("give a name and either --slots or --delete", "as in: cloudlessctl workflow pool db --slots 4")
    if slots is None:
        removal = pb.DeletePoolRequest(namespace=app.namespace, name=name)
        response: pb.DeletePoolResponse | pb.PutPoolResponse = rpc.DeletePool(app.client, removal)
    else:
        request = pb.PutPoolRequest(namespace=app.namespace, name=name, slots=slots)
        response = rpc.PutPool(app.client, request)
    if format != "table":
        formats.print_data(app, format, formats.plain(response))
    else:
        size = "no limit" if slots is None else counted(slots, "slot")
        app.print(f"pool/{name} {'now' if response.changed else 'already'} has {size}")


def _list(app: App, name: str, format: str) -> None:
    """Prints the namespace's pools, or the named one, with their slots and waiting tasks."""
    response = rpc.ListPools(app.client, pb.ListPoolsRequest(namespace=app.namespace))
    pools = [item for item in response.pools if name in ("", item.name)]
    if name and not pools:
        raise NotFound(f"pool {name!r} has no size and no task", reason="PoolNotFound", remedy="create it with --slots")
    if format != "table":
        formats.print_data(app, format, {"items": [formats.plain(entry) for entry in pools]})
    elif pools:
        rows = [
            (
                listed.name,
                listed.slots if listed.HasField("slots") else "no limit",
                listed.used_slots,
                listed.waiting_tasks,
            )
            for listed in pools
        ]
        table.show(app, ("NAME", "SLOTS", "USED", "WAITING"), rows)
    else:
        app.note(f"namespace {app.namespace} has no pools; create one: cloudlessctl workflow pool NAME --slots 4")
