"""ClusterService of `FakeControl`: three coordinators whose status the test sets."""

from __future__ import annotations

# ruff: noqa: N802 (gRPC names the handlers)
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.core.spec_schema import SPEC_SCHEMA
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound, Unavailable
from cloudless.testing.fake_control.handlers import NOW_MS, Handlers, refuse


@dataclass
class FakeCluster:
    """`roles` maps ids to roles, in order. `asked` is the coordinator that answers, and `said` holds extra fields of
    its GetStatusResponse. `backup` is the backup file, whose download fails after `break_after`."""

    roles: dict[str, str] = field(default_factory=lambda: {"c1": "leader", "c2": "voter", "c3": "voter"})
    asked: str = "c1"
    engine: str = "raft"
    leader: str = "c1"
    term: int = 7
    state_hash: str = "00"
    applied: int | None = None
    versions: dict[str, str] = field(default_factory=dict)
    addresses: dict[str, str] = field(default_factory=dict)
    joined_at_ms: dict[str, int] = field(default_factory=dict)
    clock_offset_ms: int = 0
    said: dict[str, Any] = field(default_factory=dict)
    backup: bytes = b""
    break_after: int = -1
    schema: int = SPEC_SCHEMA

    def fill(self, answer: Any, revision: int) -> None:
        """Fills in the coordinators of a GetStatus response."""
        answer.coordinator_id, answer.store_engine, answer.leader_id = self.asked, self.engine, self.leader
        answer.term, answer.state_hash = self.term, self.state_hash
        answer.first_index, answer.last_index = 1, revision
        answer.applied_index = revision if self.applied is None else self.applied
        answer.wall_clock_ms += self.clock_offset_ms
        answer.role = "leader" if self.leader == self.asked else "follower"
        for name, value in self.said.items():
            if isinstance(value, list):
                answer.MergeFrom(type(answer)(**{name: value}))
            else:
                setattr(answer, name, value)
        for name, role in self.roles.items():
            view = answer.coordinators.add(role=role, asked=name == self.asked, match_index=-1, contact_age_ms=-1)
            view.coordinator.id = name
            view.coordinator.version = self.versions.get(name, "0.1.0")
            view.coordinator.joined_at_ms = self.joined_at_ms.get(name, 0)
            view.coordinator.api_addresses.append(self.addresses.get(name, f"{name}.test:8443"))
            if self.asked == self.leader:
                view.match_index, view.contact_age_ms = revision, 20
                view.round_trip_us = 1_420


class ClusterHandlers(Handlers):
    def _ListCoordinators(self, _request: Any) -> Any:
        answer = control_pb2.ListCoordinatorsResponse()
        for name in self._c.cluster.roles:
            version = self._c.cluster.versions.get(name, "0.1.0")
            answer.coordinators.add(id=name, version=version, schema=self._c.cluster.schema)
        return answer

    def _GetStatus(self, _request: Any) -> Any:
        answer = control_pb2.GetStatusResponse(
            version="0.1.0",
            trust_domain="test",
            commit_index=self._c.revision,
            nodes_ready=len(self._c.nodes),
            nodes_total=len(self._c.nodes),
            workloads=len(self._c.workloads),
            replicas_ready=len(self._c.replicas),
            replicas_desired=len(self._c.replicas),
            score_weights={"locality": 0.3},
            wall_clock_ms=NOW_MS,
        )
        self._c.cluster.fill(answer, self._c.revision)
        return answer

    def _AddCoordinator(self, request: Any) -> Any:
        cluster: FakeCluster = self._c.cluster
        if request.id in cluster.roles:
            raise FailedPrecondition(f"coordinator {request.id} is a member already", reason="CoordinatorIdUsed")
        token = types_pb2.JoinToken(id="tok-1", coordinator_id=request.id, max_uses=1, expires_at_ms=1_800_086_400_000)
        return control_pb2.AddCoordinatorResponse(token=token, jwt="a.b.c")

    def _RemoveCoordinator(self, request: Any) -> Any:
        self._known(request.id)
        del self._c.cluster.roles[request.id]
        return control_pb2.RemoveCoordinatorResponse()

    def _PromoteCoordinator(self, request: Any) -> Any:
        self._known(request.id)
        self._c.cluster.roles[request.id] = "voter"
        return control_pb2.PromoteCoordinatorResponse()

    def _TransferLeadership(self, request: Any) -> Any:
        if request.id:
            self._known(request.id)
        self._c.cluster.leader = request.id or "c2"
        return control_pb2.TransferLeadershipResponse(leader_id=self._c.cluster.leader)

    def Backup(self, request: Any, context: Any) -> Iterator[Any]:
        self._c.start_stream("Backup", request, context)
        try:
            yield from self._backup()
        except CloudlessError as error:
            refuse(context, error)

    def _backup(self) -> Iterator[Any]:
        cluster: FakeCluster = self._c.cluster
        for at in range(0, len(cluster.backup), 1000):
            if 0 <= cluster.break_after <= at:
                raise Unavailable("connection reset")
            yield control_pb2.BackupResponse(data=cluster.backup[at : at + 1000], total_bytes=len(cluster.backup))

    def _known(self, name: str) -> None:
        if name not in self._c.cluster.roles:
            error: CloudlessError = NotFound(f"there is no coordinator {name}", reason="UnknownMember")
            raise error
