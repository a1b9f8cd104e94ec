"""The golden log of the nodes' reports on their releases."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command, CreateToken, EnrollNode, ReportNode
from cloudless.core.model import DeviceInfo, JoinToken, NodeState, ReleaseStatus, UpgradeResult


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    result = UpgradeResult("r1", "1.1.0", "RolledBack", "NoCoordinator", "the trial timed out", retryable=True)
    status = ReleaseStatus("1.0.0", 7, "arm64", "0123", "OwnerForbids", "not allowed", "r2", result)
    yield "user/alice", CreateToken(JoinToken(id="join", node_pattern="*", max_uses=1, expires_at_ms=2**60))
    yield "node/pi", EnrollNode("join", "pi", "key")
    yield "node/pi", ReportNode("pi", NodeState.READY, "connected", DeviceInfo(release=status))
