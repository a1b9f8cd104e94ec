"""Defines the replicated record of a node's storage process, and the features by which an agent offers storage."""

from __future__ import annotations

from typing import Final

from cloudless.core.quick import quick_frozen

# Features in a node's `DeviceInfo`.
STORAGE_FEATURE: Final = "object-storage"  # the agent can run a storage process
HOLDER_FEATURE: Final = "object-holder"  # the device's owner also lends disk space for chunks


@quick_frozen
class StorageNode:
    """Records a node's storage process. `StorageNode` in storage.proto describes the fields."""

    node_id: str = ""
    disk_id: str = ""
    machine: str = ""
    addresses: tuple[str, ...] = ()
    s3_endpoints: tuple[str, ...] = ()
    capacity_bytes: int = 0
    used_bytes: int = 0
    refusing: str = ""
    unreached: tuple[str, ...] = ()
    reached: tuple[str, ...] = ()
    coordinator_id: str = ""
    unreachable: bool = False
    gone: bool = False
    offline_since_ms: int = 0
    disk_index: int = 0
    revision: int = 0

    @property
    def online(self) -> bool:
        return bool(self.coordinator_id) and not self.unreachable
