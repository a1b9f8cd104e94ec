"""Turns a replica's persistent volumes into filters and preferences.

A bound volume pins the replica to its node. An unbound one needs lent disk space, and its data will stay wherever the
replica is placed. It therefore prefers a stable node, and one that suits the other workloads that will use it.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.demand import VolumeDemand, volume_demand
from cloudless.coordinator.volumes.core.inventory import (
    claims,
    free_bytes,
    has_volumes,
    lent_bytes,
    mounting,
    named_by,
    naming,
    takes_snapshots,
)
from cloudless.coordinator.volumes.core.snapshots import origin_of
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.scheduler import attributes, filters, score
from cloudless.coordinator.workloads.core.scheduler.filters import FacetCheck, Filter
from cloudless.coordinator.workloads.core.scheduler.host_grants import grant_filters
from cloudless.coordinator.workloads.core.scheduler.platforms import platform_filters
from cloudless.coordinator.workloads.core.scheduler.preferences import Preference
from cloudless.core.model import DeviceClass, Node, WorkloadRecord
from cloudless.core.syntax.labels import APP
from cloudless.core.syntax.quantity import format_bytes
from cloudless.resources.volume.model import PersistentVolume

PINNED: Final = "volume"  # this and the next three are filter names
SPACE: Final = "volume_space"
RULES: Final = "volume_rules"
MOUNTS: Final = "volume_mounts"
# The filters that restrict the location of data, as opposed to a node's ability to run a workload.
_RULES: Final = ("taints", "selector", "node_affinity", "locality")
# Instability costs a node more than the score's whole range, and less than one violated preference of the spec.
STABILITY_WEIGHT: Final = 0.7
APP_WEIGHT: Final = 0.6  # of a node without the other volumes of the app; stability matters more
_AVAILABLE_PERMILLE_MIN: Final = 900
_LOSSES_MILLI_MAX: Final = 4_000
_MOBILITY: Final[dict[DeviceClass | None, int]] = {DeviceClass.LAPTOP: 2, DeviceClass.PHONE: 4}
_NODE_ID: Final = attributes.DOMAIN + "node"


@dataclass(frozen=True, slots=True)
class VolumeNeeds:
    blocked: str = ""  # why no node is suitable
    pin: str = ""  # describes which volume is on which node; empty if none is bound
    filters: tuple[Filter, ...] = ()
    preferences: tuple[Preference, ...] = ()

    def no_fit(self, obstacles: str) -> str:
        """Returns the summary of a decision without a node."""
        return f"{self.pin}{', and ' if self.pin else ''}no node fits: {obstacles or 'there are no nodes'}"


_NO_NEEDS: Final = VolumeNeeds()


def volume_needs(state: State, record: WorkloadRecord, ordinal: int | None) -> VolumeNeeds:
    if not has_volumes(record.spec):
        return _NO_NEEDS
    namespace, name = record.metadata.namespace, record.metadata.name
    demand = volume_demand(state, namespace=namespace, workload=name, spec=record.spec, ordinal=ordinal)
    if demand.blocked:
        return VolumeNeeds(demand.blocked)
    space: tuple[Filter, ...] = (
        (Filter(SPACE, (FacetCheck(_NODE_ID, _space(state, demand)),)),) if demand.new_bytes else ()
    )
    if demand.external:
        space += (Filter(MOUNTS, (FacetCheck(_NODE_ID, lambda i: demand.mount_obstacle(state.nodes[i]) or None),)),)
    if demand.clones:
        space += (Filter(RULES, (FacetCheck(_NODE_ID, _clone_rules(state, record, ordinal)),)),)
    if demand.node_id:
        pin = f"volume {demand.pinned_by} is on {demand.node_id}"
        there = FacetCheck(_NODE_ID, lambda node_id: None if node_id == demand.node_id else pin, demand.node_id)
        return VolumeNeeds("", pin, (Filter(PINNED, (there,)), *space))
    preferences = [Preference(_NODE_ID, lambda i: STABILITY_WEIGHT * score.points(instability(state.nodes[i])))]
    if others := sharers(state, record):
        preferences.append(Preference(_NODE_ID, _unsuitability(state, record, others)))
    if homes := _homes_of_app(state, record):
        preferences.append(Preference(_NODE_ID, lambda i: APP_WEIGHT * score.points(i not in homes)))
    return VolumeNeeds("", "", space, tuple(preferences))


def instability(node: Node) -> int:
    """Returns 0 for a stationary device on mains power with a good record, and more for each reason to expect
    absences."""
    record = node.reliability
    observed = record is not None and record.updated_at_ms - record.first_ready_at_ms >= score.HOUR_MS
    absent = observed and record is not None and record.available_permille < _AVAILABLE_PERMILLE_MIN
    flaky = record is not None and record.losses_milli > _LOSSES_MILLI_MAX
    return _MOBILITY.get(node.device.device_class, 0) + (node.device.power_source == "battery") + absent + flaky


def _space(state: State, demand: VolumeDemand) -> filters.Check:
    """Returns the check that a node lends enough free disk space for the new volumes, and can restore any clones."""

    def check(node_id: str) -> str | None:
        """Returns why the node cannot hold the replica's new volumes, or `None` if it can."""
        node = state.nodes[node_id]
        if not lent_bytes(node):
            return "it lends no disk space for volumes"
        if free_bytes(state, node) < (needed_bytes := demand.bytes_on(state, node)):
            return f"less than {format_bytes(needed_bytes)} of its lent disk space is free"
        if demand.clones and not takes_snapshots(node):
            return "its agent cannot restore snapshots"
        return None

    return check


def broken_rule(node: Node, namespace: str, users: Iterable[WorkloadRecord]) -> str:
    """Returns why the node may not get these workloads' data, or "" if it may. Its current condition is ignored."""
    if (owner := node.device.owner) is not None and owner.namespaces and namespace not in owner.namespaces:
        return "its owner does not allow the namespace"
    for record in users:
        for part in (part for rule in filters.kind_filters(record.spec) if rule.name in _RULES for part in rule.parts):
            if why := part.check(attributes.value(part.facet, node, None)):
                return f"the rules of {record.metadata.name}, which uses the data, exclude it: {why}"
    return ""


def _clone_rules(state: State, record: WorkloadRecord, ordinal: int | None) -> filters.Check:
    """Returns the check that a node may get a clone's data, by the rules of the workloads that use the clone or its
    source. A node that has the data is exempt."""
    namespace, volumes = record.metadata.namespace, state.table(PersistentVolume)
    rules: list[tuple[str, list[WorkloadRecord]]] = []  # (exempt node, workloads that use the volume)
    for _, name in claims(record.metadata.name, record.spec, ordinal):
        clone = volumes.get((namespace, name))
        if clone is not None and not clone.status.node_id and clone.spec.source is not None:
            rules.append(("", mounting(state, namespace, name)))
            if origin := origin_of(state, namespace, clone.spec.source.snapshot):
                holder = volumes[namespace, origin].status.node_id if (namespace, origin) in volumes else ""
                rules.append((holder, mounting(state, namespace, origin)))

    def check(node_id: str) -> str | None:
        """Returns the first placement rule of a cloned volume that the node breaks, or `None`."""
        causes = (broken_rule(state.nodes[node_id], namespace, users) for exempt, users in rules if exempt != node_id)
        return next(filter(None, causes), None)

    return check


def _homes_of_app(state: State, record: WorkloadRecord) -> set[str]:
    """Returns the nodes with volumes of the workload's app. A later service, such as a backup, may mount several."""
    app = record.metadata.labels.get(APP)
    if not app or not named_by(record):
        return set()
    namespace, volumes = record.metadata.namespace, state.table(PersistentVolume)
    return {volumes[namespace, name].status.node_id for name in state.links.find("Volume", namespace, (APP, app))} - {
        ""
    }


def sharers(state: State, record: WorkloadRecord) -> list[WorkloadRecord]:
    """Returns the other workloads that must run on this workload's node, because of a chain of shared volumes."""
    found, wanted = {record.metadata.name: record}, list(named_by(record))
    seen = set(wanted)
    while wanted:
        for other in naming(state, record.metadata.namespace, wanted.pop()):
            if found.setdefault(other.metadata.name, other) is other:
                wanted += named_by(other) - seen
                seen |= named_by(other)
    return [found[name] for name in sorted(found) if name != record.metadata.name]


def _unsuitability(state: State, record: WorkloadRecord, others: list[WorkloadRecord]) -> Callable[[str], float]:
    """Returns a function that penalizes a node for each sharer it excludes, and for lacking capacity or ports for
    all."""
    matching = (
        (*filters.kind_filters(other.spec, grant_filters(state, other.metadata, other.spec)), *platform_filters(other))
        for other in others
    )
    kinds = [[part for rule in rules for part in rule.parts] for rules in matching]
    everyone = (record, *others)
    asked = resources.total(
        resources.fragment_of(workload.spec) for workload in everyone for _ in range(max(1, workload.spec.replicas))
    )
    ports = {port for other in others for port in resources.host_ports_of(other.spec)}

    def points(node_id: str) -> float:
        """Returns the node's penalty for not suiting or fitting the workloads that share the volume."""
        node = state.nodes[node_id]
        excluded = sum(any(part.check(attributes.value(part.facet, node, None)) for part in parts) for parts in kinds)
        used = resources.plus(state.reserved.get(node_id, resources.NOTHING), asked)
        cramped = resources.exceeded(used, node.device.capacity) or (ports and ports & state.host_ports_on(node_id))
        return score.points(excluded + bool(cramped))

    return points
