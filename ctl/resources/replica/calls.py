"""Lists and tracks replicas, and reads the workload that owns one."""

from __future__ import annotations

from typing import Any

from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App


def list_replicas(app: App, *, namespace: str = "", workload: str = "", node: str = "") -> list[Any]:
    """The replicas that match every given filter."""
    query = control_pb2.ListOptions(namespace=namespace, all_namespaces=not namespace)
    request = control_pb2.ListReplicasRequest(options=query, workload=workload, node_id=node)
    items, _ = app.client.pages("Workload", "ListReplicas", request, "replicas")
    return items


def get_workload(app: App, namespace: str, name: str) -> Any:
    """Raises NotFound."""
    request = control_pb2.GetWorkloadRequest(namespace=namespace, name=name)
    return app.client.call("Workload", "GetWorkload", request).workload


class WatchedReplicas:
    """The replicas that a watch has reported, and whether its initial list is complete."""

    def __init__(self) -> None:
        self.replicas: dict[str, Any] = {}
        self._synced = False

    def forget(self) -> None:
        """Called when the watch starts its list again."""
        self.replicas.clear()
        self._synced = False

    def take(self, message: Any) -> None:
        self.replicas.pop(message.deleted_id, None)
        self._synced = self._synced or message.synced

    @property
    def is_empty(self) -> bool:
        return self._synced and not self.replicas
