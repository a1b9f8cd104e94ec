"""Applies the revocation of single credentials, and says what it leaves. Pure."""

from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.coordinator.access.api_tokens import state as tokens
from cloudless.coordinator.access.core import accounts, certificates, rbac
from cloudless.coordinator.access.core.accounts import OWN, folded
from cloudless.coordinator.core.authority import CERTIFICATES, RecordCertificates
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.network.devices import state as devices
from cloudless.coordinator.people.accounts import credentials as c
from cloudless.coordinator.people.accounts.credentials import Credential, RevokeCredentials
from cloudless.coordinator.people.second_factors import state as factors
from cloudless.coordinator.storage.buckets import keys
from cloudless.core.model import Role, Severity
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretTokens

REVOKED_PER_USER_MAX: Final = 2_000


def revoke_credentials(t: Transition, command: RevokeCredentials) -> ApplyResult:
    """Ends the selected credentials, records the revocation, and emits an event for each owner."""
    before = t.state
    certificates.record(t, RecordCertificates(command.certificates))
    ended = c.selected(c.inventory(t.state, t.now_ms), command)
    for credential in ended:
        _end(t, credential)
    for actor in sorted({ending.owner for ending in ended} | {command.all_of} - {""}):
        own = [ending for ending in ended if ending.owner == actor]
        _remember(t, actor, [ending.id for ending in own if ending.kind in c.PERSONAL], command)
        if own:
            listed = ", ".join(f"{ending.kind} {ending.id}" for ending in own[:10]) + (", ..." if own[10:] else "")
            t.emit("security.credentials_revoked", actor, listed, severity=Severity.WARNING)
    return t.outcome(before, revision=t.index)


def _end(t: Transition, credential: Credential) -> None:
    """Revokes or deletes one credential's record, according to its kind."""
    record = credential.record
    if credential.kind == c.JOIN_TOKEN:
        t.put_token(replace(record, revoked=True))
    elif credential.kind == c.S3_KEY:
        keys.remove(t, record.id)
    else:
        tables = {c.CERTIFICATE: CERTIFICATES, c.PASSWORD: accounts.TABLE, c.DEVICE: devices.TABLE}
        table = tables.get(credential.kind, tokens.TABLE)
        t.remove(table, table.key(record))  # type: ignore[attr-defined, arg-type, unused-ignore]


def _remember(t: Transition, actor: str, ids: Sequence[str], command: RevokeCredentials) -> None:
    """Records the revoked ids in the user's record, because a certificate stays valid for TLS. That change also makes
    each coordinator check its open streams."""
    user = t.state.users.get(actor.removeprefix(OWN)) if actor.startswith(OWN) else None
    unseen = actor == command.all_of
    if user is None or not (ids or unseen):
        return
    revoked, since_ms = (*user.revoked_credentials, *ids), user.unrecorded_since_ms
    if unseen or len(revoked) > REVOKED_PER_USER_MAX:  # a revoked key has no record, so this refuses a dropped one too
        since_ms = max(since_ms, command.at_ms // 1000 * 1000)  # certificates have whole seconds
    t.put_user(replace(user, revoked_credentials=revoked[-REVOKED_PER_USER_MAX:], unrecorded_since_ms=since_ms))


def remaining(state: State, command: RevokeCredentials, ended: Sequence[Credential], *, now_ms: int) -> Iterator[str]:
    """Yields what the holder of the credentials may still have, with the next step. `state` is from before."""
    owners = {folded(credential.owner) for credential in ended if credential.kind in (*c.PERSONAL, c.TOKEN)} | {
        command.all_of
    } - {""}
    certified, gone = (
        {credential.owner for credential in ended if credential.kind == c.CERTIFICATE},
        {credential.id for credential in ended},
    )
    left = [
        credential
        for credential in c.inventory(state, now_ms)
        if credential.id not in gone and credential.id not in command.keep
    ]
    unknown = (credential for credential in left if credential.owner in certified and not credential.made_with)
    if listed := [
        f"{credential.kind} {credential.id}"
        for credential in unknown
        if credential.kind in (c.TOKEN, c.DEVICE, c.CERTIFICATE)
    ]:
        yield f"The fabric does not know what made these, and they stay: {', '.join(listed)}."
    if foreign := [credential.id for credential in left if c.descends(credential.made_with, command, set())]:
        yield f"It also made credentials of other users. An administrator must revoke them: {' '.join(foreign)}."
    joins = (token for token in state.tokens.values() if c.descends(token.made_with, command, set()))
    joined = {name for join in joins for name in join.used_by}
    if machines := sorted(name for name in joined if name in state.nodes or name in state.coordinators):
        yield f"These machines joined with its tokens, and stay. Remove any that is not yours: {', '.join(machines)}."
    for (namespace, name), record in sorted(state.table(SecretTokens).items()):
        for token in record.tokens:
            if folded(token.created_by) in owners and not token.revoked and now_ms < token.expires_at_ms:
                revoke = f"cloudlessctl secret revoke {name} {token.id} -n {namespace}"
                yield f"A token that {token.created_by} made for a secret stays, until you run `{revoke}`."
    for owner in sorted(certified):
        if factors.find(state, owner) is not None:
            reset = f"cloudlessctl user 2fa reset {owner.removeprefix(OWN)}"
            yield f"The second factor of {owner} stays. If somebody else may have replaced it, run `{reset}`."
    users = [user for owner in owners if owner.startswith(OWN) and (user := state.users.get(owner.removeprefix(OWN)))]
    if any(rbac.grants_somewhere(user.bindings, Role.OPERATOR) for user in users):
        yield (
            "Workloads and roles that it changed stay: `cloudlessctl audit` shows its calls. "
            "If somebody else has used it, change the secrets that it could read."
        )
    if any(rbac.is_cluster_admin(user) and OWN + user.name in certified for user in users):
        yield (
            "If its device was stolen, also replace what else it held: its SSH keys on every machine, the release key "
            "(`cloudlessctl machine trust`) and a stored recovery key (`cloudlessctl backup key --replace`). "
            'See "A laptop was stolen" in docs/recovery.md.'
        )
