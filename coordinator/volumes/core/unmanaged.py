"""Lists the data that services write outside volumes, of which nothing makes a copy."""

from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core import at_stake
from cloudless.coordinator.volumes.core.inventory import volumes_on
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES
from cloudless.core.containers.sources import IMAGE_RUNTIMES
from cloudless.core.model import Replica, WorkloadRecord
from cloudless.core.quick import quick_frozen
from cloudless.core.storage.host_data import is_within, written_host_paths
from cloudless.resources.snapshotschedule.model import EXEMPT

HOST_PATH: Final = "host path"
DIRECTORY: Final = "container directory"


@quick_frozen
class UnmanagedData:
    """Describes data that nothing copies, with the fields of its message in protection.proto."""

    kind: str = ""
    namespace: str = ""
    workload: str = ""
    path: str = ""
    node_id: str = ""
    since_ms: int = 0


def host_paths(state: State) -> Iterator[UnmanagedData]:
    """Yields the host paths that workloads write, except those within a directory volume that has snapshots."""
    for record in _records(state):
        if record.spec.volumes and (paths := written_host_paths(record.spec)):
            namespace, name = record.metadata.namespace, record.metadata.name
            for node_id in sorted({replica.node_id for replica in state.replicas_of(namespace, name)} - {""}) or ("",):
                for path in paths:
                    if not _has_snapshots(state, node_id, path):
                        yield UnmanagedData(HOST_PATH, namespace, name, path, node_id, record.created_at_ms)


def replicas_to_ask(state: State) -> list[Replica]:
    """Returns the replicas whose image may declare a `VOLUME` that has no persistent volume. Only their nodes know."""
    services = (record for record in _records(state) if record.spec.type not in RUN_TYPES)
    return [
        replica
        for record in services
        for replica in state.replicas_of(record.metadata.namespace, record.metadata.name)
        if at_stake.has_started(replica)
        and replica.status.runtime in IMAGE_RUNTIMES
        and state.is_ready(replica.node_id)
        if not at_stake.has_no_image_volumes(state, replica, record.spec)
    ]


def directories(state: State, replicas: Iterable[Replica], reports: at_stake.NodeReports) -> list[UnmanagedData]:
    """Returns the directories of these replicas that have files of the application, and are erased with them."""
    stakes = (stake for stake in at_stake.erased_with(state, replicas, reports) if stake.protected and stake.name)
    found = sorted({(stake.namespace, stake.workloads[0], stake.name, stake.node_id) for stake in stakes})
    return [UnmanagedData(DIRECTORY, *place, state.workloads[place[0], place[1]].created_at_ms) for place in found]


def _records(state: State) -> Iterator[WorkloadRecord]:
    """Yields the workloads that are neither being deleted nor labelled as exempt."""
    kept = (state.workloads[key] for key in sorted(state.workloads))
    return (record for record in kept if not record.deleting and record.metadata.labels.get(EXEMPT) != "true")


def _has_snapshots(state: State, node_id: str, path: str) -> bool:
    """Returns whether a path is inside a directory volume of the node that has a snapshot schedule."""
    return any(
        volume.spec.directory is not None
        and is_within(path, volume.spec.directory.path)
        and policy_of(state, volume).schedule
        for volume in volumes_on(state, node_id)
    )
