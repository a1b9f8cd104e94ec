"""Builds the health records that are logged with a node's state: reliability, online hours and clock offset."""

import zlib
from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.core.commands import ReportNode
from cloudless.coordinator.core.health import online_hours, reliability
from cloudless.coordinator.core.health.liveness import LEFT
from cloudless.coordinator.core.state import State
from cloudless.core.model import DeviceInfo, Node, NodeState, ReplicaPhase, ReplicaStatus
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import RESTRICTED

REFRESH_MS: Final = 6 * 3_600_000
_SPREAD_MS: Final = 3_600_000
SKEW_STEP_MS: Final = 1_000  # smaller changes of the clock offset are not recorded
_NOT_STARTED: Final = frozenset({ReplicaPhase.ASSIGNED, ReplicaPhase.PREPARING, ReplicaPhase.STARTING})


def recordable(device: DeviceInfo) -> DeviceInfo:
    """Returns the device's description without the labels that only an administrator may set."""
    if not any(key.startswith(RESTRICTED) for key in device.labels):
        return device
    own = {key: value for key, value in device.labels.items() if not key.startswith(RESTRICTED)}
    return replace(device, labels=own)


def with_health(report: ReportNode, state: State, *, now_ms: int, failed_starts: int = 0) -> ReportNode:
    """Returns the report with the node's health records as of `now_ms` (wall clock). An unknown node has no records."""
    node = state.nodes.get(report.node_id)
    if node is None:
        return report
    becomes = report.state or node.state or NodeState.ENROLLING
    fell_silent = node.state is NodeState.READY and becomes is NodeState.UNREACHABLE
    record = reliability.observed(
        node,
        now_ms=now_ms,
        state=becomes,
        lost=fell_silent and not report.reason.startswith(LEFT),
        failed_starts=failed_starts,
    )
    record = reliability.with_absences(record, node, now_ms=now_ms, state=becomes)
    presence = online_hours.observed(node, now_ms=now_ms)
    return replace(report, reliability=record, presence=presence)


def skew_to_record(node: Node, skew_ms: int) -> int | None:
    """Returns the node's clock offset if it has changed enough to be recorded, else None."""
    return skew_ms if abs(skew_ms - node.clock_skew_ms) > SKEW_STEP_MS else None


def failed_to_start(was: ReplicaStatus, status: ReplicaStatus) -> bool:
    """Returns whether the replica failed before it ran, as after a failed image pull or a runtime error."""
    return status.phase is ReplicaPhase.FAILED and was.phase in _NOT_STARTED


def started(was: ReplicaStatus, status: ReplicaStatus) -> bool:
    """Returns whether the replica has just started for the first time."""
    runs = status.phase in (ReplicaPhase.RUNNING, ReplicaPhase.READY)
    return runs and was.phase in _NOT_STARTED and not status.restart_count


def to_refresh(nodes: Iterable[Node], *, now_ms: int) -> list[str]:
    """Returns the nodes whose records are stale because they had no transition, oldest first. Each node adds its own
    offset to `REFRESH_MS`, so that nodes that joined together are not refreshed together."""
    due: list[tuple[int, str]] = []
    for node in nodes:
        if node.reliability is None:
            if node.state is NodeState.READY:
                due.append((0, node.id))
            continue
        due_ms = node.reliability.updated_at_ms + REFRESH_MS + zlib.crc32(node.id.encode()) % _SPREAD_MS
        if node.reliability.first_ready_at_ms and now_ms >= due_ms:
            due.append((due_ms, node.id))
    return [node_id for _, node_id in sorted(due)]
