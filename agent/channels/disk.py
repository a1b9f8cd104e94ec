"""Reports what Cloudless keeps on this node's disk, and empties the node's cache on request."""

import asyncio
import os
from collections.abc import Iterator
from pathlib import Path

from cloudless.agent import paths
from cloudless.agent.cache.contents import ContentCache
from cloudless.agent.channels.frames import Stream, send
from cloudless.agent.rootless import mode
from cloudless.agent.runtime_api import Runtime
from cloudless.agent.storage.holder import layout
from cloudless.api.v1 import session_pb2 as pb
from cloudless.config import AgentConfig
from cloudless.host.disk_use import Place, measured
from cloudless.release.installation import COORDINATOR, Installation


async def report(
    asked: pb.DiskOpen, stream: Stream, *, config: AgentConfig, runtime: Runtime, cache: ContentCache
) -> None:
    places = list(_places(config.data_dir))
    before = {}
    if asked.free_caches:
        before = await asyncio.to_thread(measured, [place for place in places if place.is_cache])
        await asyncio.to_thread(cache.empty)
    for place, size_bytes in (await asyncio.to_thread(measured, places)).items():
        use = pb.DiskUse(content=place.content, path=str(place.path), size_bytes=size_bytes, cache=place.is_cache)
        use.freed_bytes = max(0, before.get(place, 0) - size_bytes)
        await send(stream, pb.ChannelRequest(disk_use=use))
    # The system's containerd keeps its images outside the data directory, among those of its other users.
    if os.geteuid() == 0 and "containerd" in config.runtime.names and not mode.has_state(config):
        sizes = {image.digest: image.size_bytes for image in await runtime.images()}
        use = pb.DiskUse(content="images, before unpacking", size_bytes=sum(sizes.values()))
        await send(stream, pb.ChannelRequest(disk_use=use))


def _places(data_dir: Path) -> Iterator[Place]:
    yield Place("cached batch files", data_dir / paths.CACHE_DIRECTORY, is_cache=True)
    yield Place("volumes", data_dir / paths.VOLUMES_DIRECTORY)
    yield Place("stored objects", data_dir / layout.DIRECTORY)
    yield Place("node state, replicas, logs", data_dir)
    if "STATE_DIRECTORY" in os.environ:  # the installer's services have it
        installation = Installation.of_service(os.environ)
        yield Place("coordinator state, releases", installation.state / COORDINATOR)
        yield Place("programs", installation.programs)
