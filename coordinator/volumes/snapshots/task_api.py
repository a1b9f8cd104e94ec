"""Implements VolumeTaskService, which gives a node the keys for its tasks, and takes its reports."""

import asyncio
import hmac
import re
from typing import Final

import msgspec
from prometheus_client import Counter

from cloudless.api.v1 import volume_task_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.backups.repository.about import About, key_check
from cloudless.coordinator.access.secrets import destinations
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.versions import level
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.storage.buckets.sealing import internal_bucket
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES, UPLOAD_SCHEMA
from cloudless.coordinator.volumes.core.standbys import is_standby, round_of
from cloudless.coordinator.volumes.core.tasks import BUCKET_PREFIX, BoundTask
from cloudless.coordinator.volumes.snapshots import key_holders, results, scrubs
from cloudless.coordinator.volumes.snapshots.commands import RecordVolumeTask
from cloudless.coordinator.volumes.snapshots.external import passwords
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import PATH_LENGTH_MAX, PATHS_MAX, VolumeTaskState, VolumeTaskStatus
from cloudless.errors import FailedPrecondition
from cloudless.observe.replica_text import ReplicaMask
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import VolumeRepository, VolumeSnapshot

PROGRESS_INTERVAL_MS: Final = 1_500  # between two entries of one task that only update its progress
_QUIET_MS: Final = 10_000  # a standby's round is usually shorter, and then needs no entry for its progress
_SNAPSHOTS_MAX: Final = 256  # of one volume
_REGION: Final = "us-east-1"

RESULTS = Counter("cloudless_volume_task_results_total", "Results of volume tasks.", ["task", "result"])


def report_entry(state: State, node_id: str, status: VolumeTaskStatus, *, now_ms: int) -> RecordVolumeTask | None:
    """Returns the entry for a node's task report; None if it is not worth one. Raises NotFound, InvalidArgument."""
    assigned = results.assigned_task(state, node_id, status.task_id)
    results.check_status(assigned, status)
    status = replace(
        status,
        step=status.step[: results.LABEL_MAX],
        root=status.root[:128],
        reason=status.reason[: results.LABEL_MAX],
        message=status.message[: results.MESSAGE_MAX],
        restored_percent=max(0, min(status.restored_percent, 100)),
        damaged_paths=tuple(path[-PATH_LENGTH_MAX:] for path in status.damaged_paths[:PATHS_MAX]),
        damage=status.damage and scrubs.bounded(status.damage),
        damaged_snapshots=status.damaged_snapshots[:_SNAPSHOTS_MAX],
        unchanged=status.unchanged and level(state) >= UPLOAD_SCHEMA,
    )
    if status.state is VolumeTaskState.RUNNING:
        scrub = assigned.task.scrub
        if assigned.task.prune or assigned.task.check or assigned.task.upload or (scrub and not scrub.urgent):
            return None  # their records have no progress
        last = results.progress_of(state, assigned)
        if last and 0 <= now_ms - last.reported_at_ms < PROGRESS_INTERVAL_MS:
            return None
        copy = state.table(PersistentVolume)[assigned.key] if assigned.task.send or assigned.task.receive else None
        if copy is not None and is_standby(copy) and 0 <= now_ms - round_of(copy).started_at_ms < _QUIET_MS:
            return None
        if last and (last.step, last.done_bytes, last.message) == (status.step, status.done_bytes, status.message):
            return None
    return None if results.is_fenced(assigned.task.capture, status) else RecordVolumeTask(node_id, status)


class VolumeTasks:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def OpenVolumeTask(self, request: pb.OpenVolumeTaskRequest, context: object) -> pb.OpenVolumeTaskResponse:
        """Returns the repository's key and access for a task of the calling node, if that is trusted."""
        state = self._backend.state
        assigned = results.assigned_task(state, current().caller.name, request.task_id)
        namespace, name = assigned.key[0], assigned.task.repository
        if assigned.task.upload is not None and request.source:
            name = assigned.task.upload.source
        if not name:
            raise FailedPrecondition("a copy from node to node uses no repository", reason="NoRepository")
        note_for_audit(detail=f"{_verb(assigned)} of {namespace}/{assigned.key[1]}")
        key_holders.require_trusted(state, current().caller.name, assigned)
        repository = state.table(VolumeRepository)[namespace, name]
        response = await opened(self._backend, repository, current().caller.name)
        if passwords.is_watched(repository):
            await self._compare_password(repository, key_check(response.repository_key), assigned)
        response.about = _about(state, assigned) if response.endpoint else ""
        return response

    async def _compare_password(self, repository: VolumeRepository, check: str, assigned: BoundTask) -> None:
        """Records the key check, and refuses a capture or check if the password has changed. So no repository gets
        snapshots with two passwords, and no check takes a new one for damage."""
        if passwords.is_news(repository, check):
            await self._backend.write(passwords.RecordRepositoryPassword(*REPOSITORIES.key(repository), check))
        if repository.key_check not in ("", check) and assigned.task.restore is None and assigned.task.prune is None:
            raise FailedPrecondition(
                "the PASSWORD in the destination's secret has changed",
                reason="PasswordChanged",
                remedy="take a new snapshot",
            )

    async def ReportVolumeTask(
        self, request: pb.ReportVolumeTaskRequest, context: object
    ) -> pb.ReportVolumeTaskResponse:
        """Logs a node's task report if it is worth an entry, and returns whether it changed the state."""
        backend, node_id, status = self._backend, current().caller.name, from_proto(request.status, VolumeTaskStatus)
        verb = _verb(results.assigned_task(backend.state, node_id, status.task_id))
        if status.reason == "HookFailed":
            status = replace(status, message=_masked(backend.state, node_id, status.message))
        command = report_entry(backend.state, node_id, status, now_ms=backend.store.now_ms())
        recorded = command is not None and (await backend.write(command)).changed != "unchanged"
        if recorded and status.state is not VolumeTaskState.RUNNING:
            RESULTS.labels(verb, str(status.state).lower()).inc()
        return pb.ReportVolumeTaskResponse(recorded=recorded)


def _masked(state: State, node_id: str, message: str) -> str:
    """Masks the secrets of the replica that a hook's failure names. An older agent sends a hook's output as it is."""
    named = re.search(r" in replica (\S+): ", message)
    replica = state.replicas.get(named[1]) if named else None
    spec = state.spec_of(replica) if replica is not None and replica.node_id == node_id else None
    return ReplicaMask.of_spec(replica.id, spec).message(message) if replica and spec else message


async def opened(backend: Backend, repository: VolumeRepository, node_id: str) -> pb.OpenVolumeTaskResponse:
    """Returns the location and keys of a repository, for a node that the caller has found to be trusted."""
    namespace, name = repository.metadata.namespace, repository.metadata.name
    if (to := repository.destination) is not None:
        envelope, now_ms = Envelope.of(backend.keyring), backend.clock.now_ms()
        values = destinations.credentials(backend.state, envelope, namespace, to, now_ms=now_ms)
        response = await asyncio.to_thread(destinations.opened, to, repository.imported_from or name, values)
        response.first_versions = repository.include_deleted
        return response
    key_id, secret, data_key = await internal_bucket(
        backend, namespace, BUCKET_PREFIX + name, node_id, is_local=bool(repository.keepers)
    )
    return pb.OpenVolumeTaskResponse(
        repository_key=hmac.digest(data_key, b"cloudless volume repository v1", "sha256"),
        region=_REGION,
        bucket=BUCKET_PREFIX + name,
        access_key_id=key_id,
        secret_access_key=secret,
    )


def _about(state: State, assigned: BoundTask) -> str:
    """Returns the JSON description that a capture or an upload stores with its snapshot; empty for other tasks."""
    if assigned.task.capture is None and assigned.task.upload is None:
        return ""
    snapshot = state.table(VolumeSnapshot)[assigned.key]
    about = About(
        fabric=state.trust_domain,
        namespace=snapshot.metadata.namespace,
        source=snapshot.spec.volume,
        source_created_at_ms=snapshot.status.volume_created_at_ms,
        name=snapshot.metadata.name,
        taken_at_ms=snapshot.status.started_at_ms,
        size_bytes=snapshot.status.size_bytes,
        files=snapshot.status.files,
        partial=assigned.task.capture is not None and assigned.task.capture.ahead,
        volume_size_bytes=snapshot.status.volume_size_bytes,
    )
    return msgspec.json.encode(about).decode()


def _verb(assigned: BoundTask) -> str:
    """Returns the kind of a task, which is the first word of its id."""
    return assigned.task.id.partition("-")[0]


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["VolumeTaskService"],
    VolumeTasks,
    (
        Method("OpenVolumeTask", AGENT, READ, None, audit=Audit.SECRET),
        Method("ReportVolumeTask", AGENT, WRITE, None, audit=Audit.DENIALS),
    ),
)
