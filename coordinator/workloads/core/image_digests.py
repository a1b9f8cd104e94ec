"""Pins the image tags of a workload's generation to digests.

The digests are outside the template, so recording one replaces no replica. An app supplies them with the workload.
Otherwise the first node that starts a container reports the digest that it resolved.
"""

from collections.abc import Mapping

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workloads.core.generations import announce_rollout, next_generation
from cloudless.coordinator.workloads.core.records import rollouts, runs
from cloudless.core.model import Replica, ReplicaStatus, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.rules.image import is_digest, pinnable_tags, pull_policy
from cloudless.core.spec import ImagePullPolicy, Metadata, WorkloadSpec, WorkloadType, all_containers
from cloudless.core.syntax.labels import APP, COMPOSE_ONE_OFF


def digests_of(record: WorkloadRecord, generation: int | None = None) -> Mapping[str, str]:
    """Returns the known digests of a generation (None: the current one), by reference as written in the spec."""
    revision = rollouts.revision_of(record, record.generation if generation is None else generation)
    return {} if revision is None else revision.image_digests


def digests_of_replica(state: State, replica: Replica) -> Mapping[str, str]:
    """Returns the pinned digests of the replica's generation, or nothing if its workload is gone."""
    record = state.workloads.get((replica.namespace, replica.workload))
    return {} if record is None else digests_of(record, replica.generation)


def used_by(spec: WorkloadSpec, digests: Mapping[str, str]) -> dict[str, str]:
    """Returns the part of `digests` that applies to the spec."""
    return {tag: digests[tag] for tag in pinnable_tags(spec) if tag in digests} if digests else {}


def inherited(record: WorkloadRecord, spec: WorkloadSpec) -> dict[str, str]:
    """Returns the digests that the next generation starts with. A workload resolves its tags again, but the member of
    an app keeps the app's images unless its pull policy is Always."""
    if APP not in record.metadata.labels:
        return {}
    moving = {container.image for container in all_containers(spec) if pull_policy(container) is ImagePullPolicy.ALWAYS}
    return {tag: digest for tag, digest in used_by(spec, digests_of(record)).items() if tag not in moving}


def of_service(state: State, metadata: Metadata, spec: WorkloadSpec) -> dict[str, str]:
    """Returns, for the job of a `compose run`, its service's digests: a newer image could migrate the service's
    data."""
    if metadata.labels.get(COMPOSE_ONE_OFF) != "True":
        return {}
    own = {key: value for key, value in metadata.labels.items() if key != COMPOSE_ONE_OFF}
    records = (state.workloads[key] for key in sorted(key for key in state.workloads if key[0] == metadata.namespace))
    return next((used_by(spec, digests_of(record)) for record in records if record.metadata.labels == own), {})


def set_digests(t: Transition, namespace: str, name: str, digests: Mapping[str, str], *, cause: str = "") -> bool:
    """Gives a stored workload these digests, and returns whether that started a new generation.

    A digest that differs from the current generation's starts one. A digest that was unknown is only recorded.
    References that the workload does not use are ignored, and those missing from `digests` stay as they are.
    """
    record = t.workload(namespace, name)
    known = digests_of(record)
    wanted = {**known, **used_by(record.spec, digests)}
    if not rollouts.images_differ(known, wanted):
        _record(t, record, record.generation, wanted)
        return False
    updated = replace(record, updated_at_ms=t.now_ms)
    t.put_workload(next_generation(t, updated, record.spec, cause=cause, image_digests=wanted))
    announce_rollout(t, record.metadata, record.generation + 1)
    return True


def learn(t: Transition, replica: Replica, status: ReplicaStatus) -> bool:
    """Records the digests that a replica reports, and returns whether one was new. `replica` has the earlier status.

    Nodes that start at the same time may resolve a tag differently. The replica that reports later is then replaced.
    One that was already running, as after an upgrade, continues until its next start.
    """
    reported = [container for container in status.containers if is_digest(container.tag_digest)]
    spec = t.state.spec_of(replica) if reported else None
    if spec is None or replica.stopping or spec.type is WorkloadType.CRON or spec.step is not None:
        return False
    record = t.state.workloads[replica.namespace, replica.workload]
    digests, tags = dict(digests_of(record, replica.generation)), pinnable_tags(spec)
    images = {member.name: member.image for member in all_containers(spec) if member.image in tags}
    started = {earlier.name: earlier.started_at_ms for earlier in replica.status.containers}
    deviates = False
    for container in (report for report in reported if report.name in images):
        differs = digests.setdefault(images[container.name], container.tag_digest) != container.tag_digest
        deviates |= differs and container.started_at_ms != started.get(container.name)
    _record(t, record, replica.generation, digests)
    stored = t.state.replicas[replica.id]
    if deviates and spec.type not in runs.RUN_TYPES and not stored.finished:  # a job's work is not interrupted
        t.put_replica(replace(stored, stopping=True, stop_reason="Replaced"))
    return digests != digests_of(record, replica.generation)


def _record(t: Transition, record: WorkloadRecord, generation: int, digests: Mapping[str, str]) -> None:
    """Stores the digests in a generation's revision if they differ, without starting a new generation."""
    if digests != digests_of(record, generation):
        history = (
            replace(revision, image_digests=digests) if revision.generation == generation else revision
            for revision in record.history
        )
        t.note_workload(replace(record, history=tuple(history)))
