"""Validates a certificate chain and its key before ingress nodes get them. Both may come from a tenant."""

import ssl
from dataclasses import dataclass, field
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from cloudless.errors import InvalidArgument
from cloudless.identity.certificates import begins_at_ms, ends_at_ms, moment, to_pem
from cloudless.identity.tls import load_pem
from cloudless.resources.ingress.hosts import wildcard_of

PEM_BYTES_MAX: Final = 32 * 2**10  # of the chain, and of the key
CHAIN_MAX: Final = 10
CLOCK_SKEW_MS: Final = 60_000
_RSA_BITS: Final = range(2048, 8193)
_CURVES: Final = ("secp256r1", "secp384r1", "secp521r1")


@dataclass(frozen=True, slots=True)
class KeyPair:
    """Holds a validated chain and key. The PEM data is re-encoded, so it contains nothing else."""

    chain_pem: bytes
    key_pem: bytes = field(repr=False)
    serial: str
    not_before_ms: int
    expires_at_ms: int


def validate(chain_pem: bytes, key_pem: bytes, *, host: str, now_ms: int) -> KeyPair:
    """Checks that a chain and key can serve the host now, and returns them re-encoded. Any certificate matches the
    empty host. Blocks. Raises InvalidArgument (BadCertificate), without key material."""
    if max(len(chain_pem), len(key_pem)) > PEM_BYTES_MAX:
        raise _bad(f"tls.crt or tls.key is larger than {PEM_BYTES_MAX >> 10} KiB", "leave out the root certificates")
    try:
        chain = x509.load_pem_x509_certificates(chain_pem)
        leaf = chain[0]
        public, extensions = leaf.public_key(), [extension.value for extension in leaf.extensions]
        begin_ms, end_ms = begins_at_ms(leaf), ends_at_ms(leaf)
    except Exception:  # the parsers raise many types
        raise _bad("tls.crt holds no readable PEM certificate", "give the certificate, then its chain") from None
    if len(chain) > CHAIN_MAX:
        raise _bad(f"tls.crt has more than {CHAIN_MAX} certificates", "leave out the root certificates")
    if not (
        (isinstance(public, rsa.RSAPublicKey) and public.key_size in _RSA_BITS)
        or (isinstance(public, ec.EllipticCurvePublicKey) and public.curve.name in _CURVES)
    ):
        raise _bad(
            "the certificate's key type is not supported", "use RSA of 2048 to 8192 bits, or P-256, -384 or -521"
        )
    try:
        # Checking the primes takes seconds for a large key, and holds the GIL. The coordinator never signs with it.
        key = serialization.load_pem_private_key(key_pem, password=None, unsafe_skip_rsa_key_validation=True)
        matches = key.public_key() == public
    except Exception:
        raise _bad("tls.key holds no readable PEM private key", "give the key without a passphrase") from None
    if not matches:
        raise _bad("tls.key is not the key of the first certificate in tls.crt", "put the server's certificate first")
    _check_use(extensions, host)
    if end_ms <= now_ms:
        raise _bad(f"the certificate expired on {moment(end_ms):%Y-%m-%d %H:%M} UTC", "replace it")
    if begin_ms > now_ms + CLOCK_SKEW_MS:
        raise _bad(f"the certificate is not valid before {moment(begin_ms):%Y-%m-%d %H:%M} UTC", "it is used from then")
    plain = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    pair = KeyPair(b"".join(map(to_pem, chain)), plain, f"{leaf.serial_number:x}"[:64], begin_ms, end_ms)
    try:
        load_pem(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), pair.chain_pem + pair.key_pem)
    except ssl.SSLError as error:
        raise _bad(f"OpenSSL refuses the certificate ({error.reason})", "get one with current algorithms") from None
    return pair


def _check_use(extensions: list[x509.ExtensionType], host: str) -> None:
    """Raises InvalidArgument unless the certificate is for TLS servers and covers the host."""
    names: list[str] = []
    for extension in extensions:
        if isinstance(extension, x509.SubjectAlternativeName):
            names = [name.lower() for name in extension.get_values_for_type(x509.DNSName)]
        elif isinstance(extension, x509.ExtendedKeyUsage) and not (
            {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE} & set(extension)
        ):
            raise _bad("the certificate is not for TLS servers", "get one with the usage serverAuth")
    if host and host not in names and wildcard_of(host) not in filter(None, names):
        has = ", ".join(repr(name[:80]) for name in names[:5]) or "no DNS name"
        raise _bad(f"the certificate does not cover {host}; it has {has}", "get one with that subjectAltName")


def _bad(what: str, remedy: str) -> InvalidArgument:
    return InvalidArgument(what, reason="BadCertificate", remedy=remedy)
