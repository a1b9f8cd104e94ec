"""Sets up the coordinators, the nodes and the bucket of a run."""

from __future__ import annotations

import asyncio
from typing import Final

from cloudless.api.v1.s3_gateway_pb2 import BucketAccess
from cloudless.coordinator.core import commands
from cloudless.coordinator.storage.buckets.grants import GATEWAY_LABEL
from cloudless.core.model import DeviceInfo, Feature, JoinToken, NodeState
from cloudless.core.storage.bucket_access import ANONYMOUS_KEY
from cloudless.core.storage.storage_node import HOLDER_FEATURE, STORAGE_FEATURE
from cloudless.resources.bucket.model import COLD, BucketSpec, with_defaults
from cloudless.testing import buckets
from cloudless.testing.sim_storage.coordinators import SimCoordinator
from cloudless.testing.sim_storage.nodes import SimNode
from cloudless.testing.sim_storage.world import World

REPLICATION_FACTOR: Final = 3
ACCESS: Final = BucketAccess(access_key_id=buckets.KEY_ID, bucket="photos")
ANONYMOUS: Final = BucketAccess(access_key_id=ANONYMOUS_KEY, bucket="photos")
_DEVICE: Final = DeviceInfo(features=(Feature(STORAGE_FEATURE, True), Feature(HOLDER_FEATURE, True)))


class Fabric:
    """Every node is a holder and a gateway."""

    def __init__(self, world: World) -> None:
        self.world = world
        names = [f"c{number + 1}" for number in range(world.profile.coordinators)]
        self.coordinators = [SimCoordinator(world, name, names) for name in names]
        self.nodes: dict[str, SimNode] = {}  # with those that were removed

    @property
    def members(self) -> list[SimNode]:
        return [node for node in self.nodes.values() if not node.retired]

    async def start(self) -> None:
        world, profile = self.world, self.world.profile
        for coordinator in self.coordinators:
            coordinator.start()
        spec = BucketSpec(
            storage_class=COLD if profile.cold else "", versioning="enabled" * profile.versioning, public_access="read"
        )
        await world.write(
            commands.CreateToken(JoinToken(id="join", node_pattern="*", max_uses=99, expires_at_ms=2**60))
        )
        await world.write(commands.PutUser(buckets.OWNER))
        await world.write(buckets.put_bucket(ACCESS.bucket, with_defaults(spec)))
        await world.write(buckets.add_key())
        for _ in range(profile.holders):
            await self.add_node()
        while not all(node.serving and len(node.view.holders) == profile.holders for node in self.members):  # noqa: ASYNC110
            await asyncio.sleep(0.5)

    async def add_node(self) -> None:
        name = f"n{len(self.nodes) + 1}"
        node = self.nodes[name] = SimNode(self.world, name, self.coordinators, self.nodes)
        await self.world.write(commands.EnrollNode("join", name, f"key-{name}"))
        await self.world.write(commands.UpdateNode(name, set_labels={GATEWAY_LABEL: "true"}))
        await self.world.write(commands.ReportNode(name, NodeState.READY, device=_DEVICE))
        node.start()
