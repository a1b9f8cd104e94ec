"""Lists the data that a predicted change would create, erase or make unavailable."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.core.volumes.inventory import holds_data, users
from cloudless.core.model import Replica
from cloudless.core.spec import all_containers
from cloudless.resources.volume.model import PersistentVolume


class Effect(StrEnum):
    KEPT = "kept"
    CREATED = "created"
    ERASED = "erased"
    UNAVAILABLE = "unavailable"


@dataclass(frozen=True, slots=True)
class Stake:
    """The fields of `DataAtStake` in control.proto."""

    namespace: str
    kind: str
    name: str
    effect: Effect
    node_id: str
    workloads: tuple[str, ...] = ()
    replica_id: str = ""
    size_bytes: int = 0
    used_bytes: int = 0


def ended(before: State, after: State) -> list[Replica]:
    """The replicas that have started in `before` and are gone or stopping in `after`, by id."""
    return [
        replica
        for _, replica in sorted(before.replicas.items())
        if replica.status.containers
        and not replica.stopping
        and (replica.id not in after.replicas or after.replicas[replica.id].stopping)
    ]


def erased(state: State, replicas: Iterable[Replica], image_volumes: Mapping[str, Sequence[str]]) -> Iterator[Stake]:
    """The volumes on disk that are deleted with these replicas. `image_volumes` has the paths of each replica's
    image volumes; the path "" means that its node did not report them."""
    for replica in replicas:
        spec = state.spec_of(replica)
        on_disk = {v.name for v in spec.volumes if v.ephemeral and not v.ephemeral.memory} if spec else set()
        mounts = [mount for each in all_containers(spec) for mount in each.volume_mounts] if spec else []
        paths = {mount.name: mount.mount_path for mount in reversed(mounts) if mount.name in on_disk}
        found = [("ephemeral", path) for path in sorted(paths.values())]
        for kind, path in (*found, *(("image", path) for path in image_volumes.get(replica.id, ()))):
            yield Stake(replica.namespace, kind, path, Effect.ERASED, replica.node_id, (replica.workload,), replica.id)


def persistent(
    before: State, after: State, *, concerned: Collection[WorkloadKey], away: Collection[str]
) -> Iterator[Stake]:
    """The volumes on the nodes that are `away`, those that get a node, and those that `concerned` workloads use."""
    earlier = before.table(PersistentVolume)
    held: dict[str, set[str]] = {}  # by uid: the concerned workloads whose replicas were attached
    for key in concerned:
        for replica in before.replicas_of(*key):
            for attachment in replica.volumes:
                held.setdefault(attachment.uid, set()).add(key[1])
    namespaces = {namespace for namespace, _ in concerned}
    for key, volume in sorted(after.table(PersistentVolume).items()):
        status = volume.status
        new = bool(status.node_id) and (key not in earlier or not earlier[key].status.node_id)
        gone = status.node_id in away and holds_data(volume)
        if not (new or gone or (holds_data(volume) and key[0] in namespaces)):
            continue
        using = tuple(users(after, volume))
        if new or gone or status.uid in held or any((key[0], name) in concerned for name in using):
            effect = Effect.CREATED if new else Effect.UNAVAILABLE if gone else Effect.KEPT
            yield Stake(
                key[0], "persistent", key[1], effect, status.node_id, using, "", status.size_bytes, status.used_bytes
            )


def warnings(stakes: Iterable[Stake]) -> dict[WorkloadKey, str]:
    """For each workload that would lose data, a summary."""
    paths: dict[WorkloadKey, dict[str, None]] = {}
    for stake in stakes:
        if stake.effect is Effect.ERASED:
            path = stake.name or f"any image volumes on {stake.node_id}"
            paths.setdefault((stake.namespace, stake.workloads[0]), {})[path] = None
    return {
        key: f"erases {', '.join(list(found)[:5])}" + (", ..." if len(found) > 5 else "")
        for key, found in paths.items()
    }
