"""Defines the subsystem for a coordinator's channels: logs, exec, ports, files, images, releases and diagnoses."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import TYPE_CHECKING

from cloudless.agent import paths
from cloudless.agent.channels.frames import Stream
from cloudless.agent.channels.image_blobs import BlobServer, why_not_serving
from cloudless.agent.channels.server import ChannelServer
from cloudless.agent.channels.snapshot_files import SnapshotFiles
from cloudless.agent.channels.volume_copies import VolumeCopies
from cloudless.agent.subsystems.subsystem import Job
from cloudless.api.v1 import session_pb2

if TYPE_CHECKING:
    from cloudless.agent.subsystems.node import Node


class Channels:
    def __init__(self, node: Node) -> None:
        self._node = node
        subsystems, logs = node.subsystems, node.subsystems.logs.part
        self.server = ChannelServer(
            node.router,
            node.supervisor,
            logs.watcher,
            spool=node.config.data_dir / paths.SPOOL_DIRECTORY,
            log_recorder=logs.recorder,
            blobs=BlobServer(
                node.router, at_once=node.config.registries.neighbours_at_once, why_not_serving=self._why_no_blobs
            ),
            in_flight=node.ingress.in_flight,
            overlay=node.network.overlay,
            sleep=node.network.sleep,
            volumes=VolumeCopies(
                self._open_volume,
                node.supervisor.volumes.exclusively,
                node.host_access,
                lambda uid: subsystems.volumes.part.store.external.has(uid),
            ),
            admit_round=lambda *arguments: subsystems.snapshots.part.rounds.admit(*arguments),
            snapshot_files=SnapshotFiles(node.storage.endpoint),
            access_log=node.ingress.access_log,
            item_output=lambda assignment, asked: subsystems.steps.part.warm.output(assignment, asked),
            last_clients=node.ingress.last_clients,
            ingress_findings=lambda: node.ingress.findings(node.name),
            ask_held=node.calls.held_images,
            chunk_call=node.storage.chunk_call,
            receive_release=lambda asked, stream: subsystems.releases.part.upgrades.receive(asked, stream),
            report_disk=self._report_disk,
        )

    async def _report_disk(self, asked: session_pb2.DiskOpen, stream: Stream) -> None:
        from cloudless.agent.channels import disk  # most agents are never asked

        node = self._node
        await disk.report(asked, stream, config=node.config, runtime=node.router, cache=node.cache_upkeep.cache)

    def jobs(self) -> list[Job]:
        return [self._close_at_exit]

    async def _close_at_exit(self) -> None:
        """Waits until it is cancelled, and then closes the channel server."""
        try:
            await asyncio.Event().wait()
        finally:
            await self.server.close()

    def _why_no_blobs(self) -> str:
        """Returns why this node does not serve image blobs to its peers, or an empty string."""
        node = self._node
        return why_not_serving(
            neighbours=node.config.registries.neighbours,
            metered=node.conditions.metered,
            power_source=node.conditions.power.source,
            verdict=node.owner.verdict,
        )

    @contextlib.asynccontextmanager
    async def _open_volume(self, asked: session_pb2.CopyOpen) -> AsyncIterator[Path]:
        """Yields a volume's data directory, and pins the volume for the duration of the copy."""
        node = self._node
        async with (
            node.supervisor.volumes.copying(asked.volume_uid, asked.volume, upload=asked.upload),
            node.subsystems.volumes.part.store.pinned(asked.volume_uid, name=asked.volume) as data,
        ):
            yield data
