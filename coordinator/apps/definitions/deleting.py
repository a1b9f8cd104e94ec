"""Stages the deletion of an app's resources, and of the app itself."""

from contextlib import suppress
from typing import Any

from cloudless.api.v1 import app_pb2 as pb
from cloudless.changes import narrowing
from cloudless.changes.change import Intent, Resource
from cloudless.coordinator.access.host_grants.state import DeleteHostGrant
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import audiences, leftovers, members
from cloudless.coordinator.apps.core.history import find_app, require_no_update
from cloudless.coordinator.apps.definitions import contents, resources
from cloudless.coordinator.apps.definitions.applying import Outcome
from cloudless.coordinator.apps.definitions.state import DeleteApp, PutApp
from cloudless.coordinator.apps.updates.trial import last_verdict
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.rpc.call import current as current_call
from cloudless.coordinator.rpc.services.workload.admission import role_in
from cloudless.coordinator.rpc.staging import Stage
from cloudless.coordinator.volumes.core.inventory import mounting
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import GIT_OF, RESTRICTED_BY
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.model import App
from cloudless.resources.hostgrant.model import HostGrant


async def delete_app(stage: Stage, namespace: str, request: pb.DeleteAppRequest) -> Outcome:
    """Stages the deletion of the app and its resources, except those to keep; returns each one's fate."""
    app, changes = find_app(stage.state, namespace, request.name), {}
    require_no_update(app)
    stage.intent = Intent(app=app.metadata, removes_app=True)
    keeps_record = request.keep_record or request.keep_orphans
    for verdict in last_verdict(stage.state, app) if keeps_record else ():
        await stage.backend.write(verdict)
    if keeps_record:
        await _remember_restrictions(stage, find_app(stage.state, namespace, request.name))
    volumes = members.volumes_of(stage.state, app.metadata)
    external = _external_volumes(stage, app) if request.volumes else set()
    own = members.owned(members.resources_in(stage.state, namespace), app.metadata)
    current = {(member.kind, member.name) for member in app.current.members}
    left = {name: record for name, record in members.without_one_offs(own).items() if name not in current}
    orphans = leftovers.orphans(left, ()) if request.keep_orphans else set()

    async def delete(name: members.Name) -> None:
        await resources.delete(stage, namespace, name, erase_data=request.erase_data or request.volumes)
        changes[name] = "deleted"

    for name in reversed(resources.in_order(own)):
        if name in orphans:
            changes[name] = "orphaned"
        elif leftovers.is_kept(name, own[name]) or (keeps_record and members.is_domain(own[name])):
            changes[name] = "kept"
        elif name[0] not in leftovers.CONFIGURATION:
            await delete(name)
    for name in (("Volume", volume.metadata.name) for volume in volumes):
        changes[name] = "kept"
        # As in Docker, a volume that something else uses stays. That includes a workload that is only stopped.
        if (
            request.volumes
            and name[1] not in external
            and all(workload.deleting for workload in mounting(stage.state, namespace, name[1]))
        ):
            await delete(name)
    remaining = members.resources_in(stage.state, namespace)
    used = leftovers.in_use(stage.state, remaining.linked(own), app if keeps_record else replace(app, history=()))
    for name in own:
        if name[0] in leftovers.CONFIGURATION and name not in changes:
            changes[name] = "kept"
            if name not in used:
                await delete(name)
    if not keeps_record:
        await stage.backend.write(DeleteApp(namespace, request.name))
        for command in contents.unused(stage.state, app.metadata):
            await stage.backend.write(command)
        for name, record in remaining.items():
            if name[0] in ("Secret", "Ingress") and members.metadata_of(record).labels.get(GIT_OF) == request.name:
                await delete(name)
        if (namespace, request.name) in stage.state.table(HostGrant):  # the next app of this name is another
            await stage.backend.write(DeleteHostGrant(namespace, request.name))
            changes["HostGrant", request.name] = "deleted"
    for update in audiences.to_remember(stage.change, stage.state):
        await stage.backend.write(update)
    return Outcome("deleted", changes, [] if keeps_record else list(audiences.fates(stage.change, stage.state, app)))


async def _remember_restrictions(stage: Stage, app: App) -> None:
    """Stages an annotation on the app that remembers the restrictions made outside its files."""
    if text := narrowing.to_remember(StoredState(stage.state), Resource("App", app.metadata, app)):
        metadata = replace(app.metadata, annotations={**app.metadata.annotations, RESTRICTED_BY: text})
        await stage.backend.write(
            PutApp(metadata, app.spec, app.revision, role_in(current_call().caller, metadata.namespace))
        )


def _external_volumes(stage: Stage, app: App) -> set[str]:
    """Returns the volumes that the app's source mounts and does not declare, even if they still have its label."""
    specs: list[Any] = [workload.spec for workload in members.workloads_of(stage.state, app.metadata)]
    with suppress(FailedPrecondition):  # after `compose down`, only the revision has its workloads
        content = contents.opened(stage.state, Envelope.of(stage.backend.keyring), app, app.current)
        specs += (resource.workload.spec for resource in content.resources if resource.HasField("workload"))
    mounted = {volume.persistent.name for spec in specs for volume in spec.volumes if volume.persistent}
    return mounted - {member.name for member in app.current.members if member.kind == "Volume"}
