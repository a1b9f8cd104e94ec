"""Lists and tracks replicas, and reads their workloads and nodes."""

from collections.abc import Collection
from typing import TYPE_CHECKING, Any

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2


def list_replicas(app: App, *, namespace: str = "", workload: str = "", node: str = "") -> list[types_pb2.Replica]:
    """Fetches all replicas that match the filters; an empty namespace means all namespaces."""
    query = control_pb2.ListOptions(namespace=namespace, all_namespaces=not namespace)
    request = control_pb2.ListReplicasRequest(options=query, workload=workload, node_id=node)
    return rpc.ListReplicas.pages(app.client, request)[0]


def list_workloads(app: App, namespace: str) -> list[Any]:
    request = control_pb2.ListWorkloadsRequest(options=control_pb2.ListOptions(namespace=namespace))
    return rpc.ListWorkloads.pages(app.client, request)[0]


def unready_nodes(app: App, names: Collection[str]) -> dict[str, str]:
    """Returns the state of each of these nodes that is not ready; empty if the nodes cannot be listed."""
    try:
        views = rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0] if names else []
    except CloudlessError:
        return {}
    states = {view.node.id: field_word(view.node, "state") for view in views}
    return {node: state for node, state in states.items() if node in names and state != "Ready"}


def get_workload(app: App, namespace: str, name: str) -> types_pb2.Workload:
    """Fetches a workload. Raises NotFound."""
    request = control_pb2.GetWorkloadRequest(namespace=namespace, name=name)
    return rpc.GetWorkload(app.client, request).workload


class WatchedReplicas:
    """Holds the replicas that a watch has reported, and whether its initial list is complete."""

    def __init__(self) -> None:
        self.replicas: dict[str, Any] = {}
        self._synced = False

    def forget(self) -> None:
        """Clears the state, for when the watch starts its list again."""
        self.replicas.clear()
        self._synced = False

    def take(self, message: control_pb2.WatchReplicasResponse) -> None:
        """Applies a watch message's deletion and its sync mark. The caller adds replicas."""
        self.replicas.pop(message.deleted_id, None)
        self._synced = self._synced or message.synced

    @property
    def is_empty(self) -> bool:
        return self._synced and not self.replicas
