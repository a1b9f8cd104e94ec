"""Image pulls onto a small disk: an image that does not fit is reported and removed, and concurrent removals and expiry
do no harm. Real registry (Debian's docker-registry), real containerd."""

import asyncio
import os
import random
import subprocess

import pytest
import pytest_asyncio

from cloudless.agent.runtime.containerd import client
from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.aio.clock import SystemClock
from cloudless.config import RegistriesConfig
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.containerd import ContainerdMachine
from cloudless.testing.fixtures.registry import (
    CuttingProxy,
    DebianRegistry,
    make_image,
    make_layer,
    running,
    write_layout,
)
from cloudless.testing.waiting import eventually

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("image-room")]

MIB = 2**20
DISK_MIB = 48


@pytest.fixture(scope="module")
def disk(tmp_path_factory):
    require_containerd()
    folder = tmp_path_factory.mktemp("disk")
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", str(folder)], check=True)
    try:
        yield folder
    finally:
        subprocess.run(["umount", str(folder)], check=True)


@pytest.fixture(scope="module")
def machine(disk):
    machine = ContainerdMachine(disk)
    machine.start()
    yield machine
    machine.stop()


@pytest.fixture(scope="module")
def registry(tmp_path_factory):
    with running(DebianRegistry(tmp_path_factory.mktemp("registry"))) as registry:
        yield registry


@pytest.fixture
def proxy(registry):
    """A proxy that stalls in the middle of the layer that `slow` adds to an image."""
    proxy = CuttingProxy(("127.0.0.1", registry.port), stall_after=4 * MIB)
    yield proxy
    proxy.close()


class Node:
    def __init__(self, place, proxy, registry):
        hosts = tuple(f"http://{each.address}" for each in (proxy, registry))
        self.place = place
        self.runtime = ContainerdRuntime(
            place.config, data_dir=place.data_dir, clock=SystemClock(), registries=RegistriesConfig(insecure=hosts)
        )

    async def pull(self, image):
        return await self.runtime.pull_image(image, tell=lambda reason, message: None)

    async def refusal(self, image):
        with pytest.raises(CloudlessError) as refused:
            await self.pull(image)
        return refused.value

    async def has_begun(self, image):
        """Waits until most of the image's last layer is downloaded."""
        await eventually(lambda: any(f"{image.layers[-1]}\t3." in line for line in self.place.ctr("content", "active")))

    def kept(self):
        """The image content in containerd, complete or partial."""
        snapshots = self.place.ctr("snapshots", "--snapshotter", self.place.snapshotter, "list")[1:]
        begun = self.place.ctr("content", "active")[1:]
        return [*self.place.ctr("content", "list", "-q"), *(line.split()[0] for line in (*begun, *snapshots))]


@pytest_asyncio.fixture
async def node(machine, proxy, registry, tmp_path):
    node = Node(machine.agent(tmp_path / "agent"), proxy, registry)
    await node.runtime.start()
    yield node
    await node.runtime.close()
    await node.place.purge()


def slow(seed, *below):
    return make_image([*below, make_layer({"etc/large": random.Random(seed).randbytes(6 * MIB)})])


def free(disk):
    status = os.statvfs(disk)
    return status.f_bavail * status.f_frsize


async def test_image_too_large_for_the_disk_is_removed_and_not_reported_as_damaged(node, registry, disk, tmp_path):
    before = free(disk)
    small_packed = make_image([make_layer({"zeros": bytes(2 * DISK_MIB * MIB)})])
    refused = await node.refusal(registry.push("team/zeros", "1", small_packed))
    assert refused.reason == "DiskFull"
    await node.runtime.prune_images(frozenset(), unused_for_ms=0)
    assert node.kept() == []
    assert free(disk) > before - 2 * MIB

    archive = tmp_path / "zeros.tar"
    write_layout(archive, {small_packed.manifest: {}}, list(small_packed.blobs.values()))
    with pytest.raises(CloudlessError) as refused:
        await node.runtime.import_image(archive, reference="zeros:1")
    assert refused.value.reason == "DiskFull"
    await node.runtime.prune_images(frozenset(), unused_for_ms=0)
    assert node.kept() == []
    assert free(disk) > before - 2 * MIB


async def test_disk_pressure_cancels_pulls_before_evicting_replicas(node, registry, proxy):
    image = slow(1)
    name = registry.push("team/need", "1", image).replace(registry.address, proxy.address)
    pulling = asyncio.ensure_future(node.refusal(name))
    await node.has_begun(image)
    assert await node.runtime.prune_images(frozenset(), unused_for_ms=0, enough=lambda: True) == []
    assert not pulling.done()
    assert await node.runtime.prune_images(frozenset(), unused_for_ms=0, enough=lambda: False) == []
    refused = await pulling
    assert refused.reason == "DiskFull"
    assert "during the pull" in refused.message
    assert node.kept() == []

    # The next attempt first checks for free space.
    proxy.stall_after, before = 0, proxy.passed
    refused = await node.refusal(name)
    assert refused.reason == "DiskFull"
    assert "MiB needed" in refused.message
    assert proxy.passed - before < MIB


@pytest.mark.soak
async def test_shared_layer_removed_with_another_image_is_fetched_again(node, registry, proxy):
    base = make_layer({"etc/base": random.Random(2).randbytes(MIB)})
    await node.pull(registry.push("team/other", "1", make_image([base])))
    image = slow(3, base)
    pulling = asyncio.ensure_future(
        node.pull(registry.push("team/shares", "1", image).replace(registry.address, proxy.address))
    )
    await node.has_begun(image)
    [removed] = await node.runtime.prune_images(frozenset(), unused_for_ms=0)
    assert "team/other" in removed.reference
    proxy.stall_after = 0
    proxy.hang_up()
    assert (await pulling).digest == image.digest


@pytest.mark.soak
async def test_a_pull_may_take_days(node, registry, proxy, monkeypatch):
    """Counting all attempts, a pull can take that long on a slow link or on a laptop that sleeps at night."""
    expiry = client._expiry
    monkeypatch.setattr(client, "_expiry", lambda hours: expiry(hours - 3 * 24))  # it began three days ago
    image = slow(4)
    pulling = asyncio.ensure_future(
        node.pull(registry.push("team/slow", "1", image).replace(registry.address, proxy.address))
    )
    await node.has_begun(image)
    await node.runtime.prune_images(frozenset(), unused_for_ms=0)
    before = node.kept()
    async with node.runtime._client.lease():
        """At whose end containerd collects what nobody holds."""
    assert node.kept() == before != []
    proxy.stall_after = 0
    proxy.hang_up()
    assert (await pulling).digest == image.digest
    assert proxy.passed < 7 * MIB  # nothing was downloaded twice
