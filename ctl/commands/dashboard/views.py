"""Defines each dashboard list: its columns, sort order and health criteria."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.commands.dashboard.columns import Field
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age
from cloudless.ctl.resources import Resource, TableContext
from cloudless.ctl.resources.cells import rough_bytes, rough_cpu
from cloudless.ctl.resources.event.resource import EVENT
from cloudless.ctl.resources.node.device import node_status
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.ctl.resources.replica.status import replica_status, restarts
from cloudless.ctl.resources.workload import status as verdicts
from cloudless.ctl.resources.workload.resource import WORKLOAD

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2, types_pb2


@dataclass(frozen=True)
class View:
    """Describes one list of the dashboard. `order` sorts the items. `is_healthy` tests an item's health, if the kind
    has any. `depends` are the kinds whose changes can affect the view."""

    resource: Resource
    fields: tuple[Field, ...]
    order: Callable[[Any], Any]
    is_healthy: Callable[[Any, TableContext], bool] | None
    depends: tuple[Resource, ...]
    when_empty: str
    newest_first: bool = False


def battery(view: control_pb2.NodeView) -> str:
    """Returns the battery level: `84%`, or `84%+` on mains power; empty if there is no battery or no report."""
    if not view.HasField("usage") or view.usage.battery_percent < 0:
        return ""
    return f"{view.usage.battery_percent}%" + ("" if view.usage.power_source == "battery" else "+")


def _used(view: control_pb2.NodeView, amount: str, write: Callable[[int], str]) -> str:
    """Returns a node's usage of one resource as `USED/CAPACITY`, formatted by `write`."""
    used = write(getattr(view.usage, amount)) if view.HasField("usage") else "?"
    return f"{used}/{write(getattr(view.node.device.capacity, amount))}"


def rollout(workload: types_pb2.Workload) -> str:
    """Returns the progress of the newest generation, such as `Complete` or `Progressing 1/3`."""
    phase = verdicts.rollout_phase(workload)
    if phase in ("", "Complete", "Degraded"):
        return phase
    return f"{phase} {workload.status.updated}/{workload.status.desired}"


def _status_message(replica: types_pb2.Replica) -> str:
    """Returns the replica's message, else a container's, else why it is not placed, or ""."""
    waiting = [container.message for container in replica.status.containers if container.message]
    status = replica.status.message or (waiting[0] if waiting else "")
    return str(status or ("" if replica.node_id else replica.placement.summary))


NODES: Final = View(
    NODE,
    (
        Field("NAME", lambda v, _: v.node.id, width_min=12),
        Field("STATUS", lambda v, _: node_status(v.node), width_min=11),
        Field("CLASS", lambda v, _: field_word(v.node.device, "device_class"), rank=4),
        Field("CPU", lambda v, _: _used(v, "cpu_millis", rough_cpu), rank=1),
        Field("MEMORY", lambda v, _: _used(v, "memory_bytes", rough_bytes), rank=2),
        Field("BATTERY", lambda v, _: battery(v), rank=3),
        Field("REPLICAS", lambda v, _: str(v.replicas), rank=5),
        Field("AGE", lambda v, at: age(v.node.enrolled_at_ms, at.now_ms), rank=6),
        Field("ZONE", lambda v, _: v.node.zone, rank=7),
    ),
    lambda v: v.node.id,
    lambda v, _: node_status(v.node) == "Ready",
    (NODE,),
    "No nodes yet. `cloudlessctl join` prints the command that adds one.",
)

WORKLOADS: Final = View(
    WORKLOAD,
    (
        Field("NAME", lambda w, _: w.metadata.name, width_min=12),
        Field("READY", lambda w, _: verdicts.ready(w)),
        Field("STATUS", lambda w, _: "Terminating" if w.deleting else verdicts.status(w), width_min=11),
        Field("ROLLOUT", lambda w, _: rollout(w), rank=2),
        Field("AGE", lambda w, at: age(w.created_at_ms, at.now_ms), rank=3),
        Field("TYPE", lambda w, _: field_word(w.spec, "type"), rank=4),
        Field("MESSAGE", lambda w, _: w.status.message or w.rollout.message, rank=5, width_min=16),
    ),
    lambda w: (w.metadata.namespace, w.metadata.name),
    lambda w, at: verdicts.is_available(w) and not verdicts.problem(w, at.now_ms),
    (WORKLOAD,),
    "No workloads yet. `cloudlessctl apply -f FILE` creates one.",
)

REPLICAS: Final = View(
    REPLICA,
    (
        Field("NAME", lambda r, _: r.id, width_min=12),
        Field("STATUS", lambda r, at: replica_status(r, at.away), width_min=18),
        Field("NODE", lambda r, _: r.node_id, rank=1, width_min=10),
        Field("RESTARTS", lambda r, _: str(restarts(r)), rank=4),
        Field("AGE", lambda r, at: age(r.created_at_ms, at.now_ms), rank=3),
        Field("MESSAGE", lambda r, _: _status_message(r), rank=5, width_min=16),
    ),
    lambda r: (r.namespace, r.workload, r.id),
    lambda r, at: replica_status(r, at.away) in ("Ready", "Succeeded"),
    (REPLICA, NODE),
    "No replicas.",
)

EVENTS: Final = View(
    EVENT,
    (
        Field("AGE", lambda e, at: age(e.time_ms, at.now_ms)),
        Field("SEVERITY", lambda e, _: field_word(e, "severity"), rank=4),
        Field("TYPE", lambda e, _: e.type, rank=3),
        Field("RESOURCE", lambda e, _: e.resource, width_min=16),
        Field("DESCRIPTION", lambda e, _: e.description, width_min=14),
    ),
    lambda e: (-e.index, -e.sequence),
    None,
    (EVENT,),
    "No events yet.",
    newest_first=True,
)

VIEWS: Final = (NODES, WORKLOADS, REPLICAS, EVENTS)
BY_KIND: Final[Mapping[str, View]] = {view.resource.plural: view for view in VIEWS}
