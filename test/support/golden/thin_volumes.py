"""The golden log of a thin volume."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command, CreateToken, EnrollNode, ReportVolumes
from cloudless.core.model import JoinToken, VolumeObservation, VolumePresence

_MIB = 2**20


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    yield "user/alice", CreateToken(JoinToken(id="join", node_pattern="*", max_uses=1, expires_at_ms=2**60))
    yield "node/nas", EnrollNode("join", "nas", "key")
    for used_bytes in (0, 800 * _MIB, 80 * _MIB):  # its size rises and falls with its use
        sizes = (used_bytes + 8 * _MIB, used_bytes)
        seen = VolumeObservation("a" * 32, "default", "data", VolumePresence.PRESENT, *sizes, thin=True)
        yield "node/nas", ReportVolumes("nas", (seen,))
