"""Defines the default policies of a new fabric. They deny privileges that few workloads need.

They are ordinary policies: an administrator can change or delete them, or exempt namespaces
(`match.excludeNamespaces`). A fabric created by a version without policies has none of them.

No default policy requires a CPU limit. Memory and processes cannot be reclaimed from a workload, so they always have a
limit: the default (`cloudless.core.rules.defaults`) or, with `resources.unlimited`, the amount that the node's owner
lends. Idle CPU time is the surplus that the fabric exists to use, and requests divide it under contention.
`config/examples/policies/require-cpu-limits.yaml` requires CPU limits.
"""

from typing import Final

from cloudless.core.policy import (
    CapabilityCondition,
    HostNamespaceCondition,
    Policy,
    PolicyEffect,
    PolicyRule,
    PolicySpec,
    PrivilegedCondition,
    ResourceCondition,
)
from cloudless.core.rules.security import DANGEROUS_CAPABILITIES
from cloudless.core.spec import Metadata

LABEL: Final = "cloudless.dev/default-policy"
PRIORITY: Final = 100

_LIMITS: Final = PolicyRule("limits", PolicyEffect.DENY, resources=ResourceCondition(require_limits=("memory", "pids")))


def default_policies() -> tuple[Policy, ...]:
    """Returns the default policies in creation order."""
    return (
        _policy(
            "deny-privileged",
            "A privileged container is the device's root.",
            PolicyRule("privileged", PolicyEffect.DENY, privileged=PrivilegedCondition()),
        ),
        _policy(
            "deny-host-namespaces",
            "The host's network, processes, IPC, files and devices stay the host's.",
            PolicyRule("host-namespaces", PolicyEffect.DENY, host_namespaces=HostNamespaceCondition()),
        ),
        _policy(
            "deny-dangerous-capabilities",
            "Capabilities that reach beyond the container.",
            PolicyRule(
                "capabilities", PolicyEffect.DENY, capabilities=CapabilityCondition(tuple(DANGEROUS_CAPABILITIES))
            ),
        ),
        _policy(
            "require-limits",
            "Memory and processes are limited: by default, or with resources.unlimited by what the owner lends.",
            _LIMITS,
        ),
    )


def accepts_unlimited(policy: Policy, rule: PolicyRule) -> bool:
    """Returns whether this is the unchanged rule of the default policy `require-limits`. The rule predates unlimited
    containers, and must keep accepting the Compose and Kubernetes files that it accepted before."""
    return rule == _LIMITS and LABEL in policy.metadata.labels


def is_lifted_by_grants(policy: Policy, rule: PolicyRule) -> bool:
    """Returns whether this is an unchanged default rule against host access. Once an admin changes the rule or removes
    the label, host grants no longer override it."""
    return LABEL in policy.metadata.labels and any(
        (default.metadata.name, "", default.spec.rules) == (policy.metadata.name, policy.metadata.namespace, (rule,))
        for default in default_policies()
        if rule != _LIMITS
    )


def _policy(name: str, description: str, rule: PolicyRule) -> Policy:
    return Policy(Metadata(name, labels={LABEL: "true"}), PolicySpec(description, PRIORITY, rules=(rule,)))
