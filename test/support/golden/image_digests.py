"""The golden log of image tags that are pinned to digests."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.apps.definitions.state import PutApp, RecordPulledImages
from cloudless.coordinator.core.commands import (
    Command,
    CreateToken,
    EnrollNode,
    PutWorkload,
    ReportedReplica,
    ReportReplicas,
    RestartWorkload,
)
from cloudless.core.model import ContainerStatus, JoinToken, ReplicaPhase, ReplicaStatus
from cloudless.core.spec import Container, Metadata, WorkloadSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    old, new = "sha256:" + "1" * 64, "sha256:" + "2" * 64
    web, spec = Metadata("web", "default"), WorkloadSpec(replicas=1, containers=(Container("main", "web"),))
    yield "user/alice", PutWorkload(web, spec)
    yield "user/alice", PutWorkload(web, spec, image_digests={"web": old})  # only recorded
    yield "user/alice", PutWorkload(web, spec, image_digests={"web": new})  # a new generation
    yield "user/alice", RestartWorkload("default", "web")
    yield "user/alice", CreateToken(JoinToken(id="join", node_pattern="*", max_uses=1, expires_at_ms=2**60))
    yield "node/pi", EnrollNode("join", "pi", "key")
    status = ReplicaStatus(ReplicaPhase.READY, containers=(ContainerStatus("main", tag_digest=new),))
    yield "node/pi", ReportReplicas("pi", (ReportedReplica("web-1", status),))  # ignored: there is no such replica
    yield "user/alice", PutApp(Metadata("shop", "default"))
    yield "user/alice", RecordPulledImages("default", "shop", {"web": new})
    status = ReplicaStatus(ReplicaPhase.READY, containers=(ContainerStatus("main", image_port=80),))
    yield "node/pi", ReportReplicas("pi", (ReportedReplica("web-1", status),))
