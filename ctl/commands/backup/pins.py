"""Moves the workloads that are pinned to a node which the restored fabric does not have."""

from collections.abc import Iterable
from typing import Any, Final

from cloudless.api.v1 import volume_pb2
from cloudless.ctl.app import App
from cloudless.ctl.commands.volume.target import planned_node
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.stub import Query

_KEY: Final = "node"  # of a node selector; Compose's `node.hostname` and Kubernetes' hostname label become this


def move(app: App, workloads: Iterable[Any]) -> list[Any]:
    """Pins each workload whose node is absent to the node that the scheduler prefers for data, so that it stays in one
    place. Changes their specs, and returns them. Raises FailedPrecondition (NoNode)."""
    present = {"", *(view.node.id for view in NODE.items(app, Query())[0])}
    stranded = [item for item in workloads if item.spec.placement.node_selector.get(_KEY, "") not in present]
    if not stranded:
        return []
    key = (stranded[0].metadata.namespace, "restored-data")
    node = planned_node(app, [], [volume_pb2.PersistentVolume(metadata={"namespace": key[0], "name": key[1]})], key)
    for name, absent in sorted({(item.metadata.name, item.spec.placement.node_selector[_KEY]) for item in stranded}):
        app.note(f"warning: workload/{name} runs on {node}, because node {absent} is gone; change that in its source")
    for workload in stranded:
        workload.spec.placement.node_selector[_KEY] = node
    return stranded
