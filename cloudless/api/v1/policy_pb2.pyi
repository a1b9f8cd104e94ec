# mypy: ignore-errors
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PolicyEffect(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    POLICY_EFFECT_UNSPECIFIED: _ClassVar[PolicyEffect]
    POLICY_EFFECT_ALLOW: _ClassVar[PolicyEffect]
    POLICY_EFFECT_DENY: _ClassVar[PolicyEffect]
    POLICY_EFFECT_AUDIT: _ClassVar[PolicyEffect]
POLICY_EFFECT_UNSPECIFIED: PolicyEffect
POLICY_EFFECT_ALLOW: PolicyEffect
POLICY_EFFECT_DENY: PolicyEffect
POLICY_EFFECT_AUDIT: PolicyEffect

class PutPolicyRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: PolicySpec
    expected_revision: int
    dry_run: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[PolicySpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class PutPolicyResponse(_message.Message):
    __slots__ = ("policy", "changed")
    POLICY_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    policy: Policy
    changed: str
    def __init__(self, policy: _Optional[_Union[Policy, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetPolicyRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetPolicyResponse(_message.Message):
    __slots__ = ("policy",)
    POLICY_FIELD_NUMBER: _ClassVar[int]
    policy: Policy
    def __init__(self, policy: _Optional[_Union[Policy, _Mapping]] = ...) -> None: ...

class ListPoliciesRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "label_selector", "page_size", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    LABEL_SELECTOR_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    label_selector: str
    page_size: int
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., label_selector: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListPoliciesResponse(_message.Message):
    __slots__ = ("policies", "next_page_token", "revision")
    POLICIES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    policies: _containers.RepeatedCompositeFieldContainer[Policy]
    next_page_token: str
    revision: int
    def __init__(self, policies: _Optional[_Iterable[_Union[Policy, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class DeletePolicyRequest(_message.Message):
    __slots__ = ("namespace", "name", "expected_revision")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    expected_revision: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class DeletePolicyResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PolicyTestWorkload(_message.Message):
    __slots__ = ("metadata", "spec")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _spec_pb2.WorkloadSpec
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_spec_pb2.WorkloadSpec, _Mapping]] = ...) -> None: ...

class PolicyTestPolicy(_message.Message):
    __slots__ = ("metadata", "spec")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: PolicySpec
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[PolicySpec, _Mapping]] = ...) -> None: ...

class TestPoliciesRequest(_message.Message):
    __slots__ = ("workloads", "policies", "only_given", "actor")
    WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    POLICIES_FIELD_NUMBER: _ClassVar[int]
    ONLY_GIVEN_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    workloads: _containers.RepeatedCompositeFieldContainer[PolicyTestWorkload]
    policies: _containers.RepeatedCompositeFieldContainer[PolicyTestPolicy]
    only_given: bool
    actor: str
    def __init__(self, workloads: _Optional[_Iterable[_Union[PolicyTestWorkload, _Mapping]]] = ..., policies: _Optional[_Iterable[_Union[PolicyTestPolicy, _Mapping]]] = ..., only_given: _Optional[bool] = ..., actor: _Optional[str] = ...) -> None: ...

class PolicyVerdict(_message.Message):
    __slots__ = ("namespace", "name", "allowed", "denials", "audits", "signatures")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    DENIALS_FIELD_NUMBER: _ClassVar[int]
    AUDITS_FIELD_NUMBER: _ClassVar[int]
    SIGNATURES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    allowed: bool
    denials: _containers.RepeatedCompositeFieldContainer[PolicyFinding]
    audits: _containers.RepeatedCompositeFieldContainer[PolicyFinding]
    signatures: _containers.RepeatedCompositeFieldContainer[_types_pb2.SignatureDemand]
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., allowed: _Optional[bool] = ..., denials: _Optional[_Iterable[_Union[PolicyFinding, _Mapping]]] = ..., audits: _Optional[_Iterable[_Union[PolicyFinding, _Mapping]]] = ..., signatures: _Optional[_Iterable[_Union[_types_pb2.SignatureDemand, _Mapping]]] = ...) -> None: ...

class TestPoliciesResponse(_message.Message):
    __slots__ = ("verdicts", "policies")
    VERDICTS_FIELD_NUMBER: _ClassVar[int]
    POLICIES_FIELD_NUMBER: _ClassVar[int]
    verdicts: _containers.RepeatedCompositeFieldContainer[PolicyVerdict]
    policies: int
    def __init__(self, verdicts: _Optional[_Iterable[_Union[PolicyVerdict, _Mapping]]] = ..., policies: _Optional[int] = ...) -> None: ...

class PolicyMatch(_message.Message):
    __slots__ = ("namespaces", "exclude_namespaces", "labels", "types", "actors", "roles")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    EXCLUDE_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    ACTORS_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    namespaces: _containers.RepeatedScalarFieldContainer[str]
    exclude_namespaces: _containers.RepeatedScalarFieldContainer[str]
    labels: _containers.ScalarMap[str, str]
    types: _containers.RepeatedScalarFieldContainer[str]
    actors: _containers.RepeatedScalarFieldContainer[str]
    roles: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespaces: _Optional[_Iterable[str]] = ..., exclude_namespaces: _Optional[_Iterable[str]] = ..., labels: _Optional[_Mapping[str, str]] = ..., types: _Optional[_Iterable[str]] = ..., actors: _Optional[_Iterable[str]] = ..., roles: _Optional[_Iterable[str]] = ...) -> None: ...

class ImageCondition(_message.Message):
    __slots__ = ("references", "registries", "repositories", "tags", "digests", "require_digest")
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    REGISTRIES_FIELD_NUMBER: _ClassVar[int]
    REPOSITORIES_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    references: _containers.RepeatedScalarFieldContainer[str]
    registries: _containers.RepeatedScalarFieldContainer[str]
    repositories: _containers.RepeatedScalarFieldContainer[str]
    tags: _containers.RepeatedScalarFieldContainer[str]
    digests: _containers.RepeatedScalarFieldContainer[str]
    require_digest: bool
    def __init__(self, references: _Optional[_Iterable[str]] = ..., registries: _Optional[_Iterable[str]] = ..., repositories: _Optional[_Iterable[str]] = ..., tags: _Optional[_Iterable[str]] = ..., digests: _Optional[_Iterable[str]] = ..., require_digest: _Optional[bool] = ...) -> None: ...

class RegistryCondition(_message.Message):
    __slots__ = ("hosts",)
    HOSTS_FIELD_NUMBER: _ClassVar[int]
    hosts: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, hosts: _Optional[_Iterable[str]] = ...) -> None: ...

class SignatureCondition(_message.Message):
    __slots__ = ("references", "keys")
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    references: _containers.RepeatedScalarFieldContainer[str]
    keys: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, references: _Optional[_Iterable[str]] = ..., keys: _Optional[_Iterable[str]] = ...) -> None: ...

class CapabilityCondition(_message.Message):
    __slots__ = ("add", "require_drop")
    ADD_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_DROP_FIELD_NUMBER: _ClassVar[int]
    add: _containers.RepeatedScalarFieldContainer[str]
    require_drop: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, add: _Optional[_Iterable[str]] = ..., require_drop: _Optional[_Iterable[str]] = ...) -> None: ...

class PrivilegedCondition(_message.Message):
    __slots__ = ("containers",)
    CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    containers: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, containers: _Optional[_Iterable[str]] = ...) -> None: ...

class HostNamespaceCondition(_message.Message):
    __slots__ = ("network", "pid", "ipc")
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    PID_FIELD_NUMBER: _ClassVar[int]
    IPC_FIELD_NUMBER: _ClassVar[int]
    network: bool
    pid: bool
    ipc: bool
    def __init__(self, network: _Optional[bool] = ..., pid: _Optional[bool] = ..., ipc: _Optional[bool] = ...) -> None: ...

class HostPortCondition(_message.Message):
    __slots__ = ("ports", "protocols")
    PORTS_FIELD_NUMBER: _ClassVar[int]
    PROTOCOLS_FIELD_NUMBER: _ClassVar[int]
    ports: _containers.RepeatedScalarFieldContainer[str]
    protocols: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, ports: _Optional[_Iterable[str]] = ..., protocols: _Optional[_Iterable[str]] = ...) -> None: ...

class HostAccessCondition(_message.Message):
    __slots__ = ("paths", "devices", "require_read_only")
    PATHS_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    paths: _containers.RepeatedScalarFieldContainer[str]
    devices: _containers.RepeatedScalarFieldContainer[str]
    require_read_only: bool
    def __init__(self, paths: _Optional[_Iterable[str]] = ..., devices: _Optional[_Iterable[str]] = ..., require_read_only: _Optional[bool] = ...) -> None: ...

class IngressHostCondition(_message.Message):
    __slots__ = ("domains",)
    DOMAINS_FIELD_NUMBER: _ClassVar[int]
    domains: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, domains: _Optional[_Iterable[str]] = ...) -> None: ...

class VolumeCondition(_message.Message):
    __slots__ = ("kinds", "max_size_bytes")
    KINDS_FIELD_NUMBER: _ClassVar[int]
    MAX_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    kinds: _containers.RepeatedScalarFieldContainer[str]
    max_size_bytes: int
    def __init__(self, kinds: _Optional[_Iterable[str]] = ..., max_size_bytes: _Optional[int] = ...) -> None: ...

class ResourceCondition(_message.Message):
    __slots__ = ("containers", "require_requests", "require_limits", "min_requests", "max_requests", "min_limits", "max_limits", "max_limit_percent_of_request", "max_replicas")
    CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_LIMITS_FIELD_NUMBER: _ClassVar[int]
    MIN_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    MAX_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    MIN_LIMITS_FIELD_NUMBER: _ClassVar[int]
    MAX_LIMITS_FIELD_NUMBER: _ClassVar[int]
    MAX_LIMIT_PERCENT_OF_REQUEST_FIELD_NUMBER: _ClassVar[int]
    MAX_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    containers: _containers.RepeatedScalarFieldContainer[str]
    require_requests: _containers.RepeatedScalarFieldContainer[str]
    require_limits: _containers.RepeatedScalarFieldContainer[str]
    min_requests: _spec_pb2.ResourceAmounts
    max_requests: _spec_pb2.ResourceAmounts
    min_limits: _spec_pb2.ResourceAmounts
    max_limits: _spec_pb2.ResourceAmounts
    max_limit_percent_of_request: int
    max_replicas: int
    def __init__(self, containers: _Optional[_Iterable[str]] = ..., require_requests: _Optional[_Iterable[str]] = ..., require_limits: _Optional[_Iterable[str]] = ..., min_requests: _Optional[_Union[_spec_pb2.ResourceAmounts, _Mapping]] = ..., max_requests: _Optional[_Union[_spec_pb2.ResourceAmounts, _Mapping]] = ..., min_limits: _Optional[_Union[_spec_pb2.ResourceAmounts, _Mapping]] = ..., max_limits: _Optional[_Union[_spec_pb2.ResourceAmounts, _Mapping]] = ..., max_limit_percent_of_request: _Optional[int] = ..., max_replicas: _Optional[int] = ...) -> None: ...

class NodeSelectorCondition(_message.Message):
    __slots__ = ("required", "forbidden")
    class RequiredEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    FORBIDDEN_FIELD_NUMBER: _ClassVar[int]
    required: _containers.ScalarMap[str, str]
    forbidden: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, required: _Optional[_Mapping[str, str]] = ..., forbidden: _Optional[_Iterable[str]] = ...) -> None: ...

class EgressCondition(_message.Message):
    __slots__ = ("destinations", "ports")
    DESTINATIONS_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    destinations: _containers.RepeatedScalarFieldContainer[str]
    ports: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, destinations: _Optional[_Iterable[str]] = ..., ports: _Optional[_Iterable[str]] = ...) -> None: ...

class SELinuxCondition(_message.Message):
    __slots__ = ("users", "roles", "types", "levels")
    USERS_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    LEVELS_FIELD_NUMBER: _ClassVar[int]
    users: _containers.RepeatedScalarFieldContainer[str]
    roles: _containers.RepeatedScalarFieldContainer[str]
    types: _containers.RepeatedScalarFieldContainer[str]
    levels: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, users: _Optional[_Iterable[str]] = ..., roles: _Optional[_Iterable[str]] = ..., types: _Optional[_Iterable[str]] = ..., levels: _Optional[_Iterable[str]] = ...) -> None: ...

class SecurityContextCondition(_message.Message):
    __slots__ = ("containers", "run_as_non_root", "run_as_user", "run_as_group", "read_only_root_filesystem", "seccomp_types", "app_armor_types", "se_linux", "runtime_classes", "sysctls", "forbidden_sysctls")
    CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    RUN_AS_NON_ROOT_FIELD_NUMBER: _ClassVar[int]
    RUN_AS_USER_FIELD_NUMBER: _ClassVar[int]
    RUN_AS_GROUP_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_ROOT_FILESYSTEM_FIELD_NUMBER: _ClassVar[int]
    SECCOMP_TYPES_FIELD_NUMBER: _ClassVar[int]
    APP_ARMOR_TYPES_FIELD_NUMBER: _ClassVar[int]
    SE_LINUX_FIELD_NUMBER: _ClassVar[int]
    RUNTIME_CLASSES_FIELD_NUMBER: _ClassVar[int]
    SYSCTLS_FIELD_NUMBER: _ClassVar[int]
    FORBIDDEN_SYSCTLS_FIELD_NUMBER: _ClassVar[int]
    containers: _containers.RepeatedScalarFieldContainer[str]
    run_as_non_root: bool
    run_as_user: _containers.RepeatedScalarFieldContainer[str]
    run_as_group: _containers.RepeatedScalarFieldContainer[str]
    read_only_root_filesystem: bool
    seccomp_types: _containers.RepeatedScalarFieldContainer[str]
    app_armor_types: _containers.RepeatedScalarFieldContainer[str]
    se_linux: SELinuxCondition
    runtime_classes: _containers.RepeatedScalarFieldContainer[str]
    sysctls: _containers.RepeatedScalarFieldContainer[str]
    forbidden_sysctls: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, containers: _Optional[_Iterable[str]] = ..., run_as_non_root: _Optional[bool] = ..., run_as_user: _Optional[_Iterable[str]] = ..., run_as_group: _Optional[_Iterable[str]] = ..., read_only_root_filesystem: _Optional[bool] = ..., seccomp_types: _Optional[_Iterable[str]] = ..., app_armor_types: _Optional[_Iterable[str]] = ..., se_linux: _Optional[_Union[SELinuxCondition, _Mapping]] = ..., runtime_classes: _Optional[_Iterable[str]] = ..., sysctls: _Optional[_Iterable[str]] = ..., forbidden_sysctls: _Optional[_Iterable[str]] = ...) -> None: ...

class SourceCondition(_message.Message):
    __slots__ = ("kinds", "programs")
    KINDS_FIELD_NUMBER: _ClassVar[int]
    PROGRAMS_FIELD_NUMBER: _ClassVar[int]
    kinds: _containers.RepeatedScalarFieldContainer[str]
    programs: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, kinds: _Optional[_Iterable[str]] = ..., programs: _Optional[_Iterable[str]] = ...) -> None: ...

class PolicyRule(_message.Message):
    __slots__ = ("name", "effect", "message", "images", "registries", "signatures", "capabilities", "privileged", "host_namespaces", "host_ports", "volumes", "resources", "node_selector", "egress", "security_context", "sources", "cel", "host_access", "ingress_hosts")
    NAME_FIELD_NUMBER: _ClassVar[int]
    EFFECT_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    REGISTRIES_FIELD_NUMBER: _ClassVar[int]
    SIGNATURES_FIELD_NUMBER: _ClassVar[int]
    CAPABILITIES_FIELD_NUMBER: _ClassVar[int]
    PRIVILEGED_FIELD_NUMBER: _ClassVar[int]
    HOST_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    HOST_PORTS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    NODE_SELECTOR_FIELD_NUMBER: _ClassVar[int]
    EGRESS_FIELD_NUMBER: _ClassVar[int]
    SECURITY_CONTEXT_FIELD_NUMBER: _ClassVar[int]
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    CEL_FIELD_NUMBER: _ClassVar[int]
    HOST_ACCESS_FIELD_NUMBER: _ClassVar[int]
    INGRESS_HOSTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    effect: PolicyEffect
    message: str
    images: ImageCondition
    registries: RegistryCondition
    signatures: SignatureCondition
    capabilities: CapabilityCondition
    privileged: PrivilegedCondition
    host_namespaces: HostNamespaceCondition
    host_ports: HostPortCondition
    volumes: VolumeCondition
    resources: ResourceCondition
    node_selector: NodeSelectorCondition
    egress: EgressCondition
    security_context: SecurityContextCondition
    sources: SourceCondition
    cel: str
    host_access: HostAccessCondition
    ingress_hosts: IngressHostCondition
    def __init__(self, name: _Optional[str] = ..., effect: _Optional[_Union[PolicyEffect, str]] = ..., message: _Optional[str] = ..., images: _Optional[_Union[ImageCondition, _Mapping]] = ..., registries: _Optional[_Union[RegistryCondition, _Mapping]] = ..., signatures: _Optional[_Union[SignatureCondition, _Mapping]] = ..., capabilities: _Optional[_Union[CapabilityCondition, _Mapping]] = ..., privileged: _Optional[_Union[PrivilegedCondition, _Mapping]] = ..., host_namespaces: _Optional[_Union[HostNamespaceCondition, _Mapping]] = ..., host_ports: _Optional[_Union[HostPortCondition, _Mapping]] = ..., volumes: _Optional[_Union[VolumeCondition, _Mapping]] = ..., resources: _Optional[_Union[ResourceCondition, _Mapping]] = ..., node_selector: _Optional[_Union[NodeSelectorCondition, _Mapping]] = ..., egress: _Optional[_Union[EgressCondition, _Mapping]] = ..., security_context: _Optional[_Union[SecurityContextCondition, _Mapping]] = ..., sources: _Optional[_Union[SourceCondition, _Mapping]] = ..., cel: _Optional[str] = ..., host_access: _Optional[_Union[HostAccessCondition, _Mapping]] = ..., ingress_hosts: _Optional[_Union[IngressHostCondition, _Mapping]] = ...) -> None: ...

class PolicySpec(_message.Message):
    __slots__ = ("description", "priority", "match", "rules", "allow_unsandboxed")
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    MATCH_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    ALLOW_UNSANDBOXED_FIELD_NUMBER: _ClassVar[int]
    description: str
    priority: int
    match: PolicyMatch
    rules: _containers.RepeatedCompositeFieldContainer[PolicyRule]
    allow_unsandboxed: bool
    def __init__(self, description: _Optional[str] = ..., priority: _Optional[int] = ..., match: _Optional[_Union[PolicyMatch, _Mapping]] = ..., rules: _Optional[_Iterable[_Union[PolicyRule, _Mapping]]] = ..., allow_unsandboxed: _Optional[bool] = ...) -> None: ...

class Policy(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: PolicySpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[PolicySpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ...) -> None: ...

class PolicyFinding(_message.Message):
    __slots__ = ("policy_namespace", "policy", "rule", "field", "message")
    POLICY_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    RULE_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    policy_namespace: str
    policy: str
    rule: str
    field: str
    message: str
    def __init__(self, policy_namespace: _Optional[str] = ..., policy: _Optional[str] = ..., rule: _Optional[str] = ..., field: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class Admission(_message.Message):
    __slots__ = ("policies_revision", "workload_revision", "audits")
    POLICIES_REVISION_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_REVISION_FIELD_NUMBER: _ClassVar[int]
    AUDITS_FIELD_NUMBER: _ClassVar[int]
    policies_revision: int
    workload_revision: int
    audits: _containers.RepeatedCompositeFieldContainer[PolicyFinding]
    def __init__(self, policies_revision: _Optional[int] = ..., workload_revision: _Optional[int] = ..., audits: _Optional[_Iterable[_Union[PolicyFinding, _Mapping]]] = ...) -> None: ...
