"""Remembers in memory when this coordinator last accepted each credential of a user."""

from dataclasses import dataclass
from typing import Final

from cloudless.identity.csr import CertificateInfo

SIGHTINGS_MAX: Final = 20_000  # of each kind


@dataclass(slots=True)
class Sighting:
    certificate: CertificateInfo
    root_sha256: str
    used_at_ms: int = 0


class Sightings:
    """Holds the sightings. Event loop only. When a table is full, its oldest entry is dropped."""

    def __init__(self) -> None:
        self.certificates: dict[tuple[str, str], Sighting] = {}  # by user name and key
        self.tokens: dict[str, int] = {}  # the last use, by id

    def of_certificate(self, certificate: CertificateInfo, root_sha256: str) -> Sighting:
        """Returns the sighting of a user's key, which it creates or updates with a newer certificate."""
        key = certificate.spiffe_id.name, certificate.public_key_sha256
        known = self.certificates.setdefault(key, Sighting(certificate, root_sha256))
        if certificate.not_before_ms > known.certificate.not_before_ms:
            known.certificate, known.root_sha256 = certificate, root_sha256
        if len(self.certificates) > SIGHTINGS_MAX:
            del self.certificates[next(iter(self.certificates))]
        return known

    def saw_token(self, token_id: str, now_ms: int) -> None:
        """Notes when the token was last used, and forgets the first one noted if there are too many."""
        self.tokens[token_id] = now_ms
        if len(self.tokens) > SIGHTINGS_MAX:
            del self.tokens[next(iter(self.tokens))]
