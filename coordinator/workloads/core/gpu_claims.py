"""Finds the devices that the replicas of a node hold."""

from collections.abc import Collection
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.core.model import FilterRejection, PlacementDecision
from cloudless.core.nodes import gpus
from cloudless.core.spec import WorkloadSpec

GPUS: Final = "gpus"  # the name of the filter for GPUs that are in use


def claims_on(state: State, node_id: str, *, without: Collection[str] = ()) -> list[gpus.Claim]:
    """Returns the device claims of the node's replicas, except `without`. A stopping or lost replica may still run, so
    it keeps its devices until its node reports that it is gone."""
    return [
        gpus.claim_of(spec, replica.placement.gpus)
        for replica in state.replicas_on(node_id)
        if replica.id not in without and not is_result(replica)
        if (spec := state.spec_of(replica)) is not None and gpus.uses_devices(spec)
    ]


def gpu_obstacle(state: State, spec: WorkloadSpec, decision: PlacementDecision) -> FilterRejection | None:
    """Returns why a decision that was made on an earlier state cannot have its devices, or None if it can."""
    if not gpus.uses_devices(spec):
        return None
    lent = state.nodes[decision.node_id].device.cdi_devices
    name = next((gpu.device.name for gpu in decision.gpus if gpu.device not in lent), "")
    name = name or gpus.contested(gpus.claim_of(spec, decision.gpus), claims_on(state, decision.node_id))
    return FilterRejection(GPUS, f"{name} is no longer free", (decision.node_id,), 1) if name else None
