"""Manages the certificate of the S3 gateway's HTTPS listener: the operator's own, or one from the fabric's CA.

The key of the fabric's certificate exists only in memory. Each process requests a new certificate, which follows the
node's certificate through renewals and CA rotations.
"""

import os
import ssl
from collections.abc import Sequence
from typing import Any, Final
from urllib.parse import urlsplit

import structlog
from cryptography import x509
from prometheus_client import Gauge

from cloudless.api.v1 import storage_pb2 as pb
from cloudless.errors import FailedPrecondition
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr
from cloudless.identity.keys import key_pem, new_private_key
from cloudless.identity.tls import load_pem

log = structlog.get_logger(__name__)

EXPIRY = Gauge(
    "cloudless_storage_gateway_certificate_expiry_timestamp_seconds",
    "When the S3 gateway's certificate from the fabric's CA expires; 0: it has none.",
)

_RENEW_BEFORE_MS: Final = 20 * 24 * 3_600_000  # the certificate is valid for 30 days
_RETRY_MS: Final = 3_600_000


class GatewayTls:
    """Keeps the listener's TLS `context`, which presents the newest certificate."""

    def __init__(self, *, certificate_file: str, key_file: str, names: Sequence[str] = (), pem: bytes = b"") -> None:
        """Loads the first certificate. `names` and `pem` are those of the previous process; they stay in use until the
        next certificate arrives. Raises FailedPrecondition if the operator's files are unusable."""
        self.pem = b""  # the fabric's certificate and its key
        self.context = _server_context()
        self.context.sni_callback = self._choose
        self._current: ssl.SSLContext | None = None
        self._files = (certificate_file, key_file or certificate_file) if certificate_file else None
        self._files_changed: object = None
        self._key = new_private_key()
        self._names = set(names)  # the names that the fabric's certificate covers
        self._asked: object = None
        self._answered: object = None
        self._renew_at_ms = 0
        if self._files is not None:
            self._load_files(*self._files)
        elif pem:
            self._present(pem)

    @property
    def has_certificate(self) -> bool:
        return self._current is not None

    def usable(self, endpoints: Sequence[str]) -> list[str]:
        """Returns the endpoint URLs at which a client can verify the gateway."""
        if self._files is not None:
            return list(endpoints)
        return [url for url in endpoints if url.startswith("http:") or urlsplit(url).hostname in self._names]

    def maintain(
        self, report: pb.ConnectStorageRequest, endpoints: Sequence[str], credentials: Credentials, now_ms: int
    ) -> None:
        """Reloads the operator's files if they changed, or requests a due certificate in `report`."""
        if self._files is not None:
            try:
                self._load_files(*self._files)
            except FailedPrecondition as error:
                log.error("storage.certificate_unusable", cause=str(error))
            return
        names = hosts_of(endpoints)
        self._asked = (names, credentials)
        if self._asked != self._answered or now_ms >= self._renew_at_ms:
            report.csr_der = make_csr(self._key, credentials.spiffe_id)
            report.s3_names[:] = names

    def take(self, chain_pem: bytes, now_ms: int) -> None:
        """Presents a newly issued certificate chain, and schedules its renewal."""
        expires_at_ms = self._present(chain_pem + key_pem(self._key))
        self._answered = self._asked
        self._renew_at_ms = max(expires_at_ms - _RENEW_BEFORE_MS, now_ms + _RETRY_MS)

    def _present(self, pem: bytes) -> int:
        """Makes this certificate and key the current ones, and returns when the certificate expires."""
        context = _server_context()
        load_pem(context, pem)
        leaf = x509.load_pem_x509_certificate(pem)
        names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        self._current, self._names, self.pem = context, {str(name.value) for name in names}, pem
        expires_at_ms = int(leaf.not_valid_after_utc.timestamp() * 1000)
        EXPIRY.set(expires_at_ms / 1000)
        return expires_at_ms

    def _load_files(self, certificate: str, key: str) -> None:
        """Loads the operator's certificate and key into a new TLS context, if the files have changed."""
        try:
            changed = [os.stat(path).st_ctime_ns for path in (certificate, key)]
            if changed != self._files_changed:
                self._files_changed, context = changed, _server_context()
                context.load_cert_chain(certificate, key, password=b"")
                self._current = context
        except OSError as error:
            raise FailedPrecondition(
                f"cannot use {certificate} with the key in {key}: {error.strerror}",
                reason="CertificateUnusable",
                remedy="storage.s3_certificate_file and storage.s3_key_file must be PEM files without a passphrase",
            ) from None

    def _choose(self, connection: Any, _name: str | None, _context: ssl.SSLContext) -> None:
        """Switches the connection to the current TLS context, as the SNI callback."""
        if self._current is not None:
            connection.context = self._current


def hosts_of(endpoints: Sequence[str]) -> tuple[str, ...]:
    """Returns the distinct host names of the endpoint URLs, in order."""
    return tuple(dict.fromkeys(urlsplit(url).hostname or "" for url in endpoints))


def _server_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    return context
