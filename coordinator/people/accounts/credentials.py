"""Lists all kinds of credentials in one form, and selects those that a revocation ends. Pure.

`apply` uses the selection, so that a stolen credential cannot make another between the decision and the entry. A change
to it therefore needs a new log schema."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.coordinator.access.api_tokens.state import INVITATION, SESSION, SITE, ApiToken, is_usable
from cloudless.coordinator.access.core import lineage
from cloudless.coordinator.access.core.accounts import OWN, Account, folded
from cloudless.coordinator.core.authority import MemberCertificate, certificate_id, is_member
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.devices.state import reaches
from cloudless.coordinator.storage.buckets import keys
from cloudless.core.model import CredentialUse
from cloudless.core.quick import quick_frozen
from cloudless.resources.access.model import AccessDevice
from cloudless.resources.bucket.model import BucketKey

CERTIFICATE, PASSWORD, TOKEN, DEVICE = "certificate", "password", "token", "device"
S3_KEY, JOIN_TOKEN, SITE_SESSION = "s3-key", "join-token", "site-session"
PERSONAL: Final = (CERTIFICATE, PASSWORD, SESSION)  # these stand for the user as a whole
_OF_PURPOSE: Final = {SESSION: SESSION, SITE: SITE_SESSION, INVITATION: INVITATION}


@quick_frozen
class RevokeCredentials(Command):
    """Revokes credentials, and those that were made with them."""

    ids: tuple[str, ...] = ()
    all_of: str = ""  # an actor: also revokes all of its credentials, with certificates that the fabric has not seen
    keep: tuple[str, ...] = ()  # these stay, with what they made
    since_ms: int = 0  # what the revoked credentials made before this time stays
    within: str = ""  # an actor: the credentials of others stay
    certificates: tuple[MemberCertificate, ...] = ()  # not recorded yet; they are recorded first
    at_ms: int = 0  # by the clock that dates certificates, which the log's time may trail


@dataclass(frozen=True, slots=True)
class Credential:
    id: str
    kind: str
    owner: str
    description: str
    created_at_ms: int
    expires_at_ms: int  # 0: never
    made_with: tuple[CredentialUse, ...]
    record: Any
    used_at_ms: int = 0


def inventory(state: State, now_ms: int) -> list[Credential]:
    """Lists the credentials that work, and expired certificates, whose keys may be readmitted."""
    return sorted(
        _all(state, now_ms),
        key=lambda credential: (credential.owner, credential.created_at_ms, credential.kind, credential.id),
    )


def _all(state: State, now_ms: int) -> Iterator[Credential]:
    """Yields each usable certificate, password, token, device, S3 key and join token as a credential."""
    for cert in state.table(MemberCertificate).values():
        if cert.member.startswith(OWN) and is_member(state, cert):
            id_, created_ms = (
                certificate_id(cert.public_key_sha256),
                cert.created_at_ms or cert.expires_at_ms - cert.ttl_ms,
            )
            times = created_ms, cert.expires_at_ms
            yield Credential(
                id_, CERTIFICATE, cert.member, cert.description, *times, cert.made_with, cert, cert.used_at_ms
            )
    for account in state.table(Account).values():
        if account.password_hash:
            granted_ms = account.made_with[-1].at_ms if account.made_with else 0
            yield Credential(
                password_id(account), PASSWORD, account.actor, "", granted_ms, 0, account.made_with, account
            )
    for token in state.table(ApiToken).values():
        if is_usable(state, token, now_ms):
            kind = _OF_PURPOSE.get(token.purpose, TOKEN if token.owner.startswith(OWN) else SESSION)
            yield Credential(
                token.id,
                kind,
                token.owner,
                token.description,
                token.created_at_ms,
                token.expires_at_ms,
                token.made_with,
                token,
            )
    for device in state.table(AccessDevice).values():
        if reaches(state, device) is not None and not device.is_expired(now_ms):
            id_, times = lineage.derived_id(device.public_key), (device.created_at_ms, device.expires_at_ms)
            yield Credential(
                id_, DEVICE, device.owner, device.name, *times, device.made_with, device, device.last_handshake_ms
            )
    for k in state.table(BucketKey).values():
        if keys.works(state, k, now_ms):
            scope = f"{k.namespace}/{k.bucket or '*'} {k.name}".strip()
            made_with = (CredentialUse(k.token_id, k.owner, k.created_at_ms),) if k.token_id else ()
            yield Credential(k.id, S3_KEY, k.owner, scope, k.created_at_ms, k.expires_at_ms, made_with, k)
    for j in state.tokens.values():
        if not j.revoked and j.uses < j.max_uses and now_ms < j.expires_at_ms:
            admits = f"for {j.coordinator_id or j.node_pattern}"
            yield Credential(j.id, JOIN_TOKEN, j.created_by, admits, j.created_at_ms, j.expires_at_ms, j.made_with, j)


def password_id(account: Account) -> str:
    """Returns the credential id that is derived from the account's password hash."""
    return lineage.derived_id(account.password_hash)


def selected(every: Sequence[Credential], command: RevokeCredentials) -> list[Credential]:
    """Returns the credentials that the command ends: those named, those made with them, and those they expose."""
    allowed = (
        credential for credential in every if not command.within or folded(credential.owner) == folded(command.within)
    )
    candidates = [credential for credential in allowed if credential.id not in command.keep]
    named = {
        credential.id
        for credential in candidates
        if credential.id in command.ids or _is_same_actor(credential.owner, command.all_of)
    }
    made: set[str] = set()
    while more := {
        credential.id
        for credential in candidates
        if credential.id not in made and descends(credential.made_with, command, made - named)
    }:
        made |= more
    ended = [credential for credential in candidates if credential.id in named or credential.id in made]
    personal = {credential.owner for credential in ended if credential.kind in PERSONAL}
    certified = {credential.owner for credential in ended if credential.kind == CERTIFICATE}
    tokens = {credential.id for credential in ended}

    def is_exposed(credential: Credential) -> bool:
        """Returns whether a credential must end too, because one that ends could read it or stands behind it."""
        if (
            credential.kind == S3_KEY
        ):  # each certificate of its owner can read its secret, and a token's key ends with it
            return credential.record.token_id in tokens if credential.record.token_id else credential.owner in certified
        if credential.kind == JOIN_TOKEN:  # an earlier release did not record what made it
            return (
                not credential.made_with
                and credential.owner in certified
                and credential.created_at_ms >= command.since_ms
            )
        if credential.kind == DEVICE:
            return credential.record.token_id in tokens
        return credential.kind == SITE_SESSION and credential.owner in personal

    return [
        credential
        for credential in candidates
        if credential.id in named or credential.id in made or is_exposed(credential)
    ]


def descends(made_with: Sequence[CredentialUse], command: RevokeCredentials, also: set[str]) -> bool:
    """Returns whether the lineage leads to a credential that the command names, or to `also`, before a kept one."""
    for use in reversed(made_with):
        if use.id in command.keep:
            return False
        is_named = use.id in command.ids or _is_same_actor(use.actor, command.all_of)
        if use.id in also or (is_named and use.at_ms >= command.since_ms):
            return True
    return False


def _is_same_actor(owner: str, actor: str) -> bool:
    return bool(actor) and folded(owner) == folded(actor)
