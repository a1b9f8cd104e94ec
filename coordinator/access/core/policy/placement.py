"""Checks for each plan whether the policies allow new replicas of a workload. Running replicas are not affected.

Admission happens when a workload is written, and policies can change later. A workload that they now deny keeps its
replicas, but gets no new ones until it or the policies change.
"""

from typing import Any, Final

from cloudless.coordinator.access.core.policy import grants
from cloudless.coordinator.access.core.policy.evaluation import ALLOWED, Decision, PolicySet
from cloudless.coordinator.access.core.policy.messages import format_finding
from cloudless.coordinator.core.state import State
from cloudless.core.model import WorkloadRecord
from cloudless.core.policy import Policy
from cloudless.core.spec import Metadata, WorkloadSpec

_SETS_KEPT: Final = 4
_ANSWERS_KEPT: Final = 2048

# Recent policy sets, newest first, keyed by the identity of the policy table. States with the same policies share that
# table. A cached value depends only on its key, so the cache cannot affect results.
_sets: list[tuple[Any, PolicySet]] = []
_answers: dict[tuple[int, int], tuple[PolicySet, Metadata, WorkloadSpec, Decision]] = {}


def policies_of(state: State) -> PolicySet:
    """Returns the state's policies, compiled once per policy revision."""
    stored = state.table(Policy)
    for policies, made in _sets:
        if policies is stored:
            return made
    before = _sets[0][1] if _sets else None
    made = PolicySet(stored.values(), before=before)
    _sets.insert(0, (stored, made))
    del _sets[_SETS_KEPT:]
    return made


def allows_unsandboxed(state: State, metadata: Metadata, spec: WorkloadSpec) -> bool:
    """Returns whether a policy allows the workload to run unsandboxed; False if there are no policies."""
    return bool(state.table(Policy)) and policies_of(state).allows_unsandboxed(metadata, spec)


def why_not_placed(state: State, record: WorkloadRecord) -> str:
    """Returns why policies forbid new replicas of the record's current spec; empty if they allow them."""
    metadata, spec = record.metadata, record.spec
    decision = _decision(policies_of(state), metadata, spec) if state.table(Policy) else ALLOWED
    decision = grants.with_grants(state, metadata, spec, decision)
    if decision.allowed:
        return ""
    if decision.firm:
        return f"denied by {format_finding(decision.firm[0])}"
    return f"denied by {format_finding(decision.denials[0])}; {grants.advice(state, (metadata, spec))}"


def _decision(policies: PolicySet, metadata: Metadata, spec: WorkloadSpec) -> Decision:
    """Evaluates the policies for the workload without an actor, caching the decision by identity."""
    key = (id(metadata), id(spec))
    known = _answers.get(key)
    if known is not None and known[0] is policies and known[1] is metadata and known[2] is spec:
        return known[3]
    decision = policies.evaluate(metadata, spec, actor=None)
    if len(_answers) >= _ANSWERS_KEPT:
        _answers.clear()
    _answers[key] = (policies, metadata, spec, decision)
    return decision
