"""`node`: list, describe, approve, cordon, drain, label, taint and remove nodes.

`cordon`, `uncordon` and `drain` are also top-level commands.
"""

from __future__ import annotations

from typing import Annotated, Any, Final

import typer

from cloudless.api.v1 import control_pb2, spec_pb2, types_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, label_changes, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import delete as delete_
from cloudless.ctl.commands import describe as describe_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.node import wait as waiting
from cloudless.ctl.resources.node.resource import NODE, exact_node

node = group("node", "Manage nodes.")
_Names = Annotated[tuple[str, ...], typer.Argument(metavar="NODE...", autocompletion=options.names_of("node"))]
_EFFECTS: Final = {
    "NoSchedule": spec_pb2.TAINT_EFFECT_NO_SCHEDULE,
    "PreferNoSchedule": spec_pb2.TAINT_EFFECT_PREFER_NO_SCHEDULE,
    "NoExecute": spec_pb2.TAINT_EFFECT_NO_EXECUTE,
}


def update(app: App, name: str, **changes: Any) -> Any:
    """The node afterwards. `changes`: fields of UpdateNodeRequest."""
    request = control_pb2.UpdateNodeRequest(id=_bare(name), **changes)
    return app.client.call("Node", "UpdateNode", request, write=True).node


def _bare(name: str) -> str:
    """`NAME` of `NAME` or `node/NAME`."""
    kind, slash, rest = name.partition("/")
    if not slash:
        return name
    if kind.lower() not in (NODE.singular, NODE.plural, *NODE.short):
        raise usage(f"{name} is not a node", "name it as NAME or node/NAME")
    return rest


@command("list")
def list_(
    app: App,
    *,
    format: options.Output = "table",
    selector: options.Selector = "",
    no_headers: options.NoHeaders = False,
    watch: options.Watch = False,
) -> None:
    """List nodes.

    \b
    cloudlessctl node list -l zone=garage -o wide
    """
    get_.show(app, ("nodes",), format=format, selector=selector, no_headers=no_headers, watch=watch)


@command("describe")
def describe(app: App, *, names: _Names) -> None:
    """Show the details of nodes.

    \b
    cloudlessctl node describe pi-1
    """
    describe_.show(app, tuple(f"node/{_bare(name)}" for name in names))


@command("approve")
def approve(
    app: App,
    *,
    names: _Names,
    ttl: Annotated[str, typer.Option("--ttl", metavar="DURATION", help="How long the approval is valid.")] = "24h",
) -> None:
    """Readmit a node whose certificate expired while it was offline.

    The node requests a new certificate automatically once it reaches a coordinator: see `cloudlessctl events`. No
    action is needed on the device.

    \b
    cloudlessctl node approve laptop
    """
    from cloudless.ctl.commands.token import make

    for name in names:
        found = exact_node(app, _bare(name)).node
        until = make(app, found.id, region="", zone="", labels=(), ttl=ttl, uses=1).token.expires_at_ms
        app.print(f"node/{found.id} may come back until {instant(until)}")


@command("cordon")
def cordon(app: App, *, names: _Names) -> None:
    """Mark nodes as unschedulable. Their replicas keep running.

    \b
    cloudlessctl cordon pi-1
    """
    for name in names:
        view = update(app, name, cordoned=True)
        app.print(f"node/{view.node.id} cordoned")


@command("uncordon")
def uncordon(app: App, *, names: _Names) -> None:
    """Mark nodes as schedulable and stop draining them.

    \b
    cloudlessctl uncordon pi-1
    """
    for name in names:
        view = update(app, name, cordoned=False, draining=False)
        app.print(f"node/{view.node.id} uncordoned")


@command("drain")
def drain(
    app: App,
    *,
    names: _Names,
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until the node runs no replicas.")] = True,
    timeout: options.Timeout = "10m",
) -> None:
    """Move replicas off nodes, respecting each workload's minAvailable.

    Replacements start first. The node stays unschedulable until it is uncordoned.

    \b
    cloudlessctl drain pi-1 --timeout 30m
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    drained = []
    for name in names:
        view = update(app, name, cordoned=True, draining=True)
        app.print(f"node/{view.node.id} draining")
        drained.append(view.node.id)
    for name in drained if wait else ():
        left = waiting.node_empty(app, name, timeout_ms=timeout_ms)
        stopped = waiting.nowhere(app, left)
        moved = len(left) - sum(stopped.values())
        app.print(f"node/{name} drained" + (f", replicas moved: {moved}" if moved else ""))
        if stopped:
            each = ", ".join(f"{namespace}/{workload} ({count})" for (namespace, workload), count in stopped.items())
            app.note(f"warning: stopped and not rescheduled: {each}; they start when a node has capacity")


@command("label")
def label(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NODE", autocompletion=options.names_of("node"))],
    labels: Annotated[tuple[str, ...], typer.Argument(metavar="KEY=VALUE... KEY-...")],
) -> None:
    """Set labels (KEY=VALUE) and remove them (KEY-).

    \b
    cloudlessctl node label pi-1 disk=ssd owner-
    """
    changed, removed = label_changes(labels)
    view = update(app, name, set_labels=changed, remove_labels=removed)
    app.print(f"node/{view.node.id} labelled")


@command("taint")
def taint(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NODE", autocompletion=options.names_of("node"))],
    taints: Annotated[tuple[str, ...], typer.Argument(metavar="KEY[=VALUE]:EFFECT... KEY-...")],
) -> None:
    """Set taints (KEY=VALUE:EFFECT) and remove them (KEY-).

    The effects are NoSchedule, PreferNoSchedule and NoExecute.

    \b
    cloudlessctl node taint pi-1 battery:NoSchedule
    cloudlessctl node taint pi-1 battery-
    """
    changed, removed = [], []
    for text in taints:
        if text.endswith("-") and "=" not in text and len(text) > 1:
            removed.append(text[:-1].partition(":")[0])
            continue
        pair, colon, effect = text.rpartition(":")
        if not colon or effect not in _EFFECTS:
            raise usage(
                f"{text!r} is not a valid taint", f"write KEY=VALUE:EFFECT with the effect {', '.join(_EFFECTS)}"
            )
        key, _, value = pair.partition("=")
        changed.append(types_pb2.Taint(key=key, value=value, effect=_EFFECTS[effect]))
    view = update(app, name, set_taints=changed, remove_taints=removed)
    app.print(f"node/{view.node.id} tainted")


@command("remove")
def remove(
    app: App,
    *,
    names: _Names,
    force: Annotated[bool, typer.Option("--force", help="Remove a node even if replicas are assigned to it.")] = False,
    ignore_not_found: options.IgnoreNotFound = False,
) -> int:
    """Remove nodes from the fabric. They need a new join token to rejoin.

    \b
    cloudlessctl node remove old-laptop
    """
    things = tuple(f"node/{_bare(name)}" for name in names)
    return delete_.run(app, things, force=force, ignore_not_found=ignore_not_found)


for _command in (list_, describe, approve, cordon, uncordon, drain, label, taint, remove):
    node.add_command(_command)
