"""Implements ClusterService: cluster status, membership changes, leadership transfer and backups."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Awaitable, Iterator
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote

import structlog

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.build import version
from cloudless.config.coordinator import NetworkConfig
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.backup import coverage
from cloudless.coordinator.backup.create import Backups
from cloudless.coordinator.cluster import move, moved_files, moved_settings
from cloudless.coordinator.cluster.join import read_identity
from cloudless.coordinator.core.commands import RecordEvent, RemoveCoordinator
from cloudless.coordinator.core.state import State
from cloudless.coordinator.engine.interface import EngineStatus, MemberStatus
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.coordinator.rpc.access import CERTIFIED_ADMIN, CLUSTER_ADMIN, Rule
from cloudless.coordinator.rpc.backend import Backend, derived_id, refuse_violations, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.console_address import console_url
from cloudless.coordinator.rpc.method import LOCAL, WRITE, Method, Servicer
from cloudless.coordinator.rpc.services.tokens import issue_join_token
from cloudless.coordinator.rpc.validation import coordinator_violations
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.core.model import Coordinator, JoinToken, NodeState, Role, Severity
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound
from cloudless.identity.channel import CONSISTENCY_METADATA, STALE
from cloudless.identity.spiffe import COORDINATOR, NODE, USER
from cloudless.machine import is_own_address, machine_id
from cloudless.problems.rules.backups import BUCKET, DOWNLOAD

# Reasons that mean the coordinator is not a member: it never joined, or the engine does not manage members.
_LEFT_BEHIND_MAX: Final = 1000
_NO_MEMBER: Final = frozenset({"UnknownMember", "NotReplicated"})

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class _Counts:
    """Holds the status values that need a full scan of the state, as of `index`."""

    index: int = -1
    digest: str = ""
    replicas_ready: int = 0
    replicas_desired: int = 0
    fabric_changed_at_ms: int = 0
    download: coverage.BackupCopy | None = None


def _count(state: State, index: int, hashed: bool) -> _Counts:
    """Scans the state for the status values. It runs in a thread, which is safe because the state is immutable."""
    statuses = [workload_status(state, record) for record in state.workloads.values()]
    ready, desired = sum(status.ready for status in statuses), sum(status.desired for status in statuses)
    changed_at_ms, download = coverage.fabric_changed_at_ms(state), coverage.last_download(state, DOWNLOAD)
    return _Counts(index, state_hash(state) if hashed else "", ready, desired, changed_at_ms, download)


def _disk(directory: Path) -> tuple[int, int]:
    """Returns the disk's free and total bytes; (0, 0) on error. It runs in a thread, as a failing disk responds
    slowly."""
    try:
        usage = shutil.disk_usage(directory)
    except OSError:
        return 0, 0
    return usage.free, usage.total


class Cluster:
    """Handles ClusterService. Membership changes are refused with FailedPrecondition: NotReplicated, LastVoter,
    MajoritySilent, ChangeUnderWay, UnknownMember, NotCaughtUp, MoveUnderWay; with Conflict (CoordinatorIdUsed) and
    NotFound (CoordinatorUnknown)."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        # Separate caches with and without the hash, so that a cheap call does not wait for an expensive call.
        self._counted = {hashed: _Counts() for hashed in (False, True)}
        self._counting = {hashed: asyncio.Lock() for hashed in (False, True)}
        self._backups = Backups(backend.store, lambda: read_identity(backend.config.data_dir), backend.clock)

    async def GetStatus(self, request: pb.GetStatusRequest, context: object) -> pb.GetStatusResponse:
        """Returns this coordinator's status: log indexes, members, counts, disk, backups and keys."""
        backend, hashed = self._backend, not request.omit_state_hash
        # One scan at a time, cached per state: any user may call this, and it scans the whole state.
        async with self._counting[hashed]:
            snapshot = backend.store.snapshot
            engine = backend.store.status()
            if self._counted[hashed].index != snapshot.index:
                self._counted[hashed] = await asyncio.to_thread(_count, snapshot.state, snapshot.index, hashed)
        state, counts = snapshot.state, self._counted[hashed]
        free_bytes, total_bytes = await asyncio.to_thread(_disk, backend.config.data_dir)
        backups, recovery = backend.backups(), await backend.recovery()
        weights, pacer = backend.config.scheduler, backend.hub.pacer
        sees_nodes = (caller := current().caller).kind == COORDINATOR or caller.may(Role.VIEWER, EVERYWHERE)
        recovery_copies = (copy if sees_nodes else replace(copy, node_id="") for copy in recovery.copies)
        copies = (*backups.copies, counts.download, coverage.at_target(state, BUCKET), *recovery_copies)
        return pb.GetStatusResponse(
            version=version(),
            coordinator_id=backend.config.id,
            trust_domain=backend.trust_domain,
            commit_index=max(engine.commit_index, snapshot.index),
            applied_index=snapshot.index,
            term=engine.term,
            state_hash=counts.digest,
            nodes_ready=sum(node.state is NodeState.READY for node in state.nodes.values()),
            nodes_total=len(state.nodes),
            workloads=len(state.workloads),
            replicas_ready=counts.replicas_ready,
            replicas_desired=counts.replicas_desired,
            score_weights={
                "locality": weights.weight_locality,
                "reliability": weights.weight_reliability,
                "cost": weights.weight_cost,
                "utilization": weights.weight_utilization,
                "network_penalty": weights.weight_network,
            },
            store_engine=engine.engine,
            wall_clock_ms=backend.clock.now_ms(),
            role=engine.role,
            leader_id=engine.leader,
            coordinators=_views(state, engine, asked=backend.config.id),
            first_index=engine.first_index,
            last_index=engine.last_index,
            data_free_bytes=free_bytes,
            data_total_bytes=total_bytes,
            heartbeat_interval_ms=pacer.interval_ms,
            heartbeat_interval_cause=pacer.cause,
            heartbeat_interval_battery_ms=max(pacer.interval_ms, backend.config.session.heartbeat_interval_battery_ms),
            backup_interval_ms=backups.interval_ms,
            last_backup_at_ms=backups.last_at_ms,
            backup_failure=backups.failure,
            backup_copies=[to_proto(copy, pb.BackupCopy) for copy in copies if copy],
            recovery_key_id=recovery.key_id,
            recovery_key_file=recovery.key_file if sees_nodes else "",
            recovery_failures=recovery.failures if sees_nodes else (),
            machine_id=machine_id(),
            shared_settings=_shared_settings(backend.config.network) if sees_nodes else {},
            console_url=console_url(backend),
            left_behind=dict(islice(backend.left_behind().items(), _LEFT_BEHIND_MAX)) if sees_nodes else {},
            fabric_changed_at_ms=counts.fabric_changed_at_ms,
            master_key_source=backend.keyring.source,
            master_key_problem=backend.keyring.problem,
            master_key_notice=backend.keyring.notice,
            authority_expires_at_ms=backend.authority.issuing_expires_at_ms,
            node_readmission_window_ms=backend.config.identity.node_readmission_window_ms,
        )

    async def ListCoordinators(
        self, request: pb.ListCoordinatorsRequest, context: object
    ) -> pb.ListCoordinatorsResponse:
        """Lists the coordinators from the local state, because a client that looks for a leader needs a response
        without one."""
        known = self._backend.state.coordinators
        return pb.ListCoordinatorsResponse(
            coordinators=[
                to_proto(known[name], types_pb2.Coordinator) for name in sorted(known) if not known[name].removed
            ],
            api_addresses=self._backend.api_addresses,
        )

    async def AddCoordinator(self, request: pb.AddCoordinatorRequest, context: object) -> pb.AddCoordinatorResponse:
        """Creates a single-use join token for the coordinator with this id."""
        backend = self._backend
        refuse_violations(coordinator_violations(request.id, ttl_ms=request.ttl_ms))
        if backend.store.status().engine == "single":
            raise FailedPrecondition(
                "this fabric keeps its log on one coordinator (store.engine is single)",
                reason="NotReplicated",
                remedy="restart the coordinator with store.engine raft, then add others",
            )
        now_ms = backend.clock.now_ms()
        token = JoinToken(
            id=derived_id("jc"),
            coordinator_id=request.id,
            max_uses=1,
            created_at_ms=now_ms,
            expires_at_ms=now_ms + (request.ttl_ms or backend.config.identity.token_ttl_ms),
            created_by=current().caller.actor,
        )
        stored, jwt = await issue_join_token(backend, token)
        return pb.AddCoordinatorResponse(token=stored, jwt=jwt)

    async def RemoveCoordinator(
        self, request: pb.RemoveCoordinatorRequest, context: object
    ) -> pb.RemoveCoordinatorResponse:
        """Removes the coordinator from the engine, then marks it as removed. Safe to retry after an interruption at any
        step."""
        backend, name = self._backend, required(request.id, "id")
        await backend.store.read_barrier()  # another coordinator may have admitted it just now
        record = backend.state.coordinators.get(name)
        members = {member.id for member in backend.store.status().members}
        if record is None and name not in members:
            raise NotFound(
                f"coordinator {name} does not exist",
                reason="CoordinatorUnknown",
                remedy="see the coordinators with `cloudlessctl cluster status`",
            )
        await self._transfer_leadership_from(name)
        if name == backend.config.id:
            # Reversed order: a removed member cannot write. The engine's checks must therefore run first.
            _check_not_last(backend.state, backend.store.status(), name)
            await self._change_members(backend.store.membership.check_removal(name))
            if record is not None:
                await backend.write(RemoveCoordinator(name))
            await self._change_members(backend.store.membership.remove(name))
        else:
            await self._change_members(backend.store.membership.remove(name))
            if record is not None:
                await backend.write(RemoveCoordinator(name))
        log.warning("coordinator.removed", coordinator=name, by=current().caller.actor)
        return pb.RemoveCoordinatorResponse()

    async def PromoteCoordinator(
        self, request: pb.PromoteCoordinatorRequest, context: object
    ) -> pb.PromoteCoordinatorResponse:
        name = required(request.id, "id")
        await self._backend.store.membership.promote(name)
        log.info("coordinator.promoted", coordinator=name, by=current().caller.actor)
        return pb.PromoteCoordinatorResponse()

    async def TransferLeadership(
        self, request: pb.TransferLeadershipRequest, context: object
    ) -> pb.TransferLeadershipResponse:
        """Hands leadership to the named or any other voter, and returns the new leader's id."""
        status = self._backend.store.status()
        if not request.id and status.engine == "raft" and sum(member.voter for member in status.members) == 1:
            raise FailedPrecondition(
                "there is no other coordinator that could lead",
                reason="NoOtherVoter",
                remedy="add one with `cloudlessctl cluster add ID`; it can lead once it votes",
            )
        leader = await self._backend.store.membership.transfer(request.id)
        log.info("leadership.transferred", leader=leader, by=current().caller.actor)
        return pb.TransferLeadershipResponse(leader_id=leader)

    async def GetMove(self, request: pb.GetMoveRequest, context: object) -> pb.GetMoveResponse:
        """Returns the settings and file sizes that a move would carry over, and any move's progress."""
        config, status = self._backend.config, self._backend.move
        settings, local_settings = moved_settings.of(config)
        files = await asyncio.to_thread(moved_files.listed, config.data_dir)
        return pb.GetMoveResponse(
            settings=settings,
            local_settings=local_settings,
            console_listener=config.listen.http,
            data_directory=str(config.data_dir),
            file_bytes=sum(file.size_bytes for file in files),
            successor_id=move.pending_successor(self._backend.store.status()),
            copied_bytes=status.copied_bytes,
            problem=status.problem,
        )

    async def Backup(self, request: pb.BackupRequest, context: Any) -> AsyncIterator[pb.BackupResponse]:
        """Records an event, and then streams a backup. That write also ensures that the backup contains everything
        acknowledged before the call. A stale request gets the local state, even without a leader, and appears only in
        this process's log output."""
        call = current()
        log.warning("security.backup_taken", by=call.caller.actor, peer=context.peer())
        if call.metadata.get(CONSISTENCY_METADATA) != STALE:
            await self._backend.write(
                RecordEvent(
                    type="security.backup_taken",
                    severity=Severity.WARNING,
                    resource=f"coordinator/{self._backend.config.id}",
                    description=f"{call.caller.actor} takes a backup, with the fabric's authority and keys in it",
                    metadata={"peer": context.peer()[:200]},
                )
            )
        with_tables = request.format_max > 1 or (not request.format_max and hasattr(context, "over_http"))
        if not with_tables and self._backend.store.snapshot.state.rows_index:
            log.warning("backup.without_tables", by=call.caller.actor, remedy="upgrade the client that takes backups")
        state, taken_at_ms = self._backend.state, self._backend.clock.now_ms()
        async with self._backups.take(with_tables=with_tables) as made:
            async for piece in made.pieces:
                yield pb.BackupResponse(data=piece, total_bytes=made.total_bytes)
        if call.metadata.get(CONSISTENCY_METADATA) != STALE and _is_remote(request.machine_id, context.peer()):
            await self._record_download(state, taken_at_ms)

    async def _record_download(self, state: State, taken_at_ms: int) -> None:
        """Records that a backup at least as new as `state` was downloaded. A failure only leaves the download
        uncounted."""
        changed_at_ms = await asyncio.to_thread(coverage.fabric_changed_at_ms, state)
        event = RecordEvent(
            type=coverage.DOWNLOADED,
            severity=Severity.INFO,
            resource=f"coordinator/{self._backend.config.id}",
            description=f"{current().caller.actor} downloaded a backup to another machine",
            metadata={"taken_at_ms": str(taken_at_ms), "fabric_changed_at_ms": str(changed_at_ms)},
        )
        try:
            await self._backend.write(event, suffix="/downloaded")
        except CloudlessError as error:
            log.warning("backup.download_not_recorded", cause=error.message)

    async def _transfer_leadership_from(self, name: str) -> None:
        """Transfers leadership away from a leader that is being removed, so that writes do not wait for an election. A
        failure does not stop the removal."""
        store = self._backend.store
        status = store.status()
        if status.leader != name or not any(member.voter and member.id != name for member in status.members):
            return
        try:
            leader = await store.membership.transfer()
        except CloudlessError as error:
            log.info("coordinator.not_handed_over", coordinator=name, reason=error.reason, cause=error.message)
        else:
            log.info("leadership.transferred", leader=leader, by=current().caller.actor)

    @staticmethod
    async def _change_members(change: Awaitable[None]) -> None:
        """Awaits a membership change. An unknown member, or an engine without members, is not an error."""
        try:
            await change
        except FailedPrecondition as refusal:
            if refusal.reason not in _NO_MEMBER:
                raise


def _shared_settings(network: NetworkConfig) -> dict[str, str]:
    """Returns the non-empty network ranges, which all coordinators must share, by setting name."""
    ranges = {"replicas": network.replicas, "services": network.services, "devices": network.devices}
    ranges["own_subnets"] = ",".join(network.own_subnets)
    return {f"network.{name}": value for name, value in ranges.items() if value}


def _is_remote(client_machine_id: str, peer: str) -> bool:
    """Returns whether the client is on another machine. `peer` is as gRPC gives it: `ipv4:192.0.2.7:40000`."""
    if client_machine_id:
        return client_machine_id != machine_id()
    return not is_own_address(unquote(peer).partition(":")[2].rpartition(":")[0])


def _check_not_last(state: State, status: EngineStatus, name: str) -> None:
    """Raises FailedPrecondition if the named coordinator is the only voter."""
    voters = [member.id for member in status.members if member.voter]
    if status.engine == "etcd":  # this engine reports no members
        voters = [record.id for record in state.coordinators.values() if not record.removed]
    if voters == [name]:
        raise FailedPrecondition(
            f"{name!r} is the last voting coordinator",
            reason="LastVoter",
            remedy="add another coordinator first: cloudlessctl cluster add",
        )


def _views(state: State, status: EngineStatus, *, asked: str) -> Iterator[pb.CoordinatorView]:
    """Yields a view of every coordinator that the fabric knows or the engine has as a member, ordered by id."""
    members = {member.id: member for member in status.members}
    known = {name: record for name, record in state.coordinators.items() if not record.removed or name in members}
    for name in sorted({*known, *members}):
        member = members.get(name)
        record = known.get(name) or Coordinator(id=name, member_address=member.address if member is not None else "")
        yield pb.CoordinatorView(
            coordinator=to_proto(record, types_pb2.Coordinator),
            role=_role(member),
            match_index=-1 if member is None else member.match_index,
            contact_age_ms=-1 if member is None else member.contact_age_ms,
            asked=name == asked,
            round_trip_us=0 if member is None else member.round_trip_us,
        )


def _role(member: MemberStatus | None) -> str:
    """Returns "leader", "voter" or "learner", or "" for None."""
    if member is None:
        return ""
    if member.leader:
        return "leader"
    return "voter" if member.voter else "learner"


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["ClusterService"],
    Cluster,
    (
        # A coordinator calls this to compare its own log with the leader's record of its progress.
        Method("GetStatus", Rule(frozenset({USER, COORDINATOR})), LOCAL, "GET /v1/status"),
        # Returns only addresses: agents and users discover the other coordinators with it.
        Method("ListCoordinators", Rule(frozenset({NODE, USER})), LOCAL, "GET /v1/coordinators"),
        Method("AddCoordinator", CERTIFIED_ADMIN, WRITE, "POST /v1/coordinators"),
        Method("RemoveCoordinator", CLUSTER_ADMIN, WRITE, "DELETE /v1/coordinators/{id}"),
        Method("PromoteCoordinator", CLUSTER_ADMIN, WRITE, "POST /v1/coordinators/{id}:promote"),
        Method("TransferLeadership", CLUSTER_ADMIN, WRITE, "POST /v1/coordinators:transfer-leadership"),
        Method("GetMove", CERTIFIED_ADMIN, LOCAL, "GET /v1/coordinators:move"),
        Method("Backup", CERTIFIED_ADMIN, WRITE, "GET /v1/backup", http_content_type="application/octet-stream"),
    ),
)
