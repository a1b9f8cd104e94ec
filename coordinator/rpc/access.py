"""Who may call what: one row for each RPC of every service. An RPC without a row is refused to everyone."""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from cloudless.coordinator.core.rbac import EVERYWHERE
from cloudless.core.model import Role
from cloudless.identity.spiffe import COORDINATOR, NODE, USER

DEFAULT_NAMESPACE: Final = "default"
API: Final = "/cloudless.api.v1."


class Scope(enum.Enum):
    """Where the role has to be held."""

    NONE = "none"  # the kind of caller is enough
    CLUSTER = "cluster"  # a binding of "*"
    NAMED = "named"  # in each namespace that the request names
    VISIBLE = "visible"  # anywhere: the handler shows only what lies within the caller's namespaces


@dataclass(frozen=True, slots=True)
class Rule:
    """Which kinds of caller may, and the role that a person needs. `namespaces` reads a request (of a stream: its
    first message); it returns None where the request asks for all that the caller may see."""

    kinds: frozenset[str]
    role: Role | None = None
    scope: Scope = Scope.NONE
    namespaces: Callable[[Any], Iterable[str] | None] = lambda request: ()


def namespace_or_default(namespace: str) -> str:
    return namespace or DEFAULT_NAMESPACE


def _own(request: Any) -> Iterable[str]:
    return (request.namespace or DEFAULT_NAMESPACE,)


def _metadata(request: Any) -> Iterable[str]:
    return (request.metadata.namespace or DEFAULT_NAMESPACE,)


def _batch(request: Any) -> Iterable[str]:
    return {workload.metadata.namespace or DEFAULT_NAMESPACE for workload in request.workloads}


def _options(request: Any) -> Iterable[str] | None:
    if request.options.all_namespaces:
        return None
    return (request.options.namespace or DEFAULT_NAMESPACE,)


def _filter(request: Any) -> Iterable[str] | None:
    return None if request.all_namespaces else (request.namespace or DEFAULT_NAMESPACE,)


def _start(request: Any) -> Iterable[str]:
    return (request.start.namespace or DEFAULT_NAMESPACE,)


def _of_policy(request: Any) -> Iterable[str]:
    """Who writes a policy of the whole fabric administers all of it."""
    return (request.metadata.namespace or EVERYWHERE,)


def _policy(request: Any) -> Iterable[str]:
    return (request.namespace or EVERYWHERE,)


def _policy_seen(request: Any) -> Iterable[str]:
    """One of the whole fabric is for everybody to see whom it may refuse."""
    return (request.namespace,) if request.namespace else ()


_ANYONE = frozenset({NODE, USER, COORDINATOR})
_PERSON = frozenset({USER})
_ANY_PERSON = Rule(_PERSON)
_AGENT = Rule(frozenset({NODE}))
_MEMBER = Rule(frozenset({COORDINATOR}))
_CLUSTER_ADMIN = Rule(_PERSON, Role.ADMIN, Scope.CLUSTER)
_CLUSTER_OPERATOR = Rule(_PERSON, Role.OPERATOR, Scope.CLUSTER)
_CLUSTER_VIEWER = Rule(_PERSON, Role.VIEWER, Scope.CLUSTER)


def _view(namespaces: Callable[[Any], Iterable[str] | None]) -> Rule:
    return Rule(_PERSON, Role.VIEWER, Scope.NAMED, namespaces)


def _view_visible(namespaces: Callable[[Any], Iterable[str] | None]) -> Rule:
    return Rule(_PERSON, Role.VIEWER, Scope.VISIBLE, namespaces)


def _operate(namespaces: Callable[[Any], Iterable[str] | None]) -> Rule:
    return Rule(_PERSON, Role.OPERATOR, Scope.NAMED, namespaces)


def _operate_visible(namespaces: Callable[[Any], Iterable[str] | None]) -> Rule:
    return Rule(_PERSON, Role.OPERATOR, Scope.VISIBLE, namespaces)


def _administer(namespaces: Callable[[Any], Iterable[str] | None]) -> Rule:
    return Rule(_PERSON, Role.ADMIN, Scope.NAMED, namespaces)


# Served without a client certificate, on the enrolment listener, and nothing else is. Enrolment has no row below: it
# is not served on the API listener.
OPEN: Final = frozenset(
    {
        API + "EnrollmentService/Enroll",
        API + "EnrollmentService/Readmit",
        API + "EnrollmentService/JoinCoordinator",
        "/grpc.health.v1.Health/Check",
    }
)

TABLE: Final[Mapping[str, Rule]] = {
    API + "SessionService/Connect": _AGENT,
    API + "SessionService/Channel": _AGENT,
    API + "SessionService/RenewCertificate": _AGENT,
    API + "SessionService/GetPullCredentials": _AGENT,
    API + "SessionService/GetSecretData": _AGENT,
    API + "SessionService/FetchBlob": _AGENT,
    API + "SessionService/ReachReplica": _AGENT,
    API + "TokenService/CreateToken": _CLUSTER_ADMIN,
    API + "TokenService/ListTokens": _CLUSTER_ADMIN,
    API + "TokenService/RevokeToken": _CLUSTER_ADMIN,
    API + "NodeService/GetNode": _CLUSTER_VIEWER,
    API + "NodeService/ListNodes": _CLUSTER_VIEWER,
    API + "NodeService/WatchNodes": _CLUSTER_VIEWER,
    API + "NodeService/UpdateNode": _CLUSTER_ADMIN,
    API + "NodeService/RemoveNode": _CLUSTER_ADMIN,
    API + "NodeService/GetPath": _CLUSTER_VIEWER,
    API + "NodeService/Ping": _CLUSTER_VIEWER,
    API + "NodeService/DiagnoseNetwork": _CLUSTER_VIEWER,
    API + "WorkloadService/CreateWorkload": _operate(_metadata),
    API + "WorkloadService/UpdateWorkload": _operate(_metadata),
    API + "WorkloadService/ApplyWorkloads": _operate(_batch),
    API + "WorkloadService/DeleteWorkload": _operate(_own),
    API + "WorkloadService/ScaleWorkload": _operate(_own),
    API + "WorkloadService/RestartWorkload": _operate(_own),
    API + "WorkloadService/ControlRollout": _operate(_own),
    API + "WorkloadService/StartRun": _operate(_own),
    API + "WorkloadService/ListRevisions": _view(_own),
    API + "WorkloadService/GetWorkload": _view(_own),
    API + "WorkloadService/ListWorkloads": _view_visible(_options),
    API + "WorkloadService/WatchWorkloads": _view_visible(_options),
    API + "WorkloadService/GetReplica": _view(_own),
    API + "WorkloadService/ListReplicas": _view_visible(_options),
    API + "WorkloadService/WatchReplicas": _view_visible(_options),
    # What a program prints and what runs in it may hold secrets: not for viewers.
    API + "WorkloadService/Logs": _operate(_own),
    API + "WorkloadService/Exec": _operate(_start),
    API + "WorkloadService/PortForward": _operate(_start),
    API + "WorkloadService/Copy": _operate(_start),
    API + "WorkloadService/GetUsage": _view_visible(_options),
    # A plan shows what of others would move or make room: for those who may apply it.
    API + "PlanningService/ExplainPlacement": _view(_own),
    API + "PlanningService/PlanWorkloads": _operate(_batch),
    API + "PlanningService/Simulate": _CLUSTER_VIEWER,
    API + "ImageService/ImportImage": _CLUSTER_OPERATOR,
    API + "ImageService/ListImages": _CLUSTER_VIEWER,
    API + "ImageService/PullImage": _CLUSTER_OPERATOR,
    API + "ImageService/PruneImages": _CLUSTER_OPERATOR,
    API + "PolicyService/PutPolicy": _administer(_of_policy),
    API + "PolicyService/DeletePolicy": _administer(_policy),
    API + "PolicyService/GetPolicy": _view(_policy_seen),
    API + "PolicyService/ListPolicies": _view_visible(_filter),
    API + "PolicyService/TestPolicies": _view(_batch),
    # Names and sizes tell something of values: for those who may write them.
    API + "SecretService/PutSecret": _operate(_metadata),
    API + "SecretService/GetSecret": _operate(_own),
    API + "SecretService/ListSecrets": _operate_visible(_filter),
    API + "SecretService/DeleteSecret": _operate(_own),
    API + "SecretService/RotateMasterKey": _CLUSTER_ADMIN,
    API + "DiscoveryService/PutService": _operate(_metadata),
    API + "DiscoveryService/DeleteService": _operate(_own),
    API + "DiscoveryService/GetService": _view(_own),
    API + "DiscoveryService/ListServices": _view_visible(_options),
    API + "DiscoveryService/WatchServices": _view_visible(_options),
    API + "UserService/PutUser": _CLUSTER_ADMIN,
    API + "UserService/ListUsers": _CLUSTER_ADMIN,
    API + "UserService/RevokeUser": _CLUSTER_ADMIN,
    API + "UserService/WhoAmI": _ANY_PERSON,
    API + "UserService/RenewUserCertificate": _ANY_PERSON,
    API + "EventService/ListEvents": _view_visible(_filter),
    API + "EventService/WatchEvents": _view_visible(_filter),
    # A member compares what the leader has had its word for with what it has.
    API + "ClusterService/GetStatus": Rule(frozenset({USER, COORDINATOR})),
    # Addresses only: agents and people find the other coordinators by it.
    API + "ClusterService/ListCoordinators": Rule(frozenset({NODE, USER})),
    API + "ClusterService/AddCoordinator": _CLUSTER_ADMIN,
    API + "ClusterService/RemoveCoordinator": _CLUSTER_ADMIN,
    API + "ClusterService/PromoteCoordinator": _CLUSTER_ADMIN,
    API + "ClusterService/TransferLeadership": _CLUSTER_ADMIN,
    API + "ClusterService/Backup": _CLUSTER_ADMIN,
    API + "MemberService/FetchIdentity": _MEMBER,
    API + "MemberService/AddLearner": _MEMBER,
    API + "MemberService/Observe": _MEMBER,
    API + "MemberService/RelayChannel": _MEMBER,
    "/grpc.health.v1.Health/Check": Rule(_ANYONE),
    "/grpc.health.v1.Health/Watch": Rule(_ANYONE),
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": _ANY_PERSON,
}


def described(rule: Rule, namespace: str) -> str:
    """What a person needs, in words."""
    where = "in every namespace (*)" if namespace == EVERYWHERE else f"in namespace {namespace}"
    return f"role {rule.role} or higher {where}"
