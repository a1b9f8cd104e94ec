"""Assembles the off-site copy of an app: its current revision, and what else it needs to run as it does now."""

import hashlib
import hmac
from collections.abc import Iterable, Iterator
from typing import Any, Final

from cloudless.api.v1 import app_backup_pb2 as pb
from cloudless.api.v1 import app_pb2, spec_pb2, volume_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.changes import planner, protection
from cloudless.changes.change import Intent, Resource
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import leftovers, members
from cloudless.coordinator.apps.core.members import Members, Name
from cloudless.coordinator.apps.definitions import contents, resources
from cloudless.coordinator.apps.offsite.coverage import local_images
from cloudless.coordinator.apps.restore_points import lineage
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.volumes.core.protection import is_covered, protection_of
from cloudless.coordinator.volumes.core.schedules import followed_by, policy_of
from cloudless.coordinator.volumes.core.snapshots import is_restorable, is_usable, own_snapshots
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.label_matching import replica_labels, selects
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import App
from cloudless.resources.ingress.model import Ingress, IngressSpec
from cloudless.resources.snapshotschedule.model import DEFAULT
from cloudless.resources.volume.model import PersistentVolume, is_external
from cloudless.resources.volume.policy import location_of
from cloudless.resources.volumesnapshot.model import VolumeRepository

DIGEST_PURPOSE: Final = "cloudless off-site app digest"  # of its key


def backup_of(state: State, envelope: Envelope, app: App, present: members.Namespace) -> pb.AppBackup:
    """Returns the app's off-site copy. `present` are the resources of its namespace. Raises FailedPrecondition
    (ContentMissing), and the errors of `Envelope.open`."""
    own = members.without_one_offs(members.owned(present, app.metadata))
    workloads = [record for (kind, _), record in own.items() if kind == "Workload"]
    content = contents.opened(state, envelope, app, app.current)
    local = local_images(state, workloads)
    backup = pb.AppBackup(
        metadata=to_proto(app.metadata, spec_pb2.Metadata),
        spec=to_proto(app.spec, app_pb2.AppSpec),
        revision=app.current.number,
        images={tag: digest for tag, digest in app.current.images.items() if tag not in local},
        local_images=local,
        workloads=[_resource(envelope, "Workload", workload).workload for workload in workloads],
    )
    volumes = {("Volume", volume.metadata.name): volume for volume in lineage.volumes_of(state, app)}
    backup.volumes.extend(_volume(state, volume) for volume in volumes.values())
    backup.snapshots.extend(snapshots_of(state, app))
    followed = (followed_by(state, volume) for volume in volumes.values())
    schedules = {
        schedule.metadata.name: schedule for schedule in followed if schedule and schedule.metadata.name != DEFAULT
    }
    for _, schedule in sorted(schedules.items()):
        request = backup.schedules.add(metadata=to_proto(schedule.metadata, spec_pb2.Metadata))
        request.spec.CopyFrom(to_proto(schedule.spec, type(request.spec)))
    if (target := protection_of(state).offsite) is not None:
        backup.location = location_of(target.destination)
    backup.default_protection = any(is_covered(state, volume) for volume in volumes.values())
    buckets = {workload.spec.bucket.name for workload in workloads if workload.spec.bucket}
    backup.buckets.extend(sorted(buckets | {name for kind, name in own if kind == "Bucket"}))

    routes = _routes_by_hand(present, own) | _policies_by_hand(present, workloads)
    needed = leftovers.in_use(state, {**own, **volumes, **routes}, App(app.metadata, history=(app.current,)))
    needed |= {("ServiceAccount", workload.spec.service_account) for workload in workloads}
    if (git := app.spec.git) is not None:
        needed |= {("Secret", secret) for secret in (git.credentials_secret, git.env_secret, git.webhook_secret)}
    stated = resources.by_name(content, app.metadata)
    for name, resource in stated.items():
        if name[0] == "Secret" and name in own and resource.HasField("secret"):
            now = _resource(envelope, "Secret", own[name]).secret
            if dict(now.data) != dict(resource.secret.data) or not set(now.audiences) <= set(resource.secret.audiences):
                resource.stored.kind, resource.stored.name = name
                needed.add(name)
    beside = {name for name in needed & present.keys() if name not in stated or stated[name].HasField("stored")}
    beside |= {
        ("Bucket", bucket) for bucket in backup.buckets
    } & present.keys()  # they are filled before the app is applied
    # Otherwise a restore would open a route that a user has restricted.
    beside |= {name for name, record in own.items() if name[0] == "Ingress" and _is_changed(name, record)}
    beside |= {name for name, record in own.items() if members.is_domain(record)}
    backup.resources.extend(
        _resource(envelope, name[0], present[name])
        for name in resources.in_order(beside | routes.keys())
        if name[0] not in ("Workload", "Volume")
    )
    # A route that is down has its audience only in the fabric's memory of its host.
    for put in (
        resource.ingress for name, resource in stated.items() if resource.HasField("ingress") and name not in present
    ):
        metadata = replace(from_proto(put.metadata, Metadata), namespace=app.metadata.namespace)
        metadata = replace(metadata, labels={**metadata.labels, APP: app.metadata.name})
        route = Resource("Ingress", metadata, from_proto(put.spec, IngressSpec))
        if protection.undeclared(route := planner.merged(StoredState(state), route, Intent(app=app.metadata))):
            backup.resources.append(_resource(envelope, "Ingress", route))
    backup.content.CopyFrom(content)
    return backup


def digest_of(backup: pb.AppBackup, key: bytes) -> str:
    """Returns the digest of the app's definition, a dot, and that of its snapshots. The first is keyed, because the log
    stores it and the backup has secrets."""
    definition = pb.AppBackup()
    definition.CopyFrom(backup)
    definition.ClearField("snapshots")
    digest = hmac.digest(key, definition.SerializeToString(deterministic=True), "sha256").hex()[:32]
    return f"{digest}.{data_digest(backup.snapshots)}"


def matches(backup: pb.AppBackup, digest: str, key: bytes) -> bool:
    """Returns whether the copy with this digest is current. One of release 0.3 is judged by the fields that it has."""
    if "." in digest:
        return digest_of(backup, key) == digest
    earlier = pb.AppBackup()
    earlier.CopyFrom(backup)
    for field in ("schedules", "default_protection", "location"):
        earlier.ClearField(field)
    for volume in earlier.volumes:
        volume.ClearField("size_bytes")
    return digest_of(earlier, key).partition(".")[0] == digest


def data_digest(snapshots: Iterable[pb.AppBackupSnapshot]) -> str:
    """Returns 16 hex digits of a hash of the snapshots' volumes and ids, not of their contents."""
    return hashlib.sha256(repr([(snap.volume, snap.id, snap.newest_id) for snap in snapshots]).encode()).hexdigest()[
        :16
    ]


def snapshots_of(state: State, app: App) -> Iterator[pb.AppBackupSnapshot]:
    """Yields the entry of the snapshot that the app's copy names for each of its volumes."""
    namespace, repositories = app.metadata.namespace, state.table(VolumeRepository)
    for name, snapshot in lineage.off_site_snapshots(state, app).items():
        status, repository = snapshot.status, repositories[namespace, snapshot.status.repository]
        volume = state.table(PersistentVolume)[namespace, name]
        histories = () if name in lineage.returning_to(state, app) else lineage.histories_of(state, volume)
        # A snapshot that is lost, or that the volume's contents do not descend from, must not pass for a later one.
        own = filter(is_usable, own_snapshots(state, volume))
        left = (
            snapshot.status.id
            for snapshot in own
            if snapshot.status.history not in histories or not is_restorable(state, snapshot)
        )
        yield pb.AppBackupSnapshot(
            volume=name,
            repository=status.repository,
            id=status.id,
            root=status.root,
            size_bytes=status.size_bytes,
            newest_id=max((status.id, *left)),
            location=location_of(repository.destination) if repository.destination else "",
        )


def is_down(app: App, present: Members) -> bool:
    """Returns whether the app's revision has workloads, and all of them are deleted."""
    wanted = [("Workload", member.name) for member in app.current.members if member.kind == "Workload"]
    return bool(wanted) and all(name not in present or present[name].deleting for name in wanted)


def _volume(state: State, volume: PersistentVolume) -> pb.AppBackupVolume:
    """Describes a volume for an app's backup: its spec, size and snapshot location."""
    policy = policy_of(state, volume)
    return pb.AppBackupVolume(
        metadata=to_proto(volume.metadata, spec_pb2.Metadata),
        spec=to_proto(volume.spec, volume_pb2.VolumeSpec),
        created_at_ms=volume.created_at_ms,
        has_snapshots=bool(policy.destination and policy.schedule),
        location=location_of(policy.destination) if policy.destination else "",
        size_bytes=0 if volume.status.thin or is_external(volume.spec) else volume.status.size_bytes,
    )


def _routes_by_hand(present: Members, own: Members) -> dict[Name, object]:
    """Returns the ingresses of no app that route only to this app's services."""
    found = {}
    for name, record in present.items():
        if name[0] == "Ingress" and not members.is_owned(record.metadata):
            services = {backend.service for backend in (*record.spec.rules, record.spec.default_backend) if backend}
            if services and all(("Service", service) in own for service in services):
                found[name] = record
    return found


def _policies_by_hand(present: Members, workloads: list[WorkloadRecord]) -> dict[Name, object]:
    """Returns the network policies and disruption budgets of no app that select one of these workloads."""
    labels = [replica_labels(workload.metadata, workload.spec) for workload in workloads]
    return {
        name: record
        for name, record in present.items()
        if name[0] in ("NetworkPolicy", "DisruptionBudget") and not members.is_owned(record.metadata)
        if any(selects(record.spec.selector, label_set) for label_set in labels)
    }


def _is_changed(name: Name, record: Ingress) -> bool:
    """Returns whether the resource has restrictions that its files do not declare."""
    return bool(protection.undeclared(Resource(name[0], record.metadata, record.spec)))


def _resource(envelope: Envelope, kind: str, record: Any) -> app_pb2.AppResource:
    """Returns the request that creates this stored resource again."""
    resource = app_pb2.AppResource()
    request = getattr(resource, kind.lower())
    request.metadata.CopyFrom(to_proto(members.metadata_of(record), spec_pb2.Metadata))
    if kind == "Secret":
        secret = record.secret
        request.type, request.immutable, request.expires_at_ms = secret.type, secret.immutable, secret.expires_at_ms
        request.audiences.extend(secret.audiences)
        request.data.update(envelope.open(record))
    else:
        request.spec.CopyFrom(to_proto(record.spec, type(request.spec)))
    return resource
