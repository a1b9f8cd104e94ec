"""A simulated device. The decisions are the agent's own; the order in which a step makes them is a model."""

from __future__ import annotations

import random

from cloudless.agent.core import leases
from cloudless.agent.state.signed_assignments import AssignmentVerifier, VerifiedAssignments
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.sessions.assignment_signer import AssignmentSigner
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.discovery import choice
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity import trust
from cloudless.identity.credentials import Credentials
from cloudless.identity.renewal import Renewer
from cloudless.testing.sim_year.coordinator import ModelClock, SimCoordinator


class Device:
    """`has_rtc`: its clock runs while it is off. Nothing ever sets the clock."""

    def __init__(
        self, credentials: Credentials, coordinator: SimCoordinator, rng: random.Random, *, has_rtc: bool = True
    ) -> None:
        self.name = credentials.spiffe_id.name
        self.clock = ModelClock(coordinator.fabric)
        self.on = True
        self.journal: VerifiedAssignments | None = None
        self._coordinator, self._rng, self._has_rtc = coordinator, rng, has_rtc
        self._learnt, self._found = (coordinator.address,), tuple[str, ...]()
        self._verifier = AssignmentVerifier(credentials.history_pem, credentials.spiffe_id)
        self._time = leases.TimePoint(0, 0)
        self._boots, self._booted_ms, self._off_ms = 0, self.clock.monotonic_ms(), 0
        self._renewer = self._new_renewer(credentials)

    @property
    def credentials(self) -> Credentials:
        return self._renewer.credentials

    @property
    def connected(self) -> bool:
        return self.name in self._coordinator.sessions

    def power_off(self) -> None:
        self.on, self._off_ms = False, self.clock.monotonic_ms()
        self._time = leases.TimePoint(self._time.at(self._uptime_ms()), self._uptime_ms(), self._time.boot_id)
        self._coordinator.sessions.discard(self.name)

    def boot(self) -> None:
        self.on, self._booted_ms = True, self.clock.monotonic_ms()
        self._boots += 1
        self.clock.behind_ms += 0 if self._has_rtc else self._booted_ms - self._off_ms
        self._renewer = self._new_renewer(self.credentials)
        if self.journal is not None:  # verified again, although its signer's certificate may have expired
            self._verifier.trust(self.credentials.history_pem)
            self.journal = self._verifier.granted(self.journal.message)
            self._time = leases.resumed(
                self.journal.lease, self._time, wall_ms=self.clock.now_ms(), boottime_ms=0, boot_id=str(self._boots)
            )

    async def connect(self, hints: list[str]) -> None:
        """Raises the error that keeps it from a session."""
        coordinator = self._coordinator
        for hint in choice.to_verify(hints, known=self._addresses(), jitter=self._rng.random):
            if hint == coordinator.address:
                self._found = choice.with_found(self._found, hint)
        if coordinator.address not in self._addresses():
            raise Unavailable(f"it dials only {', '.join(self._addresses())}", reason="CoordinatorUnreachable")
        shown = coordinator.identity.certificate.current
        is_valid = shown.not_before_ms <= self.clock.now_ms() < shown.expires_at_ms
        if not is_valid and not self.credentials.predates(shown.expires_at_ms):
            raise Unavailable("it refuses the coordinator's certificate", reason="CoordinatorCertificateInvalid")
        try:
            await self._renewer.adopt(trust.follow(self.credentials, [coordinator.address]))
        except CloudlessError as error:
            if error.reason == "NodeUnknown" and self.journal is not None:
                lease = leases.of_removed_node(self.journal.lease)
                self.journal = VerifiedAssignments(lease, self.journal.assignments, self.journal.message)
            raise
        coordinator.admit(self.credentials)
        coordinator.sessions.add(self.name)
        self._learnt, self._found = (coordinator.address,), ()

    async def renew_if_due(self) -> bool:
        due = not self._renewer.delay_ms()
        if due:
            await self._renewer.renew_now()
        return due

    def take_assignments(self) -> None:
        coordinator = self._coordinator
        signer = AssignmentSigner(coordinator.lease_signer, self.name, coordinator.clock)
        signed = signer.grant(coordinator.fabric.index, assignments_for(coordinator.state, self.name))
        self.journal = self._verifier.granted(signed)
        self._time = leases.TimePoint(self.journal.lease.issued_at_ms, self._uptime_ms(), str(self._boots))

    def runs(self) -> set[str]:
        """The workloads that its journal and its leases let it run."""
        if self.journal is None or not self.on:
            return set()
        lease, now_ms = self.journal.lease, self._time.at(self._uptime_ms())
        wanted = (each for each in self.journal.assignments if not each.stopping)
        return {each.workload for each in wanted if not leases.expired(lease, each, now_ms=now_ms)}

    def _addresses(self) -> tuple[str, ...]:
        return choice.to_dial(configured=(), learnt=self._learnt, found=self._found)

    def _uptime_ms(self) -> int:
        return self.clock.monotonic_ms() - self._booted_ms

    def _new_renewer(self, credentials: Credentials) -> Renewer:
        async def renew(csr_der: bytes) -> tuple[bytes, int]:
            request = session_pb2.RenewCertificateRequest(csr_der=csr_der)
            answer = self._coordinator.serve("RenewCertificate", request, self.credentials)
            return answer.certificate_chain_pem.encode(), answer.expires_at_ms

        return Renewer(
            credentials,
            renew=renew,
            save=lambda _: None,
            on_renewed=lambda _: None,
            clock=self.clock,
            jitter=self._rng.random,
        )
