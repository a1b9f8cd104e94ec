"""Stores and loads a member's credentials: its key, its certificate chain and the fabric's trust bundle.

They are stored in one JSON file, so a crash cannot leave a key and a certificate that do not match. The validity period
is stored next to the certificate, so reading the file needs no certificate parser.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from cloudless.errors import Corrupt, NotFound, Unauthenticated
from cloudless.host.files import make_private_directory, write_private
from cloudless.identity.spiffe import SpiffeId, parse

FILE_NAME = "credentials.json"
_MAX_BYTES = 256 * 1024

# The remedy for a user whose certificate has expired.
NEW_FOR_A_PERSON = (
    "ask another administrator for a new one (`cloudlessctl user put`), or run `cloudlessctl user restore-access` "
    "on a coordinator's machine"
)


def renew_at_ms(*, not_before_ms: int, expires_at_ms: int) -> int:
    """Returns the wall clock ms at which two thirds of a certificate's life are over."""
    return not_before_ms + (expires_at_ms - not_before_ms) * 2 // 3


@dataclass(frozen=True, slots=True)
class Credentials:
    """Holds the PEM texts of one member. `chain_pem` is the leaf, then the intermediate. Times are wall clock ms; both
    0 when not known (credentials read from a context file). A client with a `token` has no key and no chain; `token` is
    called for each RPC, so that a renewed token file takes effect. `former_bundles` are the trust bundles from before
    CA rotations, oldest first; they verify stored signatures, never connections."""

    trust_domain: str
    spiffe_id: SpiffeId
    key_pem: bytes
    chain_pem: bytes
    bundle_pem: bytes
    expires_at_ms: int = 0
    not_before_ms: int = 0
    token: Callable[[], str] | None = field(default=None, compare=False)
    former_bundles: tuple[bytes, ...] = ()

    def __repr__(self) -> str:
        return f"Credentials({self.spiffe_id}, expires_at_ms={self.expires_at_ms})"  # hides the key

    @property
    def renew_at_ms(self) -> int:
        """Returns the wall clock ms at which the certificate is due for renewal: two thirds of its life."""
        return renew_at_ms(not_before_ms=self.not_before_ms, expires_at_ms=self.expires_at_ms)

    @property
    def first_bundle_pem(self) -> bytes:
        """Returns the oldest trust bundle, which identifies the fabric across CA rotations."""
        return (*self.former_bundles, self.bundle_pem)[0]

    @property
    def history_pem(self) -> bytes:
        """Returns every root that this member has trusted."""
        return b"".join((*self.former_bundles, self.bundle_pem))

    def predates(self, expires_at_ms: int) -> bool:
        """Returns whether a peer's certificate with this expiry was still valid when this one was issued. That is the
        latest time which a device knows to have passed without a clock, and the last at which it knows that the peer
        could have renewed."""
        return self.not_before_ms <= expires_at_ms

    def trusting(self, bundle_pem: bytes) -> Credentials:
        """Returns a copy with this trust bundle, or the same object if the bundle is unchanged."""
        if bundle_pem.strip() == self.bundle_pem.strip():
            return self
        former = tuple(dict.fromkeys((*self.former_bundles, self.bundle_pem)))
        return replace(self, bundle_pem=bundle_pem, former_bundles=former)

    @classmethod
    def from_pem(cls, *, key_pem: bytes, chain_pem: bytes, bundle_pem: bytes) -> Credentials:
        """Reads id and times from the leaf. Raises Unauthenticated with reason `CertificateInvalid` for a certificate
        that is not a member's, or does not match this key."""
        from cloudless.identity.csr import read_certificate
        from cloudless.identity.keys import load_key_pem, public_key_sha256

        info = read_certificate(chain_pem)
        if public_key_sha256(load_key_pem(key_pem).public_key()) != info.public_key_sha256:
            raise Unauthenticated(
                f"the certificate of {info.spiffe_id} does not belong to the key", reason="CertificateInvalid"
            )
        return cls(
            trust_domain=info.spiffe_id.trust_domain,
            spiffe_id=info.spiffe_id,
            key_pem=key_pem,
            chain_pem=chain_pem,
            bundle_pem=bundle_pem,
            expires_at_ms=info.expires_at_ms,
            not_before_ms=info.not_before_ms,
        )

    def renewed(self, chain_pem: bytes) -> Credentials:
        """Returns a copy with a new certificate. Raises Unauthenticated when the certificate is for another id or
        key."""

        fresh = Credentials.from_pem(key_pem=self.key_pem, chain_pem=chain_pem, bundle_pem=self.bundle_pem)
        if fresh.spiffe_id != self.spiffe_id:
            raise Unauthenticated(
                f"the renewed certificate is for {fresh.spiffe_id}, not for {self.spiffe_id}",
                reason="CertificateInvalid",
            )
        return replace(fresh, former_bundles=self.former_bundles)

    def save(self, directory: Path) -> None:
        """Writes `credentials.json` (mode 0600) atomically and durably; creates the directory (0700). Raises
        OSError."""
        make_private_directory(directory)
        document = {
            "spiffe_id": str(self.spiffe_id),
            "not_before_ms": self.not_before_ms,
            "expires_at_ms": self.expires_at_ms,
            "certificate_chain": self.chain_pem.decode("ascii"),
            "trust_bundle": self.bundle_pem.decode("ascii"),
            "key": self.key_pem.decode("ascii"),
        }
        if self.former_bundles:
            document["former_trust_bundles"] = [bundle.decode("ascii") for bundle in self.former_bundles]
        write_private(directory / FILE_NAME, (json.dumps(document, indent=2) + "\n").encode())


def load(directory: Path) -> Credentials:
    """Reads the file that `Credentials.save` wrote. Raises NotFound with reason `NoCredentials` (not enrolled yet),
    Corrupt with reason `CredentialsDamaged`, OSError."""
    path = directory / FILE_NAME
    try:
        with path.open("rb") as file:
            data = file.read(_MAX_BYTES + 1)
    except FileNotFoundError:
        raise NotFound(f"{path} does not exist: not enrolled", reason="NoCredentials") from None
    return decode(data, source=str(path))


def decode(data: bytes, *, source: str) -> Credentials:
    """Parses the bytes of a credentials file. Raises Corrupt with reason `CredentialsDamaged` naming `source`."""
    try:
        if len(data) > _MAX_BYTES:
            raise ValueError("too long")
        document = json.loads(data)
        spiffe_id = parse(str(document["spiffe_id"]))
        times = document["expires_at_ms"], document["not_before_ms"]
        if any(type(time) is not int for time in times):
            raise ValueError("times must be integers")
        return Credentials(
            trust_domain=spiffe_id.trust_domain,
            spiffe_id=spiffe_id,
            key_pem=document["key"].encode("ascii"),
            chain_pem=document["certificate_chain"].encode("ascii"),
            bundle_pem=document["trust_bundle"].encode("ascii"),
            expires_at_ms=times[0],
            not_before_ms=times[1],
            former_bundles=tuple(bundle.encode("ascii") for bundle in document.get("former_trust_bundles", ())),
        )
    except Exception as error:
        # The file may hold any JSON, and each wrong shape raises a different error.
        raise Corrupt(
            f"{source} cannot be read as credentials: {error}",
            reason="CredentialsDamaged",
            remedy="restore it, or remove it and enrol again with a new join token",
        ) from error
