"""What a program learns while it waits for a workload."""

import pytest

from cloudless.api.v1 import control_pb2
from cloudless.client import _workloads
from cloudless.client._collection import Collection
from cloudless.core.model import Workload
from cloudless.core.syntax.labels import APP
from cloudless.errors import FailedPrecondition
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


@pytest.mark.parametrize("labels", [{}, {APP: "shop"}])
def test_the_failed_rollout_of_an_app_names_the_rollback_that_covers_its_ports(labels):
    steps = _workloads.wait(Collection(WORKLOAD, Workload, "default"), "db", None, "available", 60)
    next(steps), next(steps)
    rollout = {"generation": 2, "phase": "ROLLOUT_PHASE_FAILED"}
    workload = {"metadata": {"labels": labels}, "generation": 2, "status": {"desired": 1}, "rollout": rollout}
    with pytest.raises(FailedPrecondition) as raised:
        steps.send(control_pb2.WatchWorkloadsResponse(workload=workload))
    assert ("app rollback shop" in raised.value.remedy) == bool(labels)
