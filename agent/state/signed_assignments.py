"""Verifies that assignments were signed by a coordinator and are addressed to this node.

They are verified on arrival and again when read from the journal. An attacker who can write to the node's disk but has
no coordinator key cannot change what the node starts, reuse another node's set, or extend a lease.
"""

import hashlib
from dataclasses import dataclass
from typing import Final

from google.protobuf.message import DecodeError
from prometheus_client import Counter

from cloudless.agent.core.leases import Lease
from cloudless.agent.state.config_maps import with_contents
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.core.model import AssignedVolume, Assignment
from cloudless.core.storage.volume_tasks import VolumeTask
from cloudless.errors import Corrupt, Unauthenticated
from cloudless.identity.signing import ASSIGNMENT_LEASE, Signature, Verifier
from cloudless.identity.spiffe import COORDINATOR, SpiffeId
from cloudless.observe.counters import from_zero

_TIME_MS_MAX: Final = 2**53

REFUSED = from_zero(
    Counter("cloudless_assignments_refused_total", "Signed assignments and renewals that were refused.", ["reason"]),
    *("SignerMissing", "SignerNotTrusted", "SignerExpired", "SignatureInvalid"),
    *("OtherNode", "AssignmentsAltered", "AssignmentsMalformed", "LeaseMalformed"),
)


@dataclass(frozen=True, slots=True)
class Renewal:
    """Holds a lease with a verified signature. `message` is the form to store, including its certificates."""

    lease: Lease
    message: pb.SignedLease


@dataclass(frozen=True, slots=True)
class VerifiedAssignments:
    """Holds a set that a coordinator signed for this node. `message` is the form to store, with its certificates."""

    lease: Lease
    assignments: tuple[Assignment, ...]
    message: pb.SignedAssignments
    volumes: tuple[AssignedVolume, ...] = ()
    volume_tasks: tuple[VolumeTask, ...] = ()
    kept_files: tuple[str, ...] = ()


class AssignmentVerifier:
    """Verifies leases and assignments for `node` against the fabric's root certificates."""

    def __init__(self, bundle_pem: bytes, node: SpiffeId) -> None:
        self._node = node
        self.trust(bundle_pem)

    def trust(self, bundle_pem: bytes) -> None:
        """Replaces the root certificates."""
        self._verifier = Verifier(bundle_pem, self._node.trust_domain)

    def renewal(self, message: pb.SignedLease) -> Renewal:
        """Verifies a lease. Raises Unauthenticated (see `identity.signing`; `OtherNode` if it is for another node) or
        Corrupt (`LeaseMalformed`)."""
        try:
            lease = pb.AssignmentLease.FromString(message.lease)
        except DecodeError:
            raise Corrupt("not an assignment lease", reason="LeaseMalformed") from None
        if not 0 < lease.issued_at_ms <= lease.expires_at_ms < _TIME_MS_MAX or lease.revision < 0:
            raise Corrupt("the lease's times are inconsistent", reason="LeaseMalformed")
        signature = Signature(message.signature, tuple(message.certificates))
        self._verifier.verify(ASSIGNMENT_LEASE, message.lease, signature, kind=COORDINATOR, at_ms=lease.issued_at_ms)
        if (lease.trust_domain, lease.node_id) != (self._node.trust_domain, self._node.name):
            raise Unauthenticated(
                f"these assignments are for {lease.node_id} of {lease.trust_domain}", reason="OtherNode"
            )
        times = (lease.issued_at_ms, lease.expires_at_ms)
        return Renewal(Lease(lease.revision, lease.assignments_sha256, *times, message.SerializeToString()), message)

    def granted(self, message: pb.SignedAssignments) -> VerifiedAssignments:
        """Verifies and decodes a whole set. Raises as `renewal` does, and Unauthenticated (`AssignmentsAltered`)."""
        lease = self.renewal(message.lease).lease
        if hashlib.sha256(message.assignments).digest() != lease.digest:
            raise Unauthenticated("the assignments do not match their signature", reason="AssignmentsAltered")
        try:
            listed = pb.AssignmentList.FromString(message.assignments)
            assignments = tuple(from_proto(entry, Assignment) for entry in listed.assignments)
            assignments = with_contents(assignments, listed.config_maps, message.config_maps)
            volumes = tuple(from_proto(volume, AssignedVolume) for volume in listed.volumes)
            tasks = tuple(from_proto(task, VolumeTask) for task in listed.volume_tasks)
        except (DecodeError, ValueError, TypeError) as error:
            raise Corrupt(f"not a list of assignments: {error}", reason="AssignmentsMalformed") from None
        return VerifiedAssignments(lease, assignments, message, volumes, tasks, tuple(listed.kept_files))
