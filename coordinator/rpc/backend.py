"""Defines `Backend`, the handlers' access to the store and the rest of the coordinator, and their shared checks."""

import hashlib
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from cloudless.aio.clock import Clock
from cloudless.changes import planner
from cloudless.changes.change import Change, Intent, Key, Resource
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.access.audit.checkpoints import Checkpoints
from cloudless.coordinator.access.audit.recorder import Recorder
from cloudless.coordinator.apps.core import audiences
from cloudless.coordinator.backup.coverage import RecoveryStatus
from cloudless.coordinator.backup.schedule import BackupStatus
from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.cluster.keyring import Keyring
from cloudless.coordinator.cluster.move import MoveStatus
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.commands import Command, NoOp
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.releases.files import ReleaseFiles
from cloudless.coordinator.rpc.call import Call, current
from cloudless.coordinator.rpc.peers import GrpcPeers
from cloudless.coordinator.rpc.pulls_ahead import PullsAhead
from cloudless.coordinator.rpc.review import intent_of, review
from cloudless.coordinator.rpc.sightings import Sightings
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.usage.history import UsageHistory
from cloudless.core.model import JoinToken
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation
from cloudless.errors import Conflict, InvalidArgument, from_code
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.tokens import TokenSigner
from cloudless.release.staging import Staging

_ATTEMPTS: Final = 5


async def _no_peers() -> Sequence[object]:
    return ()


@dataclass(frozen=True)
class Backend:
    """Gives handlers access to the coordinator. `directory` has the addresses that are given to agents, users and
    tokens. `cluster_id`: the coordinator cluster's id, or "" if the engine has none. `backups`: the status of this
    coordinator's scheduled backups. `peer_statuses`: the GetStatusResponse of each other coordinator that responds."""

    config: CoordinatorConfig
    store: Store[State]
    hub: SessionHub
    authority: CertificateAuthority
    signer: TokenSigner
    clock: Clock
    directory: Directory
    keyring: Keyring
    cluster_id: Callable[[], str] = lambda: ""
    backups: Callable[[], BackupStatus] = BackupStatus
    peer_statuses: Callable[[], Awaitable[Sequence[Any]]] = _no_peers
    peers: GrpcPeers = field(kw_only=True)
    ready: Callable[[], bool] = field(kw_only=True)
    staging: Staging = field(kw_only=True)
    usage_history: UsageHistory = field(kw_only=True)
    take_backup: Callable[[], Awaitable[Path]] = field(kw_only=True)
    supersede: Callable[[int], Awaitable[None]] = field(kw_only=True)
    left_behind: Callable[[], Mapping[str, str]] = dict  # nodes not seen since it moved, with the address they used
    expect_nodes: Callable[..., None] = lambda contacts, through: None  # as `Caller.expect`
    move: MoveStatus = field(default_factory=MoveStatus, kw_only=True)
    recovery: Callable[[], Awaitable[RecoveryStatus]] = field(kw_only=True)
    # The waiting and running steps of each (namespace, worker type), for subsystems below the workflow engine.
    worker_steps: Callable[[Iterable[tuple[str, str]]], dict[tuple[str, str], int]] = field(kw_only=True)
    audit_recorder: Recorder = field(kw_only=True)
    audit_checkpoints: Checkpoints = field(kw_only=True)
    pulls_ahead: PullsAhead = field(default_factory=PullsAhead, kw_only=True)
    sightings: Sightings = field(default_factory=Sightings, kw_only=True)
    # Set on a `Stage`, which plans its writes as one change.
    staged: Callable[[], Intent] | None = field(default=None, kw_only=True)

    @property
    def api_addresses(self) -> tuple[str, ...]:
        """Returns the current host:port of each coordinator's mTLS listener, starting with this coordinator."""
        return self.directory.api_addresses()

    @property
    def enroll_addresses(self) -> tuple[str, ...]:
        """Returns the current host:port of each coordinator's enrollment listener, starting with this coordinator."""
        return self.directory.enroll_addresses()

    @property
    def trust_domain(self) -> str:
        return self.authority.trust_domain

    @property
    def releases(self) -> ReleaseFiles:
        return ReleaseFiles(self.config.data_dir)

    @property
    def state(self) -> State:
        return self.store.snapshot.state

    def signed(self, token: JoinToken) -> str:
        """Returns the JWT of a join token."""
        root_sha256, endpoints = self.authority.pinned_root_sha256, self.enroll_addresses
        return self.signer.sign(token, trust_domain=self.trust_domain, root_sha256=root_sha256, endpoints=endpoints)

    def write(self, command: Any, *, suffix: str = "") -> Awaitable[ApplyResult]:
        """Proposes a command for the current caller under the call's request id, and returns once it is durable and
        applied. Raises the planner's refusal, the error of a refused command, or that of a retry whose first result may
        have been evicted."""
        call, state = current(), self.store.snapshot.state
        actor, request_id = call.caller.actor, write_id(call, suffix)
        if self.staged is None and state.results.get(request_id) is None:
            review(call, self.store, command)
            if (key := audiences.concerned_by(command, state)) is not None:
                return self._write_remembering(command, key, request_id)
        return self.store.propose(command, actor=actor, request_id=request_id, sent_s=call.sent_s)

    async def _write_remembering(self, command: Command, key: Key, request_id: str) -> ApplyResult:
        """Proposes the command, and then updates the audiences of the hosts that its resource concerns."""
        call, before = current(), StoredState(self.state)
        result = await self.store.propose(command, actor=call.caller.actor, request_id=request_id, sent_s=call.sent_s)
        change = Change(before, {key: StoredState(self.state).get(key)}, intent_of(call.request))
        for update in list(audiences.to_remember(change, self.state)):
            await self.store.propose(replace(update, expected_revision=None), actor=call.caller.actor)
        return result

    def merged[S](self, kind: str, metadata: Metadata, spec: S) -> tuple[Metadata, S]:
        """Returns the metadata and spec that a put stores (see `planner.merged`). Call it before the policies are
        asked."""
        intent = intent_of(current().request) if self.staged is None else self.staged()
        resource = planner.merged(StoredState(self.state), Resource(kind, metadata, spec), intent)
        return resource.metadata, resource.spec

    async def write_prepared(self, prepare: Callable[[State], Command]) -> ApplyResult:
        """Writes the command that `prepare` builds from the current state, and builds it again if apply finds that the
        state has changed meanwhile."""
        for attempt in range(_ATTEMPTS):
            state, suffix = self.state, f"#{attempt}" if attempt else ""
            # A retry gets the result of the first attempt, and must not be validated against the state that it
            # produced.
            is_retry = self.remembers(suffix)
            try:
                return await self.write(NoOp() if is_retry else prepare(state), suffix=suffix)
            except Conflict as error:
                if error.reason != DECIDED_BEFORE or attempt == _ATTEMPTS - 1:
                    raise
        raise AssertionError("unreachable")

    def dry_run(self, command: Command) -> tuple[ApplyResult, State]:
        """Applies the command to the current state without storing anything. Returns the result and the state that it
        would produce; a rejected command raises its error."""
        if self.staged is None:
            review(current(), self.store, command)
        snapshot = self.store.snapshot
        entry = log_entry.Entry(schemas.SCHEMA, "", self.clock.now_ms(), current().caller.actor, command)
        applied = machine.apply(snapshot.state, log_entry.encode(entry), index=snapshot.index + 1, term=snapshot.term)
        result = applied.result
        if not result.accepted:
            raise from_code(result.code, result.message, reason=result.reason, remedy=result.remedy)
        return result, applied.state

    async def write_or_dry_run(self, command: Command, *, dry_run: bool) -> tuple[ApplyResult, State]:
        """Writes the command or dry-runs it, and returns its result and a state that includes its effect."""
        return self.dry_run(command) if dry_run else (await self.write(command), self.state)

    def remembers(self, suffix: str = "") -> bool:
        """Returns whether the current call is a retry whose write already has a cached result."""
        return self.store.snapshot.state.results.get(write_id(current(), suffix)) is not None


class BaseHandlers:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend


def write_id(call: Call, suffix: str = "") -> str:
    """Returns the request id for a write of this call. It is scoped to the caller, so that another caller who sends the
    same id does not get this result."""
    return f"{call.caller.actor}/{call.request_id}{suffix}"


def derived_id(prefix: str, *, length: int = 10) -> str:
    """Returns an id for a resource that the current call creates. It is the same for retries with the same request
    id."""
    call = current()
    digest = hashlib.sha256(f"{prefix}\0{call.caller.actor}\0{call.request_id}".encode()).hexdigest()
    return f"{prefix}-{digest[:length]}"


def refuse_violations(violations: Iterable[Violation]) -> None:
    """Raises one InvalidArgument (reason InvalidSpec) that lists all violations."""
    found = tuple(violations)
    if not found:
        return
    if len(found) == 1:
        only = found[0]
        raise InvalidArgument(f"{only.path}: {only.message}", reason="InvalidSpec", remedy=only.remedy)
    lines = "".join(f"\n- {violation}" for violation in found)
    raise InvalidArgument(f"{len(found)} problems:{lines}", reason="InvalidSpec")


def required(value: str, field: str) -> str:
    """Returns `value`, or raises InvalidArgument (reason FieldRequired) when it is empty."""
    if not value:
        raise InvalidArgument(f"{field} is required", reason="FieldRequired")
    return value
