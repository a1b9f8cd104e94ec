"""Serves a release to a node over a channel of its session."""

import asyncio
from dataclasses import dataclass
from typing import Final

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.releases.core.catalog import Release
from cloudless.coordinator.releases.core.upgrade import TRIAL_MS
from cloudless.coordinator.releases.files import ReleaseFiles
from cloudless.coordinator.rpc.services.channels import raise_failure, received
from cloudless.coordinator.sessions.channels import Channel
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.errors import CloudlessError, DeadlineExceeded, InvalidArgument, Unavailable
from cloudless.release.metadata import ROOT, TARGETS

_SILENCE_S: Final = 180.0  # for one range; a slow device also hashes the whole bundle in this time
_RANGE_BYTES_MAX: Final = 2**20


@dataclass(frozen=True, slots=True)
class NodeDelivery:
    hub: SessionHub
    files: ReleaseFiles

    async def __call__(self, release: Release, node_id: str, request_id: str) -> CloudlessError | None:
        """Serves the release to the node. Returns its refusal, or None on success; see `controller.Deliver`."""
        root, targets = [
            b"".join([piece async for piece in self.files.read(release, name)]) for name in (ROOT, TARGETS)
        ]
        opening = pb.ReleaseOpen(root=root, targets=targets, request_id=request_id, trial_ms=TRIAL_MS)
        async with await self.hub.open_channel(node_id, pb.OpenChannel(release=opening)) as channel:
            try:
                end = await self._serve(release, channel)
            except TimeoutError:
                raise DeadlineExceeded(f"the transfer stalled for {_SILENCE_S:g} s", reason="TransferStalled") from None
        try:
            raise_failure(end)
        except Unavailable:
            raise
        except CloudlessError as refusal:
            if refusal.reason == "ReleaseAltered":
                await asyncio.to_thread(self.files.discard_damaged, release)
            return refusal
        return None

    async def _serve(self, release: Release, channel: Channel) -> pb.ChannelEnd:
        """Sends the ranges that the node asks for, and returns its final frame."""
        left_bytes = 2 * sum(file.size_bytes for file in release.files)  # a node must not hold its turn forever
        while True:
            async with asyncio.timeout(_SILENCE_S):
                frame = await received(channel)
                if frame.WhichOneof("frame") == "end":
                    return frame.end
                wanted = frame.wanted
                if not 0 < wanted.length <= min(_RANGE_BYTES_MAX, left_bytes):
                    raise InvalidArgument("the node asked for an invalid range of the bundle", reason="UnexpectedFrame")
                left_bytes -= wanted.length
                async for data in self.files.read(release, wanted.name, offset=wanted.offset, length=wanted.length):
                    await channel.send(pb.ChannelResponse(data=data))
