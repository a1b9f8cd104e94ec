"""Finds what the state alone holds against the start of a workload's spec, and the nodes that need its images."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.demand import VolumeDemand, volume_demand
from cloudless.coordinator.volumes.core.inventory import claims, free_bytes
from cloudless.coordinator.volumes.core.transfers import undecided
from cloudless.coordinator.workloads.core.preparation import live_replicas, stops_first
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.records.priority import PRIORITY_GAP
from cloudless.coordinator.workloads.core.scheduler.eligibility import eligible_nodes
from cloudless.core import references
from cloudless.core.model import WorkloadRecord
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import ConfigMapKeyReference, ConfigMapVolume, SecretKeyReference, SecretVolume, WorkloadType
from cloudless.resources.configmap.model import ConfigMap
from cloudless.resources.volume.model import PersistentVolume

UNPLACEABLE: Final = "Unplaceable"
_SAMPLE: Final = 3  # nodes that pull ahead of a rollout that stops nothing before its successor is available


class Obstacle(NamedTuple):
    reason: str
    message: str


class Fetched(NamedTuple):
    """With neither `obstacle` nor `unanswered`, the nodes have the images."""

    obstacle: Obstacle | None = None
    unanswered: str = ""  # why a node must be asked again
    digests: frozenset[str] = frozenset()  # of the manifests that the nodes would start, where known


def start_obstacle(state: State, record: WorkloadRecord) -> Obstacle | None:
    """Why no replica could start, even if the present ones stopped."""
    return next(_missing(state, record), None) or _no_node(state, record)


def pulling_nodes(state: State, record: WorkloadRecord) -> list[str]:
    """The nodes whose replicas the spec would replace in place; if there is none, one that could run it."""
    possible = _possible_nodes(state, record)
    hosts = {each.node_id for each in live_replicas(state, record)}.union(record.sleep.nodes if record.sleep else ())
    found = [each for each in possible if each in hosts] or possible[:1]
    return found if stops_first(record.spec) else found[:_SAMPLE]


def pulls_ahead_with(state: State, node_id: str, *, namespace: str, names: Collection[str]) -> bool:
    """Whether the node pulls for a workload that is being prepared, and that names all of these pull secrets."""
    return any(
        {each.name for each in record.spec.image_pull_secrets}.issuperset(names)
        and node_id in pulling_nodes(state, record)
        for key, record in state.workloads.items()
        if key[0] == namespace and record.preparation is not None and record.preparation.serves
    )


def _missing(state: State, record: WorkloadRecord) -> Iterator[Obstacle]:
    namespace, spec = record.metadata.namespace, record.spec
    for use in (each for each in references.secret_uses(spec) if not each.optional):
        if (stored := state.table(SecretRecord).get((namespace, use.name))) is None:
            yield Obstacle("SecretMissing", f"secret {use.name} does not exist")
        elif absent := _keys(use) - {each.key for each in stored.secret.entries}:
            yield Obstacle("SecretKeyMissing", f"secret {use.name} has no key {min(absent)}")
    for source in (each for each in references.config_map_uses(spec) if not each.optional):
        if (found := state.table(ConfigMap).get((namespace, source.name))) is None:
            yield Obstacle("ConfigMapMissing", f"config map {source.name} does not exist")
        elif absent := _keys(source) - {*found.spec.data, *found.spec.binary_data}:
            yield Obstacle("ConfigMapKeyMissing", f"config map {source.name} has no key {min(absent)}")
    held = (
        state.table(PersistentVolume).get((namespace, name)) for _, name in claims(record.metadata.name, spec, None)
    )
    if (why := _demand(state, record).blocked) and not any(each and undecided(each) for each in held):  # a move ends
        yield Obstacle("VolumeUnavailable", why)


def _keys(use: object) -> set[str]:
    if isinstance(use, SecretVolume | ConfigMapVolume):
        return {each.key for each in use.items}
    return {use.key} if isinstance(use, SecretKeyReference | ConfigMapKeyReference) else set()


def _demand(state: State, record: WorkloadRecord) -> VolumeDemand:
    return volume_demand(state, namespace=record.metadata.namespace, workload=record.metadata.name, spec=record.spec)


def _possible_nodes(state: State, record: WorkloadRecord) -> list[str]:
    home = _demand(state, record).node_id
    return [each for each in eligible_nodes(state, record.metadata, record.spec) if home in ("", each)]


def _no_node(state: State, record: WorkloadRecord) -> Obstacle | None:
    if record.spec.type is WorkloadType.SYSTEM:  # a selector that matches nothing is the way to turn it off
        return None
    lack: tuple[str, ...] = ()
    for node_id in _possible_nodes(state, record):
        if not (lack := _lack(state, record, node_id)):
            return None
    if lack:
        return Obstacle(UNPLACEABLE, f"no node that suits it has enough {' and '.join(lack)}")
    where = (
        f"node {home}, which has its volumes, does not"
        if (home := _demand(state, record).node_id)
        else "no ready node would"
    )
    return Obstacle(UNPLACEABLE, f"{where} accept a new replica; `cloudlessctl plan` shows why")


def _lack(state: State, record: WorkloadRecord, node_id: str) -> tuple[str, ...]:
    """Replicas that are about to be replaced, or could be preempted, count as gone."""
    if _demand(state, record).bytes_on(state, state.nodes[node_id]) > free_bytes(state, state.nodes[node_id]):
        return ("space for its new volumes",)
    used = resources.fragment_of(record.spec)
    for each in state.replicas_on(node_id):
        other = state.workloads[each.namespace, each.workload]
        is_going = each.stopping or each.generation != other.generation
        if not is_going and record.spec.priority - other.spec.priority < PRIORITY_GAP:
            used = resources.plus(used, each.fragment)
    return tuple(name.partition("_")[0] for name in resources.exceeded(used, state.nodes[node_id].device.capacity))
