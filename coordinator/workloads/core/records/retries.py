"""Reads where work has failed, as the scheduler needs it for a retry.

A job's run keeps that itself. For a step, the workflow engine writes it into annotations of the attempt's job: they can
change while the job waits, and need no newer agent.
"""

from typing import Final

from cloudless.coordinator.core.failing import CRASH_LOOP
from cloudless.coordinator.workloads.core.records.runs import ended_by_device
from cloudless.core.model import Replica, ReplicaPhase, WorkloadRecord

FAILED_ON: Final = "cloudless.dev/failed-on"  # the node of each failed attempt of this step
SUSPECTS: Final = "cloudless.dev/suspects"  # a node for each item of the fan-out that it failed and another completed
STANDS_IN_FOR: Final = "cloudless.dev/stands-in-for"  # the jobs of suspended attempts, which may still succeed
EARLY: Final = "cloudless.dev/early"  # its attempt has not begun, and may never do so
ANNOTATIONS: Final = (FAILED_ON, SUSPECTS, STANDS_IN_FOR, EARLY)
STRIKES_MAX: Final = 2  # one failure may be chance; after this many in a row, a node gets no more of the work


def listed(record: WorkloadRecord, annotation: str) -> list[str]:
    """Returns the entries of an annotation of a step's job, or [] for any other workload."""
    return record.metadata.annotations.get(annotation, "").split() if record.spec.step is not None else []


def is_early(record: WorkloadRecord | None) -> bool:
    """Returns whether this is a step's job that was started ahead of its attempt."""
    return record is not None and record.spec.step is not None and EARLY in record.metadata.annotations


def is_crashing(replica: Replica) -> bool:
    """Returns whether the replica waits for a restart after several failures on its node."""
    return replica.status.reason == CRASH_LOOP and replica.status.phase is ReplicaPhase.STARTING


def blames_node(replica: Replica) -> bool:
    """Returns whether the replica has failed in a way that another node may not repeat."""
    return is_crashing(replica) or (replica.status.phase is ReplicaPhase.FAILED and not ended_by_device(replica.status))
