"""Checks the effect of each reconciler entry on services, system workloads and other workloads' replicas.

The checks compare the state after an entry with the states before it and at planning time. They take the limits of
rollouts from `rollout_rules`. From the product they take only what they do not judge: which nodes can take or keep a
replica, and which fields of a spec its replicas run. Replicas are classified as:

- *staying*: not told to stop, and either unplaced or on a node that is ready and keeps it. Replicas on nodes that are
  unreachable, draining, tainted NoExecute or reclaimed by their owner exist in addition to their replacements.
- *ready*: reported ready, not told to stop, on a node that is ready.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from cloudless.config import SchedulerConfig
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State, WorkloadKey, is_preempted
from cloudless.coordinator.workloads.core import kept_files
from cloudless.coordinator.workloads.core.reconcile.replica_groups import must_leave
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.scheduler.eligibility import eligible_nodes
from cloudless.coordinator.workloads.core.scheduler.plan import place
from cloudless.coordinator.workloads.core.scheduler.weights import weights_of
from cloudless.core.model import NodeState, Replica, ReplicaPhase, RolloutPhase, WorkloadRecord
from cloudless.core.spec import RolloutStrategy, WorkloadSpec, WorkloadType
from cloudless.testing.sim import rollout_rules

_MOVED: Final = ("NodeDraining", "Evicted")  # the stop reasons for evacuating a node
_PREEMPTION_GAP: Final = 10
_WEIGHTS: Final = weights_of(SchedulerConfig())


def is_deletion(plan: commands.ApplyPlan) -> bool:
    """Whether a user made this plan by deleting a replica. Every other plan is the leader's."""
    return [stop.reason for stop in plan.stops] == [kept_files.DELETED]


@dataclass(slots=True)
class _Paused:
    """A rollout that a user paused: its generation, and that generation's replica count and surge at the time."""

    generation: int
    new: int
    surge: int


class Lifecycle:
    """`counts` collects statistics for the report. `pressed` tells whether a node is under resource pressure."""

    def __init__(self, counts: Counter[str], pressed: Callable[[str], bool]) -> None:
        self._counts = counts
        self._pressed = pressed
        self._paused: dict[WorkloadKey, _Paused] = {}
        # the generation and template that were rolled back
        self._given_up: dict[WorkloadKey, tuple[int, WorkloadSpec]] = {}

    def check(self, command: commands.Command, planned_on: State, before: State, state: State) -> None:
        """Call after each entry that changes the state. `planned_on` is the state from which a plan was made."""
        match command:
            case commands.ApplyPlan() if is_deletion(command):
                self._counts["replicas deleted"] += 1  # a user's decision, which `minAvailable` does not bind
            case commands.ApplyPlan():
                self._plan(command, planned_on, before, state)
            case commands.PutWorkload():
                self._given_up.pop((command.metadata.namespace, command.metadata.name), None)
            case (
                commands.DeleteWorkload(namespace=namespace, name=name)
                | commands.RestartWorkload(namespace=namespace, name=name)
                | commands.ControlRollout(namespace=namespace, name=name)
            ):
                was, record = before.workloads.get((namespace, name)), state.workloads.get((namespace, name))
                is_newer = was is not None and record is not None and record.generation > was.generation
                if is_newer or not isinstance(command, commands.ControlRollout):
                    self._given_up.pop((namespace, name), None)
        self._hold(command, state)

    def _hold(self, command: commands.Command, state: State) -> None:
        """Records which rollouts are paused."""
        key = _key_of(command)
        record = state.workloads.get(key) if key else None
        if key is None:
            return
        if record is None or record.rollout is None or not record.rollout.paused:
            self._paused.pop(key, None)
            return
        known = self._paused.get(key)
        if known is None or known.generation != record.generation:
            mine = [r for r in state.replicas_of(*key) if r.generation == record.generation and not r.stopping]
            self._paused[key] = _Paused(record.generation, len(mine), rollout_rules.may_be_added(record.spec))

    # -- plans --------------------------------------------------------------------------------------------

    def _plan(self, plan: commands.ApplyPlan, planned_on: State, before: State, state: State) -> None:
        key = (plan.namespace, plan.workload)
        was, record = before.workloads.get(key), state.workloads.get(key)
        self._preemptions(plan, planned_on, before, state)
        if was is None or record is None or record.deleting:
            return
        if record.stopped_by:
            self._stopped(key, planned_on, before, state)
            return
        if record.spec.volumes or record.spec.ordinals is not None:
            return  # these stop first, and `volumes` checks them
        if self._generations(key, plan, was, record, before, state):
            return
        if record.spec.type is WorkloadType.SERVICE:
            returned = _returned(planned_on, before, was)
            self._total(key, was, record, returned, before, state)
            self._floor(key, plan, record, planned_on, before, state)
            self._new_ones(key, plan, record, returned, before, state)
        elif record.spec.type is WorkloadType.SYSTEM:
            self._one_each(key, before, state)
            self._floor_of_system(key, plan, record, planned_on, before, state)

    def _stopped(self, key: WorkloadKey, planned_on: State, before: State, state: State) -> None:
        """A stopped workload gets no replica, and keeps a ready one while a stopped dependent is ready."""
        placed = [{r.id for r in each.replicas_of(*key) if r.node_id} for each in (before, state)]
        assert placed[1] <= placed[0], f"{_name(key)} is stopped and gets {sorted(placed[1] - placed[0])}"
        if not (ready(planned_on, key) & ready(before, key)) - ready(state, key):
            return
        self._counts["workloads stopped"] += 1
        needed = {key[1]}
        for _ in range(2):  # the simulated chain has three workloads
            for other, record in planned_on.workloads.items():
                depends = any(each.workload in needed for each in record.spec.depends_on)
                if other[0] == key[0] and record.stopped_by and depends:
                    needed.add(other[1])
                    assert not ready(planned_on, other), f"{_name(key)} stops before its dependent {other[1]}"

    def _generations(
        self,
        key: WorkloadKey,
        plan: commands.ApplyPlan,
        was: WorkloadRecord,
        record: WorkloadRecord,
        before: State,
        state: State,
    ) -> bool:
        """Checks that the fabric creates a generation only to roll back to a completed one, and never retries an
        abandoned one. If only the abandoned one runs, it keeps its replicas until the rollback's images are pulled.
        Returns whether this entry rolled back."""
        given_up = self._given_up.get(key)
        if given_up is not None:
            _, template = given_up
            assert resources.template_of(record.spec) != template, (
                f"{_name(key)}: a version that was rolled back is retried"
            )
            fresh = [
                r.id
                for r in state.replicas_of(*key)
                if r.generation == given_up[0] and r.id not in before.replicas and not r.stopping
            ]
            assert not fresh or rollout_rules.serving_generation(was) == given_up[0], (
                f"{_name(key)}: {fresh} are of generation {given_up[0]}, which was rolled back"
            )
        if record.generation == was.generation:
            return False
        self._counts["rolled back"] += 1
        assert plan.roll_back, f"{_name(key)}: a plan made generation {record.generation}"
        assert record.rollout is not None, f"{_name(key)}: rolled back silently"
        assert was.rollout is None or was.rollout.phase is not RolloutPhase.ROLLED_BACK, (
            f"{_name(key)}: generation {was.generation}, which was itself rolled back to, is rolled back"
        )
        assert was.rollout is None or not was.rollout.paused, f"{_name(key)}: rolled back while it is paused"
        stable = rollout_rules.revision(was, record.rollout.stable_generation)
        assert stable is not None, f"{_name(key)}: rolled back to generation {record.rollout.stable_generation}"
        same = resources.template_of(stable.spec) == resources.template_of(record.spec)
        assert same, f"{_name(key)}: generation {record.generation} is not the stable one {stable.generation}"
        template = resources.template_of(was.spec)
        if template != resources.template_of(record.spec):  # a failed restart keeps the stable generation's template
            self._given_up[key] = (was.generation, template)
        return True

    def _total(
        self,
        key: WorkloadKey,
        was: WorkloadRecord,
        record: WorkloadRecord,
        returned: list[Replica],
        before: State,
        state: State,
    ) -> None:
        """Checks that at most `replicas` + `maxSurge` replicas are staying, or no more than before.

        The limit is one higher if a rollout could otherwise neither add nor remove a replica, and twice `replicas` for
        `BlueGreen`. Replacements for replicas on unreachable or evacuated nodes do not count. If such a replica returns
        after its replacement was planned, both exist until the next plan chooses one.
        """
        surge = rollout_rules.may_be_added(record.spec)
        now, earlier = len(staying(state, record)), len(staying(before, was))
        most = max(earlier, record.spec.replicas + surge + len(returned))
        assert now <= most, f"{_name(key)}: {now} replicas stay, of {record.spec.replicas} wanted and {surge} more"
        if now > max(earlier, record.spec.replicas + surge):
            self._counts["plans overtaken by a return"] += 1

    def _floor(
        self,
        key: WorkloadKey,
        plan: commands.ApplyPlan,
        record: WorkloadRecord,
        planned_on: State,
        before: State,
        state: State,
    ) -> None:
        """Checks that a plan leaves a minimum of replicas ready, or no fewer than before. The minimum is:

        - `replicas` - `maxUnavailable`, or `minAvailable` if that is higher, while no node is being evacuated;
        - `replicas`, if the plan only evacuates reachable nodes, and there is no rollout, failure or pending replica;
        - otherwise `minAvailable`, as when a drain times out waiting for capacity or an owner reclaims a device.

        `Recreate` stops all replicas first. Replicas that failed or were lost before the plan do not count, nor do
        those that became ready after it was made. A one-shot whose new replica has completed needs no other.
        """
        spec = record.spec
        if spec.rollout.strategy is RolloutStrategy.RECREATE:
            return
        was_ready, now_ready = ready(before, key) & ready(planned_on, key), ready(state, key)
        if spec.restart_policy.keep_finished:
            newest = (r for r in state.replicas_of(*key) if r.generation == record.generation and not r.stopping)
            now_ready = now_ready | {r.id for r in newest if r.status.phase is ReplicaPhase.SUCCEEDED}
        if len(now_ready) >= len(was_ready):
            return
        floor = rollout_rules.must_stay_available(spec)
        others = [r for r in planned_on.replicas_of(*key) if not r.stopping]
        if any(each.filter == "gpus" for r in others if not r.node_id for each in r.placement.rejections):
            floor = min(floor, max(spec.replicas - 1, spec.rollout.min_available))  # one may hand its GPU over
        if all(_keeps(s, n, spec) for s in (planned_on, state) for n in s.nodes):
            least = floor
        elif self._merely_moves(plan) and not _troubled(planned_on, others, record) and _all_in_reach(planned_on):
            least = spec.replicas
        else:
            least = min(spec.replicas, spec.rollout.min_available)
        assert len(now_ready) >= min(len(was_ready), least), (
            f"{_name(key)}: a plan leaves {len(now_ready)} of {len(was_ready)} ready replicas, and {least} have to "
            f"stay: it stops {[(stop.replica_id, stop.reason) for stop in plan.stops]}"
        )

    @staticmethod
    def _merely_moves(plan: commands.ApplyPlan) -> bool:
        return all(stop.reason in _MOVED for stop in plan.stops)

    def _new_ones(
        self,
        key: WorkloadKey,
        plan: commands.ApplyPlan,
        record: WorkloadRecord,
        returned: list[Replica],
        before: State,
        state: State,
    ) -> None:
        """Checks that a paused rollout adds no replica of the new generation, and that a canary step stays within its
        weight.

        While paused, serving replicas are stopped only if they exceed `replicas` plus the surge. Replicas that returned
        after being replaced do not count (see `_total`).
        """
        progress = record.rollout
        recreates = record.spec.rollout.strategy is RolloutStrategy.RECREATE
        if progress is None or not rollout_rules.replaces_stable_version(record):
            return
        new = sum(r.generation == record.generation for r in staying(state, record))
        had = sum(r.generation == record.generation for r in staying(before, record))
        beside = sum(r.generation == record.generation for r in returned)
        paused = self._paused.get(key)
        if progress.paused and paused is not None and not recreates:
            most = max(had, paused.new + beside)
            assert new <= most, f"{_name(key)}: {new} replicas are of generation {record.generation}, which is paused"
            counted = staying(before, record)
            if (
                rollout_rules.may_be_added(record.spec) < paused.surge
            ):  # the excess may be on a node that has only just become unreachable
                counted = [r for r in before.replicas_of(*key) if not r.stopping]
            if len(counted) <= record.spec.replicas + rollout_rules.may_be_added(record.spec):
                serving = ready(before, key) & {r.id for r in staying(before, record)}
                # A plan made before the pause may be committed after it, without effect. Only actual stops count.
                stops = {s.replica_id for s in plan.stops if s.reason == "Replaced"} & serving
                replaced = sorted(stops - {r.id for r in state.replicas_of(*key) if not r.stopping})
                assert not replaced, f"{_name(key)}: {replaced} are replaced by a rollout that is paused"
        if not progress.paused and (limit := rollout_rules.canary_limit(record)) is not None:
            assert new <= max(had, limit + beside), (
                f"{_name(key)}: {new} replicas are new at a step that allows {limit}"
            )

    # -- type system --------------------------------------------------------------------------------------

    def _one_each(self, key: WorkloadKey, before: State, state: State) -> None:
        """Checks that a node has at most one replica of a system workload, or no more than before."""
        now, earlier = _by_node(state, key), _by_node(before, key)
        for node_id, count in now.items():
            assert count <= max(1, earlier.get(node_id, 0)), f"{_name(key)}: {count} replicas on {node_id}"

    def _floor_of_system(
        self,
        key: WorkloadKey,
        plan: commands.ApplyPlan,
        record: WorkloadRecord,
        planned_on: State,
        before: State,
        state: State,
    ) -> None:
        """Checks that a rollout stops serving replicas on at most `maxUnavailable` nodes at a time (at least one)."""
        was_ready, now_ready = ready(before, key), ready(state, key)
        replaced = {s.replica_id for s in plan.stops if s.reason == "Replaced"} & (was_ready - now_ready)
        if not replaced:
            return
        nodes = len(eligible_nodes(planned_on, record.metadata, record.spec))
        floor = nodes - max(1, record.spec.rollout.max_unavailable)
        assert len(now_ready) >= floor, f"{_name(key)}: {len(now_ready)} ready, and {floor} have to be: {replaced} stop"

    # -- preemption ---------------------------------------------------------------------------------------

    def _preemptions(self, plan: commands.ApplyPlan, planned_on: State, before: State, state: State) -> None:
        """Checks that only replicas of clearly lower priority are preempted. A preemption may violate `minAvailable`
        only if no other single victim without a volume would have sufficed at planning time."""
        record = before.workloads.get((plan.namespace, plan.workload))
        taken: dict[WorkloadKey, int] = {}
        for planned in plan.preemptions:
            replica, after = before.replicas.get(planned.replica_id), state.replicas.get(planned.replica_id)
            if record is None or replica is None or replica.stopping or after is None or not after.stopping:
                continue
            self._counts["preempted"] += 1
            other = before.workloads[replica.namespace, replica.workload]
            assert record.spec.priority - other.spec.priority >= _PREEMPTION_GAP, (
                f"{replica.id} of {replica.workload} with priority {other.spec.priority} makes room for "
                f"{plan.workload} with {record.spec.priority}"
            )
            taken[replica.namespace, replica.workload] = taken.get((replica.namespace, replica.workload), 0) + 1
        for key in taken:
            was = ready(planned_on, key) & ready(before, key)
            least = min(len(was), before.workloads[key].spec.rollout.min_available)
            left = len(ready(state, key))
            if left >= least:
                continue
            self._counts["minAvailable preempted"] += 1
            knowing = len(ready(planned_on, key) - {stop.replica_id for stop in plan.preemptions}) < least
            assert knowing, (
                f"{_name(key)}: room for {plan.workload} leaves {left} ready replicas, and {least} have to stay"
            )
            if record is not None and len(plan.preemptions) == 1 and len(plan.replicas) == 1:
                self._unavoidable(key, plan, record, planned_on)

    def _unavoidable(
        self, key: WorkloadKey, plan: commands.ApplyPlan, record: WorkloadRecord, planned_on: State
    ) -> None:
        if plan.replicas[0].generation != record.generation or record.spec.type is WorkloadType.SYSTEM:
            return
        mine = planned_on.replicas_of(plan.namespace, plan.workload)
        ahead = sum(not r.node_id and not r.stopping and r.id != plan.replicas[0].replica_id for r in mine)
        # Other pending replicas have first claim on the capacity that stopping replicas will free.
        leaving = [r.id for r in planned_on.replicas.values() if r.stopping] if ahead else []
        for replica in planned_on.replicas.values():
            theirs = (replica.namespace, replica.workload)
            other = planned_on.workloads[theirs].spec
            if not replica.node_id or replica.stopping or record.spec.priority - other.priority < _PREEMPTION_GAP:
                continue
            serving = ready(planned_on, theirs)
            if replica.id in serving and len(serving) - 1 < other.rollout.min_available:
                continue
            if replica.volumes or self._pressed(replica.node_id):
                continue
            here = planned_on.replicas_on(replica.node_id)
            if ahead and any(other.stopping and not is_preempted(other) for other in here):
                continue  # no preemption happens while another replica must stop first
            without = planned_on
            for gone in (replica.id, *leaving):
                without = without.without_replica(gone)
            now_ms = max(node.state_since_ms for node in planned_on.nodes.values())
            found = [
                decision.node_id
                for decision in place(without, record, 1 + ahead, weights=_WEIGHTS, usage={}, now_ms=now_ms)
            ]
            fits = all(found) and replica.node_id in found
            assert not fits, f"{_name(key)} needs what makes room for {plan.workload}, and {replica.id} would have done"


def staying(state: State, record: WorkloadRecord) -> list[Replica]:
    """Defined in the module's docstring."""
    replicas = (r for r in state.replicas_of(record.metadata.namespace, record.metadata.name) if not r.stopping)
    # A toleration of a newer generation does not keep an older replica.
    return [r for r in replicas if not r.node_id or _keeps(state, r.node_id, state.spec_of(r) or record.spec)]


def ready(state: State, key: WorkloadKey) -> set[str]:
    """Defined in the module's docstring."""
    return {
        r.id
        for r in state.replicas_of(*key)
        if r.status.phase is ReplicaPhase.READY
        and not r.stopping
        and (node := state.nodes.get(r.node_id)) is not None
        and node.state is NodeState.READY
    }


def _returned(planned_on: State, before: State, record: WorkloadRecord) -> list[Replica]:
    """The replicas that were not staying at planning time but are at commit, because their node returned or now keeps
    them."""
    counted = {r.id for r in staying(planned_on, record)}
    known = {r.id for r in planned_on.replicas_of(record.metadata.namespace, record.metadata.name) if not r.stopping}
    return [r for r in staying(before, record) if r.id in known - counted]


def _keeps(state: State, node_id: str, spec: WorkloadSpec) -> bool:
    node = state.nodes.get(node_id)
    return node is not None and node.state is NodeState.READY and not must_leave(node, spec)


def _all_in_reach(state: State) -> bool:
    return all(node.state is NodeState.READY for node in state.nodes.values())


def _troubled(state: State, replicas: list[Replica], record: WorkloadRecord) -> bool:
    """Whether a drain may reduce availability more than usual: a replica is pending or failing, or a rollout is in
    progress."""
    return any(
        not r.node_id or r.status.phase is ReplicaPhase.FAILED or r.generation != record.generation for r in replicas
    )


def _by_node(state: State, key: WorkloadKey) -> dict[str, int]:
    counts: dict[str, int] = {}
    for replica in state.replicas_of(*key):
        if replica.node_id and not replica.stopping:
            counts[replica.node_id] = counts.get(replica.node_id, 0) + 1
    return counts


def _key_of(command: commands.Command) -> WorkloadKey | None:
    match command:
        case commands.ApplyPlan():
            return command.namespace, command.workload
        case commands.PutWorkload():
            return command.metadata.namespace, command.metadata.name
        case commands.ControlRollout() | commands.RestartWorkload() | commands.DeleteWorkload():
            return command.namespace, command.name
    return None


def _name(key: WorkloadKey) -> str:
    return f"workload {key[1]}"
