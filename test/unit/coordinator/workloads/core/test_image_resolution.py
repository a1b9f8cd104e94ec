"""Which nodes are asked about an image, with which secrets, and what becomes of their answers."""

from __future__ import annotations

import asyncio
import contextlib
from types import SimpleNamespace

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.workloads.image_resolution import pull_images, resolve_images
from cloudless.core.rules.defaults import spec_of
from cloudless.core.spec import Container, SecretReference, WorkloadSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.volume_fabric import VolumeFabric

CACHED, NEWEST = (f"sha256:{digit * 64}" for digit in "12")
SPEC = spec_of(
    WorkloadSpec(replicas=1, containers=(Container("main", "web"),), image_pull_secrets=(SecretReference("login"),))
)


class Hub:
    """Two nodes. `host` runs the workload, and `other` has its tag cached. A registry of None does not respond."""

    def __init__(self, registry: str | None) -> None:
        fabric = VolumeFabric("a", "b")
        fabric.put("web", SPEC)
        fabric.settle()
        (self.host,) = fabric.places("web")
        (self.other,) = {"a", "b"} - {self.host}
        self.backend = SimpleNamespace(state=fabric.state, hub=self)
        self.registry, self.asked = registry, []

    def connected(self) -> frozenset[str]:
        return frozenset("ab")

    async def open_channel(self, node_id: str, request: pb.OpenChannel):
        asked = getattr(request, request.WhichOneof("open"))
        if request.resolve_image.cached:
            digest = CACHED if node_id == self.other else ""
        else:
            self.asked.append((node_id, list(asked.pull_secrets.names)))
            digest = await asyncio.Future() if self.registry is None else self.registry
        end = pb.ChannelEnd() if digest else pb.ChannelEnd(error_code="FailedPrecondition", error_message="no image")
        frames = [pb.ChannelRequest(image={"digest": digest}), pb.ChannelRequest(end=end)]

        async def receive() -> pb.ChannelRequest:
            return frames.pop(0)

        return contextlib.nullcontext(SimpleNamespace(receive=receive))


async def test_a_cached_digest_needs_no_registry_and_a_fresh_one_ignores_the_cache():
    hub = Hub(NEWEST)
    assert await resolve_images(hub.backend, NAMESPACE, [SPEC], fresh=False) == ({"web": CACHED}, {})
    assert hub.asked == []
    assert await resolve_images(hub.backend, NAMESPACE, [SPEC], fresh=True) == ({"web": NEWEST}, {})


async def test_only_a_node_that_runs_the_workload_is_told_its_pull_secrets():
    hub = Hub("")
    assert await resolve_images(hub.backend, NAMESPACE, [SPEC], fresh=True) == ({}, {"web": "no image"})
    assert hub.asked == [(hub.host, ["login"]), (hub.other, [])]
    problems = await pull_images(hub.backend, NAMESPACE, {"web": SPEC}, {"web": NEWEST})
    assert problems == {"web": f"node {hub.host}: no image"}


async def test_a_registry_that_does_not_respond_is_a_problem():
    hub = Hub(None)
    digests, problems = await resolve_images(hub.backend, NAMESPACE, [SPEC], fresh=True, timeout_s=0.01)
    assert (digests, list(problems)) == ({}, ["web"])
    assert (
        "took more than"
        in (await pull_images(hub.backend, NAMESPACE, {"web": SPEC}, {"web": NEWEST}, timeout_s=0.01))["web"]
    )
