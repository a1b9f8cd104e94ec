"""A test node that runs signed assignments on virtual time, across agent restarts and device reboots.

The coordinator's side is the real `AssignmentSigner`; there is no stream between the two.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from cloudless.agent.state.journal import Journal
from cloudless.agent.state.signed_assignments import AssignmentVerifier
from cloudless.agent.supervisor.leases import LeaseTracker
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.aio.clock import Clock
from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.sessions.assignment_signer import AssignmentSigner
from cloudless.core.model import AssignedVolume, Assignment
from cloudless.core.replacing import replace
from cloudless.core.spec import Disruption
from cloudless.identity.channel import ServerCertificate
from cloudless.identity.signing import Signer
from cloudless.identity.spiffe import COORDINATOR, NODE, SpiffeId
from cloudless.testing.fakes.runtime import FakeRuntime
from cloudless.testing.fakes.supervised import Node
from cloudless.testing.identity import Fabric
from cloudless.testing.simloop import SimClock

NAME: Final = "n1"


class Coordinator:
    """Signs for one node at a time."""

    def __init__(
        self, fabric: Fabric, clock: Clock, *, name: str = "c1", node: str = NAME, kind: str = COORDINATOR,
        ttl_ms: int = 3_600_000, issued_ago_ms: int = 0,
    ) -> None:  # fmt: skip
        self.clock = clock
        credentials = fabric.member(kind, name, ttl_ms=ttl_ms, issued_ago_ms=issued_ago_ms)
        self.signer = Signer(ServerCertificate(credentials))
        self.granting = AssignmentSigner(self.signer, node, clock)

    def grant(
        self, revision: int, *assignments: Assignment, volumes: Iterable[AssignedVolume] = ()
    ) -> pb.SignedAssignments:
        """A signed assignment set, with the certificates."""
        granted = self.granting.grant(revision, assignments, volumes)
        self._show(granted.lease)
        return granted

    def renewal(self) -> pb.SignedLease:
        """A renewal of the previous set, with the certificates."""
        renewal = self.granting.renewal()
        self._show(renewal)
        return renewal

    def _show(self, lease: pb.SignedLease) -> None:
        if not lease.certificates:
            lease.certificates.extend(self.signer.sign(b"", b"").certificates)


def grants(fabric: Fabric, node: str = NAME) -> AssignmentVerifier:
    return AssignmentVerifier(fabric.ca.trust_bundle_pem, SpiffeId(fabric.trust_domain, NODE, node))


def leased(assignment: Assignment, lease_ms: int) -> Assignment:
    """A copy with another `leaseDuration`."""
    return replace(assignment, spec=replace(assignment.spec, disruption=Disruption(lease_duration_ms=lease_ms)))


class LeasedNode(Node):
    """`coordinator` signs with a correct clock. The device's `clock` may be wrong."""

    def __init__(self, loop: asyncio.AbstractEventLoop, directory: Path) -> None:
        super().__init__(loop, directory)
        self.true_clock = SimClock(loop)
        self.fabric = Fabric(directory / "ca", clock=self.true_clock)
        self.coordinator = Coordinator(self.fabric, self.true_clock, ttl_ms=90 * 24 * 3_600_000)
        self.grants = grants(self.fabric)
        self.boots = 1
        self._booted_at_ms = 0

    @property
    def journal(self) -> Path:
        return self.directory / "journal"

    def boottime_ms(self) -> int:
        return self.true_clock.monotonic_ms() - self._booted_at_ms

    def reboot(self) -> None:
        """Reboots the device, which kills its containers and resets the boot clock. Stop its agent first."""
        self.device.power_cycle()
        self.boots += 1
        self._booted_at_ms = self.true_clock.monotonic_ms()

    @asynccontextmanager
    async def agent(self, *, ready: bool = True, settled: bool = True, **_: object) -> AsyncIterator[Supervisor]:
        """Runs the agent, and kills it when the block exits. With `settled` False, its pending writes are lost."""
        journal = Journal(self.journal, fabric="f", grants=self.grants)
        lease_tracker = LeaseTracker(self.clock, boottime=self.boottime_ms, boot_id=f"boot-{self.boots}")
        self.supervisor = Supervisor(
            FakeRuntime(self.device),
            journal,
            self.clock,
            self._probe,
            jitter=lambda: 0.5,
            lease_tracker=lease_tracker,
            volume_disk=self.device.volume_disk,
        )
        self.supervisor.load()
        task = asyncio.ensure_future(self.supervisor.run())
        try:
            if ready:
                await self.supervisor.ready.wait()
            yield self.supervisor
        finally:
            kept = {path: path.read_bytes() for path in self.journal.iterdir()}
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
            if not settled:
                for path, data in kept.items():
                    path.write_bytes(data)

    async def told(self, revision: int, *assignments: Assignment, volumes: Iterable[AssignedVolume] = ()) -> None:
        """Delivers this assignment set, as a reachable coordinator would."""
        granted = self.grants.granted(self.coordinator.grant(revision, *assignments, volumes=volumes))
        assert await self.supervisor.assign(revision, granted.assignments, granted)

    async def renewed(self) -> None:
        assert await self.supervisor.renew(self.grants.renewal(self.coordinator.renewal()))

    def runs(self) -> Iterable[str]:
        """The names of the replicas that have a running container."""
        return sorted(
            replica_id
            for replica_id, sandbox in self.device.sandboxes.items()
            if any(container.view.state == "running" for container in sandbox.containers.values())
        )
