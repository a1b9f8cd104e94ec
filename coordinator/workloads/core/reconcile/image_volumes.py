"""Provides volumes for replicas that wait on their image's `VOLUME`s. See `cloudless.core.translated.image_volumes`."""

from collections.abc import Iterable

from cloudless.coordinator.access.core.quotas.limits import storage_excess
from cloudless.coordinator.core.commands import AmendGeneration
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.demand import sizes_to_create, volume_demand
from cloudless.coordinator.volumes.core.inventory import free_bytes
from cloudless.coordinator.workloads.core.scheduler import attributes, filters
from cloudless.coordinator.workloads.core.scheduler.host_grants import grant_filters
from cloudless.core.model import Replica, WorkloadRecord
from cloudless.core.rules import validation
from cloudless.core.rules.stateful import ordinal_name_violations
from cloudless.core.spec import WorkloadSpec
from cloudless.core.syntax.quantity import format_bytes
from cloudless.core.translated import image_volumes


def amendment(state: State, record: WorkloadRecord, without_volumes: Iterable[Replica]) -> AmendGeneration | None:
    """Returns the amendment that adds the volumes that one of these replicas lacks, or None. If they cannot be
    provided, the replicas run with directories of their own, and the API refuses changes that would erase those."""
    for replica in () if record.deleting else without_volumes:
        spec = state.spec_of(replica)
        assert spec is not None
        if image_volumes.is_implied(record.metadata, spec) or (image_volumes.keeps(spec) and _requested(replica)):
            return _amendment(state, record, spec, replica)
    return None


def _amendment(state: State, record: WorkloadRecord, spec: WorkloadSpec, first: Replica) -> AmendGeneration:
    namespace, name = record.metadata.namespace, record.metadata.name
    replicas = (replica for replica in state.replicas_of(namespace, name) if replica.node_id and not replica.stopping)
    peers = [replica for replica in replicas if replica.generation == first.generation]
    paths = ", ".join(sorted({path for own in _requested(first).values() for path in own}))[:400]
    subject = f"the image's VOLUME {paths}".rstrip()
    amended = image_volumes.with_volumes(record.metadata, spec, _requested(first))
    if why := _obstacle(state, record, spec, amended, peers):
        amended, peers = image_volumes.with_keeping(spec, keep=False), list(filter(_requested, peers))
        if image_volumes.is_implied(record.metadata, amended):
            amended = image_volumes.declined(amended)
        message = f"{subject} is erased with its replica, because {why}"
    else:
        message = f"{subject} is kept in a volume for each replica"
    stops = tuple(replica.id for replica in peers)
    return AmendGeneration(namespace, name, record.revision, first.generation, amended, stops, message, bool(why))


def _requested(replica: Replica) -> dict[str, tuple[str, ...]]:
    """Returns the paths for which a replica's containers request volumes, by container."""
    return {status.name: status.requested_volumes for status in replica.status.containers if status.requested_volumes}


def _obstacle(
    state: State, record: WorkloadRecord, spec: WorkloadSpec, amended: WorkloadSpec, peers: list[Replica]
) -> str:
    """Returns why the workload cannot get the volumes of the amended spec, or "" if it can."""
    for replica in peers:
        if any(status.has_image_volumes for status in replica.status.containers):
            return f"replica {replica.id} already has files there, which a volume would hide"
    if amended == spec:
        return "the manifest mounts something there"
    for violation in (*validation.validate_spec(amended), *ordinal_name_violations(record.metadata.name, amended)):
        return violation.message
    for replica in peers:  # an older agent did not wait, so its container may have written data
        if state.nodes[replica.node_id].device.spec_schema < image_volumes.SCHEMA:
            return f"the agent of {replica.node_id} is too old to keep it"
    return _lack_of_space(state, record, amended)


def _lack_of_space(state: State, record: WorkloadRecord, spec: WorkloadSpec) -> str:
    """Returns why the suitable nodes lack space for all replicas' new volumes, or "" if they have it."""
    namespace, name = record.metadata.namespace, record.metadata.name
    granted = grant_filters(state, record.metadata, spec)
    parts = [part for rule in filters.kind_filters(spec, granted) for part in rule.parts]
    free = {
        node.id: free_bytes(state, node)
        for node in state.nodes.values()
        if not node.cordoned and not any(part.check(attributes.value(part.facet, node, None)) for part in parts)
    }
    start = spec.ordinals.start if spec.ordinals else 0
    ordinals = range(start, start + record.spec.replicas)
    new = [size for ordinal in ordinals for size in sizes_to_create(state, record.metadata, spec, ordinal)]
    if new and (why := storage_excess(state, namespace, more_bytes=sum(new), more_volumes=len(new))):
        return why
    for ordinal in ordinals:
        # A lost or moving volume needs no space. The replica waits for it: an empty directory would hide its data.
        demand = volume_demand(state, namespace=namespace, workload=name, spec=spec, ordinal=ordinal)
        node_id = demand.node_id or max(free, key=lambda candidate: (free[candidate], candidate), default="")
        needed_bytes = demand.bytes_on(state, state.nodes[node_id]) if node_id in free else demand.new_bytes
        if needed_bytes > free.get(node_id, 0):
            return f"no node that suits the workload has {format_bytes(needed_bytes)} of lent disk space free"
        free[node_id] = free.get(node_id, 0) - needed_bytes
    return ""
