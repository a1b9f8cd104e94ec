"""Wakes a sleeping workload for a command that needs one of its replicas."""

from __future__ import annotations

from typing import Any

from cloudless.api.v1 import control_pb2
from cloudless.client._workload_status import is_sleeping
from cloudless.core.sleep import SLEEP, WAKE_TIMEOUT_S
from cloudless.ctl.app import App


def wake(app: App, workload: Any) -> bool:
    """Returns whether it slept. Raises as `wait.available`."""
    if is_sleeping(workload):
        from cloudless.ctl.resources.workload import wait

        namespace, name = workload.metadata.namespace, workload.metadata.name
        app.note(f"note: waking workload/{name}")
        request = control_pb2.StartWorkloadsRequest(namespace=namespace, names=[name], reason=SLEEP)
        app.client.call("Workload", "StartWorkloads", request, write=True)
        wait.available(app, [(namespace, name)], timeout_ms=round(WAKE_TIMEOUT_S * 1000), done=lambda _: None)
    return is_sleeping(workload)
