"""Decides when the images that an update has started, new or old, count as healthy or as failed."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from cloudless.coordinator.apps.updates import health
from cloudless.coordinator.apps.updates.draft import Draft
from cloudless.coordinator.apps.updates.health import Unhealthy
from cloudless.core.model import NodeState
from cloudless.core.syntax.quantity import format_duration
from cloudless.resources.app.updates import SETTLE_MS, SETTLING, TIMEOUT_MS, AppUpdateWorkload

_RECORDING_MS: Final = 3_000  # until a node that has timed out is recorded as unreachable


class Verdict(NamedTuple):
    """Holds the verdict on an update's images. Neither field is set while it is open."""

    healthy: bool = False
    failure: Unhealthy | None = None


def judge(
    draft: Draft, watched: Sequence[AppUpdateWorkload], *, leading_since_ms: int, is_proven: bool = False
) -> Verdict:
    """Returns whether the watched workloads have stayed healthy for the settle time, have failed, or neither yet. Only
    time in which a leader and the nodes could see a crash counts, for the timeout too. `is_proven`: this version has
    run on this data before, so it need not settle."""
    state, deadlines = draft.state, draft.deadlines
    settle_ms, timeout_ms = draft.policy.settle_ms or SETTLE_MS, draft.policy.timeout_ms or TIMEOUT_MS
    records = [draft.records[workload.name] for workload in watched if workload.name in draft.records]
    replicas = [replica for replica in health.replicas_of(state, records) if not replica.stopping]
    began_ms, found = draft.phase_began_ms(), health.findings(state, draft.records, watched)
    if found and found[0].final:
        return Verdict(failure=found[0])
    changed_ms = min(began_ms, deadlines.since(draft.app.current.created_at_ms))
    crashing = health.crash_loop(state, replicas, changed_ms=changed_ms, settle_ms=settle_ms)
    if crashing is not None:
        return Verdict(failure=crashing)
    # A short crash may leave no other trace in a replica's status.
    if (restarts := sum(replica.status.restart_count for replica in replicas)) != draft.update.restarts:
        draft.change(restarts=restarts, restarted_at_ms=deadlines.now_ms)
    held = (draft.volume(saved.name) for saved in draft.update.volumes)
    homes = [state.nodes[volume.status.node_id] for volume in held if volume and volume.status.node_id in state.nodes]
    if found and (away := [node for node in homes if node.state is not NodeState.READY]):
        draft.wait(f"node {away[0].id} is {away[0].state}")  # that says nothing about the images
        return Verdict()
    nodes = [*homes, *(state.nodes[replica.node_id] for replica in replicas if state.is_ready(replica.node_id))]
    observed_ms = max((began_ms, leading_since_ms, *(deadlines.since(node.state_since_ms) for node in nodes)))
    deadline_ms = observed_ms + timeout_ms
    # After an election, a dead node's last report can say "ready" until the node is found unreachable.
    reported_ms = leading_since_ms + draft.return_grace_ms + _RECORDING_MS
    changes = [draft.update.restarted_at_ms, *(replica.phase_since_ms for replica in replicas)]
    steady_ms = max((began_ms, *map(deadlines.since, changes)))
    if not found and steady_ms <= deadline_ms:
        draft.wait(SETTLING + format_duration(settle_ms))
        settled_ms = max(steady_ms, observed_ms) + (0 if is_proven else settle_ms)
        return Verdict(healthy=deadlines.passed(max(settled_ms, reported_ms)))
    unsteady = max(replicas, key=lambda replica: (replica.status.restart_count, replica.phase_since_ms), default=None)
    finding = found[0] if found else Unhealthy(unsteady.workload if unsteady else "", "keeps restarting")
    if deadlines.passed(max(deadline_ms, reported_ms)):
        late = f"not healthy after {format_duration(timeout_ms)}: {finding.message}"
        return Verdict(failure=finding._replace(message=late))
    draft.wait(f"workload {finding.workload} is not healthy yet")
    return Verdict()
