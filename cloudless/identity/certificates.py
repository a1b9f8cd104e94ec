"""Creates and reads the CA's root and issuing X.509 certificates, and the parts common to leaf certificates."""

from __future__ import annotations

import datetime
import hashlib
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from cloudless.errors import Corrupt
from cloudless.identity.keys import PrivateKey


def authority_certificate(
    key: PrivateKey,
    signer: PrivateKey,
    issuer: x509.Certificate | None,
    *,
    trust_domain: str,
    begin_ms: int,
    end_ms: int,
) -> x509.Certificate:
    """Creates the self-signed root (issuer None), or an intermediate that may sign leaves only and is valid within the
    life of its issuer. Times are wall clock ms."""
    title = "Cloudless root" if issuer is None else "Cloudless issuing"
    subject = x509.Name(
        [x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Cloudless"), x509.NameAttribute(NameOID.COMMON_NAME, title)]
    )
    if issuer is not None:
        begin_ms, end_ms = max(begin_ms, begins_at_ms(issuer)), min(end_ms, ends_at_ms(issuer))
    domain = x509.UniformResourceIdentifier(f"spiffe://{trust_domain}")
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject if issuer is None else issuer.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(moment(begin_ms))
        .not_valid_after(moment(end_ms))
        .add_extension(x509.BasicConstraints(ca=True, path_length=1 if issuer is None else 0), critical=True)
        .add_extension(key_usage(sign_certificates=True), critical=True)
        .add_extension(x509.SubjectAlternativeName([domain]), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(authority_key_identifier(signer), critical=False)
        .sign(signer, hashes.SHA256())
    )


def cross_certificate(root: x509.Certificate, *, issuer: x509.Certificate, signer: PrivateKey) -> x509.Certificate:
    """Signs a new root's name and key with the root before it. All roots have one name, so the result is self-issued
    and does not count towards the old root's path length (RFC 5280, 4.2.1.9)."""
    builder = (
        x509.CertificateBuilder()
        .subject_name(root.subject)
        .issuer_name(issuer.subject)
        .public_key(root.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(root.not_valid_before_utc)
        .not_valid_after(root.not_valid_after_utc)
        .add_extension(authority_key_identifier(signer), critical=False)
    )
    for extension in root.extensions:
        if not isinstance(extension.value, x509.AuthorityKeyIdentifier):
            builder = builder.add_extension(extension.value, critical=extension.critical)
    return builder.sign(signer, hashes.SHA256())


def is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    """Returns whether the issuer directly signed the certificate, without checking validity periods."""
    try:
        certificate.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature):
        return False
    return True


def sha256_of(certificate: x509.Certificate) -> str:
    """Returns the SHA-256 of the certificate's DER form, in hex."""
    return hashlib.sha256(certificate.public_bytes(serialization.Encoding.DER)).hexdigest()


def key_usage(*, sign_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not sign_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=sign_certificates,
        crl_sign=sign_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def authority_key_identifier(key: PrivateKey) -> x509.AuthorityKeyIdentifier:
    return x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())


def trust_domain_of(root: x509.Certificate) -> str:
    """Returns the trust domain that a root names. Raises Corrupt with reason `CaDamaged` if it names none."""
    try:
        names = root.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        (uri,) = names.get_values_for_type(x509.UniformResourceIdentifier)
    except (ValueError, x509.ExtensionNotFound) as error:
        raise Corrupt("the root certificate names no trust domain", reason="CaDamaged") from error
    return uri.removeprefix("spiffe://")


def load_certificate(path: Path) -> x509.Certificate:
    """Reads an elliptic curve certificate from a PEM file. Raises Corrupt with reason `CaDamaged`, OSError."""
    try:
        certificate = x509.load_pem_x509_certificate(path.read_bytes())
        key = certificate.public_key()
    except ValueError as error:
        raise Corrupt(f"{path} cannot be read as a certificate", reason="CaDamaged") from error
    if not isinstance(key, ec.EllipticCurvePublicKey):
        raise Corrupt(f"{path} is not an elliptic curve certificate", reason="CaDamaged")
    return certificate


def to_pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def begins_at_ms(certificate: x509.Certificate) -> int:
    """Returns the start of the certificate's validity, in wall clock ms."""
    return int(certificate.not_valid_before_utc.timestamp() * 1000)


def ends_at_ms(certificate: x509.Certificate) -> int:
    """Returns the end of the certificate's validity, in wall clock ms."""
    return int(certificate.not_valid_after_utc.timestamp() * 1000)


def moment(ms: int) -> datetime.datetime:
    """Converts wall clock ms to a certificate time, in whole seconds."""
    return datetime.datetime.fromtimestamp(ms // 1000, tz=datetime.UTC)
