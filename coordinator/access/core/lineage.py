"""Records which credentials a credential was made with, so that a revocation also ends what the revoked one made."""

import hashlib
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.core.model import CredentialUse
from cloudless.errors import Unauthenticated

LINKS_MAX: Final = 16


def derived_id(text: str) -> str:
    """Derives an id from a text, for a credential that has no id of its own."""
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def extended(earlier: tuple[CredentialUse, ...], use: CredentialUse) -> tuple[CredentialUse, ...]:
    """Returns the lineage of a new credential. A long one loses its middle, which its ancestors' own records still
    have."""
    links, half = (*earlier, use), LINKS_MAX // 2
    return links if len(links) <= LINKS_MAX else (*links[:half], *links[-half:])


def check_maker(state: State, made_with: tuple[CredentialUse, ...]) -> None:
    """Refuses an entry whose call was authenticated before its credential was revoked. Raises Unauthenticated."""
    if made_with:
        user = state.users.get(made_with[-1].actor.removeprefix("user/"))
        if user is not None and made_with[-1].id in user.revoked_credentials:
            # Apply stores this remedy, so every release must spell it alike. `cloudlessctl` shows the current name.
            raise revoked(made_with[-1].id, user.name, command="cloudlessctl cluster admin-context")


def revoked(credential_id: str, user: str, *, command: str = "cloudlessctl user restore-access") -> Unauthenticated:
    return Unauthenticated(
        f"credential {credential_id} of user {user} has been revoked",
        reason="CredentialRevoked",
        remedy=f"ask an administrator for a new context, or run `{command}` on a coordinator's machine",
    )
