"""Publishes the metrics of the object store's health. Every coordinator reports the leader's last survey."""

from typing import Final

from prometheus_client import Gauge

from cloudless.coordinator.core.maintenance import maintenance_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core.storage_nodes import holders
from cloudless.coordinator.storage.repair import planning
from cloudless.coordinator.storage.repair.records import health_of

_CONDITIONS: Final = ("degraded", "unavailable", "lost", "recoded")

CHUNKS = Gauge("cloudless_storage_chunks", "Chunks of all buckets, in total and by condition.", ["condition"])
SURVIVES = Gauge(
    "cloudless_storage_survivable_node_losses",
    "Node losses that all data of a bucket survives, counting online nodes; -1: some cannot be read.",
    ["bucket"],
)
PENDING = Gauge("cloudless_storage_repair_pending_chunks", "Chunks on which repair has work, by its kind.", ["work"])
HOLDERS = Gauge("cloudless_storage_fabric_holders", "Nodes that hold chunks, by state.", ["state"])
SPACE = Gauge("cloudless_storage_fabric_bytes", "Space that the online holders lend, and use.", ["kind"])
SUSPENDED = Gauge("cloudless_storage_collection_suspended", "1 while a restore suspends garbage collection.")

_published: dict[str, object] = {}


def publish(state: State, index: int) -> None:
    SUSPENDED.set(maintenance_of(state).suspended(index))
    present, health = holders(state), health_of(state)
    if _published.get("holders") is not present:
        online = [holder for holder in present.values() if holder.online]
        HOLDERS.labels("online").set(len(online))
        HOLDERS.labels("offline").set(len(present) - len(online))
        SPACE.labels("lent").set(sum(holder.capacity_bytes for holder in online))
        SPACE.labels("used").set(sum(holder.used_bytes for holder in online))
    if _published.get("health") is not health:
        CHUNKS.labels("total").set(sum(bucket.chunks for bucket in health.buckets))
        for condition in _CONDITIONS:
            CHUNKS.labels(condition).set(sum(getattr(bucket, condition) for bucket in health.buckets))
        for work in planning.WORK:
            PENDING.labels(work).set(sum(count.chunks for count in health.work if count.name == work))
        SURVIVES.clear()
        for bucket in health.buckets:
            if bucket.chunks:
                SURVIVES.labels(bucket.name).set(bucket.survives)
    _published.update(holders=present, health=health)
