"""Identifies batch work: replicas that are frozen, not stopped, while their node is paused, and then resume."""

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
POWER_UNKNOWN: Final = "PowerUnknown"
HOT: Final = "Hot"
HOST_SILENT: Final = "HostSilent"
HOST_BUSY: Final = "HostBusy"
IN_USE: Final = "InUse"
IDLE_TIME_UNKNOWN: Final = "IdleTimeUnknown"
TIME_ZONE_UNKNOWN: Final = "TimeZoneUnknown"
FREEZING: Final = (ON_BATTERY, POWER_UNKNOWN, HOT, HOST_SILENT, HOST_BUSY, IN_USE, IDLE_TIME_UNKNOWN, TIME_ZONE_UNKNOWN)
LINK_UNKNOWN: Final = "LinkUnknown"  # like a metered link, it only keeps new work away
CAUSES: Final = {  # for the reasons that do not explain themselves
    POWER_UNKNOWN: "it cannot tell whether it is charging; a phone needs Termux:API and its app for that",
    HOST_SILENT: "the Cloudless program on its Mac or Windows PC sends no valid reports",
    HOST_BUSY: "the programs of its Mac or Windows PC are busy",
    IN_USE: "it is lent only while idle, and was used recently",
    IDLE_TIME_UNKNOWN: "it is lent only while idle, and cannot tell whether it is in use",
    TIME_ZONE_UNKNOWN: "it is lent only at certain hours, and cannot read its time zone",
    LINK_UNKNOWN: "it cannot tell whether it is on mobile data",
}
REMEDIES: Final = {  # the command with which the owner lets the device work anyway
    HOST_BUSY: "cloudless-agent owner set --when-busy continue",
    IN_USE: "cloudless-agent owner set --idle 0",
    IDLE_TIME_UNKNOWN: "cloudless-agent owner set --idle 0",
    TIME_ZONE_UNKNOWN: "cloudless-agent owner set --time-zone AREA/CITY",
    LINK_UNKNOWN: "cloudless-agent owner set --allow-metered true",
    ON_BATTERY: "cloudless-agent owner set --power any",
    POWER_UNKNOWN: "cloudless-agent owner set --power any",
    HOT: "cloudless-agent owner set --when-hot continue",
}


def is_batch(spec: WorkloadSpec, labels: Mapping[str, str]) -> bool:
    """Returns whether it is a job or cron, or has the batch label. `labels` are the workload's or its assignment's."""
    return spec.type in ("job", "cron") or BATCH_LABEL in labels


def runs_items_once(spec: WorkloadSpec) -> bool:
    """Returns whether it is a warm container of `map --at-most-once`, for whose items a drain waits."""
    return spec.batch is not None and spec.batch.each.at_most_once


def explained(reason: str) -> str:
    """Returns a reason for taking no work, with its cause if it needs one."""
    return f"{reason}: {CAUSES[reason]}" if reason in CAUSES else reason


def freezes(device: DeviceInfo) -> bool:
    """Returns whether the node keeps its batch work frozen now. An older agent stops it instead."""
    owner = device.owner
    if owner is None or not (owner.evicting or owner.not_accepting_reason in FREEZING):
        return False
    return any(feature.name == FREEZE_FEATURE and feature.available for feature in device.features)
