"""Implements VolumeService."""

from typing import Final

from cloudless.airflow_runtime import layout
from cloudless.api.v1 import volume_pb2
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc import access
from cloudless.coordinator.rpc.backend import refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.kind import KindHandlers, PutRequest
from cloudless.coordinator.rpc.request_reading import expected_revision
from cloudless.coordinator.volumes.core import locations
from cloudless.coordinator.volumes.core.checks import check_of
from cloudless.coordinator.volumes.core.schedules import followed_by, is_default_local, policy_of
from cloudless.coordinator.volumes.core.transfers import shown
from cloudless.coordinator.volumes.persistent import files_api
from cloudless.coordinator.volumes.persistent.state import TABLE, DeleteVolume, PutVolume
from cloudless.coordinator.volumes.snapshots import default_snapshots, keepers, mounts
from cloudless.coordinator.volumes.snapshots.copies.plan_standbys import default_obstacle
from cloudless.core.model import Role
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition
from cloudless.resources.snapshotschedule.model import DEFAULT
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, VolumeSpec, validate_volume


class Volumes(KindHandlers[PersistentVolume, VolumeSpec]):
    service = volume_pb2.DESCRIPTOR.services_by_name["VolumeService"]
    table = TABLE
    noun = "volume"
    spec_type = VolumeSpec
    validate = staticmethod(validate_volume)
    put_command = PutVolume
    delete_command = DeleteVolume
    dotted_names = True

    async def write(self, request: PutRequest, metadata: Metadata, spec: VolumeSpec) -> tuple[ApplyResult, State]:
        """Proposes a PutVolume with its location resolved, keeping an unbound clone's source."""
        stored = self._backend.state.table(PersistentVolume).get((metadata.namespace, metadata.name))
        if stored is not None and not stored.status.node_id and not (spec.source or expected_revision(request)):
            # A clone is filled when it gets its node. Deploying its app must not turn it into an empty volume first.
            spec = replace(spec, source=stored.spec.source)
        spec, revision = self._located(metadata, spec, expected_revision(request))
        try:
            return await self._backend.write_or_dry_run(PutVolume(metadata, spec, revision), dry_run=request.dry_run)
        except FailedPrecondition as error:
            if error.reason != "VolumeBound":
                raise
            # The remedy that apply gives predates `volume move`, and cannot change because it is replicated state.
            remedy = f"cloudlessctl volume move {metadata.name} --to {spec.node}"
            raise FailedPrecondition(error.message, reason=error.reason, remedy=remedy) from None

    def deletion(self, request: access.Named) -> Command:
        """Returns the delete command, but refuses it for Airflow's ready workspace while DAGs use that. Their tasks
        hold it only while they run, but none could start without it. The files of a volume that is not ready may be
        gone, and then it must be replaced."""
        state, (namespace, name) = self._backend.state, self.key(request)
        volume = state.table(PersistentVolume).get((namespace, name))
        is_ready = volume is not None and volume.status.phase is VolumePhase.READY and not volume.deleting
        if name == layout.VOLUME and is_ready and (users := mounts.users(state, namespace, name)):
            raise FailedPrecondition(
                f"volume {namespace}/{name} has the files of Airflow's tasks, and is used by {mounts.title(users[0])}",
                reason="VolumeInUse",
                remedy=f"delete the DAGs first, or apply them with {layout.SETTING}=off in the config map `airflow`",
            )
        return super().deletion(request)

    def _located(self, metadata: Metadata, spec: VolumeSpec, revision: int | None) -> tuple[VolumeSpec, int | None]:
        """Checks the grant of a location. Returns the spec with its node, and the revision to expect."""
        state, staged = self._backend.state, self._backend.staged
        stored = state.table(PersistentVolume).get((metadata.namespace, metadata.name))
        if not locations.is_located(spec):
            return spec, revision
        refuse_violations(validate_volume(metadata, spec))
        is_admin = current().caller.may(Role.ADMIN, EVERYWHERE)
        if stored is not None and locations.is_granted(stored.spec, spec):
            # If the volume is deleted meanwhile, this put must not grant it again.
            return spec, stored.revision if revision is None and not is_admin else revision
        of_app = staged is not None and staged().app is not None
        return locations.granted(state, metadata, spec, is_admin=is_admin, of_app=of_app), revision

    def with_status(self, state: State, record: PersistentVolume) -> PersistentVolume:
        """Returns the volume with its derived status: check, keepers, snapshot policy and standby."""
        volume = shown(state, record)
        status = replace(volume.status, check=check_of(state, record), keepers=keepers.others(state, record))
        policy = policy_of(state, record)
        if (schedule := followed_by(state, record)) is not None:
            days = default_snapshots.kept_days(state, record) if schedule.metadata.name == DEFAULT else 0
            status = replace(status, schedule=schedule.metadata.name, snapshots=policy, snapshot_days=days)
        elif policy.schedule and policy != record.spec.snapshots:  # the off-site target is its destination
            status = replace(status, snapshots=policy)
        if is_default_local(state, record):
            status = replace(status, snapshot_obstacle=default_snapshots.obstacle(state, record))
        if (standby := status.standby) is not None and standby.by_default and not (standby.copy or standby.message):
            status = replace(status, standby=replace(standby, message=default_obstacle(state, record)))
        return replace(volume, status=status)


SERVICERS: Final = (Volumes.servicer(), files_api.SERVICER)
