"""Implements `top`, which shows the resource usage of nodes, apps, workloads and replicas, now or over a period."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import Group, command
from cloudless.ctl.commands import top_history
from cloudless.ctl.output import formats, table
from cloudless.ctl.resources import Query, kinds
from cloudless.ctl.resources.cells import rough_bytes, rough_cpu
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.replica import lookup
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.errors import NotFound

if TYPE_CHECKING:
    from cloudless.api.v1 import session_pb2, types_pb2


class _Top(Group):
    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parses the arguments, treating `top --since` as `top workloads --since`."""
        alone = any(arg.partition("=")[0] == "--since" for arg in args) and self.commands.keys().isdisjoint(args)
        return super().parse_args(ctx, ["workloads", *args] if alone and args[0].startswith("-") else args)


top = _Top(name="top", help="Show resource usage, now or over the last 30 days.")

_INCOMPLETE: Final = 1
_SortBy = Annotated[
    Literal["cpu", "memory", "name"], typer.Option("--sort-by", help="Sort key; usage sorts largest first.")
]
_Since = Annotated[
    str, typer.Option("--since", metavar="DURATION", help="Draw the usage of this period, such as 12h; at most 30d.")
]
_ORDERS: Final[dict[str, Callable[[dict[str, Any]], Any]]] = {
    "cpu": lambda row: (-row["cpuMillis"], row["name"]),
    "memory": lambda row: (-row["memoryBytes"], row["name"]),
    "name": lambda row: row["name"],
}


@command("nodes")
def nodes(
    app: App,
    *,
    names: Annotated[
        tuple[str, ...], typer.Argument(metavar="[NODE...]", autocompletion=options.names_of("node"))
    ] = (),
    format: options.Output = "table",
    selector: options.Selector = "",
    no_headers: options.NoHeaders = False,
    sort_by: _SortBy = "name",
    since: _Since = "",
) -> int:
    """Show the CPU and memory usage of nodes.

    The values come from each node's last heartbeat. If some nodes are disconnected, the command lists them at the end
    and exits with status 1. With --since it draws their history; for one node, or with -o wide, that includes disk,
    network and requests.

    \b
    cloudlessctl top nodes --sort-by memory
    cloudlessctl top nodes pi-1 --since 7d
    """
    if names and selector:
        raise usage("name nodes, or select with -l")
    if since:
        if selector and not (names := tuple(view.node.id for view in NODE.items(app, Query(selector=selector))[0])):
            raise NotFound(f"{selector!r} selects no nodes")
        return top_history.show(app, "node", names, since=since, format=format, no_headers=no_headers, sort_by=sort_by)
    views = [NODE.get(app, name) for name in names] if names else NODE.items(app, Query(selector=selector))[0]
    rows = [_node_usage(view) for view in views if view.HasField("usage")]
    rows.sort(key=_ORDERS[sort_by])
    cells = [
        [row["name"], rough_cpu(row["cpuMillis"]), _share(row["cpuMillis"], row["cpuCapacityMillis"]),
         rough_bytes(row["memoryBytes"]), _share(row["memoryBytes"], row["memoryCapacityBytes"])]
        for row in rows
    ]  # fmt: skip
    _show(app, rows, ["NAME", "CPU", "CPU%", "MEMORY", "MEMORY%"], cells, format=format, no_headers=no_headers)
    silent = [view.node.id for view in views if not view.HasField("usage")]
    for name in silent:
        app.note(f"error: node/{name} is not connected: its usage is unknown")
    return _INCOMPLETE if silent else 0


@command("replicas")
def replicas_(
    app: App,
    *,
    what: Annotated[
        str, typer.Argument(metavar="[REPLICA | workload/NAME]", autocompletion=options.names_of("replica"))
    ] = "",
    format: options.Output = "table",
    selector: options.Selector = "",
    all_namespaces: options.AllNamespaces = False,
    no_headers: options.NoHeaders = False,
    sort_by: _SortBy = "name",
    containers: Annotated[bool, typer.Option("--containers", help="Show one row per container.")] = False,
    since: _Since = "",
) -> int:
    """Show the CPU and memory usage of replicas.

    Each node samples its replicas for half a second. If some cannot be measured, the command lists them with their
    nodes at the end and exits with status 1. With --since it draws their history, also of replicas that are gone.

    \b
    cloudlessctl top replicas workload/web --containers
    cloudlessctl top replicas workload/web --since 12h
    """
    if what and (selector or all_namespaces):
        raise usage("name a replica or workload/NAME, or select with -l or -A")
    if since:
        if selector or containers:
            raise usage("the history has no labels or containers", "with --since, name a replica or workload/NAME")
        names, workload = _past(app, what)
        return top_history.show(
            app, "replica", names, since=since, format=format, no_headers=no_headers, sort_by=sort_by,
            all_namespaces=all_namespaces, workload=workload,
        )  # fmt: skip
    query = Query(app.namespace, all_namespaces, selector)
    chosen = lookup.of(app, what, verb="top replicas")[0] if what else REPLICA.items(app, query)[0]
    found = {replica.id: replica for replica in chosen}
    request = control_pb2.GetUsageRequest(options=query.options(), replica_ids=list(found) if what else [])
    answer = rpc.GetUsage(app.client, request)
    rows = _rows(answer.containers, found, by_container=containers)
    rows.sort(key=_ORDERS[sort_by])
    header = ["REPLICA", "NODE", "CPU", "MEMORY", "PIDS"]
    cells = [
        [row["name"], row["node"], rough_cpu(row["cpuMillis"]), rough_bytes(row["memoryBytes"]), str(row["pids"])]
        for row in rows
    ]
    if containers:
        header.insert(1, "CONTAINER")
        for line, row in zip(cells, rows, strict=True):
            line.insert(1, row["container"])
    if all_namespaces:
        header.insert(0, "NAMESPACE")
        for line, row in zip(cells, rows, strict=True):
            line.insert(0, row["namespace"])
    _show(app, rows, header, cells, format=format, no_headers=no_headers)
    return _missing(app, answer)


@command("apps")
def apps(
    app: App,
    *,
    names: Annotated[tuple[str, ...], typer.Argument(metavar="[APP...]", autocompletion=options.names_of("app"))] = (),
    since: _Since = "1h",
    format: options.Output = "table",
    all_namespaces: options.AllNamespaces = False,
    no_headers: options.NoHeaders = False,
    sort_by: _SortBy = "name",
) -> int:
    """Draw the usage history of apps.

    Each has the sum of its replicas. For one app, or with -o wide, it includes disk, network and requests.

    \b
    cloudlessctl top apps --since 7d --sort-by memory
    cloudlessctl top apps photos --since 12h
    """
    return top_history.show(
        app, "app", names, since=since or "1h", format=format, no_headers=no_headers, sort_by=sort_by,
        all_namespaces=all_namespaces,
    )  # fmt: skip


@command("workloads")
def workloads(
    app: App,
    *,
    names: Annotated[
        tuple[str, ...], typer.Argument(metavar="[WORKLOAD...]", autocompletion=options.names_of("workload"))
    ] = (),
    since: _Since = "1h",
    of_app: Annotated[str, typer.Option("--app", metavar="APP", help="Only the workloads of this app.")] = "",
    format: options.Output = "table",
    all_namespaces: options.AllNamespaces = False,
    no_headers: options.NoHeaders = False,
    sort_by: _SortBy = "name",
) -> int:
    """Draw the usage history of workloads.

    Each has the sum of its replicas. For one workload, or with -o wide, it includes disk, network and requests.

    \b
    cloudlessctl top workloads --app photos --since 12h
    cloudlessctl top workloads --since 30m
    """
    return top_history.show(
        app, "workload", names, since=since or "1h", format=format, no_headers=no_headers, sort_by=sort_by,
        all_namespaces=all_namespaces, app=of_app,
    )  # fmt: skip


def _past(app: App, what: str) -> tuple[list[str], str]:
    """Returns the ids of the replicas that `what` names, or else its workload's name. Either may no longer exist."""
    kind, _, name = what.rpartition("/")
    if not what or (kind and resources.find(kind).kind is kinds.WORKLOAD):
        return [], name
    try:
        found, single = lookup.of(app, what, verb="top replicas")
    except NotFound:
        return [name], ""
    return ([replica.id for replica in found], "") if single or kind else ([], name)


def _node_usage(view: control_pb2.NodeView) -> dict[str, Any]:
    """Returns the node's CPU and memory usage, capacity and heartbeat age as a dictionary."""
    capacity = view.node.device.capacity
    return {
        "name": view.node.id,
        "cpuMillis": view.usage.cpu_millis,
        "cpuCapacityMillis": capacity.cpu_millis,
        "memoryBytes": view.usage.memory_bytes,
        "memoryCapacityBytes": capacity.memory_bytes,
        "heartbeatAgeMs": view.heartbeat_age_ms,
    }


def _rows(
    used: Sequence[session_pb2.ContainerUsage], found: dict[str, types_pb2.Replica], *, by_container: bool
) -> list[dict[str, Any]]:
    """Returns a usage row for each replica, or for each container. Skips replicas that appeared after the listing."""
    rows: defaultdict[tuple[str, ...], dict[str, Any]] = defaultdict(dict)
    for sample in used:
        replica = found.get(sample.replica_id)
        if replica is None or sample.error:
            continue
        row = rows[(sample.replica_id, sample.container) if by_container else (sample.replica_id,)]
        row.update(name=sample.replica_id, namespace=replica.namespace, workload=replica.workload, node=replica.node_id)
        if by_container:
            row["container"] = sample.container
        for key, value in (
            ("cpuMillis", sample.cpu_millis),
            ("memoryBytes", sample.memory_bytes),
            ("pids", sample.pids),
        ):
            row[key] = row.get(key, 0) + value
    return list(rows.values())


def _missing(app: App, answer: control_pb2.GetUsageResponse) -> int:
    """Prints the containers and nodes that could not be measured, and returns the exit status."""
    failed = [sample for sample in answer.containers if sample.error]
    for failure in failed:
        app.note(f"error: replica/{failure.replica_id}, container {failure.container}: {failure.error}")
    for node in answer.unreached:
        count = len(node.replica_ids)
        app.note(f"error: node/{node.node_id}: {node.message}: no metrics for {count} of its replicas")
    return _INCOMPLETE if failed or answer.unreached else 0


def _share(used: int, capacity: int) -> str:
    """Returns the usage as a percentage of the capacity, or an empty string without a capacity."""
    return f"{100 * used // capacity}%" if capacity else ""


def _show(
    app: App, rows: list[dict[str, Any]], header: list[str], cells: list[list[str]], *, format: str, no_headers: bool
) -> None:
    """Prints the cells as a table, or a note if there are none, or the rows in a data format."""
    if format not in ("table", "wide"):
        formats.show_data(app, format, rows, single=False, data=dict, name=lambda row: str(row["name"]))
    elif not rows:
        app.note("nothing to show")
    else:
        table.show(app, header, cells, show_header=not no_headers)


top.add(nodes, apps, workloads, replicas_)
