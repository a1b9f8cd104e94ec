"""Reports the items of `map --at-most-once` on a node, for which its drain waits."""

from collections.abc import Iterator

from cloudless.api import rpc
from cloudless.api.v1 import batch_pb2, control_pb2
from cloudless.batch.core.batch_names import DASK_PREFIX
from cloudless.core.batch import BATCH_LABEL
from cloudless.ctl.app import App
from cloudless.wording import counted


def waits(app: App, node: str) -> Iterator[str]:
    """Yields a sentence for each batch whose items the node's drain waits for."""
    options = control_pb2.ListOptions(all_namespaces=True, label_selector=BATCH_LABEL)
    workloads, _ = rpc.ListWorkloads.pages(app.client, control_pb2.ListWorkloadsRequest(options=options))
    batches = {
        (workload.metadata.namespace, workload.spec.batch.workflow)
        for workload in workloads
        if workload.spec.batch.each.at_most_once
    }
    for namespace, name in sorted(batches):
        found = rpc.ListBatchNodes(app.client, batch_pb2.ListBatchNodesRequest(namespace=namespace, workflow=name))
        count = sum(entry.items for entry in found.nodes if entry.node == node)
        if count and name.startswith(DASK_PREFIX):
            yield f"the drain is waiting for the program of Dask cluster {name} to end {counted(count, 'worker')}"
        elif count:
            yield (
                f"the drain is waiting for {counted(count, 'item')} of `map --at-most-once`; "
                f"`cloudlessctl -n {namespace} map --cancel {name}` stops that batch"
            )
