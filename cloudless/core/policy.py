"""Admission policies as immutable domain objects.

The classes mirror `proto/cloudless/api/v1/policy.proto` field for field. A policy selects workloads (`PolicyMatch`) and
holds rules; a rule has an effect and exactly one condition. `cloudless.coordinator.access.core.policy` evaluates the
conditions, and docs/policy.md describes them. In a pattern, `*` matches any text, including `/` and the empty string.

A condition has selectors, which choose the parts of a workload that it applies to (none: all parts of that kind), and
requirements on those parts. A `deny` or `audit` rule without requirements matches everything selected; with
requirements, it matches the parts that fail them. An `allow` rule accepts the selected parts that meet them.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated

from cloudless.core.fields import KEY, quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.spec import Metadata, ResourceAmounts


class PolicyEffect(StrEnum):
    """Values are the words of the manifest; names are those of the proto enum."""

    ALLOW = "allow"
    DENY = "deny"
    AUDIT = "audit"


@quick_frozen
class PolicyMatch:
    """Which workloads, all of what is stated together; a list that is empty asks for nothing.

    `actors` are patterns over `user/alice`, `roles` patterns over the highest role that the actor holds in the
    workload's namespace. A policy that says either is about writes alone: a placement has no actor.
    """

    namespaces: tuple[str, ...] = ()
    exclude_namespaces: tuple[str, ...] = ()
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)  # values are patterns
    types: tuple[str, ...] = ()
    actors: tuple[str, ...] = ()
    roles: tuple[str, ...] = ()


@quick_frozen
class ImageCondition:
    """Images and modules, by patterns over the whole reference and over its parts. `require_digest`: pinned."""

    references: tuple[str, ...] = ()
    registries: tuple[str, ...] = ()
    repositories: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    digests: tuple[str, ...] = ()
    require_digest: bool = False


@quick_frozen
class RegistryCondition:
    """Where images come from, by patterns over `host[:port]`."""

    hosts: tuple[str, ...] = ()


@quick_frozen
class SignatureCondition:
    """Images and modules that must be signed by one of the keys (PEM). The node verifies it before a start."""

    references: tuple[str, ...] = ()
    keys: tuple[str, ...] = ()


@quick_frozen
class CapabilityCondition:
    """Capabilities that are added, by patterns over their names; `require_drop` names those that must be dropped."""

    add: tuple[str, ...] = ()
    require_drop: tuple[str, ...] = ()


@quick_frozen
class PrivilegedCondition:
    """Privileged containers, by patterns over the container's name."""

    containers: tuple[str, ...] = ()


@quick_frozen
class HostNamespaceCondition:
    """The host's namespaces; none stated: all of them, and host paths and devices too."""

    network: bool = False
    pid: bool = False
    ipc: bool = False


@quick_frozen
class HostPortCondition:
    """Host ports, by ranges (`80`, `1-1023`) and protocols."""

    ports: tuple[str, ...] = ()
    protocols: tuple[str, ...] = ()


@quick_frozen
class HostAccessCondition:
    """Host paths and devices, by patterns; neither stated: all of both. `require_read_only` applies to host paths."""

    paths: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    require_read_only: bool = False


@quick_frozen
class IngressHostCondition:
    """The hosts of ingresses, by domains."""

    domains: tuple[str, ...] = ()


@quick_frozen
class VolumeCondition:
    """Volumes, by kind. `max_size_bytes`: an ephemeral one has a size limit, and none above this."""

    kinds: tuple[str, ...] = ()
    max_size_bytes: int = quantity("bytes", key="maxSize")


@quick_frozen
class ResourceCondition:
    """What each container asks for. Zeros in the bounds ask for nothing; a bound from above needs a stated amount.

    `max_limit_percent_of_request`: 200 lets a limit be twice the request. `max_replicas` is of the workload.
    """

    containers: tuple[str, ...] = ()
    require_requests: tuple[str, ...] = ()
    require_limits: tuple[str, ...] = ()
    min_requests: ResourceAmounts = ResourceAmounts()
    max_requests: ResourceAmounts = ResourceAmounts()
    min_limits: ResourceAmounts = ResourceAmounts()
    max_limits: ResourceAmounts = ResourceAmounts()
    max_limit_percent_of_request: int = 0
    max_replicas: int = 0


@quick_frozen
class NodeSelectorCondition:
    """Labels that the workload's node selector must have (values are patterns), and keys that it must not have."""

    required: Mapping[str, str] = dataclasses.field(default_factory=dict)
    forbidden: tuple[str, ...] = ()


@quick_frozen
class EgressCondition:
    """Where a workload may connect to outside of the fabric, by networks and names as in its own `egress`, and by
    ranges of ports. One that says nothing of it may connect anywhere."""

    destinations: tuple[str, ...] = ()
    ports: tuple[str, ...] = ()


@quick_frozen
class SELinuxCondition:
    """Patterns over each part of the label; a part that has patterns must match one of them."""

    users: tuple[str, ...] = ()
    roles: tuple[str, ...] = ()
    types: tuple[str, ...] = ()
    levels: tuple[str, ...] = ()


@quick_frozen
class SecurityContextCondition:
    """What holds for each container, its own context over the workload's. `containers` selects, all else requires.

    Users and groups are ranges (`1000`, `1000-65535`), and have to be stated to lie within. A profile that is not
    stated is `RuntimeDefault`, a runtime class that is not stated follows from the container: `runc`, `wasm` or
    `process`. `sysctls` are patterns over
    the names that may be set, `forbidden_sysctls` over those that may not.
    """

    containers: tuple[str, ...] = ()
    run_as_non_root: bool | None = None
    run_as_user: tuple[str, ...] = ()
    run_as_group: tuple[str, ...] = ()
    read_only_root_filesystem: bool | None = None
    seccomp_types: tuple[str, ...] = ()
    app_armor_types: tuple[str, ...] = ()
    se_linux: SELinuxCondition | None = dataclasses.field(default=None, metadata={KEY: "seLinux"})
    runtime_classes: tuple[str, ...] = ()
    sysctls: tuple[str, ...] = ()
    forbidden_sysctls: tuple[str, ...] = ()


@quick_frozen
class SourceCondition:
    """What containers are made of: `image`, `module` or `process`; `programs` are patterns over a process's program
    or a module's reference."""

    kinds: tuple[str, ...] = ()
    programs: tuple[str, ...] = ()


@quick_frozen
class PolicyRule:
    """Exactly one condition is set. `message` is told beside the reason. `cel` hits where it is true."""

    name: str = ""
    effect: PolicyEffect | None = None
    message: str = ""
    images: ImageCondition | None = None
    registries: RegistryCondition | None = None
    signatures: SignatureCondition | None = None
    capabilities: CapabilityCondition | None = None
    privileged: PrivilegedCondition | None = None
    host_namespaces: HostNamespaceCondition | None = None
    host_ports: HostPortCondition | None = None
    volumes: VolumeCondition | None = None
    resources: ResourceCondition | None = None
    node_selector: NodeSelectorCondition | None = None
    egress: EgressCondition | None = None
    security_context: SecurityContextCondition | None = None
    sources: SourceCondition | None = None
    cel: str = ""
    host_access: HostAccessCondition | None = None
    ingress_hosts: Annotated[IngressHostCondition | None, Since(17)] = None


@quick_frozen
class PolicySpec:
    """`priority` (0 to 1000) orders what is reported, the highest first; it never decides."""

    description: str = ""
    priority: int = 0
    match: PolicyMatch = PolicyMatch()
    rules: tuple[PolicyRule, ...] = ()


@quick_frozen
class Policy:
    """A stored policy. Without a namespace it is of the whole fabric, else of that namespace alone."""

    metadata: Metadata = Metadata()
    spec: PolicySpec = PolicySpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


@quick_frozen
class PolicyFinding:
    """What a rule found. `field` is spelled as in the manifest, and empty where the rule is about the whole."""

    policy_namespace: str = ""
    policy: str = ""
    rule: str = ""
    field: str = ""
    message: str = ""


@quick_frozen
class Admission:
    """On what a write was let through: apply refuses it when either has moved on since.

    `policies_revision`: of the newest change of any policy. `workload_revision`: of the workload, where the decision
    rests on what is stored of it; 0 where it does not. `audits` are told as events.
    """

    policies_revision: int = 0
    workload_revision: int = 0
    audits: tuple[PolicyFinding, ...] = ()


CONDITIONS: tuple[str, ...] = tuple(
    field.name for field in dataclasses.fields(PolicyRule) if field.name not in ("name", "effect", "message")
)


def conditions_of(rule: PolicyRule) -> tuple[str, ...]:
    """The names of the conditions that the rule has; one, where it is well formed."""
    return tuple(name for name in CONDITIONS if getattr(rule, name) not in (None, ""))
