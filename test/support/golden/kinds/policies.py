"""The golden log of policies, and of the workload commands that they admit."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.access.policies.state import DeletePolicy, PutPolicy
from cloudless.coordinator.core import commands as c
from cloudless.core.model import PlacementDecision, RolloutAction
from cloudless.core.policy import (
    Admission,
    CapabilityCondition,
    EgressCondition,
    ImageCondition,
    IngressHostCondition,
    PolicyEffect,
    PolicyFinding,
    PolicyMatch,
    PolicyRule,
    PolicySpec,
    PrivilegedCondition,
    ResourceCondition,
    SecurityContextCondition,
    SELinuxCondition,
)
from cloudless.core.spec import Metadata, ResourceAmounts
from cloudless.testing.fakes.fabric_model import service

_BASE = PolicySpec(
    description="what nobody may",
    priority=1000,
    match=PolicyMatch(exclude_namespaces=("system",), labels={"tier": "*"}, types=("service",), roles=("operator",)),
    rules=(
        PolicyRule("privileged", PolicyEffect.DENY, privileged=PrivilegedCondition()),
        PolicyRule("capabilities", PolicyEffect.DENY, capabilities=CapabilityCondition(("SYS_*",), ("ALL",))),
    ),
)
_TEAM = PolicySpec(
    rules=(
        PolicyRule("pinned", PolicyEffect.AUDIT, "pin it", images=ImageCondition(("*",), require_digest=True)),
        PolicyRule("few", PolicyEffect.ALLOW, cel="spec.replicas < 10"),
        PolicyRule(
            "limits",
            PolicyEffect.DENY,
            resources=ResourceCondition(require_limits=("memory",), max_limits=ResourceAmounts(cpu_millis=2000)),
        ),
        PolicyRule(
            "contexts",
            PolicyEffect.DENY,
            security_context=SecurityContextCondition(
                run_as_non_root=True, run_as_user=("1-9",), se_linux=SELinuxCondition(types=("container_t",))
            ),
        ),
    )
)
_AUDIT = (PolicyFinding("team", "own", "pinned", "spec.containers[0].image", "pin it"),)


def commands() -> Iterator[tuple[str, c.Command]]:
    """(actor, command) of each entry, from index 1."""
    admin, alice = "user/admin", "user/alice"
    web = Metadata("web", "team", {"tier": "front"})
    yield alice, c.PutWorkload(web, service(replicas=1))  # 1: before there is a policy
    yield admin, PutPolicy(Metadata("base"), _BASE, 0)  # 2
    yield admin, PutPolicy(Metadata("base"), _BASE, 0)  # 3: exists
    yield admin, PutPolicy(Metadata("base"), _BASE)  # 4: unchanged
    yield admin, PutPolicy(Metadata("own", "team", {"a": "b"}), _TEAM)  # 5
    yield admin, PutPolicy(Metadata("Bad name"), _TEAM)  # 6
    yield alice, c.PutWorkload(web, service(replicas=2))  # 7: not checked against any policy
    yield alice, c.PutWorkload(web, service(replicas=2), admission=Admission(2))  # 8: checked against older policies
    yield alice, c.PutWorkload(web, service(replicas=2), admission=Admission(5, 0, _AUDIT))  # 9
    yield alice, c.ScaleWorkload("team", "web", 4, Admission(5, 1))  # 10: the workload changed
    yield alice, c.ScaleWorkload("team", "web", 4, Admission(5, 9))  # 11
    yield alice, c.ScaleWorkload("team", "web", 1)  # 12: scaling down is always allowed
    yield alice, c.RestartWorkload("team", "web")  # 13
    yield alice, c.RestartWorkload("team", "web", Admission(5, 12))  # 14
    yield alice, c.ControlRollout("team", "web", RolloutAction.UNDO, 1, Admission(5, 12))  # 15: changed
    yield alice, c.ControlRollout("team", "web", RolloutAction.UNDO, 1, Admission(5, 14))  # 16
    planned = c.PlannedReplica("web-1", 3, PlacementDecision(summary="no node fits"))
    yield "system/reconciler", c.ApplyPlan("team", "web", replicas=(planned,))  # 17: not checked against any policy
    yield "system/reconciler", c.ApplyPlan("team", "web", replicas=(planned,), policies_revision=5)  # 18
    yield admin, DeletePolicy("team", "own", 2)  # 19: at another revision
    yield admin, DeletePolicy("team", "own")  # 20
    yield admin, DeletePolicy("team", "own")  # 21: gone
    # 22: a policy was deleted since the check
    yield alice, c.PutWorkload(web, service(replicas=3), admission=Admission(5))
    yield alice, c.PutWorkload(web, service(replicas=3), admission=Admission(20))  # 23
    inward = PolicyRule("inward", PolicyEffect.DENY, egress=EgressCondition(("10.0.0.0/8",), ("1-1023",)))
    yield admin, PutPolicy(Metadata("outside"), PolicySpec(rules=(inward,)))  # 24
    domains = PolicyRule("own", PolicyEffect.ALLOW, ingress_hosts=IngressHostCondition(("shop.example.org",)))
    yield admin, PutPolicy(Metadata("domains"), PolicySpec(rules=(domains,)))  # 25
