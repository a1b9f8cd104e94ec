"""The golden log of volumes."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.volumes.persistent.state import DeleteVolume, PutVolume
from cloudless.core import spec as s
from cloudless.core.model import (
    DeviceInfo,
    JoinToken,
    NodeState,
    OwnerTerms,
    PlacementDecision,
    VolumeObservation,
    VolumePresence,
)
from cloudless.core.replacing import replace
from cloudless.resources.volume.model import VolumeSpec

GIB = 2**30
# The uids that entries 7 and 9 derive.
_DATA, _OWN = "79b154cb593232a80ca38bba767d96f9", "2648caf66630d3d7ed19b0ce4c3ab641"


def commands() -> Iterator[tuple[str, c.Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, node, system = "user/alice", "node/a", "system/reconciler"
    data, todo = s.Metadata("data", "team"), s.Metadata("todo", "team")
    yield alice, PutVolume(todo, VolumeSpec(), 0)
    yield alice, PutVolume(todo, VolumeSpec(), 0)  # rejected: it exists
    yield alice, DeleteVolume("team", "todo")
    yield alice, c.CreateToken(JoinToken(id="join", node_pattern="*", max_uses=1, expires_at_ms=2**60))
    yield node, c.EnrollNode("join", "a", "key")
    device = DeviceInfo(capacity=s.ResourceAmounts(4000, GIB), owner=OwnerTerms(accepting=True, volume_bytes=4 * GIB))
    yield node, c.ReportNode("a", NodeState.READY, "connected", device)
    yield alice, PutVolume(data, VolumeSpec(node="a"))
    volumes = (
        s.Volume("shared", persistent=s.PersistentVolumeSource("data")),
        s.Volume("own", persistent=s.PersistentVolumeSource(per_replica=s.VolumeTemplate(GIB))),
    )
    containers = (s.Container("db", "postgres"),)
    spec = s.WorkloadSpec(s.WorkloadType.SERVICE, 1, containers=containers, volumes=volumes, ordinals=s.Ordinals())
    yield alice, c.PutWorkload(s.Metadata("db", "team"), spec)

    def placing(replica_id: str, *stops: c.PlannedStop) -> c.ApplyPlan:
        planned = c.PlannedReplica(replica_id, 1, PlacementDecision("a"), ordinal=0)
        return c.ApplyPlan("team", "db", replicas=(planned,), stops=stops)

    def seen(uid: str, presence: VolumePresence, name: str = "") -> VolumeObservation:
        return VolumeObservation(uid, "team", name, presence, GIB, GIB // 8)

    yield system, placing("db-0-aaaaa")
    yield node, c.ReportVolumes("a", (seen(_DATA, VolumePresence.PRESENT), seen(_OWN, VolumePresence.PRESENT)))
    yield node, c.ReportVolumes("a", growth=(c.VolumeGrowth("team", "data", 2 * GIB),))
    yield system, placing("db-0-bbbbb", c.PlannedStop("db-0-aaaaa", "Deleted"))  # stays pending
    yield node, c.ReportReplicas("a", (c.ReportedReplica("db-0-aaaaa", gone=True),))
    yield system, placing("db-0-bbbbb")
    yield alice, DeleteVolume("team", "data")  # rejected: in use
    yield alice, PutVolume(data, VolumeSpec(8 * GIB))  # rejected: no space
    yield node, c.ReportVolumes("a", (seen("f" * 32, VolumePresence.PRESENT, "found"),))
    yield alice, PutVolume(s.Metadata("found", "team"), VolumeSpec(node="a"))
    yield node, c.ReportVolumes("a", (seen(_OWN, VolumePresence.MISSING),))
    yield alice, DeleteVolume("team", "own-db-0")
    yield node, c.ReportVolumes("a", (seen(_OWN, VolumePresence.DELETED),))
    yield alice, c.RemoveNode("a", force=True)  # rejected: it holds volumes
    yield alice, c.RemoveNode("a", force=True, abandon_volumes=True)
    yield alice, c.PutWorkload(s.Metadata("store", "team"), replace(spec, volumes=(), ordinals=None))
    amended = replace(spec, volumes=volumes[1:])
    yield system, c.AmendGeneration("team", "store", 1, 1, amended)  # rejected: the workload has changed
    yield system, c.AmendGeneration("team", "store", 24, 1, amended, (), "/data is kept")
