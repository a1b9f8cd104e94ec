"""Finds why a workload could not start, from the stored state alone, and the nodes that need its images."""

from collections.abc import Collection, Iterator
from functools import partial
from typing import Final, NamedTuple

from cloudless.changes import dependencies
from cloudless.changes.change import Key, Resource, secret_resource
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.demand import VolumeDemand, volume_demand
from cloudless.coordinator.volumes.core.inventory import claims, free_bytes
from cloudless.coordinator.volumes.core.transfers import undecided
from cloudless.coordinator.workloads.core.image_platforms import checks_with_secrets
from cloudless.coordinator.workloads.core.preparation import live_replicas, stops_first
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.records.priority import PRIORITY_GAP
from cloudless.coordinator.workloads.core.scheduler.eligibility import eligible_nodes
from cloudless.core.model import WorkloadRecord
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import WorkloadType
from cloudless.resources.configmap.model import ConfigMap
from cloudless.resources.volume.model import PersistentVolume

UNPLACEABLE: Final = "Unplaceable"
_NOUNS: Final = {"Secret": "secret", "ConfigMap": "config map"}
_SAMPLE: Final = 3  # nodes that pull ahead of a rollout that stops nothing before its successor is available


class StartObstacle(NamedTuple):
    reason: str
    message: str


class Fetched(NamedTuple):
    """Holds the outcome of fetching images. With neither `obstacle` nor `unanswered`, the nodes have them."""

    obstacle: StartObstacle | None = None
    unanswered: str = ""  # why a node must be asked again
    digests: frozenset[str] = frozenset()  # of the manifests that the nodes would start, where known
    replaced: tuple[str, ...] = ()  # the answer to a comparison: the volumes in which uploaded files would be replaced


def start_obstacle(state: State, record: WorkloadRecord, *, now_ms: int) -> StartObstacle | None:
    """Returns why no replica could start, even if the present ones stopped, or None."""
    return next(_missing(state, record, now_ms), None) or _no_node(state, record)


def pulling_nodes(state: State, record: WorkloadRecord) -> list[str]:
    """Returns the nodes that pull images ahead: those whose replicas would be replaced, or else one that could run
    it."""
    possible = _possible_nodes(state, record)
    hosts = {replica.node_id for replica in live_replicas(state, record)}.union(
        record.sleep.nodes if record.sleep else ()
    )
    found = [node_id for node_id in possible if node_id in hosts] or possible[:1]
    return found if stops_first(record.spec) else found[:_SAMPLE]


def pulls_ahead_with(state: State, node_id: str, *, namespace: str, names: Collection[str]) -> bool:
    """Returns whether the node pulls for a workload that is being prepared, or checks the platforms of a new one, and
    that workload names all of these pull secrets."""
    return any(
        (record.preparation is not None and record.preparation.serves and node_id in pulling_nodes(state, record))
        or checks_with_secrets(state, record, node_id)
        for key, record in state.workloads.items()
        if key[0] == namespace and {secret.name for secret in record.spec.image_pull_secrets}.issuperset(names)
    )


def missing_configuration(state: State, record: WorkloadRecord, *, now_ms: int) -> Iterator[StartObstacle]:
    """Yields an obstacle for each secret, config map or key that a new replica would wait for."""
    workload = Resource("Workload", record.metadata, record.spec)
    for lack in dependencies.lacks(partial(_configuration, state), workload, now_ms=now_ms):
        if (noun := _NOUNS.get(lack.key[0])) is not None:  # the demand for volumes says more about those
            yield StartObstacle(lack.key[0] + lack.cause, f"{noun} {lack.key[2]} {lack.text}")


def _missing(state: State, record: WorkloadRecord, now_ms: int) -> Iterator[StartObstacle]:
    """Yields the obstacles from missing secrets and config maps, and from volumes that no replica could use."""
    spec = record.spec
    yield from missing_configuration(state, record, now_ms=now_ms)
    own = range(spec.ordinals.start, spec.ordinals.start + spec.replicas) if spec.ordinals else ()
    causes = (_volume_obstacle(state, record, ordinal) for ordinal in own or (None,))
    if (why := next(causes)) and all(causes):
        yield StartObstacle("VolumeUnavailable", why)


def _volume_obstacle(state: State, record: WorkloadRecord, ordinal: int | None) -> str:
    """Returns why the ordinal's volumes block a placement, or "" if they do not or one is being moved."""
    namespace, workload, spec = record.metadata.namespace, record.metadata.name, record.spec
    held = (state.table(PersistentVolume).get((namespace, name)) for _, name in claims(workload, spec, ordinal))
    if any(volume and undecided(volume) for volume in held):  # a move ends
        return ""
    return volume_demand(state, namespace=namespace, workload=workload, spec=spec, ordinal=ordinal).blocked


def _configuration(state: State, key: Key) -> Resource | None:
    """Returns the stored secret or config map with this key as a Resource, or None."""
    if key[0] == "Secret" and (record := state.table(SecretRecord).get(key[1:])) is not None:
        return secret_resource(record.secret)
    if key[0] == "ConfigMap" and (found := state.table(ConfigMap).get(key[1:])) is not None:
        return Resource("ConfigMap", found.metadata, found.spec)
    return None


def _demand(state: State, record: WorkloadRecord) -> VolumeDemand:
    """Returns what the workload's volumes demand of a node."""
    return volume_demand(state, namespace=record.metadata.namespace, workload=record.metadata.name, spec=record.spec)


def _possible_nodes(state: State, record: WorkloadRecord) -> list[str]:
    """Returns the eligible nodes, restricted to the node of the workload's volumes if they have one."""
    home = _demand(state, record).node_id
    return [node_id for node_id in eligible_nodes(state, record.metadata, record.spec) if home in ("", node_id)]


def _no_node(state: State, record: WorkloadRecord) -> StartObstacle | None:
    """Returns an obstacle if no node would accept a new replica or has the capacity for one, or else None."""
    if record.spec.type is WorkloadType.SYSTEM:  # a selector that matches nothing is the way to turn it off
        return None
    lack: tuple[str, ...] = ()
    for node_id in _possible_nodes(state, record):
        if not (lack := _lack(state, record, node_id)):
            return None
    if lack:
        return StartObstacle(UNPLACEABLE, f"no node that suits it has enough {' and '.join(lack)}")
    where = (
        f"node {home}, which has its volumes, does not"
        if (home := _demand(state, record).node_id)
        else "no ready node would"
    )
    return StartObstacle(UNPLACEABLE, f"{where} accept a new replica; `cloudlessctl plan` shows why")


def _lack(state: State, record: WorkloadRecord, node_id: str) -> tuple[str, ...]:
    """Returns the resources that the node lacks for a replica. Those being replaced or preemptible count as gone."""
    if _demand(state, record).bytes_on(state, state.nodes[node_id]) > free_bytes(state, state.nodes[node_id]):
        return ("space for its new volumes",)
    used = resources.fragment_of(record.spec)
    for replica in state.replicas_on(node_id):
        other = state.workloads[replica.namespace, replica.workload]
        is_own = (replica.namespace, replica.workload) == (record.metadata.namespace, record.metadata.name)
        is_going = is_own or replica.stopping or replica.generation != other.generation
        if not is_going and record.spec.priority - other.spec.priority < PRIORITY_GAP:
            used = resources.plus(used, replica.fragment)
    return tuple(name.partition("_")[0] for name in resources.exceeded(used, state.nodes[node_id].device.capacity))
