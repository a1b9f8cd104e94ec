"""What a program learns while it waits for a workload."""

import pytest

from cloudless.api.v1 import control_pb2
from cloudless.client import _workloads
from cloudless.client._collection import Collection
from cloudless.core.model import Workload
from cloudless.resources import WORKLOAD


def test_a_missed_snapshot_of_this_generation_is_reported_once():
    steps = _workloads.wait(Collection(WORKLOAD, Workload, "default"), "db", None, "available", 60)
    next(steps), next(steps)

    def receive():
        for fields in ({"warning": "earlier", "preparation": {}}, *[{"warning": "no snapshot"}] * 2):
            steps.send(
                control_pb2.WatchWorkloadsResponse(workload={"generation": 2, "status": {"desired": 1}, **fields})
            )

    with pytest.warns(UserWarning, match="no snapshot") as warned:
        receive()
    assert [str(each.message) for each in warned] == ["workload/db: no snapshot"]
