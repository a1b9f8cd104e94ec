"""Fetches the text of the detail screen. It calls the coordinator, so it runs on worker threads."""

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import TYPE_CHECKING, Any

from cloudless.ctl.app import App
from cloudless.ctl.commands import placement
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.resources import Resource, describe
from cloudless.ctl.resources.cells import rough_bytes, rough_cpu
from cloudless.ctl.resources.node import device
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.workload import describe as workloads
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.ctl.terminal.terminal import sanitize
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.api.v1 import control_pb2, types_pb2


def text(app: App, resource: Resource, item: Message, replicas: Sequence[types_pb2.Replica]) -> str:
    """Returns a resource's full description, with API errors in the text. `replicas` are all known replicas."""
    return sanitize("\n".join(_lines(app, resource, item, replicas)))


def _lines(app: App, resource: Resource, item: Any, replicas: Sequence[types_pb2.Replica]) -> Iterator[str]:
    """Yields the resource's description, with placement and events or a node's scheduling, and errors."""
    if resource is WORKLOAD:
        now_ms, namespace, name = app.clock.now_ms(), item.metadata.namespace, item.metadata.name
        yield from _or_error(lambda: placement.lines(name, "", placement.ask(app, namespace, name)))
        yield ""
        yield from workloads.spec_and_status(item, now_ms)
        yield from _or_error(lambda: workloads.workload_events(workloads.events_of(app, namespace, name), now_ms))
        return
    if resource is NODE:
        yield from describe.block("Scheduling", scheduling_lines(item, replicas))
        yield ""
    yield from _or_error(lambda: resource.describe(app, item))


def _or_error(lines: Any) -> Iterator[str]:
    """Yields the lines that the callable returns, or those of the API error that it raises."""
    try:
        yield from list(lines())
    except CloudlessError as error:
        yield from error_lines(error)


def error_lines(error: CloudlessError) -> Iterator[str]:
    """Yields the sanitized `error:` line, and a `hint:` line if the error has a remedy."""
    yield sanitize(f"error: {error.message or error.reason}")
    if error.remedy:
        yield sanitize(f"hint: {error.remedy}")


def scheduling_lines(view: control_pb2.NodeView, replicas: Sequence[types_pb2.Replica]) -> Iterator[str]:
    """Explains why a node runs no more replicas: whether it accepts work, its free capacity, and the pending replicas
    that do not fit on it."""
    yield describe.pair("schedulable", "; ".join(_obstacles(view)) or "yes")
    capacity, reserved = view.node.device.capacity, view.reserved
    cpu, memory = (max(getattr(capacity, name) - getattr(reserved, name), 0) for name in ("cpu_millis", "memory_bytes"))
    yield describe.pair(
        "not reserved",
        f"cpu {rough_cpu(cpu)} of {rough_cpu(capacity.cpu_millis)}, "
        f"memory {rough_bytes(memory)} of {rough_bytes(capacity.memory_bytes)}",
    )
    waiting = sorted((item for item in replicas if not item.node_id and not item.stopping), key=_workload)
    if not waiting:
        yield describe.pair("waiting", "none: every replica is placed")
    for (namespace, name), group in groupby(waiting, key=_workload):
        several = list(group)
        yield describe.pair(
            "waiting", f"{namespace}/{name} ({len(several)}): {_rejection_reasons(view.node.id, several[0])}"
        )


def _workload(replica: types_pb2.Replica) -> tuple[str, str]:
    """Returns the namespace and name of the replica's workload."""
    return replica.namespace, replica.workload


def _obstacles(view: control_pb2.NodeView) -> Iterator[str]:
    """Yields each reason why the node accepts no new replicas."""
    node = view.node
    if field_word(node, "state") != "Ready":
        yield f"no: it is {field_word(node, 'state').lower()}"
    if node.draining or node.cordoned:
        yield "no: it is being drained" if node.draining else "no: it is cordoned"
    if not device.accepts(node.device):
        yield f"no: {node.device.owner.not_accepting_reason or 'its owner does not accept work'}"
    if view.usage.pressure:
        yield f"no: it is low on {', '.join(view.usage.pressure)}"


def _rejection_reasons(node: str, replica: types_pb2.Replica) -> str:
    """Returns why the scheduler rejected this node for the replica."""
    reasons = [rejection.reason for rejection in replica.placement.rejections if node in rejection.node_ids]
    return "; ".join(reasons) or replica.placement.summary or "not scheduled yet"
