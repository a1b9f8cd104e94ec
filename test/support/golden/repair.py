"""The golden log of repair and collection."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.maintenance import ScrubResult
from cloudless.coordinator.storage.repair import state
from cloudless.coordinator.storage.repair.records import (
    BucketHealth,
    ChunkCopy,
    ChunkCount,
    HolderHealth,
    RepairTask,
    StorageHealth,
)


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    leader, node, alice = "system/repair", "node/n1", "user/alice"
    chunk, shard = b"c" * 32, b"s" * 32
    copy = ChunkCopy(chunk, -1, "n1", chunk, 1000)
    tasks = (RepairTask(ChunkCopy(chunk, -1, size=1000), True), RepairTask(ChunkCopy(chunk, 2, size=1000)))
    yield leader, state.AssignRepair("n1", tasks)
    yield leader, state.AssignRepair("n2", tasks)
    yield node, state.FinishRepair("n1", 1, (chunk,))  # rejected: one name is missing
    yield node, state.FinishRepair("n1", 1, (chunk, shard))
    yield leader, state.AssignRepair("n2")
    yield leader, state.DropCopies(5, (copy,))
    yield leader, state.DropCopies(5, (copy,))  # rejected: copies were removed since
    yield node, state.CorrectCopies(7, (copy,), (copy,), True)
    yield leader, state.BeginSweep(0)
    yield leader, state.BeginSweep(0)  # rejected: it has begun
    yield leader, state.BeginSweep(9)
    yield alice, state.RequestMaintenance(scrub=True, sweep=True)
    yield alice, state.RequestMaintenance(resume=True)
    yield node, state.RecordScrub(ScrubResult("n1", 12, 0, 40, 1))
    health = StorageHealth(
        basis=b"basis",
        buckets=(BucketHealth("team", "photos", 7, 40, -1, -1, 3, 1, 1, 2, 1),),
        holders=(HolderHealth("n1", 39, 2, 1, True),),
        work=(ChunkCount("repair", 1),),
        waiting=(ChunkCount("NoSource", 2),),
    )
    yield leader, state.RecordStorageHealth(health)
