"""Defines how nodes are listed, shown, watched and removed."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.cells import labels, rough_bytes, rough_cpu
from cloudless.ctl.resources.node import device
from cloudless.ctl.resources.node.device import node_status
from cloudless.ctl.resources.resource import Column, Query, Resource, Watch, described_in
from cloudless.errors import NotFound


def _list_nodes(app: App, query: Query) -> tuple[list[control_pb2.NodeView], int]:
    request = control_pb2.ListNodesRequest(options=control_pb2.ListOptions(label_selector=query.selector))
    return rpc.ListNodes.pages(app.client, request)


def _get_node(app: App, name: str) -> control_pb2.NodeView:
    return rpc.GetNode(app.client, control_pb2.GetNodeRequest(id=name)).node


def _remove_node(app: App, _namespace: str, name: str, force: bool) -> None:
    """Removes the node, unless it holds the last copy of any chunk."""
    from cloudless.ctl.resources.node import chunks

    with suppress(NotFound):  # the removal reports that
        chunks.refuse_last_copy(name, chunks.held_chunks(app, exact_node(app, name).node, current=True))
    rpc.RemoveNode(app.client, control_pb2.RemoveNodeRequest(id=name, force=force))


def exact_node(app: App, name: str) -> Any:
    """Fetches the node with exactly this name, for commands that change it or depend on it; a coordinator also matches
    name prefixes. Raises NotFound."""
    view = _get_node(app, name)
    if view.node.id != name:
        raise NotFound(
            f"node {name!r} was not found",
            reason="NodeNotFound",
            remedy=f"did you mean {view.node.id!r}? Give its whole name",
        )
    return view


def _reliability(view: control_pb2.NodeView) -> str:
    """Returns the node's availability as a percentage, or "" if it is unknown."""
    node = view.node
    return device.percent(node.reliability.available_permille) if node.HasField("reliability") else ""


def _runtimes(view: control_pb2.NodeView) -> str:
    return ",".join(runtime.name for runtime in view.node.device.runtimes if runtime.available)


def _reserved(view: control_pb2.NodeView, amount: str, write: Callable[[int], str]) -> str:
    """Formats the reserved amount of a resource over the node's capacity, as `RESERVED/CAPACITY`."""
    return f"{write(getattr(view.reserved, amount))}/{write(getattr(view.node.device.capacity, amount))}"


NODE: Final = Resource(
    kinds.NODE,
    (
        Column("NAME", lambda v, _: v.node.id),
        Column("STATUS", lambda v, _: node_status(v.node)),
        Column("CLASS", lambda v, _: field_word(v.node.device, "device_class")),
        Column("ZONE", lambda v, _: v.node.zone),
        Column("CPU", lambda v, _: _reserved(v, "cpu_millis", rough_cpu)),
        Column("MEMORY", lambda v, _: _reserved(v, "memory_bytes", rough_bytes)),
        Column("REPLICAS", lambda v, _: str(v.replicas)),
        Column("AGE", lambda v, at: age(v.node.enrolled_at_ms, at.now_ms)),
        Column("OWN", lambda v, _: device.own_word(v.node)),
        Column("RELIABILITY", lambda v, _: _reliability(v), wide=True),
        Column("REGION", lambda v, _: v.node.region, wide=True),
        Column("ARCH", lambda v, _: v.node.device.arch, wide=True),
        Column("RUNTIMES", lambda v, _: _runtimes(v), wide=True),
        Column("KERNEL", lambda v, _: v.node.device.kernel, wide=True),
        Column("VERSION", lambda v, _: v.node.device.agent_version, wide=True),
        Column("HEARTBEAT", lambda v, _: f"{v.heartbeat_age_ms} ms" if v.heartbeat_age_ms >= 0 else "", wide=True),
        Column("ADDRESSES", lambda v, _: ",".join(v.node.device.addresses), wide=True),
        Column("LABELS", lambda v, _: labels(v.node.labels), wide=True),
    ),
    _list_nodes,
    _get_node,
    lambda v: v.node.id,
    described_in("cloudless.ctl.resources.node.describe"),
    delete=_remove_node,
    deleted_word="removed",
    watch=Watch(
        rpc.WatchNodes,
        lambda query, revision: control_pb2.WatchNodesRequest(
            options=control_pb2.ListOptions(label_selector=query.selector), from_revision=revision
        ),
        "node",
        lambda message: message.deleted_id,
    ),
)
