"""Records the keys of members' certificates. Pure."""

from typing import Final

from cloudless.coordinator.access.core import lineage
from cloudless.coordinator.core.authority import (
    CERTIFICATES,
    MemberCertificate,
    RecordCertificates,
    authority_of,
    changes_record,
    recorded,
)
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.core.replacing import replace
from cloudless.errors import ResourceExhausted

KEYS_PER_USER_MAX: Final = 32
VALID_KEYS_PER_USER_MAX: Final = 1_000


def record(t: Transition, command: RecordCertificates) -> ApplyResult:
    """Stores new or renewed member certificates, and when users' keys were last used."""
    authority, changed = authority_of(t.state), "unchanged"
    for certificate in command.certificates:
        root = certificate.root_sha256
        is_user = certificate.member.startswith("user/")
        known = recorded(t.state, certificate.member, certificate.public_key_sha256) if is_user else None
        lineage.check_maker(t.state, certificate.made_with)
        if known is not None and certificate.used_at_ms > known.used_at_ms:
            t.put(CERTIFICATES, known := replace(known, used_at_ms=certificate.used_at_ms))
            changed = "configured"
        if (authority.step and not authority.accepts(root)) or not changes_record(t.state, certificate):
            continue
        new = replace(certificate, reissuable=bool(authority.step) and root != authority.signing)
        if known is not None:  # a renewal: the key keeps its history
            new = replace(new, description=known.description, made_with=known.made_with)
            new = replace(new, created_at_ms=known.created_at_ms, used_at_ms=known.used_at_ms)
        elif is_user:
            _make_room(t, new)
        t.put(CERTIFICATES, new)
        changed = "configured"
    return t.accepted(changed)


def _make_room(t: Transition, new: MemberCertificate) -> None:
    """Evicts a user's earliest-expiring key at the limit, unless it is still needed. Raises ResourceExhausted for too
    many."""
    own = [cert for cert in t.state.table(MemberCertificate).values() if cert.member == new.member]
    if len(own) < KEYS_PER_USER_MAX:
        return
    oldest = min(own, key=lambda cert: (cert.expires_at_ms, cert.public_key_sha256))
    # Without its record, a valid key would escape the revocation of its maker, or be refused as unrecorded.
    is_needed = oldest.made_with or t.state.users[new.member.removeprefix("user/")].unrecorded_since_ms
    if not is_needed or oldest.expires_at_ms <= t.now_ms:
        t.remove(CERTIFICATES, CERTIFICATES.key(oldest))
    elif new.made_with and len(own) >= VALID_KEYS_PER_USER_MAX:
        raise ResourceExhausted(
            f"{new.member} has {VALID_KEYS_PER_USER_MAX} valid certificates, which is the limit",
            reason="TooManyCertificates",
            remedy="revoke unused ones: `cloudlessctl user credentials`",
        )
