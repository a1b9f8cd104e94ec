"""Enforces the owner's terms on the node, with or without a coordinator.

While the terms allow nothing to run, the supervisor freezes batch work, stops other replicas gracefully and starts
none. They resume afterwards, unless a coordinator has moved them.

A replica is rejected permanently if the owner does not allow its namespace,
privileged access, host paths or devices; on a dedicated device, an admin's grant allows the last three. It is also
rejected if it no longer fits in the owner's share. The coordinator then places a replacement elsewhere.
"""

from collections.abc import Callable, Mapping
from typing import Final, Protocol

from cloudless.agent.core.owner import Claim, surplus
from cloudless.agent.owner.watcher import OwnerWatch
from cloudless.agent.state.status import PacedReader, StatusReports
from cloudless.core import unsandboxed
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.nodes.gpus import is_lent
from cloudless.core.nodes.host_access import host_access_refusal
from cloudless.core.rules.security import reaches_out
from cloudless.core.spec import ResourceAmounts, WorkloadType, running_containers
from cloudless.core.syntax.quantity import format_bytes, format_cpu

# The reason of a rejected replica. It tells other components that the owner's terms, not the replica, are the cause.
OWNER_TERMS: Final = "OwnerTerms"
_OVER: Final = (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED, ReplicaPhase.STOPPING)


class ReplicaControl(Protocol):
    """Declares the part of the supervisor that the rules use."""

    reports: StatusReports

    def evict(self, replica_id: str, reason: str, message: str) -> bool: ...
    def hold(self, reason: str, message: str, *, only: Callable[[Assignment], bool] | None = None) -> None: ...
    def release(self) -> None: ...
    def freeze(self, reason: str, message: str) -> None: ...
    def thaw(self) -> None: ...
    def running(self) -> Mapping[str, Assignment]: ...


class OwnerRules:
    """Applies the owner's terms to the supervisor. Event loop only. Call `apply` once before the supervisor runs and
    whenever the watch reports a change."""

    def __init__(self, watch: OwnerWatch, supervisor: ReplicaControl, *, halting: bool = False) -> None:
        """Creates the rules. A `halting` agent stops batch work instead of freezing it, as nothing may stay in
        memory."""
        self._watch = watch
        self._halting = halting
        self._supervisor = supervisor
        self._applied: tuple[object, ...] | None = None
        self._capacity: ResourceAmounts | None = None

    def apply(self) -> None:
        """Freezes, holds or releases the replicas as the current verdict requires. Idempotent; acts only on changes."""
        verdict = self._watch.verdict
        # In this order, batch work is neither stopped by the hold nor runs against it.
        freezing = verdict.freezing and not self._halting
        if freezing:
            self._supervisor.freeze(verdict.reason, verdict.message)
        self._hold()
        if not freezing:
            self._supervisor.thaw()

    def _hold(self) -> None:
        """Makes the supervisor hold all replicas, only those that the terms refuse, or none."""
        verdict, terms = self._watch.verdict, self._watch.terms
        reason = verdict.reason if verdict.evicting else ""
        wanted = (reason, verdict.message) if reason else (terms, self._watch.refuses_processes)
        if wanted == self._applied:
            return
        self._applied = wanted
        if reason:
            self._supervisor.hold(reason, verdict.message)
        elif terms is not None:
            message = "the owner of this device does not allow it"
            self._supervisor.hold(OWNER_TERMS, message, only=lambda assignment: bool(self._refusal(assignment)))
            self._refuse()
        else:
            self._supervisor.release()

    def fit(self, capacity: ResourceAmounts) -> None:
        """Sets the capacity offered after the owner's share, and evicts the replicas that do not fit."""
        self._capacity = capacity
        self._shed()

    async def run(self) -> None:
        """Rejects new replicas from other namespaces or beyond the share, until cancelled."""
        reader, version = PacedReader(self._supervisor.reports), -1
        while True:
            await reader.wait_beyond(version)
            version = self._supervisor.reports.version
            self._refuse()
            self._shed()

    def _refusal(self, assignment: Assignment) -> str:
        """Returns why the owner's terms never allow this replica here, or an empty string if they allow it."""
        terms = self._watch.terms
        if terms is None:
            return ""
        if not terms.allows_namespace(assignment.namespace):
            return f"the owner of this device allows only the namespaces {', '.join(terms.namespaces)}"
        if not terms.allow_unsandboxed and self._runtime_of(assignment) == unsandboxed.RUNTIME:
            return "the owner of this device does not allow unsandboxed images"
        if self._runtime_of(assignment) == "process" and self._watch.refuses_processes:
            return "the owner of this device does not allow processes without a sandbox"
        if terms.dedicated and assignment.host_grant is not None:
            return ""
        if not terms.allow_privileged and (what := reaches_out(assignment.spec)):
            return f"the owner of this device does not allow privileged access: {what}"
        for gpu in assignment.gpus:
            if not is_lent(gpu.device, terms.devices, dedicated=terms.dedicated):
                return f"device {gpu.device.name} is not listed by the node's owner"
        return host_access_refusal(assignment.spec, host_paths=terms.host_paths, devices=terms.devices)

    def _runtime_of(self, assignment: Assignment) -> str:
        """Returns the runtime named in the replica's last report, or "" if it has none."""
        observation = self._supervisor.reports.get(assignment.replica_id)
        return "" if observation is None else observation.status.runtime

    def _refuse(self) -> None:
        """Evicts the replicas that the owner's terms do not allow."""
        if self._watch.verdict.evicting:
            return
        for replica_id, assignment in self._supervisor.running().items():
            if message := self._refusal(assignment):
                self._supervisor.evict(replica_id, OWNER_TERMS, message)

    def _shed(self) -> None:
        """Evicts the replicas that do not fit into the capacity that the owner offers."""
        terms, capacity = self._watch.terms, self._capacity
        if terms is None or capacity is None or not terms.limits_capacity or self._watch.verdict.evicting:
            return
        claims = []
        for replica_id, assignment in self._supervisor.running().items():
            observation = self._supervisor.reports.get(replica_id)
            if observation is None or observation.gone or observation.status.phase in _OVER:
                continue
            spec = assignment.spec
            requests = [container.resources.requests for container in running_containers(spec)]
            claim = Claim(
                replica_id,
                system=spec.type is WorkloadType.SYSTEM,
                priority=spec.priority,
                since_ms=observation.status.since_ms,
                cpu_millis=sum(request.cpu_millis for request in requests),
                memory_bytes=sum(request.memory_bytes for request in requests),
                batch=spec.batch is not None,
            )
            claims.append(claim)
        message = (
            f"the owner of this device offers {format_cpu(capacity.cpu_millis)} CPUs and"
            f" {format_bytes(capacity.memory_bytes)} of memory: less than its replicas request"
        )
        for replica_id in surplus(claims, cpu_millis=capacity.cpu_millis, memory_bytes=capacity.memory_bytes):
            self._supervisor.evict(replica_id, OWNER_TERMS, message)
