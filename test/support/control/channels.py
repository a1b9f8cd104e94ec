"""The scripted agents' side of channels: logs, exec, copies, images and network probes."""

from __future__ import annotations

import contextlib
import hashlib
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.session_pb2 import ChannelRequest as Frame
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable
from cloudless.testing.fakes.streams import MemoryStream

Frames = AsyncIterator[Any]
_PEER: Final = "192.0.2.7:8445"  # only reported


async def echo(start: Any, received: Frames) -> Frames:
    """`cat` echoes stdin, `exit N` exits with status N, and any other command prints its arguments."""
    words = list(start.command)
    if words[0] == "exit":
        yield Frame(end=pb.ChannelEnd(exit_code=int(words[1])))
    elif words[0] == "cat":
        async for frame in received:
            if frame.stdin_closed:
                return
            yield Frame(stdout=frame.stdin)
    else:
        yield Frame(stdout=" ".join(words).encode() + b"\n")
        yield Frame(stderr=b"done\n")


class Script:
    """The answers of all nodes. A channel of kind KIND is served by the method `_KIND`."""

    def __init__(self) -> None:
        self.logs: dict[str, bytes] = {}  # by replica
        self.program: Callable[[Any, Frames], Frames] = echo
        self.executed: list[Any] = []  # each ExecOpen
        self.archives: dict[str, bytes] = {}  # the archive that `cp` gets from each replica, for any path
        self.left_out: list[str] = []  # the paths that a copy omits
        self.images: dict[str, list[Any]] = defaultdict(list)  # by node
        self.uploads: dict[str, list[str]] = defaultdict(list)  # SHA-256 of each imported archive, by node
        self.pongs: list[tuple[str, int]] = []  # for each ping, why it was lost or its round trip in us
        self.findings: dict[str, list[Any]] = {}  # of the network, by node

    async def serve(self, node: str, order: Any, stream: MemoryStream) -> None:
        kind, end = order.WhichOneof("open"), pb.ChannelEnd()
        try:
            await stream.send(Frame(channel_id=order.channel_id))
            if not hasattr(self, f"_{kind}"):
                raise FailedPrecondition(f"a scripted agent has no {kind}", reason="FeatureMissing")
            async for frame in getattr(self, f"_{kind}")(node, getattr(order, kind), _received(stream)):
                await stream.send(frame)
                if frame.HasField("end"):
                    return
        except CloudlessError as error:
            end.error_code, end.error_message = error.code, error.message
            end.error_reason, end.error_remedy = error.reason, error.remedy
        with contextlib.suppress(Unavailable):
            await stream.send(Frame(end=end))

    async def _logs(self, node: str, asked: Any, received: Frames) -> Frames:
        if asked.replica_id not in self.logs:
            raise Unavailable(f"the log of {asked.replica_id} cannot be read", reason="RuntimeUnavailable")
        lines = self.logs[asked.replica_id].splitlines(keepends=True)
        for line in lines[max(len(lines) - asked.tail_lines, 0) :] if asked.tail_lines >= 0 else lines:
            for part in (line[:3], line[3:]):  # a split line is the hardest case for the client
                yield Frame(log=pb.LogChunk(data=part))

    def _exec(self, node: str, asked: Any, received: Frames) -> Frames:
        self.executed.append(asked)
        return self.program(asked, received)

    async def _copy(self, node: str, asked: Any, received: Frames) -> Frames:
        yield Frame(ready=pb.ChannelReady())
        yield Frame(data=self.archives[asked.replica_id])
        yield Frame(data_end=True)
        yield Frame(copied=pb.CopyReport(left_out=self.left_out, left_out_count=len(self.left_out)))

    async def _usage(self, node: str, asked: Any, received: Frames) -> Frames:
        for replica_id in asked.replica_ids:
            yield Frame(usage=pb.ContainerUsage(replica_id=replica_id))

    async def _import_image(self, node: str, asked: Any, received: Frames) -> Frames:
        image = pb.ImageInfo(reference=asked.reference or "cloudless.local/web:demo", digest="sha256:" + "ab" * 32)
        digest = hashlib.sha256()
        async for frame in received:
            image.size_bytes += len(frame.data)
            digest.update(frame.data)
            if frame.data_end:
                self.uploads[node].append(digest.hexdigest())
                self.images[node].append(image)
                yield Frame(image=image)
                return

    async def _resolve_image(self, node: str, asked: Any, received: Frames) -> Frames:
        yield Frame(image=pb.ImageInfo(reference=asked.reference))  # as for an imported image, whose tag is not pinned

    async def _pull_image(self, node: str, asked: Any, received: Frames) -> Frames:
        yield Frame(pulling=pb.PullProgress(reason="Pulling", message="layer 1 of 1"))
        image = pb.ImageInfo(reference=asked.reference, digest="sha256:" + "cd" * 32, size_bytes=3_400_000)
        if "@" in asked.reference:  # as if no registry had it
            image.from_nodes.append("n2")
        self.images[node].append(image)
        yield Frame(image=image)

    async def _list_images(self, node: str, asked: Any, received: Frames) -> Frames:
        for image in self.images[node]:
            yield Frame(image=image)

    async def _prune_images(self, node: str, asked: Any, received: Frames) -> Frames:
        for image in self.images.pop(node, ()):
            yield Frame(image=image)

    async def _path(self, node: str, asked: Any, received: Frames) -> Frames:
        yield Frame(path=pb.NetworkPath(endpoint=_PEER, begun_by=node, rtt_us=1_460, kind="direct"))

    async def _ping(self, node: str, asked: Any, received: Frames) -> Frames:
        path = pb.NetworkPath(endpoint=_PEER, begun_by=node, kind="direct")
        for lost, rtt_us in self.pongs[: asked.count]:
            yield Frame(pong=pb.Pong(rtt_us=rtt_us, lost=lost, path=path if asked.node_id and not lost else None))

    async def _diagnose(self, node: str, asked: Any, received: Frames) -> Frames:
        for finding in (pb.NetworkFinding(level="ok", check="nat", text="none"), *self.findings.get(node, ())):
            yield Frame(finding=finding)


async def _received(stream: MemoryStream) -> Frames:
    while (frame := await stream.receive()) is not None:
        yield frame
