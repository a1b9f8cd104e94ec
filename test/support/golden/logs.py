"""The golden logs: entries of every command, whose bytes and state hashes are committed and must never change.

    python -m cloudless.testing.golden.logs DIRECTORY

writes each log in `LOGS` as `NAME.hex` (one entry per line) and `NAME.hashes` (the state hash after each entry). It
refuses to change existing lines: a later version may only append entries.
"""

from __future__ import annotations

import dataclasses
import importlib
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from google.protobuf.message import DecodeError

from cloudless.api.v1 import log_pb2
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.core.model import (
    CandidateScore,
    ContainerStatus,
    Feature,
    FilterRejection,
    JobRun,
    JoinToken,
    NodePresence,
    NodeReliability,
    NodeState,
    PlacementDecision,
    PortBinding,
    ReplicaPhase,
    ReplicaStatus,
    Role,
    RoleBinding,
    RolloutAction,
    RolloutPhase,
    RolloutProgress,
    RunPhase,
    ScoreTerm,
    Severity,
    Taint,
    User,
)
from cloudless.core.replacing import replace
from cloudless.core.spec import (
    AUTO,
    MANUAL,
    Canary,
    CanaryStep,
    ConcurrencyPolicy,
    ContainerPort,
    Disruption,
    EphemeralVolume,
    Metadata,
    MissedRuns,
    Placement,
    Protocol,
    Rollout,
    RolloutStrategy,
    Schedule,
    SpreadConstraint,
    TaintEffect,
    Volume,
    WorkloadSpec,
    WorkloadType,
)
from cloudless.resources import KINDS, Kind
from cloudless.testing.fakes import fabric_model, job_fabric
from cloudless.testing.fakes.fabric_model import service
from cloudless.testing.golden import access as golden_access
from cloudless.testing.golden import alerts as golden_alerts
from cloudless.testing.golden import app_git as golden_app_git
from cloudless.testing.golden import app_networks as golden_app_networks
from cloudless.testing.golden import app_updates as golden_app_updates
from cloudless.testing.golden import audit as golden_audit
from cloudless.testing.golden import authority as golden_authority
from cloudless.testing.golden import bucket_snapshots as golden_bucket_snapshots
from cloudless.testing.golden import certificates as golden_certificates
from cloudless.testing.golden import console_sessions as golden_console_sessions
from cloudless.testing.golden import default_standbys as golden_default_standbys
from cloudless.testing.golden import image_digests as golden_image_digests
from cloudless.testing.golden import kept_files as golden_kept_files
from cloudless.testing.golden import last_lines as golden_last_lines
from cloudless.testing.golden import master_keys as golden_master_keys
from cloudless.testing.golden import mended_standbys as golden_mended_standbys
from cloudless.testing.golden import node_ports as golden_node_ports
from cloudless.testing.golden import node_releases as golden_node_releases
from cloudless.testing.golden import notification_channels as golden_notification_channels
from cloudless.testing.golden import objects as golden_objects
from cloudless.testing.golden import public_buckets as golden_public_buckets
from cloudless.testing.golden import read_back as golden_read_back
from cloudless.testing.golden import recovery_key as golden_recovery_key
from cloudless.testing.golden import releases as golden_releases
from cloudless.testing.golden import repair as golden_repair
from cloudless.testing.golden import restore_points as golden_restore_points
from cloudless.testing.golden import schema_17 as golden_schema_17
from cloudless.testing.golden import schema_18 as golden_schema_18
from cloudless.testing.golden import schema_19 as golden_schema_19
from cloudless.testing.golden import secret_versions as golden_secret_versions
from cloudless.testing.golden import snapshot_imports as golden_snapshot_imports
from cloudless.testing.golden import standbys as golden_standbys
from cloudless.testing.golden import step_jobs as golden_step_jobs
from cloudless.testing.golden import stops as golden_stops
from cloudless.testing.golden import storage_nodes as golden_storage_nodes
from cloudless.testing.golden import thin_volumes as golden_thin_volumes
from cloudless.testing.golden import uploads as golden_uploads
from cloudless.testing.golden import workflow_runs as golden_workflow_runs

TRUST_DOMAIN = "golden.local"
_START_MS = 1_750_000_000_000
device = partial(fabric_model.device, spec_schema=0)  # as agents reported it when these logs were released


def entries() -> list[bytes]:
    """The log of schema 1. Append only."""
    log = _encoded(_commands())
    log.append(log[3])  # a repeated proposal
    log.append(b"\xff\x00 not an entry")
    log.append(b"")
    return log


def coordinator_entries() -> list[bytes]:
    """The log of the commands that schema 2 introduced. Append only."""
    log = _encoded(_coordinator_commands())
    log.append(log[3])  # a repeated proposal
    log.append(b"\x08\x03" + log[0][2:])  # an entry of a future schema
    log.append(b"\x08\x01" + log[1][2:])  # a command of schema 2, marked as schema 1
    return log


def lifecycle_entries() -> list[bytes]:
    """Rollouts and moves: schema 3."""
    return _encoded(_lifecycle_commands())


def run_entries() -> list[bytes]:
    """Jobs and crons: schema 3. Append only."""
    return _encoded(_run_commands())


def kind_entries(kind: Kind) -> list[bytes]:
    """The log of a registered kind, from `commands` in the module `kinds.<plural>`. Append only."""
    return _encoded(importlib.import_module(f"cloudless.testing.golden.kinds.{kind.plural}").commands())


def network_entries() -> list[bytes]:
    """Overlay subnets: schema 7. Append only."""
    return _encoded(_network_commands())


def repeat_entries() -> list[bytes]:
    """Requests that state the earliest index of a previous attempt, and update-only writes: schema 12. Append only."""
    user = c.PutUser(User("alice", (RoleBinding(Role.ADMIN, "*"),)))
    metadata = Metadata("web", "default")
    requests: tuple[tuple[str, int, c.Command], ...] = (
        ("one", 0, user),
        ("one", 1, user),
        ("two", 1, user),
        ("", 0, user),
        ("three", 0, c.PutWorkload(metadata, service(), c.EXISTS)),  # refused
        ("four", 0, c.PutWorkload(metadata, service())),
        ("five", 0, c.PutWorkload(metadata, service(replicas=3), c.EXISTS)),
    )
    return [
        log_entry.encode(log_entry.Entry(schemas.SCHEMA, request_id, _START_MS, "user/a", command, since_index=since))
        for request_id, since, command in requests
    ]


def failover_entries() -> list[bytes]:
    """`offlineGrace: auto`, the absences of a node, and the fields of a spec that came with them: schema 13. Append
    only."""
    plain = service()
    spec = replace(
        plain,
        containers=(replace(plain.containers[0], init=True),),
        placement=Placement(require_limits=True),
        disruption=Disruption(offline_grace_ms=AUTO),
        volumes=(Volume("data", EphemeralVolume(from_image=True)),),
        shm_size_bytes=2**28,
    )
    record = NodeReliability(900, 2000, 0, _START_MS + 3000, _START_MS, 1900, 12_000, _START_MS + 1000)
    commands: tuple[c.Command, ...] = (
        c.CreateToken(JoinToken("t1", "*", max_uses=1, expires_at_ms=_START_MS + 9_000_000)),
        c.EnrollNode("t1", "node-a", "sha-a", "0a", _START_MS + 80_000_000),
        c.ReportNode("node-a", NodeState.READY, "connected", device(), reliability=record),
        c.PutWorkload(Metadata("web", "default"), plain),
        c.PutWorkload(Metadata("web", "default"), replace(plain, disruption=spec.disruption)),  # an in-place update
        c.PutWorkload(Metadata("web", "default"), spec),
    )
    return _encoded(("user/a", command) for command in commands)


LOGS: Final[Mapping[str, Callable[[], list[bytes]]]] = {
    "log": entries,
    "coordinators": coordinator_entries,
    "lifecycle": lifecycle_entries,
    "runs": run_entries,
    "network": network_entries,
    "repeats": repeat_entries,
    "failover": failover_entries,
    "master_keys": lambda: _encoded(golden_master_keys.commands()),
    "secret_versions": lambda: _encoded(golden_secret_versions.commands()),
    "authority": lambda: _encoded(golden_authority.commands()),
    "audit": golden_audit.entries,
    "storage_nodes": lambda: _encoded(golden_storage_nodes.commands()),
    "step_jobs": lambda: _encoded(golden_step_jobs.commands()),
    "workflow_runs": lambda: _encoded(golden_workflow_runs.commands()),
    "certificates": lambda: _encoded(golden_certificates.commands()),
    "image_digests": lambda: _encoded(golden_image_digests.commands()),
    "app-git": lambda: _encoded(golden_app_git.commands(_START_MS)),
    "app_updates": lambda: _encoded(golden_app_updates.commands()),
    "kept_files": lambda: _encoded(golden_kept_files.commands()),
    "stops": lambda: _encoded(golden_stops.commands()),
    "app_networks": lambda: _encoded(golden_app_networks.commands()),
    "standbys": lambda: _encoded(golden_standbys.commands()),
    "thin_volumes": lambda: _encoded(golden_thin_volumes.commands()),
    "recovery_key": lambda: _encoded(golden_recovery_key.commands()),
    "restore_points": lambda: _encoded(golden_restore_points.commands(_START_MS)),
    "snapshot_imports": lambda: _encoded(golden_snapshot_imports.commands()),
    "console_sessions": lambda: _encoded(golden_console_sessions.commands()),
    "last_lines": lambda: _encoded(golden_last_lines.commands()),
    "node_ports": lambda: _encoded(golden_node_ports.commands()),
    "notification_channels": lambda: _encoded(golden_notification_channels.commands()),
    "access": lambda: _encoded(golden_access.commands()),
    "alerts": lambda: _encoded(golden_alerts.commands()),
    "node_releases": lambda: _encoded(golden_node_releases.commands()),
    "releases": lambda: _encoded(golden_releases.commands()),
    "public_buckets": lambda: _encoded(golden_public_buckets.commands()),
    "bucket_snapshots": lambda: _encoded(golden_bucket_snapshots.commands()),
    "repair": lambda: _encoded(golden_repair.commands()),
    "objects": lambda: _encoded(golden_objects.commands()),
    "schema_17": lambda: _encoded(golden_schema_17.commands()),
    "schema_18": lambda: _encoded(golden_schema_18.commands()),
    "schema_19": lambda: _encoded(golden_schema_19.commands()),
    "uploads": lambda: _encoded(golden_uploads.commands()),
    "read_back": lambda: _encoded(golden_read_back.commands()),
    "mended_standbys": lambda: _encoded(golden_mended_standbys.commands()),
    "default_standbys": lambda: _encoded(golden_default_standbys.commands()),
    **{kind.plural: partial(kind_entries, kind) for kind in KINDS},
}


def _encoded(commands: Iterable[tuple[str, c.Command]]) -> list[bytes]:
    return [
        log_entry.encode(
            log_entry.Entry(schemas.SCHEMA, f"request-{position}", _START_MS + 1000 * position, actor, command)
        )
        for position, (actor, command) in enumerate(commands)
    ]


def replay(log: list[bytes]) -> Iterator[State]:
    """The state after each entry."""
    state = State.empty(TRUST_DOMAIN)
    for index, data in enumerate(log, 1):
        state = machine.apply(state, data, index=index, term=1).state
        yield state


def _commands() -> Iterator[tuple[str, c.Command]]:
    alice, loop = "user/alice", "system/reconciler"
    yield "system/leader", c.NoOp()
    yield "system/bootstrap", c.PutUser(User("alice", (RoleBinding(Role.ADMIN, "*"),)))
    yield alice, c.PutUser(User("bob", (RoleBinding(Role.VIEWER, "default"), RoleBinding(Role.OPERATOR, "staging"))))
    yield (
        alice,
        c.CreateToken(
            JoinToken("t1", "node-*", "eu", "z1", {"rack": "r1"}, max_uses=3, expires_at_ms=_START_MS + 9_000_000)
        ),
    )
    yield alice, c.CreateToken(JoinToken("t2", "*", max_uses=1, expires_at_ms=_START_MS + 9_000_000))
    for name in ("node-a", "node-b", "node-c"):
        yield "node/" + name, c.EnrollNode("t1", name, f"sha-{name}", f"0{name[-1]}", _START_MS + 80_000_000)
        yield "node/" + name, c.ReportNode(name, NodeState.READY, "connected", device(cpu_millis=1000))
    yield "node/node-d", c.EnrollNode("t1", "node-d", "sha-d", "0d", 1)  # used up
    yield alice, c.RevokeToken("t2")
    yield "node/node-d", c.EnrollNode("t2", "node-d", "sha-d", "0d", 1)  # revoked
    yield alice, c.UpdateNode("node-c", set_labels={"disk": "ssd"}, set_taints=(_TAINT,))
    yield alice, c.UpdateNode("node-b", cordoned=True)
    yield "node/node-a", c.RenewCertificate("node-a", "sha-node-a2", "1a", _START_MS + 160_000_000)
    spread = Placement(spread=(SpreadConstraint("zone", 1),))
    web = service(replicas=2, cpu_millis=400, placement=spread)
    metadata = Metadata("web", "default", {"app": "web"}, {"note": "größer"})
    yield alice, c.PutWorkload(metadata, web, 0)
    yield alice, c.PutWorkload(metadata, web, 0)  # conflict
    yield alice, c.PutWorkload(metadata, web)  # unchanged
    yield alice, c.PutWorkload(Metadata("agent", "system"), service(kind=WorkloadType.SYSTEM))
    yield loop, c.ApplyPlan("default", "web", 10, (_planned("web-aaaaa", 1, "node-a"), _planned("web-bbbbb", 1)))
    yield loop, c.ApplyPlan("default", "web", 11, (_planned("web-bbbbb", 1, "node-b"),))  # cordoned
    yield alice, c.UpdateNode("node-b", cordoned=False, remove_labels=("rack",))
    yield loop, c.ApplyPlan("default", "web", 12, (_planned("web-bbbbb", 1, "node-b"),))
    for node, replica in (("node-a", "web-aaaaa"), ("node-b", "web-bbbbb")):
        for phase in (ReplicaPhase.STARTING, ReplicaPhase.READY):
            yield f"node/{node}", c.ReportReplicas(node, (c.ReportedReplica(replica, _status(phase)),))
    yield alice, c.ScaleWorkload("default", "web", 3)
    yield alice, c.RestartWorkload("default", "web")
    yield loop, c.ApplyPlan("default", "web", 20, (_planned("web-ccccc", 2, "node-a", attempt=1),))
    yield loop, c.ApplyPlan("default", "web", 20, (_planned("web-ddddd", 2, "node-a"),))  # does not fit
    yield loop, c.ApplyPlan("default", "web", 20, stops=(c.PlannedStop("web-aaaaa", "Replaced"),))
    yield "node/node-a", c.ReportReplicas("node-a", (c.ReportedReplica("web-aaaaa", gone=True),))
    failed = _status(ReplicaPhase.FAILED, reason="ImageMissing")
    yield "node/node-a", c.ReportReplicas("node-a", (c.ReportedReplica("web-ccccc", failed),))
    yield "system/sessions", c.ReportNode("node-b", NodeState.UNREACHABLE, "missed 4 heartbeats")
    yield "system/sessions", c.ReportNode("node-b", NodeState.LOST, "lease ended")
    yield loop, c.ApplyPlan("default", "web", 30, lost=("web-bbbbb",))
    yield alice, c.RemoveNode("node-b")
    yield "system/sessions", c.ReportNode("node-a", device=device(cpu_millis=100))
    yield alice, c.UpdateNode("node-a", draining=True)
    yield alice, c.RemoveNode("node-a")  # not empty
    yield alice, c.DeleteWorkload("default", "web")
    yield alice, c.PutWorkload(metadata, web)  # deleting
    yield alice, c.RemoveNode("node-a", True)
    yield alice, c.DeleteWorkload("system", "agent")
    yield alice, c.RevokeUser("bob")
    yield alice, c.PutUser(User("bob"))  # revoked


def _coordinator_commands() -> Iterator[tuple[str, c.Command]]:
    alice, first, second = "user/alice", "coordinator/c1", "coordinator/c2"
    addresses = ("192.0.2.1:8443", "[2001:db8::1]:8443"), ("192.0.2.1:8442",), "192.0.2.1:8444"
    yield "system/bootstrap", c.PutUser(User("alice", (RoleBinding(Role.ADMIN, "*"),)))
    yield first, c.AnnounceCoordinator("c1", "1.0.0", 2, *addresses)
    yield first, c.AnnounceCoordinator("c1", "1.0.0", 2, *addresses)  # unchanged
    until_ms = _START_MS + 9_000_000
    yield alice, c.CreateToken(JoinToken("jc2", coordinator_id="c2", max_uses=1, expires_at_ms=until_ms))
    yield alice, c.CreateToken(JoinToken("jc3", coordinator_id="c3", max_uses=1, expires_at_ms=until_ms))
    yield alice, c.CreateToken(JoinToken("jc1", coordinator_id="c1", max_uses=1, expires_at_ms=until_ms))  # id is used
    yield alice, c.CreateToken(JoinToken("jn", "*", max_uses=9, expires_at_ms=until_ms))
    yield "node/n1", c.EnrollNode("jc2", "n1", "sha-n1", "01", until_ms)  # the token is for a coordinator
    yield second, c.EnrollCoordinator("jn", "c2", "sha-c2", "c2", "1.0.0", 2)  # the token is for nodes
    yield second, c.EnrollCoordinator("jc3", "c2", "sha-c2", "c2", "1.0.0", 2)  # the token is for another coordinator
    yield second, c.EnrollCoordinator("jc2", "c2", "sha-c2", "c2", "0.9.0", 1)  # too old
    yield second, c.EnrollCoordinator("jc2", "c2", "sha-c2", "c2", "1.0.0", 2)
    yield second, c.EnrollCoordinator("jc2", "c2", "sha-c2", "c2b", "1.0.0", 2)  # unchanged
    yield second, c.EnrollCoordinator("jc2", "c2", "sha-other", "c2c", "1.0.0", 2)  # another key
    yield second, c.AnnounceCoordinator("c2", "1.0.0", 2, ("192.0.2.2:8443",), (), "192.0.2.2:8444")
    yield second, c.AnnounceCoordinator("c2", "1.1.0", 3, ("192.0.2.2:8443",), (), "192.0.2.2:8444")
    yield second, c.AnnounceCoordinator("c2", "1.1.0", 3, ("192.0.2.9:8443",), (), "192.0.2.9:8444")
    yield second, c.AnnounceCoordinator("c2", "0.9.0", 1)  # too old
    refused = {"peer": "192.0.2.66", "reason": "WrongMember"}
    yield first, c.RecordEvent("security.member_refused", Severity.WARNING, "coordinator/c2", "", "größer", refused)
    yield first, c.RecordEvent("cluster.restored")
    yield first, c.RecordEvent("node.lost")  # this command may not record that event type
    yield alice, c.RemoveCoordinator("c9")  # unknown
    yield alice, c.RemoveCoordinator("c2")
    yield alice, c.RemoveCoordinator("c2")  # unchanged
    yield alice, c.RemoveCoordinator("c1")  # the last one
    yield second, c.AnnounceCoordinator("c2", "1.1.0", 3)  # removed
    yield second, c.EnrollCoordinator("jc2", "c2", "sha-c2", "c2d", "1.0.0", 2)  # its id is never used again
    yield alice, c.RevokeToken("jc3")
    yield "coordinator/c3", c.EnrollCoordinator("jc3", "c3", "sha-c3", "c3", "1.0.0", 2)  # revoked


def _lifecycle_commands() -> Iterator[tuple[str, c.Command]]:
    alice = "user/alice"
    yield alice, c.ControlRollout("default", "web", RolloutAction.PAUSE)  # unknown
    yield alice, c.StartRun("default", "web")  # unknown
    loop, node = "system/reconciler", "node/node-a"
    yield alice, c.CreateToken(JoinToken("t1", "*", max_uses=1, expires_at_ms=_START_MS + 9_000_000))
    yield node, c.EnrollNode("t1", "node-a", "sha-a", "0a", _START_MS + 80_000_000)
    yield node, c.ReportNode("node-a", NodeState.READY, "connected", device(cpu_millis=1000))
    steps = Canary((CanaryStep(50, 60_000), CanaryStep(100, MANUAL)))
    rollout = Rollout(RolloutStrategy.CANARY, 1, 0, 1, 0, 300_000, True, steps)
    metadata = Metadata("web", "default", annotations={"cloudless.dev/change-cause": "größer"})
    for image in ("web:1", "web:2"):
        yield alice, c.PutWorkload(metadata, service(replicas=2, image=image, rollout=rollout))
        if image == "web:1":
            yield alice, c.ControlRollout("default", "web", RolloutAction.UNDO)  # no earlier generation
            begun = RolloutProgress(1, 0, RolloutPhase.PROGRESSING, _START_MS, _START_MS)
            first = _planned("web-aaaaa", 1, "node-a"), _planned("web-bbbbb", 1, "node-a")
            yield loop, c.ApplyPlan("default", "web", 0, first, rollout=begun)
            ready = tuple(c.ReportedReplica(p.replica_id, _status(ReplicaPhase.READY)) for p in first)
            yield node, c.ReportReplicas("node-a", ready)
            done = dataclasses.replace(begun, stable_generation=1, phase=RolloutPhase.COMPLETE, available=2)
            yield loop, c.ApplyPlan("default", "web", rollout=done)
            yield loop, c.ApplyPlan("default", "web", rollout=done)  # unchanged
    second = RolloutProgress(2, 1, RolloutPhase.PROGRESSING, _START_MS + 20_000, _START_MS + 20_000)
    yield loop, c.ApplyPlan("default", "web", 0, (_planned("web-ccccc", 2, "node-a"),), rollout=second)
    yield loop, c.ApplyPlan("default", "web", 0, (_planned("web-ddddd", 1, "node-a"),))  # the plan lacks the rollout
    yield loop, c.ApplyPlan("default", "web", 0, (_planned("web-ddddd", 1, "node-a"),), rollout=second)
    for action in (
        RolloutAction.RESUME,  # not paused
        RolloutAction.PAUSE,
        RolloutAction.PAUSE,  # paused already
        RolloutAction.PROMOTE,  # paused
        RolloutAction.RESUME,
        RolloutAction.PROMOTE,
    ):
        yield alice, c.ControlRollout("default", "web", action)
    late = c.ApplyPlan("default", "web", 1, stops=(c.PlannedStop("web-aaaaa", "Replaced"),))
    yield loop, late  # planned before it was promoted
    overdue = dataclasses.replace(second, step=1, message="no new replica became available for 5m")
    yield loop, c.ApplyPlan("default", "web", rollout=overdue, roll_back=True)
    yield loop, c.ApplyPlan("default", "web", rollout=overdue, roll_back=True)  # for a superseded generation
    yield alice, c.ControlRollout("default", "web", RolloutAction.UNDO, 2)
    yield alice, c.ControlRollout("default", "web", RolloutAction.UNDO, 9)  # no such generation is retained
    high = dataclasses.replace(service(), priority=90)
    yield alice, c.PutWorkload(Metadata("high", "default"), high)
    victims = c.PlannedStop("web-bbbbb", "Preempted"), c.PlannedStop("nobody", "Preempted")
    yield loop, c.ApplyPlan("default", "high", 0, (_planned("high-aaaaa", 1),), preemptions=victims)
    yield loop, c.ApplyPlan("default", "web", preemptions=(c.PlannedStop("high-aaaaa", "Preempted"),))  # not allowed
    yield from _move_commands(node)
    yield from _port_commands()


def _move_commands(node: str) -> Iterator[tuple[str, c.Command]]:
    """A replica that moves to a better node, and one whose successor fails."""
    loop, other = "system/reconciler", "node/node-b"
    yield "user/alice", c.CreateToken(JoinToken("t2", "*", max_uses=1, expires_at_ms=_START_MS + 9_000_000))
    yield other, c.EnrollNode("t2", "node-b", "sha-b", "0b", _START_MS + 80_000_000)
    yield other, c.ReportNode("node-b", NodeState.READY, "connected", device(cpu_millis=1000))
    asked = Metadata("moving", "default", annotations={"cloudless.dev/rebalance": "true"})
    yield "user/alice", c.PutWorkload(asked, service(replicas=2))
    begun = RolloutProgress(1, 1, RolloutPhase.COMPLETE, _START_MS, _START_MS, available=2)
    first = _planned("moving-aaaaa", 1, "node-a"), _planned("moving-bbbbb", 1, "node-a")
    yield loop, c.ApplyPlan("default", "moving", 0, first, rollout=begun)
    ready = tuple(c.ReportedReplica(p.replica_id, _status(ReplicaPhase.READY)) for p in first)
    yield node, c.ReportReplicas("node-a", ready)
    successor = dataclasses.replace(_planned("moving-ccccc", 1, "node-b"), replaces="moving-aaaaa")
    yield loop, c.ApplyPlan("default", "moving", replicas=(dataclasses.replace(successor, replaces="nobody"),))
    yield loop, c.ApplyPlan("default", "moving", replicas=(successor,))
    again = dataclasses.replace(successor, replica_id="moving-ddddd")
    yield loop, c.ApplyPlan("default", "moving", replicas=(again,))  # it is being replaced
    yield other, c.ReportReplicas("node-b", (c.ReportedReplica("moving-ccccc", _status(ReplicaPhase.FAILED)),))
    failed = dataclasses.replace(begun, moves_failed=1, move_failed_at_ms=_START_MS + 60_000)
    dropped = c.PlannedStop("moving-ccccc", "Failed")
    yield loop, c.ApplyPlan("default", "moving", stops=(dropped,), rollout=failed)
    yield other, c.ReportReplicas("node-b", (c.ReportedReplica("moving-ccccc", gone=True),))
    yield loop, c.ApplyPlan("default", "moving", replicas=(again,))
    yield other, c.ReportReplicas("node-b", (c.ReportedReplica("moving-ddddd", _status(ReplicaPhase.READY)),))
    moved = c.PlannedStop("moving-aaaaa", "Rebalanced")
    yield loop, c.ApplyPlan("default", "moving", stops=(moved,), rollout=begun)
    yield node, c.ReportReplicas("node-a", (c.ReportedReplica("moving-aaaaa", gone=True),))


def _port_commands() -> Iterator[tuple[str, c.Command]]:
    """Replicas of one workload that share a host port, if the entry allows it and the node supports it."""
    loop, node = "system/reconciler", "node/node-b"
    spec = service(replicas=3)
    port = ContainerPort("http", 80, Protocol.TCP, 8080)
    spec = dataclasses.replace(spec, containers=(dataclasses.replace(spec.containers[0], ports=(port,)),))
    for name in ("front", "other"):
        yield "user/alice", c.PutWorkload(Metadata(name, "default"), spec)
    planned = [_planned(f"front-{letter * 5}", 1, "node-b") for letter in "abc"]
    shared = [dataclasses.replace(replica, shares_host_ports=True) for replica in planned]
    yield loop, c.ApplyPlan("default", "front", replicas=(planned[0], shared[1]))  # the node does not support sharing
    able = (Feature("containerd.shared-host-ports", available=True),)
    yield node, c.ReportNode("node-b", device=dataclasses.replace(device(cpu_millis=1000), features=able))
    # the last replica does not allow sharing
    yield loop, c.ApplyPlan("default", "front", replicas=(shared[1], planned[2]))
    theirs = dataclasses.replace(_planned("other-aaaaa", 1, "node-b"), shares_host_ports=True)
    yield loop, c.ApplyPlan("default", "other", replicas=(theirs,))  # of another workload


def job(**settings: Any) -> WorkloadSpec:
    """With the default lease of the release that wrote these logs."""
    spec = job_fabric.job(**settings)
    return replace(spec, disruption=replace(spec.disruption, lease_duration_ms=24 * 3_600_000))


def _run_commands() -> Iterator[tuple[str, c.Command]]:
    alice, loop, node = "user/alice", "system/reconciler", "node/node-a"
    yield alice, c.CreateToken(JoinToken("t1", "*", max_uses=1, expires_at_ms=_START_MS + 9_000_000))
    yield node, c.EnrollNode("t1", "node-a", "sha-a", "0a", _START_MS + 80_000_000)
    yield node, c.ReportNode("node-a", NodeState.READY, "connected", device(cpu_millis=1000))
    yield alice, c.PutWorkload(Metadata("job", "default"), job(completions=2, parallelism=1, ttl_ms=5_000))
    begun = JobRun(1, 1, started_at_ms=_START_MS + 4_000, phase=RunPhase.RUNNING)
    first = dataclasses.replace(_planned("job-aaaaa", 1, "node-a"), run=1)
    yield loop, c.ApplyPlan("default", "job", replicas=(first,), runs=(begun,))
    yield loop, c.ApplyPlan("default", "job", runs=(dataclasses.replace(begun, number=2),))  # the job already has a run
    yield alice, c.ScaleWorkload("default", "job", 3)  # it has no replicas
    yield alice, c.StartRun("default", "job")  # a run is still unfinished
    failed = dataclasses.replace(_status(ReplicaPhase.FAILED, reason="RetriesExhausted"), restart_count=1)
    yield node, c.ReportReplicas("node-a", (c.ReportedReplica("job-aaaaa", failed),))
    second = dataclasses.replace(_planned("job-bbbbb", 1, "node-a", attempt=1), run=1)
    stop = c.PlannedStop("job-aaaaa", "Failed")
    retried = dataclasses.replace(begun, failed=2)
    yield loop, c.ApplyPlan("default", "job", replicas=(second,), stops=(stop,), runs=(retried,))
    yield loop, c.ApplyPlan("default", "job", runs=(begun,))  # the run has changed since
    yield node, c.ReportReplicas("node-a", (c.ReportedReplica("job-aaaaa", gone=True),))
    yield node, c.ReportReplicas("node-a", (c.ReportedReplica("job-bbbbb", _status(ReplicaPhase.SUCCEEDED)),))
    stray = dataclasses.replace(_planned("job-ccccc", 1, "node-a"), run=7)
    yield loop, c.ApplyPlan("default", "job", replicas=(stray,))  # there is no such run
    ended = dataclasses.replace(retried, phase=RunPhase.SUCCEEDED, succeeded=2, finished_at_ms=_START_MS + 15_000)
    yield loop, c.ApplyPlan("default", "job", runs=(ended,))
    yield loop, c.ApplyPlan("default", "job", expired=True)  # it has not expired yet
    yield alice, c.StartRun("default", "job")
    late = JobRun(2, 1, 0, _START_MS + 16_500, _START_MS + 17_000, RunPhase.FAILED, 0, 0, "DeadlineExceeded", True)
    yield loop, c.ApplyPlan("default", "job", runs=(late,))
    hourly = Schedule("0 * * * *", "Europe/Berlin", ConcurrencyPolicy.REPLACE, MissedRuns.SKIP, 2)
    yield alice, c.PutWorkload(Metadata("cron", "default"), job(schedule=hourly))
    due_ms = _START_MS + 3_600_000
    missed = JobRun(1, 1, due_ms, 0, due_ms + 9, RunPhase.SKIPPED, reason="Missed")
    started = JobRun(2, 1, 2 * 3_600_000 + _START_MS, due_ms + 9, phase=RunPhase.RUNNING)
    until_ms = started.scheduled_at_ms
    plan = c.ApplyPlan("default", "cron", runs=(missed, started), scheduled_until_ms=until_ms)
    yield loop, plan
    yield loop, dataclasses.replace(plan, planned_at_index=3)  # the same again changes nothing
    again = dataclasses.replace(started, number=3)
    yield loop, c.ApplyPlan("default", "cron", runs=(again,), scheduled_until_ms=until_ms)  # decided already
    yield alice, c.StartRun("default", "cron")
    held = dataclasses.replace(hourly, suspend=True)
    yield alice, c.PutWorkload(Metadata("cron", "default"), job(schedule=held))
    yield alice, c.PutWorkload(Metadata("cron", "default"), job(schedule=hourly, image="job:2"))
    yield loop, c.ApplyPlan("default", "job", expired=True)
    yield node, c.ReportReplicas("node-a", (c.ReportedReplica("job-bbbbb", gone=True),))
    yield from _record_commands(node)
    # a wrong clock had written a later time
    yield loop, c.ApplyPlan("default", "cron", scheduled_until_ms=-(_START_MS + 30_000))
    yield from _mended_commands()


def _mended_commands() -> Iterator[tuple[str, c.Command]]:
    """Corrects a run's start and end times that a wrong clock wrote, once every member supports the correction."""
    alice, loop, own, later = "user/alice", "system/reconciler", "coordinator/c1", 1_000_000
    yield own, c.AnnounceCoordinator("c1", "1.0.0", 11)
    yield alice, c.PutWorkload(Metadata("late", "default"), job(ttl_ms=5_000))
    ahead = JobRun(1, 1, started_at_ms=_START_MS * 2, phase=RunPhase.RUNNING)
    yield loop, c.ApplyPlan("default", "late", runs=(ahead,))
    begun = dataclasses.replace(ahead, started_at_ms=_START_MS + 50_000)
    mended = c.ApplyPlan("default", "late", planned_at_index=later, runs=(begun,))
    yield loop, mended  # not yet supported by every member
    yield own, c.AnnounceCoordinator("c1", "1.1.0", 12)
    yield loop, dataclasses.replace(mended, planned_at_index=0)  # planned on an unknown state
    yield loop, mended
    ended = dataclasses.replace(begun, phase=RunPhase.SUCCEEDED, succeeded=1, finished_at_ms=_START_MS * 2)
    yield loop, c.ApplyPlan("default", "late", planned_at_index=later, runs=(ended,))
    ended = dataclasses.replace(ended, finished_at_ms=_START_MS + 51_000)
    yield loop, c.ApplyPlan("default", "late", planned_at_index=later, runs=(ended,))


def _record_commands(node: str) -> Iterator[tuple[str, c.Command]]:
    """Reports of a node's reliability, online hours and clock."""
    record = NodeReliability(900, 1500, 250, _START_MS + 90_000, _START_MS)
    presence = NodePresence((-1,) * 100 + (1000,) * 67 + (250,), _START_MS + 90_000)
    yield node, c.ReportNode("node-a", reliability=record, presence=presence, clock_skew_ms=-1500)
    older = dataclasses.replace(record, losses_milli=0, updated_at_ms=_START_MS + 80_000)
    yield node, c.ReportNode("node-a", reliability=older)  # based on outdated information, so it is ignored
    yield node, c.ReportNode("node-a", reliability=dataclasses.replace(record, available_permille=1001))
    yield node, c.ReportNode("node-a", presence=NodePresence((1, 2), _START_MS + 99_000))
    yield node, c.ReportNode("node-a", clock_skew_ms=8_000)
    silent = dataclasses.replace(record, losses_milli=2500, updated_at_ms=_START_MS + 100_000)
    yield "coordinator/c1", c.ReportNode("node-a", NodeState.UNREACHABLE, "no heartbeat", reliability=silent)


def _network_commands() -> Iterator[tuple[str, c.Command]]:
    """Subnets that are allocated, set manually, in conflict, held and released."""
    admin, range_ = "user/alice", "10.160.0.0/11"
    yield admin, c.CreateToken(JoinToken("t1", "*", max_uses=3, expires_at_ms=_START_MS + 9_000_000))
    for name in "abc":
        yield f"node/{name}", c.EnrollNode("t1", name, f"sha-{name}", f"0{name}", _START_MS + 80_000_000)
    yield "node/a", c.ReportNetwork("a", range_, endpoints=("192.0.2.1:8445", "[2001:db8::1]:8445"))
    yield "node/a", c.ReportNetwork("a", range_, endpoints=("192.0.2.9:8445",))
    yield "node/a", c.ReportNetwork("a", range_, endpoints=("192.0.2.9:8445",))  # unchanged
    yield "node/b", c.ReportNetwork("b", range_, "10.160.0.0/23")  # overlaps
    yield "node/b", c.ReportNetwork("b", range_, "10.7.0.0/22", ("10.160.1.0/24",))
    yield "node/b", c.ReportNetwork("b", range_, "10.7.0.0/22")  # nothing is held any more
    yield "node/c", c.ReportNetwork("c", range_, "10.7.3.0/26")  # overlaps
    yield "node/c", c.ReportNetwork("c", range_, endpoints=("nowhere:1",))
    yield "node/d", c.ReportNetwork("d", range_)  # unknown
    yield admin, c.RemoveNode("a")
    yield admin, c.CreateToken(JoinToken("t2", "*", max_uses=1, expires_at_ms=_START_MS + 9_000_000))
    yield "node/e", c.EnrollNode("t2", "e", "sha-e", "0e", _START_MS + 80_000_000)
    yield "node/e", c.ReportNetwork("e", range_)  # the subnet of the removed node
    yield "node/e", c.ReportNetwork("e", range_, endpoints=("192.0.2.5:8445",), relays=True)
    yield "node/e", c.ReportNetwork("e", range_, subnet_refused=f"8.8.8.0/24 is outside of {range_}")


_TAINT = Taint("battery", "low", TaintEffect.NO_SCHEDULE)


def _planned(replica_id: str, generation: int, node_id: str = "", *, attempt: int = 0) -> c.PlannedReplica:
    decision = PlacementDecision(
        node_id=node_id,
        candidates=(CandidateScore(node_id, 0.625, (ScoreTerm("locality", 0.5, 0.25),)),) if node_id else (),
        rejections=(FilterRejection("taints", "taint battery=low:NoSchedule is not tolerated", ("node-c",), 1),),
        nodes_considered=3,
        decided_at_ms=_START_MS,
        summary=f"placed on {node_id}" if node_id else "no node fits",
    )
    return c.PlannedReplica(replica_id, generation, decision, attempt)


def _status(phase: ReplicaPhase, *, reason: str = "") -> ReplicaStatus:
    return ReplicaStatus(
        phase=phase,
        reason=reason,
        address="10.88.0.2",
        containers=(ContainerStatus("main", "running", started_at_ms=_START_MS, ready=phase is ReplicaPhase.READY),),
        ports=(PortBinding("http", 80, 8080, Protocol.TCP),),
        runtime="fake",
        since_ms=_START_MS,
    )


def without_schema(log: list[bytes]) -> list[bytes]:
    """Returns the entries without the schema that they state, which earlier releases wrote lower."""
    stripped = []
    for data in log:
        try:
            entry = log_pb2.RaftEntry.FromString(data)
        except DecodeError:  # a log also has entries that are none
            stripped.append(data)
            continue
        entry.ClearField("schema")
        stripped.append(entry.SerializeToString(deterministic=True))
    return stripped


def main(directory: Path) -> None:
    for name, entries_of in LOGS.items():
        path, log = directory / f"{name}.hex", entries_of()
        committed = [bytes.fromhex(line) for line in path.read_text().splitlines()] if path.exists() else []
        if without_schema(log[: len(committed)]) == without_schema(committed):
            log[: len(committed)] = committed
        for ending, written in (
            ("hex", [data.hex() for data in log]),
            ("hashes", [state_hash(state) for state in replay(log)]),
        ):
            path = directory / f"{name}.{ending}"
            before = path.read_text().splitlines() if path.exists() else []
            if written[: len(before)] != before:
                raise SystemExit(f"{path}: committed entries would change; only append new ones")
            path.write_text("".join(f"{line}\n" for line in written))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
