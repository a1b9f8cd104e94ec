"""Applies node commands: enrollment, certificate renewal, settings, state transitions and removal."""

from collections.abc import Collection, Mapping
from typing import Final

from cloudless.coordinator.core import lifecycle, versions
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import EnrollNode, RemoveNode, RenewCertificate, ReportNode, UpdateNode
from cloudless.coordinator.core.health import online_hours
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.schemas import KEPT_FILES_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.apply.runs import remember_results
from cloudless.coordinator.fsm.apply.tokens import pattern_admits, usable_token
from cloudless.coordinator.fsm.apply.volumes import abandon_volumes, check_node_removal
from cloudless.coordinator.volumes.core import generations
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.records.priority import CAPACITY_REDUCED
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.core.model import JoinToken, Node, NodeState, Replica, ReplicaPhase, Severity, Taint
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadType
from cloudless.core.syntax.labels import is_dns_label, is_label_key, is_label_value
from cloudless.errors import AlreadyExists, FailedPrecondition, InvalidArgument, TokenRefused

SKEW_MS_MAX: Final = 5_000  # a larger clock offset causes a warning
_USED_BY_KEPT: Final = 1000  # node names kept per multi-use token


def enroll_node(t: Transition, command: EnrollNode) -> ApplyResult:
    """Counts a use of the join token, and creates the node or updates it with its new certificate."""
    name = command.node_id
    token = admitting_token(t.state, command, now_ms=t.now_ms)
    before = t.state.nodes.get(name)
    used_by = (*(n for n in token.used_by if n != name), name)[-_USED_BY_KEPT:]
    t.put_token(replace(token, uses=token.uses + 1, used_by=used_by))
    node = before or Node(id=name, state=NodeState.ENROLLING, state_since_ms=t.now_ms)
    t.put_node(
        replace(
            node,
            region=token.region or node.region,
            zone=token.zone or node.zone,
            labels={**node.labels, **token.labels},
            public_key_sha256=command.public_key_sha256,
            certificate_serial=command.certificate_serial,
            certificate_expires_at_ms=command.certificate_expires_at_ms,
            enrolled_at_ms=t.now_ms,
            token_id=token.id,
        )
    )
    resource = f"node/{name}"
    t.emit(
        "security.token_used",
        f"token/{token.id}",
        f"admitted {name}, use {token.uses + 1} of {token.max_uses}",
        metadata={"node": name},
    )
    _emit_certificate(t, resource, command.certificate_serial)
    again = "" if before is None else " again"
    t.emit("node.enrolled", resource, f"enrolled{again} with join token {token.id}")
    return t.accepted("created" if before is None else "updated")


def admitting_token(state: State, command: EnrollNode, *, now_ms: int) -> JoinToken:
    """Checks an enrolment and returns its token. Raises TokenRefused, InvalidArgument (BadNodeName, NodeKeyMissing),
    AlreadyExists (NodeKeyMismatch)."""
    name = command.node_id
    if not is_dns_label(name):
        raise InvalidArgument(
            f"{name!r} is no node name",
            reason="BadNodeName",
            remedy="use at most 63 of a-z, 0-9 and -, with a letter or digit at both ends",
        )
    if not command.public_key_sha256:
        raise InvalidArgument("a node enrols with a key", reason="NodeKeyMissing")
    token = _usable_token(state, command, now_ms=now_ms)
    before = state.nodes.get(name)
    if before is not None and before.public_key_sha256 != command.public_key_sha256:
        raise AlreadyExists(
            f"a node named {name} exists and has another key",
            reason="NodeKeyMismatch",
            remedy=f"give this device another name, or remove the old node first: cloudlessctl node remove {name}",
        )
    return token


def _usable_token(state: State, command: EnrollNode, *, now_ms: int) -> JoinToken:
    """Returns the join token, and raises TokenRefused unless it admits this node."""
    token = usable_token(state, command.token_id, now_ms=now_ms, fresh="cloudlessctl token create")
    if token.coordinator_id:
        raise TokenRefused(
            f"join token {token.id} admits the coordinator {token.coordinator_id}, and no node",
            reason="TokenForCoordinator",
            remedy="create one for nodes: cloudlessctl token create",
        )
    if not pattern_admits(token.node_pattern, command.node_id):
        raise TokenRefused(
            f"join token {token.id} admits nodes named {token.node_pattern}, not {command.node_id}",
            reason="NodeNameNotAllowed",
            remedy="use a name that matches, or a token for this name",
        )
    return token


def renew_certificate(t: Transition, command: RenewCertificate) -> ApplyResult:
    """Stores the node's new key digest, certificate serial and expiry, and emits an event."""
    node = t.node(command.node_id)
    if not command.public_key_sha256:
        raise InvalidArgument("a certificate is for a key", reason="NodeKeyMissing")
    t.put_node(
        replace(
            node,
            public_key_sha256=command.public_key_sha256,
            certificate_serial=command.certificate_serial,
            certificate_expires_at_ms=command.certificate_expires_at_ms,
        )
    )
    _emit_certificate(t, f"node/{node.id}", command.certificate_serial)
    return t.accepted("updated")


def update_node(t: Transition, command: UpdateNode) -> ApplyResult:
    """Changes the node's cordon, drain, labels and taints; a drain cordons it, and an uncordon ends one."""
    before = t.node(command.node_id)
    _check_labels(command.set_labels)
    for taint in command.set_taints:
        if not is_label_key(taint.key) or not is_label_value(taint.value) or taint.effect is None:
            raise InvalidArgument(
                f"{taint.key}={taint.value} is no taint",
                reason="BadTaint",
                remedy="write key=value:NoSchedule, PreferNoSchedule or NoExecute",
            )
    cordoned = before.cordoned if command.cordoned is None else command.cordoned
    draining = before.draining if command.draining is None else command.draining
    if command.draining:
        cordoned = True
    elif not cordoned:
        draining = False
    labels = {k: v for k, v in before.labels.items() if k not in command.remove_labels}
    node = replace(
        before,
        cordoned=cordoned,
        draining=draining,
        labels={**labels, **command.set_labels},
        taints=_taints(before.taints, command),
    )
    if node == before:
        return t.accepted("unchanged", revision=before.revision)
    t.put_node(node)
    resource = f"node/{node.id}"
    if node.cordoned != before.cordoned:
        word = "cordoned" if node.cordoned else "uncordoned"
        t.emit(f"node.{word}", resource, "takes no new work" if node.cordoned else "takes new work again")
    if node.draining and not before.draining:
        t.emit("node.draining", resource, "its replicas move to other nodes")
        if node.id not in t.state.replicas_by_node:
            t.emit("node.drained", resource, "no replicas are on the node")
    if node.labels != before.labels or node.taints != before.taints:
        t.emit("node.updated", resource, "labels or taints changed")
    return t.accepted("updated")


def _check_labels(labels: Mapping[str, str]) -> None:
    for key in sorted(labels):
        if not is_label_key(key) or not is_label_value(labels[key]):
            raise InvalidArgument(f"{key[:300]}={labels[key][:80]} is no label", reason="BadLabel")


def _taints(before: tuple[Taint, ...], command: UpdateNode) -> tuple[Taint, ...]:
    """Returns a node's taints after the command's removals and additions, sorted."""
    taints = {(taint.key, taint.effect): taint for taint in before if taint.key not in command.remove_taints}
    taints.update({(taint.key, taint.effect): taint for taint in command.set_taints})
    return tuple(sorted(taints.values(), key=lambda taint: (taint.key, taint.effect or "")))


def report_node(t: Transition, command: ReportNode) -> ApplyResult:
    """Stores a node's reported state and device, and evicts replicas that exceed its capacity."""
    before = t.node(command.node_id)
    was = before.state or NodeState.ENROLLING
    state = command.state or was
    if not lifecycle.node_may(was, state):
        raise FailedPrecondition(f"node {before.id} cannot go from {was} to {state}", reason="IllegalTransition")
    device = command.device or before.device
    if any(getattr(device.capacity, name) < 0 for name in resources.ACCOUNTED):
        raise InvalidArgument(f"node {before.id} reports a negative capacity", reason="BadCapacity")
    _check_labels(device.labels)
    node = _with_records(replace(before, device=device), command)
    if state is was and node == before:
        return t.accepted("unchanged", revision=before.revision)
    if state is not was:
        node = replace(node, state=state, state_reason=command.reason, state_since_ms=t.now_ms)
    t.put_node(node)
    if state is not was:
        _emit_state(t, node, was)
    _emit_clock_skew(t, node, before.clock_skew_ms)
    _evict_over_capacity(t, node)
    return t.accepted("updated")


def _with_records(node: Node, command: ReportNode) -> Node:
    """Returns the node with the health records that the proposer computed. A record older than the stored record is
    ignored, because it lacks the later transitions."""
    record, presence = command.reliability, command.presence
    if record is not None:
        if not 0 <= record.available_permille <= 1000 or record.losses_milli < 0 or record.failed_starts_milli < 0:
            raise InvalidArgument(f"node {node.id} has no such reliability", reason="BadReliability")
        if node.reliability is None or record.updated_at_ms >= node.reliability.updated_at_ms:
            node = replace(node, reliability=record)
    if presence is not None:
        hours = presence.online_permille
        if len(hours) not in (0, online_hours.HOURS) or not all(online_hours.UNSEEN <= hour <= 1000 for hour in hours):
            raise InvalidArgument(f"node {node.id} has no such presence", reason="BadPresence")
        if node.presence is None or presence.updated_at_ms >= node.presence.updated_at_ms:
            node = replace(node, presence=online_hours.compact(presence))
    if command.clock_skew_ms is not None:
        node = replace(node, clock_skew_ms=command.clock_skew_ms)
    return node


def _emit_clock_skew(t: Transition, node: Node, was_ms: int) -> None:
    """Emits a warning when the clock offset first exceeds the limit, and again when it jumps."""
    skew_ms = node.clock_skew_ms
    jumped = abs(was_ms) <= SKEW_MS_MAX or abs(skew_ms - was_ms) > SKEW_MS_MAX
    if abs(skew_ms) <= SKEW_MS_MAX or skew_ms == was_ms or not jumped:
        return
    t.emit(
        "node.clock_skewed",
        f"node/{node.id}",
        f"its clock is {abs(skew_ms) / 1000:.0f} s {'ahead of' if skew_ms > 0 else 'behind'} the coordinator's",
        severity=Severity.WARNING,
        metadata={"clock_skew_ms": str(skew_ms)},
    )


def _emit_state(t: Transition, node: Node, was: NodeState) -> None:
    resource, reason = f"node/{node.id}", node.state_reason
    if node.state is NodeState.READY:
        if was is not NodeState.ENROLLING:
            t.emit("node.returned", resource, f"is back after it was {was}")
        t.emit("node.ready", resource, reason or "connected")
    elif node.state is NodeState.UNREACHABLE:
        t.emit("node.unreachable", resource, reason or "not heard of", severity=Severity.WARNING)
    elif node.state is NodeState.LOST:
        t.emit("node.lost", resource, reason or "gone for longer than its lease", severity=Severity.ERROR)


def _evict_over_capacity(t: Transition, node: Node) -> None:
    """Evicts replicas until their reservations fit a device whose capacity (its owner's limits) has shrunk.

    Replicas go by ascending priority, then newest first. Evicted replicas keep their fragment until they have stopped.
    """
    results_stay = versions.keep_runs(t.state)  # the results of runs reserve nothing
    held = [r for r in t.state.replicas_on(node.id) if not r.stopping and not (results_stay and is_result(r))]
    used = resources.total(replica.fragment for replica in held)
    if not resources.exceeded(used, node.device.capacity):
        return

    def importance(replica: Replica) -> tuple[int, int, str]:
        """Returns a sort key that puts the replica to evict first at the end."""
        record = t.state.workloads[replica.namespace, replica.workload]
        return -record.spec.priority, replica.assigned_at_ms, replica.id

    held.sort(key=importance)
    while held and resources.exceeded(resources.total(replica.fragment for replica in held), node.device.capacity):
        victim = held.pop()
        t.put_replica(replace(victim, stopping=True, stop_reason=CAPACITY_REDUCED))
        t.emit_replica(
            "scheduling.reschedule",
            victim,
            versions.reworded(
                t.state,
                f"evicted: the capacity of node {node.id} was reduced",
                formerly=f"node {node.id} offers less than it did and cannot hold the replica",
            ),
            Severity.WARNING,
            node=node.id,
            reason=CAPACITY_REDUCED,
        )


def remove_node(t: Transition, command: RemoveNode) -> ApplyResult:
    """Removes the node with its replicas and abandons its volumes; replicas block this unless forced."""
    node = t.node(command.node_id)
    check_node_removal(t, node, abandon=command.abandon_volumes)
    if versions.level(t.state) >= KEPT_FILES_SCHEMA:
        _detach_finished(t, node)
    held = t.state.replicas_on(node.id)
    assigned = [replica.id for replica in held if not replica.stopping]
    # A lost node will never report its stopping replicas; on any other node, wait for them.
    waiting = assigned or (held and node.state is not NodeState.LOST)
    if waiting and not command.force:
        raise FailedPrecondition(
            f"{len(held)} replica(s) are still on node {node.id}",
            reason="NodeNotEmpty",
            remedy=f"drain it first (cloudlessctl node drain {node.id}), or remove it with --force",
        )
    if versions.keep_runs(t.state):
        remember_results(t, held)
    for replica in held:
        t.remove_replica(replica)
    if versions.recount(t.state):
        _renew_others(t, held)
    abandon_volumes(t, node)
    if ("", node.id) in t.state.table(generations.NodeGeneration):
        t.remove(generations.TABLE, ("", node.id))
    t.remove_node(node.id)
    t.emit("node.removed", f"node/{node.id}", f"removed with {len(held)} replica(s)" if held else "removed")
    return t.accepted("deleted")


def _detach_finished(t: Transition, node: Node) -> None:
    """Takes the finished replicas of services off the node. Their records stay, so that they do not run again."""
    for replica in t.state.replicas_on(node.id):
        is_service = t.state.workloads[replica.namespace, replica.workload].spec.type is not WorkloadType.SYSTEM
        if is_service and replica.finished and not replica.stopping:
            ended = tuple(replace(status, state="exited") for status in replica.status.containers)
            status = replace(replica.status, address="", ports=(), containers=ended)
            t.put_replica(replace(replica, node_id="", volumes=(), status=status))


def _renew_others(t: Transition, gone: Collection[Replica]) -> None:
    """Bumps the revision of the ready replicas whose ready siblings were removed outright. An earlier plan may have
    counted on the removed replicas, and now stops none of the remaining ones (`apply_plan`)."""
    served = [replica for replica in gone if replica.status.phase is ReplicaPhase.READY and not replica.stopping]
    for namespace, name in sorted({(replica.namespace, replica.workload) for replica in served}):
        for other in t.state.replicas_of(namespace, name):
            if other.status.phase is ReplicaPhase.READY and not other.stopping:
                t.put_replica(other)


def _emit_certificate(t: Transition, resource: str, serial: str) -> None:
    t.emit("security.cert_issued", resource, f"certificate {serial}", metadata={"serial": serial})


COMMANDS: Final = (
    CommandType(EnrollNode, enroll_node, since=1),
    CommandType(RenewCertificate, renew_certificate, since=1),
    CommandType(UpdateNode, update_node, since=1),
    CommandType(RemoveNode, remove_node, since=1),
    CommandType(ReportNode, report_node, since=1),
)
