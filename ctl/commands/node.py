"""Implements `node`, which lists, describes, approves, cordons, drains, labels, taints and removes nodes.

`cordon`, `uncordon` and `drain` are also top-level commands.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, spec_pb2, types_pb2
from cloudless.core.nodes import own_machines
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, label_changes, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import describe as describe_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.commands.accept import accept_node
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.node.chunks import describe_chunks, held_chunks, refuse_last_copy
from cloudless.ctl.resources.node.data import HeldVolume, erased_with_replicas, volumes_on
from cloudless.ctl.resources.node.drain import Drain
from cloudless.ctl.resources.node.resource import NODE, exact_node
from cloudless.errors import CloudlessError, NotFound

node = group("node", "Manage nodes and their join tokens.")
_Names = Annotated[tuple[str, ...], typer.Argument(metavar="NODE...", autocompletion=options.names_of("node"))]
_EFFECTS: Final = {
    "NoSchedule": spec_pb2.TAINT_EFFECT_NO_SCHEDULE,
    "PreferNoSchedule": spec_pb2.TAINT_EFFECT_PREFER_NO_SCHEDULE,
    "NoExecute": spec_pb2.TAINT_EFFECT_NO_EXECUTE,
}


def update(app: App, name: str, **changes: Any) -> control_pb2.NodeView:
    """Updates a node and returns it. `changes` are fields of UpdateNodeRequest."""
    request = control_pb2.UpdateNodeRequest(id=_bare(name), **changes)
    return rpc.UpdateNode(app.client, request).node


def _bare(name: str) -> str:
    """Returns the NAME of `NAME` or `node/NAME`, and raises for another kind."""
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
    """Readmit a node whose certificate expired too long ago.

    A node returns without approval within the coordinators' identity.node_readmission_window, 400 days by default.
    After that, `cloudlessctl events` shows its request. No action is needed on the device.

    \b
    cloudlessctl node approve laptop
    """
    from cloudless.ctl.commands.token import make

    for name in names:
        found = exact_node(app, _bare(name)).node
        until = make(app, found.id, region="", zone="", labels=(), ttl=ttl, uses=1).token.expires_at_ms
        app.print(f"node/{found.id} may rejoin until {instant(until)}")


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
    erase_data: options.EraseData = False,
    format: options.DataOutput = "table",
) -> int:
    """Move replicas off nodes, respecting minAvailable and disruption budgets.

    Replacements start first. The node stays unschedulable until it is uncordoned. Exits with status 1 if a replica
    has stopped and has no replacement, unless its volume has `onDrain: stay`.

    Persistent volumes move with their replicas, which pause while the last changes are sent. If a volume cannot move,
    its replicas stop, and start again when the node is uncordoned. One with damaged files waits for `volume repair`.
    Ephemeral volumes are erased with the replicas that move. A drain that would erase what an application wrote to a
    VOLUME of its image needs --erase-data.

    Chunks of the object store are copied to other holders first, if there are any that can take them.
    Items of `map --at-most-once` finish first.

    \b
    cloudlessctl drain pi-1 --timeout 30m
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    drains = []
    for name in names:
        erased = erased_with_replicas(app, _bare(name))  # afterwards they may be gone already
        view = update(app, name, cordoned=True, draining=True, erase_data=erase_data)
        drains.append(Drain(app, view.node, erased, quiet=format != "table"))
        drains[-1].announce()
    for started in drains if wait else ():
        started.finish(timeout_ms=timeout_ms)
    formats.print_result(app, format, {"nodes": [item.data() for item in drains]})
    return int(any(item.has_stopped_services for item in drains))


@command("label")
def label(
    app: App,
    *,
    name: options.Node,
    labels: Annotated[tuple[str, ...], typer.Argument(metavar="KEY=VALUE... KEY-...")],
    erase_data: options.EraseData = False,
) -> None:
    """Set labels (KEY=VALUE) and remove them (KEY-).

    \b
    cloudlessctl node label pi-1 disk=ssd owner-
    """
    changed, removed = label_changes(labels)
    view = update(app, name, set_labels=changed, remove_labels=removed, erase_data=erase_data)
    app.print(f"node/{view.node.id} labelled")


@command("own")
def own(
    app: App,
    *,
    names: _Names,
    no: Annotated[bool, typer.Option("--no", help="The machines are someone else's.")] = False,
) -> None:
    """Mark nodes as your own machines.

    While you run a batch, your own machines may read any of your files, and get your exported variables. By default,
    only they run Dask's workers. The answer is the label cloudless.dev/own, and holds for all users of the fabric.
    A change stops the items that run on the node, as `delete replica` does.

    \b
    cloudlessctl node own desk pi-1
    cloudlessctl node own friends-laptop --no
    """
    for name in names:
        view = update(app, name, set_labels=own_machines.label_for(own=not no))
        app.print(f"node/{view.node.id} is {'not ' if no else ''}your own")


@command("taint")
def taint(
    app: App,
    *,
    name: options.Node,
    taints: Annotated[tuple[str, ...], typer.Argument(metavar="KEY[=VALUE]:EFFECT... KEY-...")],
    erase_data: options.EraseData = False,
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
    view = update(app, name, set_taints=changed, remove_taints=removed, erase_data=erase_data)
    app.print(f"node/{view.node.id} tainted")


@command("remove")
def remove(
    app: App,
    *,
    names: _Names,
    force: Annotated[bool, typer.Option("--force", help="Remove a node even if replicas are assigned to it.")] = False,
    abandon_volumes: Annotated[
        bool, typer.Option("--abandon-volumes", help="Remove a node even if it holds volumes. Their data is lost.")
    ] = False,
    abandon_objects: Annotated[
        bool, typer.Option("--abandon-objects", help="Remove a node even if objects cannot be read without it.")
    ] = False,
    abandon_images: Annotated[
        bool, typer.Option("--abandon-images", help="Remove a node even if only it has a workflow's built image.")
    ] = False,
    ignore_not_found: options.IgnoreNotFound = False,
    format: options.DataOutput = "table",
) -> int:
    """Remove nodes from the fabric. They need a new join token to rejoin.

    A node that holds persistent volumes is removed only with --abandon-volumes. Drain it first to move them.
    A node with the last copy of an object is removed only with --abandon-objects. Drain it first.
    The last node with a workflow's built image is removed only with --abandon-images.

    \b
    cloudlessctl node remove old-laptop
    """
    consent = control_pb2.RemoveNodeRequest(
        force=force, abandon_volumes=abandon_volumes, abandon_objects=abandon_objects, abandon_images=abandon_images
    )
    results = [_remove(app, name, consent) for name in [_bare(name) for name in names]]
    results = [result for result in results if not (ignore_not_found and isinstance(result.error, NotFound))]
    for item in results:
        if item.volumes:
            verb = "holds" if item.error else "was removed with"
            app.note(f"warning: node/{item.name} {verb} the volumes {'; '.join(map(str, item.volumes))}")
        if item.chunks is not None and item.chunks.chunks and item.error is None:
            app.note(
                f"warning: node/{item.name} held {describe_chunks(item.chunks)}; see `cloudlessctl storage status`"
            )
        if item.error is not None:
            missing = isinstance(item.error, NotFound)
            cause = f"node {item.name!r} was not found" if missing else f"node/{item.name}: {item.error.message}"
            app.note_error(item.error, cause)
        elif format == "table":
            app.print(f"node/{item.name} removed")
    formats.print_result(app, format, {"nodes": [item.data() for item in results]})
    return next((item.error.exit_code for item in results if item.error), 0)


@dataclass(frozen=True, slots=True)
class _Removal:
    name: str
    volumes: Sequence[HeldVolume]
    error: CloudlessError | None
    chunks: Any = None  # a HolderHealth

    def data(self) -> dict[str, Any]:
        failure = {"error": self.error.message} if self.error else {}
        chunks = {} if self.chunks is None else {"chunks": formats.plain(self.chunks)}
        volumes = [volume.data() for volume in self.volumes]
        return {"name": self.name, "removed": not self.error, "volumes": volumes, **chunks, **failure}


def _remove(app: App, name: str, consent: control_pb2.RemoveNodeRequest) -> _Removal:
    """Tries to remove a node, and returns the volumes and chunks that it held, with the error if any."""
    volumes: list[HeldVolume] = []
    chunks = None
    with suppress(NotFound):  # the removal reports this, with a suggestion
        found = exact_node(app, name).node
        volumes, chunks = volumes_on(app, found), held_chunks(app, found, current=True)
    request = control_pb2.RemoveNodeRequest(id=name)
    request.MergeFrom(consent)
    try:
        if not consent.abandon_objects:
            refuse_last_copy(name, chunks)
        rpc.RemoveNode(app.client, request)
    except CloudlessError as error:
        return _Removal(name, volumes, error, chunks)
    return _Removal(name, volumes, None, chunks)


node.add(list_, describe, approve, accept_node, cordon, uncordon, drain, label, own, taint, remove)
node.add_lazy("token", "token:token")
