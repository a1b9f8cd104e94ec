"""Reports what keeps data or replicas on a node: its persistent volumes, and disruption budgets."""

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
    """Returns the volumes that are bound to the node, without shares that any node can mount."""
    found = [
        volume
        for volume in _all(app, volumes.VOLUME)
        if volume.status.node_id == node.id and volumes.phase(volume) != "Lost" and not volume.status.copy_of
        if volume.spec.node or not volume.spec.HasField("share")
    ]
    workloads = {
        namespace: list_workloads(app, namespace) for namespace in {volume.metadata.namespace for volume in found}
    }
    return [
        HeldVolume(
            volume.metadata.namespace,
            volume.metadata.name,
            volumes.phase(volume),
            volume.status.size_bytes,
            volume.status.used_bytes,
            tuple(
                workload.metadata.name
                for workload in workloads[volume.metadata.namespace]
                if volumes.uses(workload, volume.metadata.name)
            ),
            volume.spec.on_drain == "stay",
            volumes.location(volume),
        )
        for volume in found
    ]


def volume_rows(held: Sequence[HeldVolume]) -> list[str]:
    cells = [
        [
            volume.namespace,
            volume.name,
            volume.phase,
            rough_bytes(volume.size_bytes),
            rough_bytes(volume.used_bytes),
            ",".join(volume.workloads),
        ]
        for volume in held
    ]
    return rows(["NAMESPACE", "NAME", "PHASE", "SIZE", "USED", "WORKLOADS"], cells)


def budget_holds(app: App, node: types_pb2.Node) -> list[str]:
    """Returns a sentence for each disruption budget that keeps replicas on the draining node."""
    holding = [budget for budget in _all(app, DISRUPTIONBUDGET) if budget.status.held]
    here = {replica.id for replica in list_replicas(app, node=node.id)} if holding else set()
    return [
        f"disruption budget {budget.metadata.namespace}/{budget.metadata.name} holds {', '.join(held)}: "
        f"{budget.status.healthy} ready, and {budget.status.required} must stay ready"
        for budget in holding
        if (held := [replica for replica in budget.status.held if replica in here])
    ]


def erased_with_replicas(app: App, node: str) -> list[control_pb2.DataAtStake]:
    """Returns the ephemeral and image volumes that are erased when the node's replicas move, as `DataAtStake`.
    Advisory: empty if the coordinator cannot predict it."""
    try:
        data = rpc.Simulate(app.client, control_pb2.SimulateRequest(drop_nodes=[node])).data
    except CloudlessError:
        return []
    return [item for item in data if item.effect == "erased" and item.node_id == node and item.name]


def _all(app: App, resource: Resource) -> list[Any]:
    return resource.items(app, Query(all_namespaces=True))[0]
