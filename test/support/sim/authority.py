"""The CA of the simulated fabrics. All runs in a process share it, because its keys do not affect a run."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable
from functools import cache
from pathlib import Path
from typing import Final

from cloudless.agent.state.signed_assignments import AssignmentVerifier
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.sessions.assignment_signer import AssignmentSigner
from cloudless.core.model import Assignment
from cloudless.identity.channel import ServerCertificate
from cloudless.identity.csr import CertificateInfo
from cloudless.identity.signing import Signer, Verifier
from cloudless.identity.spiffe import COORDINATOR, NODE, SpiffeId
from cloudless.testing.identity import Fabric
from cloudless.testing.simloop import SimClock

TRUST_DOMAIN: Final = "sim.local"
_LIFE_MS: Final = 365 * 24 * 3_600_000
_LONG_AGO_MS: Final = 24 * 3_600_000


class _Beginning:
    """A clock that is fixed at the start time of every run."""

    def now_ms(self) -> int:
        return SimClock.EPOCH_MS

    def monotonic_ms(self) -> int:
        return 0


@cache
def fabric() -> Fabric:
    with tempfile.TemporaryDirectory(prefix="sim-ca-") as directory:
        return Fabric(Path(directory) / "ca", trust_domain=TRUST_DOMAIN, clock=_Beginning())


@cache
def server_certificate(coordinator: str) -> ServerCertificate:
    return ServerCertificate(fabric().member(COORDINATOR, coordinator, ttl_ms=_LIFE_MS))


def signer(coordinator: str) -> Signer:
    """The signer of a coordinator's assignments."""
    return Signer(server_certificate(coordinator))


def signed_set(node: str, revision: int, assignments: Iterable[Assignment]) -> session_pb2.SignedAssignments:
    """A set that `grants(node)` accepts."""
    return AssignmentSigner(signer("c1"), node, _Beginning()).grant(revision, assignments)


def certificate(node: str, enrolment: int, *, now_ms: int) -> CertificateInfo:
    """A node's certificate. `enrolment` counts the earlier keys under this name. The first certificate is signed before
    the run begins."""
    issued_at_ms = now_ms if enrolment else SimClock.EPOCH_MS - _LONG_AGO_MS
    return CertificateInfo(
        SpiffeId(TRUST_DOMAIN, NODE, node), f"key-{node}-{enrolment}", "", issued_at_ms, issued_at_ms + _LIFE_MS
    )


@cache
def verifier() -> Verifier:
    return Verifier(fabric().ca.trust_bundle_pem, TRUST_DOMAIN)


@cache
def grants(node: str) -> AssignmentVerifier:
    """A node's verifier of signed assignments. Its only state is a cache of valid certificates."""
    return AssignmentVerifier(fabric().ca.trust_bundle_pem, SpiffeId(TRUST_DOMAIN, NODE, node))
