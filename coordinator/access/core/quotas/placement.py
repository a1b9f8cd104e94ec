"""Decides whether quotas allow one more replica of a workload."""

from collections import Counter
from functools import cached_property

from cloudless.coordinator.access.core.quotas import usage
from cloudless.coordinator.access.core.quotas.limits import KIND, Limit, excess, limits_of
from cloudless.coordinator.core.state import State
from cloudless.core.model import FilterRejection, NodeState, PlacementDecision, Replica, WorkloadRecord
from cloudless.core.spec import WorkloadSpec
from cloudless.resources.quota.model import OF_REPLICAS, REPLICAS


class Headroom:
    """Tracks the quota that is left for the placements of one plan. Usage is measured lazily."""

    def __init__(self, state: State, record: WorkloadRecord) -> None:
        self._state = state
        self._record = record
        self._taken: usage.Use = Counter()

    def admit(self, spec: WorkloadSpec, decision: PlacementDecision) -> PlacementDecision:
        """Returns `decision`, without its node if a quota forbids the replica. Counts the replica if it is placed."""
        if not self._limits or not (decision.node_id or decision.nodes_considered):
            return decision
        footprint = usage.footprint(spec)
        if why := self._obstacle(footprint):
            return PlacementDecision("", (), (FilterRejection(KIND, why),), 0, decision.decided_at_ms, why)
        if decision.node_id:
            self._taken.update(footprint)
        return decision

    def _obstacle(self, footprint: usage.Use) -> str:
        """Returns why the quotas forbid one more replica of this footprint; empty if they allow it. A replica within
        its workload's reservation is always allowed, even after the quota was lowered."""
        holds = self._held + self._taken
        before, after = self._reservation | holds, self._reservation | (holds + footprint)
        if after == before:
            return ""
        used = self._others + before
        request = {
            name: after[name] - before[name]
            for name in self._limits
            if not self._shrinks(name, footprint, used=used, holds=holds)
        }
        why = excess(self._limits, used=used, request=request)
        if why and self._reservation and usage.stable_spec(self._record) is not None:
            why += "; to update without a surge, set rollout.maxUnavailable"
        return why

    def _shrinks(self, name: str, footprint: usage.Use, *, used: usage.Use, holds: usage.Use) -> bool:
        """Returns whether the replica is exempt from limit `name` because it replaces a larger one. A namespace that
        exceeds a lowered quota may still roll out smaller replicas, one at a time."""
        stable = usage.stable_spec(self._record)
        return (
            stable is not None
            and used[name] > self._limits[name].amount
            and footprint[name] < usage.footprint(stable)[name]
            and holds[REPLICAS] <= self._reservation[REPLICAS]
        )

    @cached_property
    def _limits(self) -> dict[str, Limit]:
        """Returns the namespace's quota limits on the resources that replicas use."""
        limits = limits_of(self._state, self._record.metadata.namespace)
        return {name: limit for name, limit in limits.items() if name in OF_REPLICAS}

    @cached_property
    def _reservation(self) -> usage.Use:
        return usage.reservation(self._record)

    @cached_property
    def _held(self) -> usage.Use:
        """Returns the use of the workload's placed replicas. Excludes replicas that are being replaced because of their
        node: a quota must not prevent a failover."""
        replicas = self._state.replicas_of(self._record.metadata.namespace, self._record.metadata.name)
        return usage.held(self._state, filter(self._is_on_usable_node, replicas))

    def _is_on_usable_node(self, replica: Replica) -> bool:
        """Returns whether the replica's node exists, is ready and is not draining."""
        node = self._state.nodes.get(replica.node_id)
        return node is not None and node.state is NodeState.READY and not node.draining

    @cached_property
    def _others(self) -> usage.Use:
        """Returns the namespace's use without that of this workload."""
        everyone = usage.namespace_use(self._state, self._record.metadata.namespace, self._limits)
        return everyone - usage.workload_use(self._state, self._record)
