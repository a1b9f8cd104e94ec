"""Finds the lineage of a credential that the current call makes."""

from cloudless.coordinator.access.core import lineage
from cloudless.coordinator.core.authority import certificate_id, recorded
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import Principal, current
from cloudless.core.model import CredentialUse


def credential_id(caller: Principal) -> str:
    """Returns the id of the caller's token, or else the id derived from its certificate's key."""
    return caller.token_id or certificate_id(caller.public_key_sha256)


def of_caller(backend: Backend) -> tuple[CredentialUse, ...]:
    """Returns the caller's lineage extended by this use."""
    state, caller = backend.state, current().caller
    own = caller if caller.token_id else recorded(state, caller.actor, caller.public_key_sha256)
    use = CredentialUse(credential_id(caller), caller.actor, backend.clock.now_ms())
    return lineage.extended(own.made_with if own else (), use)
