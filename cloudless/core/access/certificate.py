"""Defines the records of the TLS certificates of ingress hosts. `certificate.proto` describes the fields."""

from __future__ import annotations

from typing import Annotated, Final

from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since

LETS_ENCRYPT: Final = "https://acme-v02.api.letsencrypt.org/directory"
NAMESPACE: Final = "cloudless-ingress"  # holds the secrets with the keys; tenants' roles cannot access it

ACME: Final = "acme"
FABRIC: Final = "fabric"
SECRET: Final = "secret"  # noqa: S105

PENDING: Final = "Pending"
FAILED: Final = "Failed"
READY: Final = "Ready"
EXPIRED: Final = "Expired"


@quick_frozen
class CertificateStatus:
    host: str = ""
    issuer: str = ""
    state: str = ""
    expires_at_ms: int = 0
    renew_at_ms: int = 0
    last_error: str = ""
    remedy: str = ""
    next_attempt_at_ms: int = 0
    not_before_ms: int = 0


@quick_frozen
class StoredCertificate:
    issuer: str = ""
    source: str = ""
    serial: str = ""
    not_before_ms: int = 0
    expires_at_ms: int = 0
    renew_at_ms: int = 0
    secret_created_at_ms: int = 0
    secret_version: int = 0
    issued_at_ms: Annotated[int, Since(17)] = 0


@quick_frozen
class AcmeOrder:
    directory_url: str = ""
    url: str = ""
    token: str = ""
    key_authorization: str = ""
    served_by: tuple[str, ...] = ()
    created_at_ms: int = 0
    dns_value: Annotated[str, Since(17)] = ""


@quick_frozen
class ChallengeRecord:
    name: str = ""
    value: str = ""
    secret: str = ""
    validate_at_ms: int = 0
    visible: bool = False
    removals: int = 0
    remove_at_ms: int = 0


@quick_frozen
class AcmeBackoff:
    directory_url: str = ""
    failures: int = 0
    failed_at_ms: int = 0
    retry_at_ms: int = 0
    retry_after_ms: int = 0
    error: str = ""
    remedy: str = ""


@quick_frozen
class HostCertificate:
    host: str = ""
    namespace: str = ""
    ingress: str = ""
    issuer: str = ""
    stored: StoredCertificate | None = None
    order: AcmeOrder | None = None
    backoff: AcmeBackoff | None = None
    problem: str = ""
    remedy: str = ""
    revision: int = 0
    dns_records: Annotated[tuple[ChallengeRecord, ...], Since(17)] = ()


def terms_of(directory_url: str) -> str:
    """Says where a user finds the terms of service of an ACME CA."""
    return "https://letsencrypt.org/repository/" if directory_url == LETS_ENCRYPT else "that CA's terms of service"
