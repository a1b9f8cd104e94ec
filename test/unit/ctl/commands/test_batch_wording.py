"""What `get replicas` and `drain` say of batch work."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from cloudless.api.v1 import batch_pb2, types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.core.model import ReplicaPhase, ReplicaStatus
from cloudless.ctl.resources.node import batch_items
from cloudless.ctl.resources.replica.status import replica_status


def test_a_frozen_replica_is_listed_as_such():
    status = to_proto(ReplicaStatus(ReplicaPhase.RUNNING, "Frozen"), types_pb2.ReplicaStatus)
    assert replica_status(types_pb2.Replica(status=status)) == "Running (Frozen)"


@pytest.mark.parametrize(("name", "advises_cancel"), [("map-1", True), ("dask-1", False)])
def test_a_drain_does_not_advise_to_end_a_dask_cluster(monkeypatch, name, advises_cancel):
    workload = types_pb2.Workload()
    workload.spec.batch.workflow, workload.spec.batch.each.at_most_once = name, True
    nodes = batch_pb2.ListBatchNodesResponse(nodes=[{"node": "n", "items": 1}])
    calls = SimpleNamespace(ListWorkloads=Mock(pages=lambda *_: ([workload], None)), ListBatchNodes=lambda *_: nodes)
    monkeypatch.setattr(batch_items, "rpc", calls)
    (said,) = batch_items.waits(Mock(), "n")
    assert (name in said, "--cancel" in said) == (True, advises_cancel)
