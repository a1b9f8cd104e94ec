"""Applies the replica status reports of nodes."""

from typing import Final

from cloudless.coordinator.apps.core import images as app_images
from cloudless.coordinator.core import lifecycle, versions
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import ReportedReplica, ReportReplicas
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workloads.core import image_digests, kept_files
from cloudless.coordinator.workloads.core.records import resources, runs
from cloudless.core.model import Replica, ReplicaPhase, ReplicaStatus, Severity
from cloudless.core.replacing import replace


def report_replicas(t: Transition, command: ReportReplicas) -> ApplyResult:
    """Stores each status that its replica's lifecycle allows. Ignores the others, and gives the reason in the result.

    Invalid reports are not refused, because a node learns the true state from its assignments, not from this result.
    """
    node = t.node(command.node_id)
    before = t.state
    ignored = [why for report in command.replicas if (why := _report(t, command.node_id, report))]
    result = t.outcome(before, revision=node.revision)
    if not ignored:
        return result
    return replace(result, message=f"{len(ignored)} report(s) ignored: {ignored[0]}")


def _report(t: Transition, node_id: str, report: ReportedReplica) -> str:
    """Applies one replica's report, and returns why it is ignored, or "" if it is not."""
    replica = t.state.replicas.get(report.replica_id)
    if replica is None:
        return f"replica {report.replica_id} is not known"
    if replica.node_id != node_id:
        return f"replica {replica.id} belongs to node {replica.node_id or '(none)'}"
    if report.gone:
        return _gone(t, replica, report.status)
    was, phase = replica.status.phase, report.status.phase
    if phase is None or was is None:
        return f"replica {replica.id} is reported without a phase"
    if not lifecycle.replica_may(was, phase):
        return f"replica {replica.id} cannot go from {was} to {phase}"
    if report.status == replica.status:
        return ""
    finished = replica.finished or (not replica.stopping and runs.finishes(t.state.spec_of(replica), report.status))
    t.put_replica(
        replace(
            replica,
            finished=finished,
            status=report.status,
            phase_since_ms=replica.phase_since_ms if phase is was else t.now_ms,
            fragment=resources.NOTHING if finished or (replica.run and phase in runs.ENDED) else replica.fragment,
        )
    )
    _emit(t, replica, report.status)
    if image_digests.learn(t, replica, report.status):
        app_images.share(t, t.state.workloads[replica.namespace, replica.workload])
    return ""


def _gone(t: Transition, replica: Replica, status: ReplicaStatus) -> str:
    """Removes a stopping replica that its node reports as gone, and returns "", or else why the report is ignored."""
    if not replica.stopping:
        return f"replica {replica.id} is still assigned"
    t.emit_replica(
        "replica.stopped",
        replica,
        versions.reworded(
            t.state, f"stopped and removed on {replica.node_id}", formerly=f"nothing of it is left on {replica.node_id}"
        ),
        node=replica.node_id,
        reason=replica.stop_reason,
    )
    kept_files.remember(t, replica, status)
    t.remove_replica(replica)
    return ""


def _emit(t: Transition, replica: Replica, status: ReplicaStatus) -> None:
    """Emits the events for a replica's restarts and its change of phase."""
    was, now = replica.status, status
    node = replica.node_id
    if now.restart_count > was.restart_count:
        why = next((c.last_reason for c in now.containers if c.last_reason), now.reason) or "exited"
        t.emit_replica(
            "replica.restarted",
            replica,
            f"restarted on {node} ({why}), {now.restart_count} time(s) in all",
            Severity.WARNING,
            node=node,
            reason=why,
        )
    if now.phase is was.phase:
        return
    if now.phase in (ReplicaPhase.RUNNING, ReplicaPhase.READY):
        word = now.phase.lower()
        lost_it = now.phase is ReplicaPhase.RUNNING and was.phase is ReplicaPhase.READY
        t.emit_replica(
            "replica.unready" if lost_it else f"replica.{word}",
            replica,
            f"is no longer ready on {node}" if lost_it else f"is {word} on {node}",
            Severity.WARNING if lost_it else Severity.INFO,
            node=node,
        )
    elif now.phase in (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED):
        failed = now.phase is ReplicaPhase.FAILED
        t.emit_replica(
            "replica.failed" if failed else "replica.succeeded",
            replica,
            f"{'failed' if failed else 'ended'} on {node}: {now.message or now.reason or 'no reason given'}",
            Severity.ERROR if failed else Severity.INFO,
            node=node,
            reason=now.reason,
        )


COMMANDS: Final = (CommandType(ReportReplicas, report_replicas, since=1),)
