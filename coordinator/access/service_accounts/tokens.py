"""Issues and verifies the tokens of replicas with a service account: `cls_REPLICA_EXPIRY_MAC`.

Nothing is stored, so renewals cost no log entries. A token names only its replica; whether that is still assigned, and
the role of its account, are read from the state at each use.
"""

import hmac
from typing import Final

from cloudless.api.v1 import auth_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import AGENT, FOLLOWER, WORKER
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.bearer import Verifier
from cloudless.coordinator.rpc.call import Principal, current, note_for_audit
from cloudless.coordinator.rpc.method import LOCAL, Method, Servicer
from cloudless.core.model import Replica, ReplicaPhase, RoleBinding
from cloudless.errors import NotFound, PermissionDenied, Unauthenticated
from cloudless.git_follower import names as git_follower
from cloudless.identity.spiffe import USER
from cloudless.resources.serviceaccount.model import ROLES, ServiceAccount
from cloudless.workflow.engine.model import builtin

PREFIX: Final = "cls_"
_OVER: Final = (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED, ReplicaPhase.LOST)


class ReplicaTokens:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._key = backend.signer.derive("service account tokens")

    async def IssueReplicaToken(
        self, request: pb.IssueReplicaTokenRequest, context: object
    ) -> pb.IssueReplicaTokenResponse:
        """Returns a token for a replica on the calling node that has a service account."""
        backend, node = self._backend, current().caller.name
        state = backend.state
        replica = state.replicas.get(request.replica_id)
        if replica is None or replica.node_id != node or not (name := _account_name(state, replica)):
            raise PermissionDenied(
                f"no such replica with a service account is assigned to node {node}", reason="ReplicaNotAssigned"
            )
        is_builtin = name == git_follower.NAME or _is_builtin_worker(state, replica)
        if (replica.namespace, name) not in state.table(ServiceAccount) and not is_builtin:
            raise NotFound(
                f"service account {replica.namespace}/{name} does not exist",
                reason="ServiceAccountMissing",
                remedy="apply a ServiceAccount manifest with this name",
            )
        ttl_ms = backend.config.identity.service_account_token_ttl_ms
        claims = f"{PREFIX}{replica.id}_{backend.clock.now_ms() + ttl_ms}"
        return pb.IssueReplicaTokenResponse(bearer_token=f"{claims}_{self._mac(claims, replica)}", ttl_ms=ttl_ms)

    def verify(self, text: str) -> Principal:
        """Verifies a replica's token and returns its principal. Raises Unauthenticated: TokenUnknown, TokenExpired."""
        state = self._backend.state
        claims, _, mac = text.rpartition("_")
        replica_id, _, expiry = claims.removeprefix(PREFIX).rpartition("_")
        replica = state.replicas.get(replica_id)
        account, token_id = None, f"replica/{replica_id}"
        if replica is not None and hmac.compare_digest(mac, self._mac(claims, replica)):
            if _is_builtin_worker(state, replica):
                actor = f"{WORKER}/{replica.namespace}/{builtin.NAME}"
                self._refuse_expired(int(expiry), actor=actor, token_id=token_id)
                return Principal(
                    WORKER, replica_id, "", int(expiry), token_id=token_id, actor=actor, claims=replica.namespace
                )
            if _account_name(state, replica) == git_follower.NAME:  # its RPCs check the replica's spec
                actor = f"{FOLLOWER}/{replica.namespace}/{replica.workload}"
                self._refuse_expired(int(expiry), actor=actor, token_id=token_id)
                return Principal(FOLLOWER, replica_id, "", int(expiry), token_id=token_id, actor=actor, claims=replica)
            account = state.table(ServiceAccount).get((replica.namespace, _account_name(state, replica)))
        if account is None:
            raise Unauthenticated(
                "the service account token is invalid, its replica has ended, or its account was deleted",
                reason="TokenUnknown",
            )
        namespace, name, role = account.metadata.namespace, account.metadata.name, ROLES.get(account.spec.role)
        actor = f"serviceaccount/{namespace}/{name}"
        self._refuse_expired(int(expiry), actor=actor, token_id=token_id)
        return Principal(
            USER,
            name,
            "",
            int(expiry),
            bindings=() if role is None else (RoleBinding(role, namespace),),
            token_id=token_id,
            actor=actor,
        )

    def _refuse_expired(self, expiry_ms: int, *, actor: str, token_id: str) -> None:
        """Raises Unauthenticated, and notes the actor for the audit log, if the token has expired."""
        if expiry_ms <= self._backend.clock.now_ms():
            note_for_audit(actor=actor, token_id=token_id)
            raise Unauthenticated(
                "the service account token has expired",
                reason="TokenExpired",
                remedy="read the token file again before each call; the agent renews it",
            )

    def _mac(self, claims: str, replica: Replica) -> str:
        """Returns the HMAC of the claims and of the replica's assignment, which matters if an id is used again."""
        message = f"{claims}\0{replica.node_id}\0{replica.created_at_ms}"
        return hmac.digest(self._key, message.encode(), "sha256").hex()


def _account_name(state: State, replica: Replica) -> str:
    """Returns the replica's service account; empty if it has none or no longer runs. A stopping replica keeps it, for
    its shutdown."""
    spec = state.spec_of(replica)
    if spec is None or replica.node_id not in state.nodes or replica.status.phase in _OVER:
        return ""
    return spec.service_account


def _is_builtin_worker(state: State, replica: Replica) -> bool:
    """Returns whether the replica is a running built-in worker. Its account is not a resource and has no role: it can
    only work on its namespace's built-in tasks."""
    spec = state.spec_of(replica)
    return spec is not None and bool(_account_name(state, replica)) and builtin.is_worker(replica.workload, spec)


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["ReplicaTokenService"],
    ReplicaTokens,
    (Method("IssueReplicaToken", AGENT, LOCAL, None),),
    verifier=lambda backend: Verifier(PREFIX, ReplicaTokens(backend).verify),
)
