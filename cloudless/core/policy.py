"""Defines admission policies as immutable domain objects.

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
    """Lists the effects of a rule. Values are as spelled in the manifest; names match the proto enum."""

    ALLOW = "allow"
    DENY = "deny"
    AUDIT = "audit"


@quick_frozen
class PolicyMatch:
    """Selects workloads. All fields must match; an empty list matches everything.

    `actors` are patterns over names such as `user/alice`, and `roles` are patterns over the actor's highest role in the
    workload's namespace. A policy that sets either applies only to writes, because a placement has no actor.
    """

    namespaces: tuple[str, ...] = ()
    exclude_namespaces: tuple[str, ...] = ()
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)  # values are patterns
    types: tuple[str, ...] = ()
    actors: tuple[str, ...] = ()
    roles: tuple[str, ...] = ()


@quick_frozen
class ImageCondition:
    """Selects images and modules by patterns over the reference and its parts. `require_digest`: they must be
    pinned."""

    references: tuple[str, ...] = ()
    registries: tuple[str, ...] = ()
    repositories: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    digests: tuple[str, ...] = ()
    require_digest: bool = False


@quick_frozen
class RegistryCondition:
    """Selects the registries that images come from, by patterns over `host[:port]`."""

    hosts: tuple[str, ...] = ()


@quick_frozen
class SignatureCondition:
    """Selects images and modules that one of the keys (PEM) must have signed. The node verifies this before a start."""

    references: tuple[str, ...] = ()
    keys: tuple[str, ...] = ()


@quick_frozen
class CapabilityCondition:
    """Selects added capabilities by patterns over their names; `require_drop` names those that must be dropped."""

    add: tuple[str, ...] = ()
    require_drop: tuple[str, ...] = ()


@quick_frozen
class PrivilegedCondition:
    """Selects privileged containers by patterns over the container's name."""

    containers: tuple[str, ...] = ()


@quick_frozen
class HostNamespaceCondition:
    """Selects the host's namespaces. If none is listed, selects all of them, and also host paths and devices."""

    network: bool = False
    pid: bool = False
    ipc: bool = False


@quick_frozen
class HostPortCondition:
    """Selects host ports by ranges (`80`, `1-1023`) and protocols."""

    ports: tuple[str, ...] = ()
    protocols: tuple[str, ...] = ()


@quick_frozen
class HostAccessCondition:
    """Selects host paths and devices by patterns; without patterns, all of both. `require_read_only` is for paths."""

    paths: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    require_read_only: bool = False


@quick_frozen
class IngressHostCondition:
    """Selects the hosts of ingresses by domains."""

    domains: tuple[str, ...] = ()


@quick_frozen
class VolumeCondition:
    """Selects volumes by kind. `max_size_bytes`: each ephemeral volume must have a size limit of at most this."""

    kinds: tuple[str, ...] = ()
    max_size_bytes: int = quantity("bytes", key="maxSize")


@quick_frozen
class ResourceCondition:
    """Bounds each container's resources. A bound of 0 is not checked; an upper bound requires the amount to be set.

    `max_limit_percent_of_request`: 200 lets a limit be twice the request. `max_replicas` applies to the workload.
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
    """Lists the labels that a workload's node selector must have (values are patterns), and keys that it must not."""

    required: Mapping[str, str] = dataclasses.field(default_factory=dict)
    forbidden: tuple[str, ...] = ()


@quick_frozen
class EgressCondition:
    """The destinations outside the fabric that a workload may connect to: networks and names as in its own `egress`,
    and port ranges. A workload without `egress` may connect anywhere."""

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
    """Requirements on each container's security context, merged over the workload's context. `containers` is the
    selector; all other fields are requirements.

    Users and groups are ranges (`1000`, `1000-65535`), which an unset id does not satisfy. An unset profile counts as
    `RuntimeDefault`. An unset runtime class follows from the container: `runc`, `wasm` or `process`. `sysctls` are
    patterns over the allowed names, `forbidden_sysctls` over the forbidden ones.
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
    """Describes the containers' sources: `image`, `module` or `process`; `programs` are patterns over a process's
    program or a module's reference."""

    kinds: tuple[str, ...] = ()
    programs: tuple[str, ...] = ()


@quick_frozen
class PolicyRule:
    """A rule has exactly one condition set. `message` is shown with the reason. `cel` matches if it evaluates to
    true."""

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
    """Describes a policy. `priority` (0 to 1000) orders the findings, highest first, and never affects the decision."""

    description: str = ""
    priority: int = 0
    match: PolicyMatch = PolicyMatch()
    rules: tuple[PolicyRule, ...] = ()
    allow_unsandboxed: Annotated[bool, Since(18)] = False  # the default for the workloads that it matches


@quick_frozen
class Policy:
    """Describes a stored policy. It applies to its namespace, or to the whole fabric if it has none."""

    metadata: Metadata = Metadata()
    spec: PolicySpec = PolicySpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


@quick_frozen
class PolicyFinding:
    """Describes a rule's finding. `field` is spelled as in the manifest; empty if the rule concerns the whole
    workload."""

    policy_namespace: str = ""
    policy: str = ""
    rule: str = ""
    field: str = ""
    message: str = ""


@quick_frozen
class Admission:
    """Holds the revisions against which a write was admitted. Apply rejects the write if either has changed since.

    `policies_revision`: the latest change of any policy. `workload_revision`: the stored workload's revision if the
    decision depends on it, else 0. `audits` are emitted as events.
    """

    policies_revision: int = 0
    workload_revision: int = 0
    audits: tuple[PolicyFinding, ...] = ()


CONDITIONS: tuple[str, ...] = tuple(
    field.name for field in dataclasses.fields(PolicyRule) if field.name not in ("name", "effect", "message")
)


def conditions_of(rule: PolicyRule) -> tuple[str, ...]:
    """Returns the names of the rule's conditions. A valid rule has exactly one."""
    return tuple(name for name in CONDITIONS if getattr(rule, name) not in (None, ""))
