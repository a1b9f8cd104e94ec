"""Finds the laptops that a further coordinator would make part of the quorum."""

from collections.abc import Iterator
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.ctl.app import App
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.findings import PROBLEM, WARNING, Diagnosis

_PORTABLE: Final = (types_pb2.DEVICE_CLASS_LAPTOP, types_pb2.DEVICE_CLASS_PHONE)


def findings(app: App, status: control_pb2.GetStatusResponse, machine: Survey, *, host: str) -> Iterator[Diagnosis]:
    """Yields a finding if a coordinator is, or would be, on a laptop. `status` is a GetStatusResponse."""
    voters = [view.coordinator.id for view in status.coordinators if view.role in ("leader", "voter")]
    if machine.coordinator_roots or not voters:
        return
    nodes = rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0]
    laptops = {view.machine_id: view.node.id for view in nodes if view.node.device.device_class in _PORTABLE}
    level = PROBLEM if len(voters) == 1 else WARNING  # of two voters, a quorum needs both
    effect = "stops all writes" if len(voters) == 1 else "counts as a failed coordinator"
    if laptop := laptops.get(status.machine_id):
        text = f"coordinator {status.coordinator_id} runs on the laptop {laptop}, whose sleep {effect}"
        move, remove = f"machine move {host}", f"cluster remove {status.coordinator_id}"
        remedy = f"take it off the laptop with `cloudlessctl {move if len(voters) == 1 else remove}`"
        yield Diagnosis(level, "quorum", text, remedy)
    if machine.battery or machine.machine_id in laptops:
        text = f"{host} is a laptop; as a coordinator, its sleep {effect}"
        yield Diagnosis(level, "quorum", text, "add it as a node, and choose a machine that stays on")
