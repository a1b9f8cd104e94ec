"""The default policies of a new fabric. They deny privileges that few workloads need.

They are ordinary policies: an administrator can change or delete them, or exempt namespaces
(`match.excludeNamespaces`). A fabric created by a version without policies has none of them.

No default policy requires a CPU limit. Memory and processes cannot be reclaimed from a workload, so they are always
limited (`cloudless.core.defaults`). Idle CPU time is the surplus that the fabric exists to use, and requests divide it
under contention. `config/examples/policies/require-cpu-limits.yaml` requires CPU limits.
"""

from __future__ import annotations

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
from cloudless.core.security_rules import DANGEROUS_CAPABILITIES
from cloudless.core.spec import Metadata

LABEL: Final = "cloudless.dev/default-policy"
PRIORITY: Final = 100


def default_policies() -> tuple[Policy, ...]:
    """In the order in which they are made."""
    return (
        _policy(
            "deny-privileged",
            "A privileged container is the device's root.",
            PolicyRule("privileged", PolicyEffect.DENY, privileged=PrivilegedCondition()),
        ),
        _policy(
            "deny-host-namespaces",
            "The host's network, processes and IPC stay the host's.",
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
            "Memory and processes are limited, so that no workload takes those of others. They are by default.",
            PolicyRule("limits", PolicyEffect.DENY, resources=ResourceCondition(require_limits=("memory", "pids"))),
        ),
    )


def _policy(name: str, description: str, rule: PolicyRule) -> Policy:
    return Policy(Metadata(name, labels={LABEL: "true"}), PolicySpec(description, PRIORITY, rules=(rule,)))
