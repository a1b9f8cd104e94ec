"""Decides, in apply, whether a new generation is prepared before its rollout.

While a workload has a `Preparation`, the reconciler starts no replica of its newest generation, and keeps the previous
one running. `apps.updates.preparing` takes the steps, and ends it.
"""

from typing import Final, NamedTuple

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.inventory import has_volumes
from cloudless.coordinator.workloads.core.records import rollouts
from cloudless.core.containers.copied_files import CopiedFiles, copied_files
from cloudless.core.model import Preparation, Replica, ReplicaPhase, WorkloadRecord, WorkloadRevision
from cloudless.core.replacing import replace
from cloudless.core.rules.image import is_pinnable, pull_policy, references_of
from cloudless.core.sleep import SLEEP
from cloudless.core.spec import ImagePullPolicy, RolloutStrategy, WorkloadSpec, WorkloadType, all_containers
from cloudless.core.syntax.labels import APP, COMPOSE_ONE_OFF, COMPOSE_SERVICE
from cloudless.resources.app.model import App
from cloudless.resources.volume.model import PersistentVolume, VolumePhase

PULLING, SNAPSHOTTING, WAITING = "Pulling", "Snapshotting", "Waiting"
NO_SNAPSHOT: Final = "SnapshotFailed"  # the reason of a preparation that a commit cannot pass
_RUNS: Final = (ReplicaPhase.RUNNING, ReplicaPhase.READY)


class Upload(NamedTuple):
    """Describes a small bind mount of a Compose service."""

    volume: PersistentVolume
    files: CopiedFiles
    paths: frozenset[str]


def prepared(t: Transition, before: WorkloadRecord, after: WorkloadRecord) -> WorkloadRecord:
    """Returns `after`, which has a new generation, with the preparation that it needs."""
    pending, keeps_data = before.preparation, has_volumes(after.spec) or APP in after.metadata.labels
    running = running_generation(t.state, before)
    is_asleep = before.stopped_by == (SLEEP,)
    if not (pending or running or is_asleep or keeps_data) or versions.level(t.state) < REVISIONS_SCHEMA:
        return after
    preparation = pending or Preparation(previous=running or before.generation, serves=bool(running) or is_asleep)
    old, new = rollouts.revision_of(after, preparation.previous), after.history[-1]
    interrupts = running and old is not None and (stops_first(after.spec) or has_volumes(old.spec))
    is_due = pending or interrupts or has_other_images(old, new) or moving_tags(new)
    if not (is_due or uploads_at_stake(t.state, after)):
        return after
    serves = preparation.serves and before.stopped_by in ((), (SLEEP,))
    return replace(after, preparation=restarted(t, replace(preparation, id=t.index, serves=serves)))


def of_one_off(t: Transition, job: WorkloadRecord) -> Preparation | None:
    """Returns the preparation for a `compose run` job whose images differ from its service's, or else None. That is how
    a new image migrates the data before `compose up`, so snapshots precede it too."""
    labels = job.metadata.labels
    if labels.get(COMPOSE_ONE_OFF) != "True" or versions.level(t.state) < REVISIONS_SCHEMA:
        return None
    service = {key: value for key, value in labels.items() if key != COMPOSE_ONE_OFF}
    peers = (record for key, record in t.state.workloads.items() if key[0] == job.metadata.namespace)
    is_new = any(
        peer.metadata.labels == service and has_other_images(peer.history[-1], job.history[-1]) for peer in peers
    )
    return of_first_start(t) if is_new else None


def of_first_start(t: Transition) -> Preparation:
    """Returns a preparation that begins with snapshots. No replica stops for a new workload, so it pulls for itself."""
    return Preparation(t.index, SNAPSHOTTING, t.now_ms)


def of_uploads(t: Transition, record: WorkloadRecord) -> Preparation | None:
    """Returns a waiting preparation for a new workload whose images need no snapshot, if uploads are at stake."""
    is_due = uploads_at_stake(t.state, record) and versions.level(t.state) >= REVISIONS_SCHEMA
    return Preparation(t.index, WAITING, t.now_ms) if is_due else None


def uploads_at_stake(state: State, record: WorkloadRecord) -> list[Upload]:
    """Returns the uploads whose volume may have other versions of `paths`. A path that the app's previous revision had
    is left out, because a rollback brings it back."""
    namespace, labels = record.metadata.namespace, record.metadata.labels
    if COMPOSE_SERVICE not in labels or labels.get(COMPOSE_ONE_OFF) == "True":
        return []
    app, pending = state.table(App).get((namespace, labels.get(APP, ""))), record.preparation
    old = rollouts.revision_of(record, pending.previous) if pending and app and app.history[:-1] else None
    kept = {copy.volume: copy.paths for copy in copied_files(old.spec)} if old else {}
    found = []
    for copy in copied_files(record.spec):
        volume = state.table(PersistentVolume).get((namespace, copy.volume))
        others = copy.paths - kept.get(copy.volume, frozenset())
        if others and volume is not None and volume.status.epoch and volume.status.phase is VolumePhase.READY:
            found.append(Upload(volume, copy, others))
    return found


def restarted(t: Transition, preparation: Preparation) -> Preparation:
    """Returns the preparation reset to pulling. `since_ms` always changes, so the leader asks the nodes again."""
    since_ms = t.now_ms + (t.now_ms == preparation.since_ms)
    return replace(preparation, step=PULLING, since_ms=since_ms, reason="", message="", volumes=())


def live_replicas(state: State, record: WorkloadRecord) -> list[Replica]:
    """Returns the workload's replicas that are placed, and neither stopping nor finished."""
    replicas = state.replicas_of(record.metadata.namespace, record.metadata.name)
    return [replica for replica in replicas if replica.node_id and not (replica.stopping or replica.finished)]


def running_generation(state: State, record: WorkloadRecord) -> int:
    """Returns the generation of a service that a rollout would interrupt, preferably the stable one, or 0."""
    if record.stopped_by or record.spec.type not in rollouts.ROLLED:
        return 0
    stable, replicas = record.rollout.stable_generation if record.rollout else 0, live_replicas(state, record)
    known = state.replicas_of(record.metadata.namespace, record.metadata.name)  # also one that waits for its node
    if any(replica.generation == stable and not (replica.stopping or replica.finished) for replica in known):
        return stable
    return max((replica.generation for replica in replicas if replica.status.phase in _RUNS), default=0)


def stops_first(spec: WorkloadSpec) -> bool:
    """Returns whether a rollout to this spec stops a replica before its successor is available."""
    if spec.type not in (WorkloadType.SERVICE, None) or spec.ordinals is not None or has_volumes(spec):
        return True
    return spec.rollout.strategy is RolloutStrategy.RECREATE or spec.rollout.max_unavailable > 0


def has_other_images(old: WorkloadRevision | None, new: WorkloadRevision) -> bool:
    """Returns whether the new revision is the first, names new images, or pins other digests."""
    if old is None:
        return True
    is_named_anew = not references_of(new.spec) <= references_of(old.spec)
    return is_named_anew or rollouts.images_differ(old.image_digests, new.image_digests)


def moving_tags(revision: WorkloadRevision) -> set[str]:
    """Returns the tags that a start resolves at their registry."""
    always = (
        container for container in all_containers(revision.spec) if pull_policy(container) is ImagePullPolicy.ALWAYS
    )
    return {container.image for container in always if is_pinnable(container)} - revision.image_digests.keys()


def is_running(state: State, record: WorkloadRecord) -> bool:
    """Returns whether any live replica of the workload runs on a ready node."""
    return any(
        replica.status.phase in _RUNS and state.is_ready(replica.node_id) for replica in live_replicas(state, record)
    )
