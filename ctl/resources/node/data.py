"""Reports what keeps data or replicas on a node: its persistent volumes, and disruption budgets."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import rows
from cloudless.ctl.resources.disruptionbudget.resource import DISRUPTIONBUDGET
from cloudless.ctl.resources.replica.calls import list_replicas, list_workloads
from cloudless.ctl.resources.resource import Query, Resource
from cloudless.ctl.resources.volume import resource as volumes
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2


@dataclass(frozen=True, slots=True)
class HeldVolume:
    namespace: str
    name: str
    phase: str
    size_bytes: int
    used_bytes: int
    workloads: tuple[str, ...]  # that cannot run without it
    stays: bool = False  # its spec has `onDrain: stay`
    location: str = ""  # its directory, or its share that only this node may mount

    def __str__(self) -> str:
        used_by = f", used by {', '.join(self.workloads)}" if self.workloads else ""
        what = self.location or f"{rough_bytes(self.used_bytes)} of {rough_bytes(self.size_bytes)}"
        return f"{self.namespace}/{self.name} ({what}{used_by})"

    def data(self) -> dict[str, Any]:
        sizes = {"sizeBytes": self.size_bytes, "usedBytes": self.used_bytes}
        return {
            "namespace": self.namespace,
            "name": self.name,
            "phase": self.phase,
            **sizes,
            "workloads": list(self.workloads),
        }


def volumes_on(app: App, node: types_pb2.Node) -> list[HeldVolume]:
    """The volumes that are bound to the node. A share that any node can mount is none of them."""
    found = [
        each
        for each in _all(app, volumes.VOLUME, node)
        if each.status.node_id == node.id and volumes.phase(each) != "Lost" and not each.status.copy_of
        if each.spec.node or not each.spec.HasField("share")
    ]
    workloads = {namespace: list_workloads(app, namespace) for namespace in {v.metadata.namespace for v in found}}
    return [
        HeldVolume(
            each.metadata.namespace,
            each.metadata.name,
            volumes.phase(each),
            each.status.size_bytes,
            each.status.used_bytes,
            tuple(w.metadata.name for w in workloads[each.metadata.namespace] if volumes.uses(w, each.metadata.name)),
            each.spec.on_drain == "stay",
            volumes.location(each),
        )
        for each in found
    ]


def volume_rows(held: Sequence[HeldVolume]) -> list[str]:
    cells = [
        [v.namespace, v.name, v.phase, rough_bytes(v.size_bytes), rough_bytes(v.used_bytes), ",".join(v.workloads)]
        for v in held
    ]
    return rows(["NAMESPACE", "NAME", "PHASE", "SIZE", "USED", "WORKLOADS"], cells)


def budget_holds(app: App, node: types_pb2.Node) -> list[str]:
    """A sentence for each disruption budget that keeps replicas on the draining node."""
    holding = [budget for budget in _all(app, DISRUPTIONBUDGET, node) if budget.status.held]
    here = {replica.id for replica in list_replicas(app, node=node.id)} if holding else set()
    return [
        f"disruption budget {budget.metadata.namespace}/{budget.metadata.name} holds {', '.join(held)}: "
        f"{budget.status.healthy} ready, and {budget.status.required} must stay ready"
        for budget in holding
        if (held := [replica for replica in budget.status.held if replica in here])
    ]


def erased_with_replicas(app: App, node: str) -> list[control_pb2.DataAtStake]:
    """The ephemeral and image volumes that are erased when the node's replicas move, as `DataAtStake`. Advisory: empty
    if the coordinator cannot predict it."""
    try:
        data = rpc.Simulate(app.client, control_pb2.SimulateRequest(drop_nodes=[node])).data
    except CloudlessError:
        return []
    return [each for each in data if each.effect == "erased" and each.node_id == node and each.name]


def _all(app: App, resource: Resource, node: types_pb2.Node) -> list[Any]:
    """Empty unless the node was recorded with the newer schema: the coordinators may not know the kind yet."""
    return resource.items(app, Query(all_namespaces=True))[0] if node.device.spec_schema else []
