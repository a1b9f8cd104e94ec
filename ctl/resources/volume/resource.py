"""The Volume kind: disk space on one node that outlives the replicas that use it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from cloudless.api.v1 import control_pb2, volume_pb2
from cloudless.core.syntax.quantity import format_bytes, parse_bytes
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output.formats import field_word, plain
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import block, labels, pair, rows
from cloudless.ctl.resources.event.describe import recent_events
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Query, Stub
from cloudless.ctl.resources.volume.protection import describe_snapshots, describe_transfer, origin
from cloudless.ctl.resources.volume.transfer import is_running
from cloudless.errors import CloudlessError
from cloudless.resources import registered

STUB: Final = Stub(registered("Volume"), "Volume", volume_pb2)
_OF_TRANSFERS: Final = ("transfer", "fill", "copyOf", "keptFrom")


def size_of(text: str, what: str) -> int:
    try:
        size_bytes = parse_bytes(text)
    except ValueError as error:
        raise usage(f"{what}: {error}") from None
    if size_bytes <= 0:
        raise usage(f"{what} must be more than 0")
    return size_bytes


def phase(volume: Any) -> str:
    return "Deleting" if volume.deleting else field_word(volume.status, "phase")


def holds_data(volume: Any) -> bool:
    return phase(volume) in ("Ready", "Unclaimed")


def uses(workload: Any, name: str, *, per_replica_only: bool = False) -> bool:
    """Whether a workload names the volume, or has a `perReplica` template that creates it."""
    for each in workload.spec.volumes:
        if each.persistent.HasField("per_replica"):
            prefix = f"{each.name}-{workload.metadata.name}-"
            if name.startswith(prefix) and name.removeprefix(prefix).isdecimal():
                return True
        elif each.persistent.name == name and not per_replica_only:
            return True
    return False


def workloads_in(app: App, namespace: str) -> list[Any]:
    request = control_pb2.ListWorkloadsRequest(options=Query(namespace).options())
    return app.client.pages("Workload", "ListWorkloads", request, "workloads")[0]


def _unreachable_nodes(app: App, volumes: Sequence[Any]) -> dict[str, str]:
    """The state of each of their nodes that is not ready. Empty if the caller may not list nodes."""
    used = {volume.status.node_id for volume in volumes} - {""}
    try:
        views = app.client.pages("Node", "ListNodes", control_pb2.ListNodesRequest(), "nodes")[0] if used else []
    except CloudlessError:
        return {}
    states = {view.node.id: field_word(view.node, "state") for view in views}
    return {node: state for node, state in states.items() if node in used and state != "Ready"}


def _node(volume: Any, away: Mapping[str, str]) -> str:
    node = volume.status.node_id
    return f"{node} ({away[node]})" if node in away else str(node)


def _size(volume: Any) -> str:
    status = volume.status
    if 0 < status.node_size_bytes < status.size_bytes:
        return f"{rough_bytes(status.node_size_bytes)} (growing to {rough_bytes(status.size_bytes)})"
    return rough_bytes(status.size_bytes)


def _used(volume: Any) -> str:
    status = volume.status
    if not status.node_size_bytes:
        return ""
    return f"{rough_bytes(status.used_bytes)} ({100 * status.used_bytes // status.node_size_bytes}%)"


def _status(volume: Any) -> dict[str, Any]:
    status = volume.status
    return {
        "phase": phase(volume),
        "node": status.node_id,
        "uid": status.uid,
        "epoch": status.epoch,
        "sizeBytes": status.size_bytes,
        "nodeSizeBytes": status.node_size_bytes,
        "usedBytes": status.used_bytes,
        "message": status.message,
        "attachments": list(status.attachments),
        **{key: value for key, value in plain(status).items() if key in _OF_TRANSFERS and value},
    }


def _shown_phase(volume: Any) -> str:
    transfer = volume.status.transfer
    return phase(volume) + (f",{field_word(transfer, 'kind')}" if is_running(transfer) else "")


def _describe(app: App, volume: Any) -> Iterator[str]:
    namespace, name, status, now_ms = volume.metadata.namespace, volume.metadata.name, volume.status, app.clock.now_ms()
    yield pair("Name", name)
    yield pair("Namespace", namespace)
    yield pair("Labels", labels(volume.metadata.labels))
    yield pair("Phase", phase(volume))
    for message in filter(None, (status.message, origin(volume))):
        yield pair("Message", message)
    yield from describe_transfer(volume, now_ms)
    yield pair("Node", _node(volume, _unreachable_nodes(app, [volume])) or "none: that of its first replica")
    yield pair("Size", _size(volume) + ("" if volume.spec.size_bytes else ", grows as it fills"))
    if 0 < volume.spec.size_bytes < status.size_bytes:
        yield pair("", f"{format_bytes(volume.spec.size_bytes)} is requested, but a volume cannot shrink")
    yield pair("Used", _used(volume))
    users = [each.metadata.name for each in workloads_in(app, namespace) if uses(each, name)]
    yield pair("Workloads", ", ".join(users) or "none")
    yield pair(
        "Attached to", f"{', '.join(status.attachments)} (epoch {status.epoch})" if status.attachments else "none"
    )
    yield pair("UID", status.uid)
    yield pair("Created", f"{age(volume.created_at_ms, now_ms)} ago")
    yield from describe_snapshots(app, volume)
    events = recent_events(app, namespace, f"volume/{namespace}/{name}")
    cells = [(age(event.time_ms, now_ms), event.type, event.description) for event in events]
    yield from block("Events", rows(("AGE", "TYPE", "DESCRIPTION"), cells))


_COLUMNS: Final = (
    Column("NAME", lambda volume, _: volume.metadata.name),
    Column("PHASE", lambda volume, _: _shown_phase(volume)),
    Column("NODE", lambda volume, at: _node(volume, at.away)),
    Column("SIZE", lambda volume, _: _size(volume)),
    Column("USED", lambda volume, _: _used(volume)),
    Column("REPLICAS", lambda volume, _: ",".join(volume.status.attachments)),
    Column("AGE", lambda volume, at: age(volume.created_at_ms, at.now_ms)),
    Column("MESSAGE", lambda volume, _: volume.status.message or origin(volume), wide=True),
)
VOLUME: Final = replace(
    standard(STUB, _COLUMNS, describe=_describe, status=_status), unreachable_nodes=_unreachable_nodes
)
