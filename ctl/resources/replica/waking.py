"""Wakes a sleeping workload for a command that needs one of its replicas."""

import time
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.client._workload_status import failure, is_available, is_sleeping
from cloudless.ctl.app import App
from cloudless.ctl.resources.replica.calls import get_workload

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

_POLL_S: Final = 0.2


def wake(app: App, workload: types_pb2.Workload) -> bool:
    """Wakes the workload if it sleeps, waits until it is available, and returns whether it slept. The wait also ends if
    the start fails; the caller then finds no running replica."""
    if not is_sleeping(workload):
        return False
    from cloudless.core.sleep import SLEEP, WAKE_TIMEOUT_S

    namespace, name = workload.metadata.namespace, workload.metadata.name
    app.note(f"note: waking workload/{name}")
    request = control_pb2.StartWorkloadsRequest(namespace=namespace, names=[name], reason=SLEEP)
    rpc.StartWorkloads(app.client, request)
    for _ in range(round(WAKE_TIMEOUT_S / _POLL_S)):
        workload = get_workload(app, namespace, name)
        if is_available(workload) or failure(workload):
            break
        time.sleep(_POLL_S)
    return True
