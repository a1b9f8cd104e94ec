"""Defines the RBAC rules of `Method` declarations: which callers may make a call, with which role, in which
namespaces."""

import enum
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Protocol

from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.rpc.call import ANONYMOUS, Principal
from cloudless.core.model import Role
from cloudless.identity.spiffe import COORDINATOR, NODE, USER

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2, policy_pb2

DEFAULT_NAMESPACE: Final = "default"
WORKER: Final = "worker"  # the caller kind of the built-in worker's replicas
FOLLOWER: Final = "follower"  # that of the replicas that follow git repositories and build their images
API: Final = "/cloudless.api.v1."

type Namespaces = Callable[[Any], Iterable[str] | None]


class Named(Protocol):
    namespace: str
    name: str


class Scope(enum.Enum):
    """Specifies where the role has to be held."""

    NONE = "none"  # the caller's kind is sufficient
    CLUSTER = "cluster"  # a binding of "*"
    NAMED = "named"  # in each namespace that the request names
    VISIBLE = "visible"  # in any namespace: the handler returns only resources in the caller's namespaces


@dataclass(frozen=True, slots=True)
class Rule:
    """Specifies the kinds of caller that are admitted, and the role that a user needs. `namespaces` reads them from a
    request (for a stream, from its first message); it returns None if the request asks for all namespaces.
    `by_certificate` refuses tokens: the call yields a credential or key that would outlive the token. `or_password`
    exempts the session of a login by password from that. `yields_credentials` marks such a call that accepts tokens,
    within limits that its handler sets."""

    kinds: frozenset[str]
    role: Role | None = None
    scope: Scope = Scope.NONE
    namespaces: Namespaces = lambda request: ()
    by_certificate: bool = False
    yields_credentials: bool = False
    or_password: bool = False

    def refuses_token_of(self, caller: Principal) -> bool:
        return self.by_certificate and bool(caller.token_id) and not (self.or_password and caller.by_password)


def namespace_or_default(namespace: str) -> str:
    return namespace or DEFAULT_NAMESPACE


def in_namespace(request: Any) -> Iterable[str]:
    """Returns the request's namespace, or the default one, as the only one to authorize."""
    return (request.namespace or DEFAULT_NAMESPACE,)


def in_metadata(request: Any) -> Iterable[str]:
    """Returns the namespace in the request's metadata, or the default, as the only one to authorize."""
    return (request.metadata.namespace or DEFAULT_NAMESPACE,)


def in_workloads(
    request: control_pb2.ApplyWorkloadsRequest | control_pb2.PlanWorkloadsRequest | policy_pb2.TestPoliciesRequest,
) -> Iterable[str]:
    """Returns the set of the namespaces of the request's workloads, with the default for unset ones."""
    return {workload.metadata.namespace or DEFAULT_NAMESPACE for workload in request.workloads}


def in_options(request: Any) -> Iterable[str] | None:
    """Returns the namespace of a list or watch request with `ListOptions`, or None for all namespaces."""
    if request.options.all_namespaces:
        return None
    return (request.options.namespace or DEFAULT_NAMESPACE,)


def in_filter(request: Any) -> Iterable[str] | None:
    """Returns the `namespace` of a list request, or None if it sets `all_namespaces`."""
    return None if request.all_namespaces else (request.namespace or DEFAULT_NAMESPACE,)


def in_start(
    request: control_pb2.CopyRequest | control_pb2.ExecRequest | control_pb2.PortForwardRequest,
) -> Iterable[str]:
    """Returns the namespace of a client stream whose first message has a `start` field."""
    return (request.start.namespace or DEFAULT_NAMESPACE,)


_USERS: Final = frozenset({USER})

ANY_CALLER: Final = Rule(frozenset({NODE, USER, COORDINATOR}))
ANY_USER: Final = Rule(_USERS)
AGENT: Final = Rule(frozenset({NODE}))
BUILTIN_WORKER: Final = Rule(frozenset({WORKER}))
GIT_FOLLOWER: Final = Rule(frozenset({FOLLOWER}))
MEMBER: Final = Rule(frozenset({COORDINATOR}))
CLUSTER_ADMIN: Final = Rule(_USERS, Role.ADMIN, Scope.CLUSTER)
CLUSTER_OPERATOR: Final = Rule(_USERS, Role.OPERATOR, Scope.CLUSTER)
CLUSTER_VIEWER: Final = Rule(_USERS, Role.VIEWER, Scope.CLUSTER)
CERTIFIED_USER: Final = Rule(_USERS, by_certificate=True)
CERTIFIED_ADMIN: Final = Rule(_USERS, Role.ADMIN, Scope.CLUSTER, by_certificate=True)
IN_PERSON: Final = Rule(_USERS, by_certificate=True, or_password=True)
ADMIN_IN_PERSON: Final = Rule(_USERS, Role.ADMIN, Scope.CLUSTER, by_certificate=True, or_password=True)
INVITING_ADMIN: Final = Rule(_USERS, Role.ADMIN, Scope.CLUSTER, yields_credentials=True)
DELEGATING_USER: Final = Rule(_USERS, yields_credentials=True)
# For unary login RPCs on the API listener. Credentials are ignored, and the caller is `call.ANONYMOUS`.
LOGIN: Final = Rule(frozenset({ANONYMOUS.kind}))
# For the enrollment listener, which does not authenticate. On the API listener this rule admits nobody.
OPEN: Final = Rule(frozenset())


def view(namespaces: Namespaces) -> Rule:
    """Requires the viewer role in each namespace of the request. `operate` and `administer` require higher roles."""
    return Rule(_USERS, Role.VIEWER, Scope.NAMED, namespaces)


def view_visible(namespaces: Namespaces) -> Rule:
    """Requires the viewer role for a list or watch. Across all namespaces, the handler must filter by the caller's
    roles."""
    return Rule(_USERS, Role.VIEWER, Scope.VISIBLE, namespaces)


def answer_tasks(namespaces: Namespaces, scope: Scope = Scope.NAMED) -> Rule:
    """Admits every role. For a caller without the viewer role, the handler must show only tasks naming that caller."""
    return Rule(_USERS, Role.TASKS, scope, namespaces)


def operate(namespaces: Namespaces) -> Rule:
    return Rule(_USERS, Role.OPERATOR, Scope.NAMED, namespaces)


def operate_visible(namespaces: Namespaces) -> Rule:
    """Returns a rule for users with the operator role, with the scope of the namespaces visible to them."""
    return Rule(_USERS, Role.OPERATOR, Scope.VISIBLE, namespaces)


def administer(namespaces: Namespaces) -> Rule:
    return Rule(_USERS, Role.ADMIN, Scope.NAMED, namespaces)


def described(rule: Rule, namespace: str) -> str:
    """Describes the role that a rule requires in a namespace, for a message."""
    where = "in every namespace (*)" if namespace == EVERYWHERE else f"in namespace {namespace}"
    return f"role {rule.role} or higher {where}"
