"""Derives from `signatures` rules which images of a workload must be signed, and with which keys.

A signature covers image content, and only the node knows which content a name resolves to. The coordinator therefore
evaluates only the image name, and each assignment lists the keys that the node must verify against. As with other
rules, an image must satisfy every covering `deny` rule, and one accepting `allow` rule per scope.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from cloudless.coordinator.access.core.policy.conditions import Check
from cloudless.coordinator.access.core.policy.evaluation import PolicySet
from cloudless.coordinator.access.core.policy.facts import Item
from cloudless.coordinator.access.core.policy.images import image_name
from cloudless.coordinator.core.commands import RecordEvent, ReportedReplica
from cloudless.coordinator.core.state import State
from cloudless.core.access.signatures import SIGNATURE_INVALID, SIGNATURE_MISSING
from cloudless.core.model import Severity, SignatureDemand
from cloudless.core.policy import Policy, PolicyEffect, PolicyRule
from cloudless.core.spec import Metadata, WorkloadSpec, all_containers

_TEXT_MAX: Final = 900
_MESSAGE_MAX: Final = 300


def signatures_of(policies: PolicySet, metadata: Metadata, spec: WorkloadSpec) -> tuple[SignatureDemand, ...]:
    """Returns the signatures that a node must verify to run the spec, in container order."""
    scopes = policies.signature_rules(metadata, spec)
    if not any(scopes):
        return ()
    names = dict.fromkeys(name for c in all_containers(spec) for name in (c.image, c.module) if name)
    return tuple(demand for name in names for rules in scopes for demand in _demands_of_scope(name, rules))


def asks_for_signatures(policy: Policy | None) -> bool:
    """Returns whether the policy has signature rules, which nodes must enforce."""
    return policy is not None and any(rule.signatures is not None for rule in policy.spec.rules)


def refusals(state: State, node_id: str, reports: Iterable[ReportedReplica]) -> Iterator[tuple[str, RecordEvent]]:
    """Yields events for images that a node did not start because of a missing or invalid signature. All replicas of a
    generation share one event key, so the event is recorded once."""
    for report in reports:
        replica = state.replicas.get(report.replica_id)
        if replica is None:
            continue
        for container in report.status.containers:
            if container.reason in (SIGNATURE_MISSING, SIGNATURE_INVALID):
                name = f"{replica.namespace}/{replica.workload}"
                yield (
                    f"unsigned/{name}/{replica.generation}/{container.name}/{container.reason}",
                    RecordEvent(
                        type="security.policy_violation",
                        severity=Severity.WARNING,
                        resource=f"workload/{name}",
                        namespace=replica.namespace,
                        description=f"container {container.name} does not start: {container.message}"[:_TEXT_MAX],
                        metadata={"node": node_id, "replica": replica.id, "reason": container.reason},
                    ),
                )


def _demands_of_scope(reference: str, rules: Sequence[tuple[Policy, PolicyRule, Check]]) -> Iterator[SignatureDemand]:
    """Yields a signature demand for each `deny` rule that covers the image, and one for all `allow` rules."""
    item = Item("", image_name(reference))
    accepting: dict[str, None] = {}
    first = ""
    for policy, rule, check in rules:
        if rule.signatures is None or check.judge(item) is None:
            continue
        if rule.effect is PolicyEffect.DENY:
            yield SignatureDemand(reference, rule.signatures.keys, _rule_name(policy, rule))
        elif rule.effect is PolicyEffect.ALLOW:
            accepting |= dict.fromkeys(rule.signatures.keys)
            first = first or _rule_name(policy, rule)
    if accepting:
        yield SignatureDemand(reference, tuple(accepting), first)


def _rule_name(policy: Policy, rule: PolicyRule) -> str:
    """Formats `policy ns/name, rule name (the rule's message)`."""
    scope = f"{policy.metadata.namespace}/" if policy.metadata.namespace else ""
    message = f" ({rule.message[:_MESSAGE_MAX]})" if rule.message else ""
    return f"policy {scope}{policy.metadata.name}, rule {rule.name}{message}"
