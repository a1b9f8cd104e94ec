"""Classifies holders as online, away or gone, and gathers the inputs of planning from the state. Pure."""

import enum
import hashlib
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.config.repair import RepairConfig
from cloudless.coordinator.core.health.online_hours import HOUR_MS, HOURS
from cloudless.coordinator.core.maintenance import maintenance_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core.object_store import ledger_of
from cloudless.coordinator.storage.core.storage_nodes import holders, storage_node
from cloudless.coordinator.volumes.core.tasks import BUCKET_PREFIX
from cloudless.core.model import NodePresence
from cloudless.core.storage.chunk_placement import Holder
from cloudless.core.storage.volume_tasks import RepositoryKeeper
from cloudless.resources.bucket.model import COLD, REPLICATION_FACTOR, Bucket, is_internal
from cloudless.resources.volumesnapshot.model import VolumeRepository

DATA_SHARDS: Final = 4
SHARDS: Final = 6
INDEX_BYTES: Final = 8
_ROOM_BYTES: Final = (1 << 20) + 4096  # for the largest chunk
_TOGETHER_MS: Final = 600_000
_MANY_MIN: Final = 3


class Availability(enum.IntEnum):
    ONLINE = 0
    BRIEFLY_AWAY = 1  # its copies count as if it were online
    AWAY = 2  # its copies count, unless the next loss would make a chunk unreadable
    GONE = 3  # its copies are replaced


@dataclass(frozen=True, slots=True)
class Member:
    holder: Holder
    availability: Availability = Availability.ONLINE
    disk_index: int = 0  # rows up to this log index are of an earlier disk
    absent_since_ms: int = 0
    gone_at_ms: int = 0

    @property
    def online(self) -> bool:
        return self.availability is Availability.ONLINE

    @property
    def leaving(self) -> bool:
        return self.holder.draining or self.holder.capacity_bytes <= 0

    @property
    def stays(self) -> bool:
        return self.availability is not Availability.GONE and not self.leaving

    @property
    def takes_chunks(self) -> bool:
        return self.holder.takes_chunks and self.holder.capacity_bytes - self.holder.used_bytes >= _ROOM_BYTES


@dataclass(frozen=True, slots=True)
class Redundancy:
    copies: int
    cold: bool = False
    keepers: tuple[RepositoryKeeper, ...] = ()  # each of these gets a copy, and no other node; empty: any node may


@dataclass(frozen=True, slots=True)
class Fleet:
    members: Mapping[str, Member]  # sorted by id
    policies: Mapping[int, Redundancy]  # by the bucket's uid
    paused: bool = False

    def policy(self, buckets: Iterable[int]) -> Redundancy | None:
        """Returns the strictest policy of the buckets that refer to a chunk; None if they were all deleted. Only a
        faulty gateway makes two buckets share a chunk, and it must not weaken the other bucket."""
        found = [self.policies[uid] for uid in buckets if uid in self.policies]
        if len(found) == 1:
            return found[0]
        return (
            Redundancy(max(policy.copies for policy in found), all(policy.cold for policy in found)) if found else None
        )

    def digest(self) -> bytes:
        """Returns a digest of the members and policies, which changes when a plan might."""
        members = [
            (
                name,
                int(member.availability),
                member.disk_index,
                member.leaving,
                member.takes_chunks,
                member.holder.refusing,
                member.holder.metered,
            )
            for name, member in self.members.items()
        ]
        places = [(member.holder.stable, member.holder.zone, member.holder.machine) for member in self.members.values()]
        policies = sorted((uid, policy.copies, policy.cold, *policy.keepers) for uid, policy in self.policies.items())
        return hashlib.blake2b(repr((members, places, policies)).encode(), digest_size=8).digest()


def fleet_of(state: State, config: RepairConfig, now_ms: int) -> Fleet:
    """Returns each holder's availability, the buckets' redundancy, and whether repair is paused."""
    present = holders(state)
    records = {node_id: storage_node(state, node_id) for node_id in present}
    since = {node_id: record.offline_since_ms for node_id, record in records.items() if record and not record.online}
    together = vanished_together(since, len(present))
    members = {}
    for node_id, holder in present.items():
        record = records[node_id]
        disk_index = record.disk_index if record else 0
        if holder.online:
            members[node_id] = Member(holder, Availability.ONLINE, disk_index)
            continue
        since_ms = since.get(node_id, now_ms)
        longer_ms = config.delay_max_ms if node_id in together else usual_absence_ms(state.nodes[node_id].presence)
        gone_at_ms = since_ms + max(config.delay_ms, min(longer_ms, config.delay_max_ms))
        away = Availability.AWAY if now_ms >= since_ms + config.urgent_delay_ms else Availability.BRIEFLY_AWAY
        availability = Availability.GONE if now_ms >= gone_at_ms else away
        members[node_id] = Member(holder, availability, disk_index, since_ms, gone_at_ms)
    policies = {bucket.uid: _redundancy(state, bucket) for bucket in state.table(Bucket).values()}
    return Fleet(members, policies, any(members[node_id].availability is not Availability.GONE for node_id in together))


def _redundancy(state: State, bucket: Bucket) -> Redundancy:
    """Returns the bucket's replication factor, whether it is cold, and its volume's keeper nodes."""
    namespace, name, spec = bucket.metadata.namespace, bucket.metadata.name, bucket.spec
    repository = state.table(VolumeRepository).get((namespace, name.removeprefix(BUCKET_PREFIX)))
    keepers = repository.keepers if repository is not None and is_internal(name) else ()
    return Redundancy(spec.replication_factor or REPLICATION_FACTOR, spec.storage_class == COLD, keepers)


def basis_of(state: State, fleet: Fleet) -> bytes:
    """Returns a value that changes when a survey might give another result, except by the controller's own work. Writes
    of objects change only its last `INDEX_BYTES`."""
    maintenance = maintenance_of(state)
    indexes = (maintenance.corrected, maintenance.sweep, ledger_of(state).references_index)
    return fleet.digest() + b"".join(index.to_bytes(INDEX_BYTES) for index in indexes)


def usual_absence_ms(presence: NodePresence | None) -> int:
    """Returns the longest run of hours in which a device is mostly offline each week, plus one hour, in ms."""
    if presence is None or len(presence.online_permille) != HOURS:
        return 0
    longest = run = 0
    for permille in presence.online_permille * 2:  # a weekend spans the end of the week
        run = run + 1 if 0 <= permille < 500 else 0
        longest = max(longest, run)
    return (longest + 1) * HOUR_MS if longest else 0


def vanished_together(offline_since_ms: Mapping[str, int], total: int) -> frozenset[str]:
    """Returns the holders that went offline at about the same time, if they are over a third of all. That is a power
    cut or a partition rather than many failures, and copying all their data would only overload the rest."""
    ordered = sorted(offline_since_ms, key=lambda node_id: offline_since_ms[node_id])
    found: set[str] = set()
    first = 0
    for last, node_id in enumerate(ordered):
        while offline_since_ms[node_id] - offline_since_ms[ordered[first]] > _TOGETHER_MS:
            first += 1
        if last + 1 - first >= _MANY_MIN and 3 * (last + 1 - first) > total:
            found.update(ordered[first : last + 1])
    return frozenset(found)


def spreads(nodes: Sequence[Holder]) -> bool:
    """Returns whether shards on these nodes survive the loss of a zone or a machine wherever copies on them would."""
    for domains in (Counter(n.zone for n in nodes), Counter(n.machine or n.node_id for n in nodes)):
        if len(domains) > 1 and sum(min(count, SHARDS - DATA_SHARDS) for count in domains.values()) < SHARDS:
            return False
    return True
