"""Defines the replicated records of repair. Each class has the fields of its message in repair.proto."""

from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata

_FABRIC: Final = Metadata("fabric", "")


@quick_frozen
class BucketHealth:
    namespace: str = ""
    name: str = ""
    uid: int = 0
    chunks: int = 0
    survives: int = 0
    survives_with_absent: int = 0
    degraded: int = 0
    unavailable: int = 0
    lost: int = 0
    recoded: int = 0
    pending: int = 0


@quick_frozen
class HolderHealth:
    node_id: str = ""
    chunks: int = 0
    sole: int = 0
    moving: int = 0
    leaving: bool = False


@quick_frozen
class ChunkCount:
    name: str = ""
    chunks: int = 0


@quick_frozen
class StorageHealth:
    metadata: Metadata = _FABRIC
    revision: int = 0
    surveyed_at_ms: int = 0
    basis: bytes = b""
    buckets: tuple[BucketHealth, ...] = ()
    holders: tuple[HolderHealth, ...] = ()
    work: tuple[ChunkCount, ...] = ()
    waiting: tuple[ChunkCount, ...] = ()


@quick_frozen
class ChunkCopy:
    chunk: bytes = b""
    position: int = 0
    node_id: str = ""
    name: bytes = b""
    size: int = 0


@quick_frozen
class RepairTask:
    copy: ChunkCopy = ChunkCopy()
    urgent: bool = False


@quick_frozen
class RepairBatch:
    metadata: Metadata = Metadata()
    revision: int = 0
    issued_at_ms: int = 0
    tasks: tuple[RepairTask, ...] = ()


BATCHES: Final = Table(kind="repairbatch", record=RepairBatch, field="repair_batches", since=10)
HEALTH: Final = Table(kind="storagehealth", record=StorageHealth, field="storage_health", since=10)
_NO_HEALTH: Final = StorageHealth()


def batch_of(state: State, node_id: str) -> RepairBatch | None:
    return state.table(RepairBatch).get(("", node_id))


def health_of(state: State) -> StorageHealth:
    """Returns the last survey's health record, or an empty default."""
    return state.table(StorageHealth).get(HEALTH.key(_NO_HEALTH), _NO_HEALTH)
