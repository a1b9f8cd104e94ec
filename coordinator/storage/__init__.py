"""Keeps and maintains the object store's metadata. The chunks and the S3 gateway are on the nodes, in `agent.storage`.

In the order in which an upload needs them:

buckets  the Bucket kind, its data key, and the S3 access keys that gateways verify
holders  the sessions of the nodes' storage processes, and the map of holders that each one receives
objects  commits and reads the metadata of objects and chunks, which is in the on-disk tables
repair   the leader's loop that restores missing copies, recodes chunks and collects garbage
snapshots  hands the off-site snapshots of buckets to nodes, and records their results
logs     keeps the logs of replicas in a bucket, and reads them together with those on the nodes

`core` has the records of the in-memory state that other packages read, such as usage and the list of holders.
docs/architecture.md follows one object from a PUT to its deletion.
"""

from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend


def _loops(backend: Backend) -> list[Loop]:
    """Creates the loops for cleanup, expiry, repair, storage sessions, log intake and compaction."""
    from cloudless.coordinator.storage.holders.api import sessions_of
    from cloudless.coordinator.storage.logs.api import parts_of
    from cloudless.coordinator.storage.logs.compaction import Compaction
    from cloudless.coordinator.storage.objects.cleanup import Cleanup
    from cloudless.coordinator.storage.objects.expiry import Expiry
    from cloudless.coordinator.storage.repair.controller import RepairController

    store, logs = backend.store, parts_of(backend)
    repair = RepairController(store, backend.config.repair)
    return [Cleanup(store), Expiry(store), repair, sessions_of(backend), logs.intake, Compaction(store, logs.archive)]


SUBSYSTEM: Final = Subsystem(
    state=("buckets", "holders", "objects", "repair", "snapshots"),
    api=("buckets", "holders", "logs", "objects", "repair", "snapshots"),
    loops=_loops,
)
