"""Batch work: replicas that are frozen, not stopped, while their device is paused, and that go on afterwards."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:  # everyday commands need the constants, and no domain model
    from cloudless.core.model import DeviceInfo
    from cloudless.core.spec import WorkloadSpec

BATCH_LABEL: Final = "cloudless.dev/batch"  # with any value, it makes batch work of a workload that is not a job
FROZEN: Final = "Frozen"  # the reason in the status of a frozen replica
FREEZE_FEATURE: Final = "freeze"
# The reasons for taking no work that freeze batch work, although other replicas keep running.
ON_BATTERY: Final = "OnBattery"
HOT: Final = "Hot"
HOST_SILENT: Final = "HostSilent"
HOST_BUSY: Final = "HostBusy"
FREEZING: Final = (ON_BATTERY, HOT, HOST_SILENT, HOST_BUSY)
REMEDIES: Final = {  # the command with which the owner lets the device work anyway
    HOST_BUSY: "cloudless-agent owner set --when-busy continue",
    ON_BATTERY: "cloudless-agent owner set --power any",
    HOT: "cloudless-agent owner set --when-hot continue",
}


def is_batch(spec: WorkloadSpec, labels: Mapping[str, str]) -> bool:
    """`labels`: those of the workload, or of its assignment."""
    return spec.type in ("job", "cron") or BATCH_LABEL in labels


def runs_items_once(spec: WorkloadSpec) -> bool:
    """Whether it is a warm container of `map --at-most-once`, for whose items a drain waits."""
    return spec.batch is not None and spec.batch.each.at_most_once


def freezes(device: DeviceInfo) -> bool:
    """Whether the device keeps its batch work frozen now. An older agent stops it instead."""
    owner = device.owner
    if owner is None or not (owner.evicting or owner.not_accepting_reason in FREEZING):
        return False
    return any(each.name == FREEZE_FEATURE and each.available for each in device.features)
