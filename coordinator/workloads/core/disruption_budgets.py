"""Counts the replicas that disruption budgets cover, and decides whether a drain or a move may stop one more.

The reconciler asks before it plans a stop. The state machine asks again, because the plans of two workloads under one
budget may have been made on the same snapshot.
"""

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES
from cloudless.coordinator.workloads.core.views import wanted
from cloudless.core.model import NodeState, Replica, ReplicaPhase
from cloudless.core.spec import RolloutStrategy
from cloudless.core.syntax.label_matching import replica_labels, selects
from cloudless.resources.disruptionbudget.model import DisruptionBudget, DisruptionBudgetStatus, amount_of

VOLUNTARY: Final = ("NodeDraining", "Rebalanced")  # the stop reasons that budgets restrict
_HELD_MAX: Final = 20


def budget_status(state: State, budget: DisruptionBudget) -> DisruptionBudgetStatus:
    """Counts the budget's expected, healthy and required replicas, and the disruptions that it allows."""
    expected, healthy = 0, []
    for (namespace, name), record in state.workloads.items():
        if namespace != budget.metadata.namespace or record.spec.type in RUN_TYPES:
            continue
        covered = [replica for replica in state.replicas_of(namespace, name) if _covers(state, budget, replica)]
        if covered or selects(budget.spec.selector, replica_labels(record.metadata, record.spec)):
            # Apply checks budgets, so the count must not depend on which agents this release calls outdated.
            expected += wanted(state, record, with_outdated_nodes=True)
            healthy += [replica for replica in covered if _is_healthy(state, replica)]
    if budget.spec.min_available:
        required = amount_of(budget.spec.min_available, expected)
    else:
        required = max(0, expected - amount_of(budget.spec.max_unavailable, expected))
    allowed = max(0, len(healthy) - required)
    held = [] if allowed else sorted(replica.id for replica in healthy if state.nodes[replica.node_id].draining)
    return DisruptionBudgetStatus(expected, len(healthy), required, allowed, tuple(held[:_HELD_MAX]))


class AllowedDisruptions:
    """Tracks the disruptions that the budgets of one state still allow, while one plan uses them up."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._left: dict[tuple[str, str], int] = {}

    def take(self, replica: Replica, reason: str) -> bool:
        """Returns whether the replica may stop for this reason, and if so counts the stop against each of its
        budgets."""
        if reason not in VOLUNTARY or not self._state.table(DisruptionBudget) or not _is_healthy(self._state, replica):
            return True
        record = self._state.workloads[replica.namespace, replica.workload]
        if replica.generation != record.generation and record.spec.rollout.strategy is RolloutStrategy.RECREATE:
            return True  # the rollout stops the replica in any case
        keys = list(self._covering(replica))
        if any(self._left[key] <= 0 for key in keys):
            return False
        for key in keys:
            self._left[key] -= 1
        return True

    def _covering(self, replica: Replica) -> Iterator[tuple[str, str]]:
        """Yields the key of each budget that covers the replica, and computes its allowance on first use."""
        for key, budget in self._state.table(DisruptionBudget).items():
            if key[0] == replica.namespace and _covers(self._state, budget, replica):
                if key not in self._left:
                    self._left[key] = budget_status(self._state, budget).allowed
                yield key


def _covers(state: State, budget: DisruptionBudget, replica: Replica) -> bool:
    """Returns whether the budget's selector matches the replica's labels; replicas of runs never match."""
    record = state.workloads[replica.namespace, replica.workload]
    labels = replica_labels(record.metadata, state.spec_of(replica) or record.spec)
    return not replica.run and selects(budget.spec.selector, labels)


def _is_healthy(state: State, replica: Replica) -> bool:
    """Returns whether the replica is ready, is not stopping, and is on a ready node."""
    ready = replica.status.phase is ReplicaPhase.READY and not replica.stopping
    return ready and state.nodes[replica.node_id].state is NodeState.READY
