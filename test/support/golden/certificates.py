"""The golden log of the certificates of ingresses."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.access.secrets.state import PutSecret
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.network.certificates.state import PutHostCertificate, ServeChallenges
from cloudless.core.access.certificate import NAMESPACE, AcmeBackoff, AcmeOrder, HostCertificate, StoredCertificate
from cloudless.core.replacing import replace
from cloudless.core.secret import SealedData, Secret
from cloudless.core.spec import Metadata


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    leader, host, directory = "system/certificates", "photos.example.org", "https://ca.example/directory"
    record = HostCertificate(host, "default", "photos", "acme")
    order = AcmeOrder(directory, "https://ca.example/order/1", "token", "token.thumbprint", (), 1000)
    stored = StoredCertificate("acme", directory, "0a1b", 1000, 91_000, 61_000)
    backoff = AcmeBackoff(directory, 1, 2000, 122_000, 0, "no answer", "open port 80")
    yield leader, PutHostCertificate(replace(record, problem="there is no ingress node", remedy="label one"))
    yield leader, PutHostCertificate(replace(record, order=order), _secret(f"order.{host}"))
    yield "node/n1", ServeChallenges("n1", (host,), ("token",))
    yield "node/n2", ServeChallenges("n2", (host,), ("other",))  # unchanged
    yield leader, PutHostCertificate(replace(record, order=order, backoff=backoff))
    yield leader, PutHostCertificate(replace(record, stored=stored), _secret("tls.other.example.org"))  # rejected
    yield leader, PutHostCertificate(replace(record, stored=stored), _secret(f"tls.{host}"))
    yield leader, PutHostCertificate(HostCertificate(host))


def _secret(name: str) -> PutSecret:
    return PutSecret(Secret(Metadata(name, NAMESPACE), "Opaque", 1), SealedData(b"data", b"key"), 1)
