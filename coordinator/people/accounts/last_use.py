"""Records the certificates that users present, and their last use, so that each coordinator can list them."""

import asyncio
from typing import Final

import structlog

from cloudless.coordinator.cluster.member_certificates import BATCH_MAX, described
from cloudless.coordinator.core.authority import MemberCertificate, RecordCertificates, is_member, recorded
from cloudless.coordinator.rpc.backend import Backend
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError

INTERVAL_S: Final = 600.0
PRECISION_MS: Final = 3_600_000  # a later use is recorded only after this time, to spare the log

log = structlog.get_logger(__name__)


def seen(backend: Backend) -> tuple[MemberCertificate, ...]:
    """Returns the certificates that this coordinator has accepted since its start, and that are not revoked."""
    records = (
        replace(described(sighting.certificate, sighting.root_sha256), used_at_ms=sighting.used_at_ms)
        for sighting in backend.sightings.certificates.values()
    )
    return tuple(record for record in records if is_member(backend.state, record))


class UseRecorder:
    """Writes the last use of certificates to the log periodically. It runs on every coordinator."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def run(self) -> None:
        """Periodically records the use of certificates, and logs any failure."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            try:
                await self.record()
            except CloudlessError as error:
                log.info("credentials.use_not_recorded", cause=str(error))

    async def record(self) -> None:
        """Proposes the certificates that are new or were used again. Raises the errors of `Store.propose`."""
        state = self._backend.state

        def is_news(certificate: MemberCertificate) -> bool:
            """Returns whether the certificate is not recorded yet, or was used PRECISION_MS after its recorded use."""
            known = recorded(state, certificate.member, certificate.public_key_sha256)
            return known is None or certificate.used_at_ms >= known.used_at_ms + PRECISION_MS

        news = tuple(filter(is_news, seen(self._backend)))[:BATCH_MAX]
        if news:
            await self._backend.store.propose(RecordCertificates(news), actor="system/authority")
