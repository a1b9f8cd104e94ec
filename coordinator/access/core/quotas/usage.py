"""Measures the use of quota resources: milli-CPUs, bytes and counts by resource name."""

from collections import Counter
from collections.abc import Collection, Iterable
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State, WorkloadKey, touched_since
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.storage.core.object_store import usage_of
from cloudless.coordinator.workloads.core.records import resources, rollouts
from cloudless.core.model import Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.service import Service
from cloudless.core.spec import Container, Resources, WorkloadSpec, WorkloadType
from cloudless.resources.bucket.model import Bucket, is_internal
from cloudless.resources.quota import model
from cloudless.resources.snapshotschedule.model import is_default
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import SnapshotTrigger, VolumeRepository, VolumeSnapshot

type Use = Counter[str]

_OVER: Final = (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED, ReplicaPhase.LOST)
_OF_WORKLOADS: Final = frozenset((*model.OF_REPLICAS, model.WORKLOADS))
_NAMESPACES_KEPT: Final = 256


def namespace_use(state: State, namespace: str, wanted: Collection[str]) -> Use:
    """Returns the namespace's use of at least the `wanted` resources, except runs, which the workflow engine counts."""
    use: Use = Counter()
    if model.BUCKET_STORAGE in wanted:
        buckets = _buckets_by_namespace(state.table(Bucket)).get(namespace, ())
        use[model.BUCKET_STORAGE] = sum(usage_of(state, bucket).size_bytes for bucket in buckets)
    if model.SNAPSHOT_STORAGE in wanted:
        snapshots = (snapshot for key, snapshot in state.table(VolumeSnapshot).items() if key[0] == namespace)
        use[model.SNAPSHOT_STORAGE] = sum(snapshot_bytes(state, snapshot) for snapshot in snapshots)
    if not _OF_WORKLOADS.isdisjoint(wanted):
        use.update(_use_of_workloads(state, namespace))
    for contents in state.tables.values():
        kind = contents.table.kind
        if model.COUNTED.get(kind) in wanted or _also_uses(contents.table.record) in wanted:
            for key, stored in contents.records.items():
                if key[0] == namespace:
                    use.update(record_use(kind, stored))
    return use


@remembered  # called for each entry that stores objects
def _buckets_by_namespace(buckets: Map[Key, Bucket]) -> dict[str, list[Bucket]]:
    """Groups buckets by namespace, without the internal ones for snapshots, which a drain must be able to write to."""
    found: dict[str, list[Bucket]] = {}
    for (namespace, name), bucket in buckets.items():
        if not is_internal(name):
            found.setdefault(namespace, []).append(bucket)
    return found


def snapshot_bytes(state: State, snapshot: VolumeSnapshot) -> int:
    """Returns the size of a captured snapshot's files; 0 if it serves a transfer, is a default one or is off-site."""
    repository = state.table(VolumeRepository).get((snapshot.metadata.namespace, snapshot.status.repository))
    if snapshot.status.trigger is SnapshotTrigger.MOVE or repository is None or repository.destination is not None:
        return 0
    return 0 if is_default(snapshot) else snapshot.status.size_bytes


class _Tally:
    """Holds the use of a namespace's workloads in one state, and updates it incrementally to a later state."""

    def __init__(self, state: State, namespace: str) -> None:
        """Measures the use of all of the namespace's workloads."""
        self.total: Use = Counter()
        self._namespace = namespace
        self._uses: dict[WorkloadKey, Use] = {}
        self._measure(state, state.workloads)

    def follow(self, state: State) -> bool:
        """Updates the tally to `state`. Returns False if the changes since the last state are unknown."""
        keys = touched_since(state.touched_workloads, self._touched_workloads)
        replica_ids = touched_since(state.touched_replicas, self._touched_replicas)
        if keys is None or replica_ids is None:
            return False
        replicas = (table.get(replica_id) for replica_id in replica_ids for table in (self._replicas, state.replicas))
        self._measure(
            state, {*keys, *((replica.namespace, replica.workload) for replica in replicas if replica is not None)}
        )
        return True

    def _measure(self, state: State, keys: Iterable[WorkloadKey]) -> None:
        """Updates the total with the current use of the workloads `keys`, and remembers the state's position."""
        for key in keys:
            if key[0] == self._namespace:
                self.total.subtract(self._uses.pop(key, ()))
                if (record := state.workloads.get(key)) is not None:
                    self._uses[key] = workload_use(state, record)
                    self.total.update(self._uses[key])
        self._replicas = state.replicas
        self._touched_workloads, self._touched_replicas = state.touched_workloads, state.touched_replicas


_tallies: Final[dict[str, _Tally]] = {}  # a cache; each result equals the sum over all workloads


def _use_of_workloads(state: State, namespace: str) -> Use:
    """Returns the total use of the namespace's workloads, from a cached tally that it updates."""
    tally = _tallies.pop(namespace, None)  # removed while in use, so another thread builds its own
    if tally is None or not tally.follow(state):
        tally = _Tally(state, namespace)
    total = +tally.total
    if len(_tallies) >= _NAMESPACES_KEPT:
        _tallies.clear()
    _tallies[namespace] = tally
    return total


def record_use(kind: str, record: object) -> Use:
    """Returns the use of one record of a registered kind; empty for None."""
    if record is None or kind not in model.COUNTED:
        return Counter()
    use = Counter({model.COUNTED[kind]: 1})
    if isinstance(record, PersistentVolume | VolumeSnapshot) and not record.updated_at_ms:
        return Counter()  # not created by a user: a node reported it, or a transfer needs it
    if isinstance(record, PersistentVolume):
        use[model.STORAGE] = record.status.size_bytes
    elif isinstance(record, Service):
        use[model.NODE_PORTS] = sum(bool(port.node_port) for port in record.ports)
    return use


def _also_uses(record_type: type) -> str:
    """Returns the resource that records of this type use besides their count; empty if there is none."""
    return model.STORAGE if record_type is PersistentVolume else model.NODE_PORTS if record_type is Service else ""


def workload_use(state: State, record: WorkloadRecord) -> Use:
    """Returns, for each resource, the larger of the workload's reservation and its replicas' use."""
    use = reservation(record) | held(state, state.replicas_of(record.metadata.namespace, record.metadata.name))
    use[model.WORKLOADS] = 1
    return use


def reservation(record: WorkloadRecord) -> Use:
    """Returns the resources for a service workload's desired replicas, placed or not. During a rollout they also cover
    the stable version, which the reconciler may restore."""
    spec = record.spec
    if record.deleting or spec.type not in (WorkloadType.SERVICE, None):
        return Counter()
    use = _times(footprint(spec), spec.replicas)
    if (stable := stable_spec(record)) is not None:
        count = spec.replicas if spec.rollout.auto_rollback else min(spec.replicas, stable.replicas)
        use |= _times(footprint(stable), count)
    return use


def stable_spec(record: WorkloadRecord) -> WorkloadSpec | None:
    """Returns the spec that a rollout in progress replaces, or None."""
    stable = rollouts.stable_revision(record, record.rollout) if record.rollout else None
    return None if stable is None else stable.spec


def held(state: State, replicas: Iterable[Replica]) -> Use:
    """Returns the use of one workload's replicas that are placed and have not terminated. Stopping replicas count."""
    running = [replica for replica in replicas if replica.node_id and replica.status.phase not in _OVER]
    counts = Counter(replica.generation for replica in running)
    use: Use = Counter()
    for generation, sample in {replica.generation: replica for replica in running}.items():
        if (spec := state.spec_of(sample)) is not None:
            use.update(_times(footprint(spec), counts[generation]))
    return use


def footprint(spec: WorkloadSpec) -> Use:
    """Returns the use of one replica. For a container without a limit, its request counts as the limit."""
    requests = resources.fragment_of(spec)
    limits = resources.fragment_of(
        replace(
            spec,
            containers=tuple(map(_at_its_limits, spec.containers)),
            init_containers=tuple(map(_at_its_limits, spec.init_containers)),
        )
    )
    return Counter(
        {
            model.CPU: requests.cpu_millis,
            model.MEMORY: requests.memory_bytes,
            model.CPU_LIMITS: limits.cpu_millis,
            model.MEMORY_LIMITS: limits.memory_bytes,
            model.EPHEMERAL_STORAGE: requests.storage_bytes,
            model.REPLICAS: 1,
        }
    )


def _at_its_limits(container: Container) -> Container:
    """Returns the container with its requests and limits swapped, so that the limits are counted."""
    # Swap requests and limits, because `fragment_of` prefers the requests where they are set.
    return replace(container, resources=Resources(container.resources.limits, container.resources.requests))


def _times(use: Use, count: int) -> Use:
    return Counter({name: amount * count for name, amount in use.items()})
