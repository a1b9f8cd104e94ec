"""Signs a node's assignments with a lease, and renews the lease while the node is connected.

Each session has one `AssignmentSigner`. A set is signed once, when it is sent. Renewals follow periodically
(`leases.renewal_ms`) and omit the specs. They are sent right after a heartbeat, so only live nodes are renewed. A
coordinator without a leader renews nothing: to a node, a fabric without quorum counts as unreachable. Each session has
its own renewal phase, which spreads out the renewals of nodes that connected together.
"""

import hashlib
from collections.abc import Iterable
from typing import Final

from prometheus_client import Counter

from cloudless.aio.clock import Clock
from cloudless.api.v1 import session_pb2
from cloudless.api.v1.convert import fill
from cloudless.coordinator.sessions.assignment_encoder import AssignmentEncoder
from cloudless.coordinator.sessions.config_map_transfer import ConfigMapTransfer
from cloudless.core.model import AssignedVolume, Assignment
from cloudless.core.nodes.leases import lease_ms, renewal_ms
from cloudless.core.storage.volume_tasks import VolumeTask
from cloudless.identity.signing import ASSIGNMENT_LEASE, Signer

_PHASE_MIN: Final = 0.75  # the earliest renewal, as a fraction of the renewal interval

RENEWALS = Counter("cloudless_assignment_leases_renewed_total", "Assignment leases renewed for connected nodes.")


class AssignmentSigner:
    """Tracks the set last sent to a node in this session, and when its lease must be renewed. With `patches`, a set is
    sent as its differences from the previous one. Event loop only."""

    def __init__(self, signer: Signer, node_id: str, clock: Clock, *, patches: bool = False) -> None:
        self._encoder = AssignmentEncoder()
        self._patches = patches
        self.config_maps = ConfigMapTransfer()
        self._signer = signer
        self._node_id = node_id
        self._clock = clock
        self._lease: session_pb2.AssignmentLease | None = None
        self._longest_ms = 0
        self.interval_ms: int | None = None
        self._due_at_ms = 0
        self._shown: tuple[bytes, ...] = ()  # the certificates already sent to the node

    def grant(
        self,
        revision: int,
        assignments: Iterable[Assignment],
        volumes: Iterable[AssignedVolume] = (),
        tasks: Iterable[VolumeTask] = (),
        kept_files: Iterable[str] = (),
    ) -> session_pb2.SignedAssignments:
        """Signs the set that replaces the previous one. Send it after `config_maps.parts()`."""
        assignments = tuple(assignments)
        listed = session_pb2.AssignmentList(kept_files=kept_files)
        for volume in volumes:
            fill(volume, listed.volumes.add())
        for task in tasks:
            fill(task, listed.volume_tasks.add())
        listed.config_maps.extend(self.config_maps.follow(assignments))
        data, patch = self._encoder.encode(assignments, listed)
        self._longest_ms = max((lease_ms(assignment.spec) for assignment in assignments), default=0)
        self.interval_ms = renewal_ms(assignments)
        self._lease = session_pb2.AssignmentLease(
            trust_domain=self._signer.who.trust_domain,
            node_id=self._node_id,
            revision=revision,
            assignments_sha256=hashlib.sha256(data).digest(),
        )
        contents = [session_pb2.ConfigMapContent(sha256=config_map.sha256) for config_map in listed.config_maps]
        lease = self._signed(self._lease)
        if patch and self._patches:
            return session_pb2.SignedAssignments(patch=patch, lease=lease, config_maps=contents)
        return session_pb2.SignedAssignments(assignments=data, lease=lease, config_maps=contents)

    def renewal_due(self) -> bool:
        due = self._lease is not None and self.interval_ms is not None
        return due and self._clock.monotonic_ms() >= self._due_at_ms

    def renewal(self) -> session_pb2.SignedLease:
        """Returns a signed extension of the current set's lease. Call it only while `renewal_due`."""
        assert self._lease is not None, "nothing was granted yet"
        RENEWALS.inc()
        return self._signed(self._lease)

    def _signed(self, lease: session_pb2.AssignmentLease) -> session_pb2.SignedLease:
        """Dates and signs the lease, and schedules its next renewal."""
        lease.issued_at_ms = self._signer.moment(self._clock.now_ms())
        lease.expires_at_ms = lease.issued_at_ms + self._longest_ms
        data = lease.SerializeToString(deterministic=True)
        signature = self._signer.sign(ASSIGNMENT_LEASE, data)
        certificates = () if signature.certificates == self._shown else signature.certificates
        self._shown = signature.certificates
        if self.interval_ms is not None:
            wait_ms = round(self.interval_ms * (_PHASE_MIN + (1 - _PHASE_MIN) * self._phase(lease.issued_at_ms)))
            self._due_at_ms = self._clock.monotonic_ms() + wait_ms
        return session_pb2.SignedLease(lease=data, signature=signature.signature, certificates=certificates)

    def _phase(self, issued_at_ms: int) -> float:
        """Returns a jitter in [0, 1), derived from the node and the renewal so that simulations are deterministic."""
        digest = hashlib.sha256(f"{self._node_id}/{issued_at_ms}".encode()).digest()
        return int.from_bytes(digest[:4], "big") / 2**32
