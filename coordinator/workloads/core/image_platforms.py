"""Learns the platforms that the images of a workload's newest generation lack.

A node decides for its own platform, with its own mirrors, credentials and imports, and can exclude no other. In a mixed
fleet, nodes are asked before a new workload is placed, because that binds its volumes. Otherwise a failed pull tells.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from cloudless.coordinator.core.commands import RecordPlatforms
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.demand import volume_demand
from cloudless.coordinator.volumes.core.inventory import has_volumes
from cloudless.coordinator.workloads.core.scheduler.eligibility import eligible_nodes
from cloudless.coordinator.workloads.core.scheduler.platforms import PLATFORM, missing_platforms
from cloudless.coordinator.workloads.core.scheduler.table import nodes_of
from cloudless.core.containers.sources import Source, sources_for
from cloudless.core.model import Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.nodes.platforms import FEATURE, PLATFORM_MISSING, platform_of
from cloudless.core.replacing import replace
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.spec import WorkloadSpec, WorkloadType, all_containers

SCHEMA: Final = 18
WAIT_MS: Final = 20_000  # the longest wait of a new workload for the nodes' answers
WAITS: Final = "waits for nodes to check the platforms of its images"
_OWN: Final = (f"{BUILT_REGISTRY}/", "builtin.cloudless.invalid/")  # with a node selector, or for every platform


def images_of(spec: WorkloadSpec) -> list[str]:
    """Returns the spec's images whose platforms nodes are asked about: all but the fabric's own."""
    named = (container.image for container in all_containers(spec)) if Source.IMAGE in sources_for(spec) else ()
    return [image for image in dict.fromkeys(named) if not image.startswith(_OWN)]


def is_mixed(state: State) -> bool:
    """Returns whether the fabric may have several platforms. Its cost does not depend on the number of nodes."""
    return len({platform for platform, _ in nodes_of(state).facet(PLATFORM).values}) > 1


def nodes_to_ask(state: State, record: WorkloadRecord) -> dict[str, str]:
    """Returns, by platform, one node of each platform that could otherwise run the workload."""
    found: dict[str, str] = {}
    for node_id in eligible_nodes(state, record.metadata, record.spec, any_platform=True):
        device = state.nodes[node_id].device
        if device.has_feature(FEATURE):
            found.setdefault(platform_of(device), node_id)
    return found


def is_unchecked(state: State, record: WorkloadRecord) -> bool:
    """Returns whether nodes must be asked before the first placement. Without volumes, a step loses less by a failed
    pull than all steps would by waiting, and a system workload tries every node anyway."""
    spec, history = record.spec, record.history
    if not history or history[-1].platforms_checked or any(revision.completed_at_ms for revision in history):
        return False
    is_cheap_to_try = (spec.step is not None or spec.type is WorkloadType.SYSTEM) and not has_volumes(spec)
    if is_cheap_to_try or not is_mixed(state) or not images_of(spec):
        return False
    if any(replica.node_id for replica in state.replicas_of(record.metadata.namespace, record.metadata.name)):
        return False
    return len(nodes_to_ask(state, record)) > 1


def checks_with_secrets(state: State, record: WorkloadRecord, node_id: str) -> bool:
    """Returns whether the node may have the pull secrets for its check. Only the binding of a volume is worth that."""
    is_due = has_volumes(record.spec) and (record.metadata.namespace, record.metadata.name) in state.pending
    return is_due and is_unchecked(state, record) and node_id in nodes_to_ask(state, record).values()


def answered(record: WorkloadRecord, answers: Mapping[str, str]) -> RecordPlatforms | None:
    """Returns the command that records `answers` (the image that each platform lacks, or ""); None if nothing
    changes."""
    missing = {platform: image for platform, image in {**missing_platforms(record), **answers}.items() if image}
    is_known = record.history[-1].platforms_checked and missing == missing_platforms(record)
    return None if is_known else _command(record, missing)


def correction(state: State, record: WorkloadRecord, placed: Iterable[Replica]) -> RecordPlatforms | None:
    """Returns the command that records which platforms the `placed` replicas of the newest generation lack, or stops
    those that can start elsewhere; None if nothing changes. A platform on which one has started is never missing."""
    known, placed = missing_platforms(record), list(placed)
    waiting = [
        replica for replica in placed if replica.status.containers and replica.status.phase is not ReplicaPhase.READY
    ]
    lacking = {replica.id: image for replica in waiting if (image := lacking_image(record.spec, replica))}
    if not (known or lacking) or record.deleting:
        return None
    missing = {
        **{_platform(state, replica): lacking[replica.id] for replica in placed if replica.id in lacking},
        **known,
    }
    for replica in placed:
        if replica.status.containers and all(status.started_at_ms for status in replica.status.containers):
            missing.pop(_platform(state, replica), None)
    if missing != known:
        return _command(record, missing)
    stops = (
        () if record.spec.step else misplaced(state, record, (replica for replica in placed if replica.id in lacking))
    )
    return replace(_command(record, missing), stops=tuple(replica.id for replica in stops)) if stops else None


def lacking_image(spec: WorkloadSpec, replica: Replica) -> str:
    """Returns the image whose missing platform has kept a container from ever starting on its node, or ""."""
    if replica.status.phase is not ReplicaPhase.READY:
        for status in replica.status.containers:
            if status.reason == PLATFORM_MISSING and not (status.started_at_ms or status.restart_count):
                return next(
                    (container.image for container in all_containers(spec) if container.name == status.name), ""
                )
    return ""


def misplaced(state: State, record: WorkloadRecord, replicas: Iterable[Replica]) -> list[Replica]:
    """Returns the replicas that lack their image and that another node could take. Any other keeps trying where it is,
    so that it starts once the image is pushed for its platform."""
    missing, spec, metadata = missing_platforms(record), record.spec, record.metadata
    stuck = [replica for replica in replicas if lacking_image(spec, replica) and _platform(state, replica) in missing]
    others = set(eligible_nodes(state, metadata, spec)) if stuck else set()

    def can_move(replica: Replica) -> bool:
        """Returns whether the replica's volumes let it move to one of the other nodes."""
        ordinal = replica.ordinal if spec.ordinals else None
        demand = volume_demand(state, namespace=metadata.namespace, workload=metadata.name, spec=spec, ordinal=ordinal)
        return spec.type is WorkloadType.SYSTEM or not demand.node_id or demand.node_id in others

    return list(filter(can_move, stuck)) if others else []


def _platform(state: State, replica: Replica) -> str:
    return platform_of(state.nodes[replica.node_id].device)


def _command(record: WorkloadRecord, missing: Mapping[str, str]) -> RecordPlatforms:
    return RecordPlatforms(record.metadata.namespace, record.metadata.name, record.generation, missing)
