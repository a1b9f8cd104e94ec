"""Implements the fabric's certificate authority (CA): a root, and an intermediate that issues members' certificates.

Its directory (mode 0700) holds `root.key`, `root.pem`, `issuing.key` and `issuing.pem`. `root.key` is needed only to
renew the intermediate, once in 16 months, and may be kept offline until then. Each coordinator has a copy of the
directory. A renewed intermediate keeps its key and is sent with each certificate that it signed, so members accept
certificates from every coordinator. `ca_files` describes the files that a rotation adds.
"""

from __future__ import annotations

import asyncio
import dataclasses
import ipaddress
import shutil
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from cloudless.aio.clock import Clock
from cloudless.core.access.authority import STABLE, Authority, AuthorityRoot
from cloudless.core.syntax.host_names import parse_address
from cloudless.errors import AlreadyExists, Corrupt, FailedPrecondition, InvalidArgument, NotFound
from cloudless.host.files import PRIVATE_DIRECTORY, make_private_directory, sync_directory, write_private
from cloudless.identity import ca_files
from cloudless.identity import csr as requests
from cloudless.identity.certificates import (
    authority_certificate,
    authority_key_identifier,
    begins_at_ms,
    cross_certificate,
    ends_at_ms,
    is_issued_by,
    key_usage,
    load_certificate,
    moment,
    sha256_of,
    to_pem,
    trust_domain_of,
)
from cloudless.identity.credentials import Credentials
from cloudless.identity.keys import PrivateKey, key_pem, load_key_pem, new_private_key, public_key_sha256
from cloudless.identity.spiffe import COORDINATOR, SpiffeId, is_trust_domain

_YEAR_MS = 365 * 24 * 3_600_000
ROOT_TTL_MS = 10 * _YEAR_MS
ISSUING_TTL_MS = 2 * _YEAR_MS
BACKDATE_MS_MAX = 5 * 60_000
DESCRIPTION_BYTES_MAX = 64  # RFC 5280's bound for an organizational unit, in which it is stored
_NEVER_ROTATED = Authority()
_FILES = ("root.pem", "issuing.key", "issuing.pem")


@dataclass(frozen=True, slots=True)
class IssuedCertificate:
    """Holds a leaf, the intermediate that signed it, and any cross-signed roots (PEM, in this order). `serial` and
    `public_key_sha256` are hex."""

    chain_pem: bytes
    serial: str
    expires_at_ms: int
    public_key_sha256: str


def backdate_ms(ttl_ms: int) -> int:
    """Returns how long before its issue a certificate becomes valid, for peers whose clock is behind. It is five
    minutes, capped at a tenth of the lifetime so that renewal never falls due before the issue."""
    return min(BACKDATE_MS_MAX, ttl_ms // 10)


def issued_at_ms(certificate: requests.CertificateInfo) -> int:
    """Returns when the CA signed the certificate, by inverting `backdate_ms`."""
    life_ms = certificate.expires_at_ms - certificate.not_before_ms
    return certificate.not_before_ms + min(BACKDATE_MS_MAX, life_ms // 11)


class CertificateAuthority:
    """Signs certificates for the members of one trust domain. Safe to use from several threads, except for `take`.

    `root_sha256` is the root under which it signs. Hold `changing` to change the files of a rotation."""

    def __init__(
        self,
        directory: Path,
        *,
        root: x509.Certificate,
        issuing: x509.Certificate,
        issuing_key: PrivateKey,
        clock: Clock,
        rotation: Authority = _NEVER_ROTATED,
    ) -> None:
        self._directory = directory
        self._clock = clock
        self.trust_domain: str = trust_domain_of(root)
        self.changing = asyncio.Lock()
        self._use(root, issuing, issuing_key, rotation)

    def _use(self, root: x509.Certificate, issuing: x509.Certificate, key: PrivateKey, rotation: Authority) -> None:
        """Sets the CA's certificates and key, and the hashes and bundles that derive from them."""
        self._root, self._issuing, self._issuing_key = root, issuing, key
        self.rotation: Authority = rotation
        self.root_sha256: str = sha256_of(root)
        self.trust_bundle_pem: bytes = rotation.bundle_pem.encode() or to_pem(root)
        # Every root that the fabric has had, for verifying old signatures.
        self.history_pem: bytes = rotation.history_pem.encode() or to_pem(root)
        self._cross_pem = rotation.root(self.root_sha256).cross_pem.encode() if rotation.step else b""

    def take(self, other: CertificateAuthority) -> None:
        """Adopts the state of `other`, which was loaded from the same directory after a rotation step."""
        self._use(other._root, other._issuing, other._issuing_key, other.rotation)

    @property
    def public(self) -> AuthorityRoot:
        """Returns the certificates under which the CA signs."""
        pems = to_pem(self._root), to_pem(self._issuing), self._cross_pem
        return AuthorityRoot(self.root_sha256, *(pem.decode() for pem in pems))

    @property
    def first_root_sha256(self) -> str:
        """Returns the hash of the fabric's first root, which identifies it across rotations."""
        return self.rotation.roots[0].sha256 if self.rotation.step else self.root_sha256

    @property
    def pinned_root_sha256(self) -> str:
        """Returns the root that new join tokens pin: the oldest trusted one, which every coordinator can present."""
        return self.rotation.trusted[0].sha256 if self.rotation.step else self.root_sha256

    def with_trust(self, credentials: Credentials) -> Credentials:
        """Returns the credentials with the current trust bundle, and the retired roots as their former bundles."""
        rotation = self.rotation
        retired = tuple(root.root_pem.encode() for root in rotation.roots if not rotation.accepts(root.sha256))
        return dataclasses.replace(credentials, bundle_pem=self.trust_bundle_pem, former_bundles=retired)

    def root_of(self, chain_pem: bytes) -> str:
        """Returns the hash of the root whose issuing CA signed this certificate, which TLS has verified; "" if none
        did."""
        if not self.rotation.step:
            return self.root_sha256
        leaf = x509.load_pem_x509_certificate(chain_pem)
        for root in reversed(self.rotation.roots):
            if is_issued_by(leaf, x509.load_pem_x509_certificate(root.issuing_pem.encode())):
                return root.sha256
        return ""

    def has_signed(self, chain_pem: bytes) -> bool:
        """Returns whether the current issuing key signed this untrusted certificate, at any time."""
        return any(is_issued_by(leaf, self._issuing) for leaf in _certificates(chain_pem)[:1])

    def next_root(self, *, holder: str) -> AuthorityRoot:
        """Creates the next root, and stores its keys. `holder` is this coordinator's id. Blocks.

        Raises FailedPrecondition with reason `RootKeyNeeded` or `RootKeyUnreadable`, Corrupt, OSError."""
        path = self._directory / "root.key"
        signer = ca_files.read_key(path)
        if signer is None or signer.public_key() != self._root.public_key():
            raise FailedPrecondition(
                f"coordinator {holder} does not have the key of root {self.root_sha256[:16]}, which must cross-sign "
                "the new root",
                reason="RootKeyNeeded",
                remedy=f"copy root.key to {path} on {holder}, owned by the coordinator's user, and repeat the command; "
                "the key is needed for this step only",
            )
        root_key, issuing_key = ca_files.next_keys(self._directory)
        now_ms, domain = self._clock.now_ms(), self.trust_domain
        begin_ms = now_ms - BACKDATE_MS_MAX
        root, issuing = _new_certificates(root_key, issuing_key, domain, now_ms)
        # Every handshake sends all cross-certificates, so the chain leads to at most two earlier roots.
        crossings = [cross_certificate(root, issuer=self._root, signer=signer), *_certificates(self._cross_pem)[:1]]
        # `signing.Verifier` and Go count a cross-signed root towards the path length, so they need a direct path.
        crossings.append(
            authority_certificate(
                issuing_key, signer, self._root, trust_domain=domain, begin_ms=begin_ms, end_ms=now_ms + ROOT_TTL_MS
            )
        )
        cross_pem = b"".join(map(to_pem, crossings))
        return AuthorityRoot(sha256_of(root), to_pem(root).decode(), to_pem(issuing).decode(), cross_pem.decode())

    @property
    def issuing_expires_at_ms(self) -> int:
        """Returns when the CA can no longer sign (wall clock ms), unless the issuing certificate is renewed first."""
        return ends_at_ms(self._issuing)

    @classmethod
    def create(cls, directory: Path, trust_domain: str, clock: Clock) -> CertificateAuthority:
        """Creates a new CA atomically; the next attempt removes anything left by a crash. Raises AlreadyExists if the
        directory has files, InvalidArgument for a bad trust domain, OSError."""
        if not is_trust_domain(trust_domain):
            raise InvalidArgument(
                f"{trust_domain[:80]!r} is not a valid trust domain",
                reason="BadTrustDomain",
                remedy="use lower-case DNS labels such as fabric.example",
            )
        if directory.exists() and any(directory.iterdir()):
            raise AlreadyExists(f"{directory} already contains a CA or other files", reason="CaExists")
        make_private_directory(directory.parent)
        draft = directory.with_name(f".{directory.name}.new")
        if draft.exists():
            shutil.rmtree(draft)
        draft.mkdir(mode=PRIVATE_DIRECTORY)
        root_key, issuing_key = new_private_key(), new_private_key()
        root, issuing = _new_certificates(root_key, issuing_key, trust_domain, clock.now_ms())
        write_private(draft / "root.key", key_pem(root_key))
        write_private(draft / "root.pem", to_pem(root))
        write_private(draft / "issuing.key", key_pem(issuing_key))
        write_private(draft / "issuing.pem", to_pem(issuing))
        draft.rename(directory)
        sync_directory(directory.parent)
        return cls(directory, root=root, issuing=issuing, issuing_key=issuing_key, clock=clock)

    @classmethod
    def load(cls, directory: Path, clock: Clock, *, renew: bool = True) -> CertificateAuthority:
        """Opens a CA, and renews its intermediate where that is due and possible (`renew_issuing`). With `renew` False
        no file is written: for programs other than the coordinator that owns the directory.

        Raises NotFound with reason `CaMissing` when there is none, Corrupt with reason `CaDamaged` when files are
        missing or do not belong together, OSError.
        """
        present = [name for name in _FILES if (directory / name).exists()]
        if not present and not (directory / "root.key").exists():
            raise NotFound(f"{directory} contains no certificate authority", reason="CaMissing")
        if len(present) != len(_FILES):
            missing = ", ".join(sorted(set(_FILES) - set(present)))
            raise Corrupt(f"the CA in {directory} lacks {missing}", reason="CaDamaged", remedy="restore the directory")
        rotation = ca_files.read_rotation(directory)
        if rotation.step:
            if renew:
                ca_files.promote(directory, rotation)
            signing, key = rotation.root(rotation.signing), ca_files.read_key(directory / ca_files.NEXT_ISSUING_KEY)
            if key is not None and ca_files.is_key_of(key, signing.issuing_pem):
                root, issuing = _certificates((signing.root_pem + signing.issuing_pem).encode())
                return cls(directory, root=root, issuing=issuing, issuing_key=key, clock=clock, rotation=rotation)
        root = load_certificate(directory / "root.pem")
        if sha256_of(root) != rotation.signing:
            rotation = _NEVER_ROTATED  # the signing key is missing, and is fetched once the log is replayed
        issuing = load_certificate(directory / "issuing.pem")
        issuing_key = load_key_pem((directory / "issuing.key").read_bytes(), source=str(directory / "issuing.key"))
        try:
            issuing.verify_directly_issued_by(root)
        except Exception as error:
            raise Corrupt(f"{directory}: issuing.pem was not signed by root.pem", reason="CaDamaged") from error
        if issuing.public_key() != issuing_key.public_key():
            raise Corrupt(f"{directory}: issuing.key does not belong to issuing.pem", reason="CaDamaged")
        authority = cls(directory, root=root, issuing=issuing, issuing_key=issuing_key, clock=clock, rotation=rotation)
        if renew:
            # An unreadable key or a full disk must not stop signing. The periodic renewal reports the error.
            with suppress(FailedPrecondition, OSError):
                authority.renew_issuing()
        return authority

    def issuing_is_due(self) -> bool:
        """Returns whether the intermediate should be renewed, because two thirds of its lifetime have passed. It never
        is if it expires with the root, as a new intermediate would last no longer, nor during a rotation."""
        if self.rotation.phase != STABLE:
            return False
        end_ms = self.issuing_expires_at_ms
        return self._clock.now_ms() >= end_ms - ISSUING_TTL_MS // 3 and end_ms < ends_at_ms(self._root)

    def renew_issuing(self) -> bool:
        """Re-signs the intermediate for the same key, if that is due and `root.key` is present. Certificates signed by
        the old intermediate stay valid. Returns whether it was renewed. Blocks.

        Raises FailedPrecondition with reason `RootKeyUnreadable`, Corrupt when the key is not the root's, OSError.
        """
        if not self.issuing_is_due():
            return False
        path = self._directory / "root.key"
        root_key = ca_files.read_key(path)
        if root_key is None:
            return False
        if root_key.public_key() != self._root.public_key():
            raise Corrupt(f"{self._directory}: root.key does not belong to root.pem", reason="CaDamaged")
        self._replace_issuing(
            authority_certificate(
                self._issuing_key,
                root_key,
                self._root,
                trust_domain=self.trust_domain,
                # Keep the old start time, so that a clock that jumped ahead cannot postdate the certificate.
                begin_ms=begins_at_ms(self._issuing),
                end_ms=self._clock.now_ms() + ISSUING_TTL_MS,
            )
        )
        return True

    def adopt_issuing(self, chain_pem: bytes) -> bool:
        """Adopts the intermediate of another copy of this CA if it expires later. The input is untrusted: it is
        accepted only if the root signed it for the issuing key. Returns whether it was adopted. Blocks. Raises
        OSError."""
        for candidate in _certificates(chain_pem):
            ours = is_issued_by(candidate, self._root) and candidate.public_key() == self._issuing.public_key()
            if ours and ends_at_ms(candidate) > self.issuing_expires_at_ms:
                self._replace_issuing(candidate)
                return True
        return False

    def _replace_issuing(self, issuing: x509.Certificate) -> None:
        """Writes the new issuing certificate to `issuing.pem`, and uses it from now on."""
        write_private(self._directory / "issuing.pem", to_pem(issuing))
        self._issuing = issuing

    def sign_csr(
        self,
        csr_der: bytes,
        expected: SpiffeId,
        ttl_ms: int,
        dns_names: Sequence[str] = (),
        ip_addresses: Sequence[str] = (),
        description: str = "",
    ) -> IssuedCertificate:
        """Signs a leaf for `expected`; only the request's key is used. It expires after `ttl_ms` or with the
        intermediate, whichever is first. Names and addresses are for coordinators only (ValueError otherwise).

        Raises InvalidArgument with reason `CsrInvalid`, `BadDescription` or `CsrIdMismatch` (the request asks for
        another id), and FailedPrecondition with reason `IssuerExpired` or `IssuerNotYetValid`.
        """
        if expected.kind != COORDINATOR and (dns_names or ip_addresses):
            raise ValueError("only a coordinator's certificate carries DNS names or addresses")
        names: list[x509.GeneralName] = [x509.UniformResourceIdentifier(str(expected))]
        names += [x509.DNSName(name) for name in dns_names]
        names += [x509.IPAddress(ipaddress.ip_address(address)) for address in ip_addresses]
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH]
        if expected.kind == COORDINATOR:
            usages.append(ExtendedKeyUsageOID.SERVER_AUTH)
        if not description.isprintable() or len(description.encode()) > DESCRIPTION_BYTES_MAX:
            raise InvalidArgument(
                f"a certificate's description must be one line of at most {DESCRIPTION_BYTES_MAX} bytes",
                reason="BadDescription",
                remedy="shorten it",
            )
        key = self._requested_key(csr_der, expected)
        return self._certify(key, ttl_ms, subject=expected.name, names=names, usages=usages, unit=description)

    def sign_server(self, csr_der: bytes, requester: SpiffeId, ttl_ms: int, hosts: Sequence[str]) -> IssuedCertificate:
        """Signs a leaf for a TLS server at these DNS names and addresses. It has no SPIFFE id and is not valid for
        clients, so it authenticates no member. Raises as `sign_csr`."""
        names: list[x509.GeneralName] = []
        for host in hosts:
            address = parse_address(host)
            names.append(x509.DNSName(host) if address is None else x509.IPAddress(address))
        usages = [ExtendedKeyUsageOID.SERVER_AUTH]
        key = self._requested_key(csr_der, requester)
        return self._certify(key, ttl_ms, subject="Cloudless S3 gateway", names=names, usages=usages)

    def sign_host(self, key: ec.EllipticCurvePublicKey, host: str, ttl_ms: int) -> IssuedCertificate:
        """Signs a leaf as `sign_server` does, for one DNS name of an ingress and a key that the coordinator made."""
        usages = [ExtendedKeyUsageOID.SERVER_AUTH]
        return self._certify(key, ttl_ms, subject="Cloudless ingress", names=[x509.DNSName(host)], usages=usages)

    def _requested_key(self, csr_der: bytes, expected: SpiffeId) -> ec.EllipticCurvePublicKey:
        """Returns the key in a certificate request, after checking that the request is for `expected`."""
        if expected.trust_domain != self.trust_domain:
            raise ValueError(f"{expected} is not in the trust domain {self.trust_domain}")
        info, key = requests.open_csr(csr_der)
        if info.spiffe_id != expected:
            raise InvalidArgument(
                f"the certificate request is for {info.spiffe_id}, not for {expected}", reason="CsrIdMismatch"
            )
        return key

    def _certify(
        self,
        key: ec.EllipticCurvePublicKey,
        ttl_ms: int,
        *,
        subject: str,
        names: list[x509.GeneralName],
        usages: list[x509.ObjectIdentifier],
        unit: str = "",
    ) -> IssuedCertificate:
        """Signs a leaf certificate that ends no later than its issuer, and returns it with its chain."""
        issuing, now_ms = self._issuing, self._clock.now_ms()
        issuing_begins_at_ms, issuing_expires_at_ms = begins_at_ms(issuing), ends_at_ms(issuing)
        if now_ms >= issuing_expires_at_ms:
            raise FailedPrecondition(
                "the CA's issuing certificate has expired",
                reason="IssuerExpired",
                remedy="put root.key back into ca/ in the coordinator's data directory; the coordinator signs a new "
                "one within a minute, or at its next start",
            )
        if now_ms < issuing_begins_at_ms:
            raise FailedPrecondition(
                "the CA's issuing certificate is not valid yet: this host's clock is behind",
                reason="IssuerNotYetValid",
                remedy="set the clock",
            )
        ttl_ms = max(ttl_ms, 1000)
        begin_ms = max(now_ms - backdate_ms(ttl_ms), issuing_begins_at_ms)
        # Certificates have whole seconds.
        begin_ms = begin_ms // 1000 * 1000
        expires_at_ms = max(min(now_ms + ttl_ms, issuing_expires_at_ms) // 1000 * 1000, begin_ms + 1000)
        serial = x509.random_serial_number()
        units = [x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, unit)] if unit else []
        leaf = (
            x509.CertificateBuilder()
            .subject_name(x509.Name([*units, x509.NameAttribute(NameOID.COMMON_NAME, subject)]))
            .issuer_name(issuing.subject)
            .public_key(key)
            .serial_number(serial)
            .not_valid_before(moment(begin_ms))
            .not_valid_after(moment(expires_at_ms))
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(key_usage(sign_certificates=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
            .add_extension(authority_key_identifier(self._issuing_key), critical=False)
            .sign(self._issuing_key, hashes.SHA256())
        )
        return IssuedCertificate(
            chain_pem=to_pem(leaf) + to_pem(issuing) + self._cross_pem,
            serial=f"{serial:x}",
            expires_at_ms=expires_at_ms,
            public_key_sha256=public_key_sha256(key),
        )


def _new_certificates(
    root_key: PrivateKey, issuing_key: PrivateKey, trust_domain: str, now_ms: int
) -> tuple[x509.Certificate, x509.Certificate]:
    """Creates a root and its issuing certificate."""
    sign = partial(authority_certificate, trust_domain=trust_domain, begin_ms=now_ms - BACKDATE_MS_MAX)
    root = sign(root_key, root_key, None, end_ms=now_ms + ROOT_TTL_MS)
    return root, sign(issuing_key, root_key, root, end_ms=now_ms + ISSUING_TTL_MS)


def _certificates(pem: bytes) -> list[x509.Certificate]:
    """Parses untrusted PEM certificates; empty if they are malformed."""
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        return []
