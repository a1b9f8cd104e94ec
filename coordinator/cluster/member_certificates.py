"""Records the keys and roots of members' certificates in the log.

A rotation uses them to find the dependents of the old root, and to recognise members that return after its retirement.
"""

import asyncio
from itertools import islice
from typing import Final

import structlog

from cloudless.coordinator.core.authority import (
    MemberCertificate,
    RecordCertificates,
    authority_of,
    changes_record,
)
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError
from cloudless.identity.ca import issued_at_ms
from cloudless.identity.csr import CertificateInfo

PENDING_MAX: Final = 50_000
BATCH_MAX: Final = 1_000
RECORD_TIMEOUT_S: Final = 1.0
_ACTOR: Final = "system/authority"

log = structlog.get_logger(__name__)


def record_of(certificate: CertificateInfo, root_sha256: str) -> MemberCertificate:
    who, ends_ms = certificate.spiffe_id, certificate.expires_at_ms
    ttl_ms = ends_ms - issued_at_ms(certificate)
    return MemberCertificate(f"{who.kind}/{who.name}", certificate.public_key_sha256, root_sha256, ends_ms, ttl_ms)


def described(certificate: CertificateInfo, root_sha256: str) -> MemberCertificate:
    """Returns the record of `record_of` with its description and lineage."""
    record = record_of(certificate, root_sha256)
    return replace(record, description=certificate.description, created_at_ms=issued_at_ms(certificate))


async def record_issued(store: Store[State], certificate: CertificateInfo, root_sha256: str) -> None:
    """Records a user's key. The certificate is issued even if this fails, because renewal works without a leader."""
    state, record = store.snapshot.state, record_of(certificate, root_sha256)
    if not changes_record(state, record):
        return
    record = described(certificate, root_sha256)
    try:
        async with asyncio.timeout(RECORD_TIMEOUT_S):
            await store.propose(RecordCertificates((record,)), actor=_ACTOR)
    except (CloudlessError, TimeoutError) as error:
        log.info("authority.key_not_recorded", member=record.member, cause=str(error) or "timed out")


class CertificateRecorder:
    """Collects the certificates that callers present, from the first rotation on."""

    def __init__(self, store: Store[State]) -> None:
        self._store = store
        self._pending: dict[MemberCertificate, None] = {}

    def saw(self, certificate: CertificateInfo, root_sha256: str) -> None:
        """Queues a presented certificate for `flush`, if a rotation has ever begun and its record would change."""
        state = self._store.snapshot.state
        if authority_of(state).step and len(self._pending) < PENDING_MAX:
            record = record_of(certificate, root_sha256)
            if changes_record(state, record):
                self._pending[record] = None

    async def flush(self) -> None:
        """Writes the pending certificates to the log. Raises the errors of `Store.propose`; they then stay pending."""
        while batch := tuple(islice(self._pending, BATCH_MAX)):
            await self._store.propose(RecordCertificates(batch), actor=_ACTOR)
            for record in batch:
                self._pending.pop(record, None)
