"""Stores what the fabric knows of a user beside the roles: the hash of a password, or that the user was removed."""

import hashlib
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.core.model import CredentialUse
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import PermissionDenied

SCHEMA: Final = 18
OWN: Final = "user/"
PROVIDED: Final = "oidc/"


@quick_frozen
class Account:
    actor: str = ""
    password_hash: str = ""
    removed_at_ms: int = 0  # only for a person of the provider; `User.revoked` says it of the others
    revision: int = 0
    made_with: tuple[CredentialUse, ...] = ()


def folded(actor: str) -> str:
    """Lowers the case of an e-mail address. Sites admit one in any capitalisation, so a removal must cover them all."""
    return actor.lower() if "@" in actor else actor


def key_of(actor: str) -> Key:
    """Returns an actor's key in the table, which is hashed because an external identity may contain any character."""
    return "", hashlib.sha256(folded(actor).encode()).hexdigest()[:32]


TABLE: Final = Table(
    kind="account",
    record=Account,
    field="accounts",
    since=12,
    metadata=lambda account: Metadata(key_of(account.actor)[1], ""),
)


def find(state: State, actor: str) -> Account | None:
    accounts = state.table(Account)
    return accounts.get(key_of(actor)) if accounts else None


def password_hash(state: State, actor: str) -> str:
    """Returns the actor's stored password hash, or "" if there is no account."""
    account = find(state, actor)
    return "" if account is None else account.password_hash


def is_removed(state: State, actor: str) -> bool:
    """Returns whether an external identity was removed from the fabric."""
    account = find(state, actor)
    return account is not None and account.removed_at_ms > 0


def removed(actor: str) -> PermissionDenied:
    """Returns the error for an actor who was removed."""
    return PermissionDenied(
        f"{actor} was removed from this fabric", reason="UserRevoked", remedy="ask an administrator"
    )
