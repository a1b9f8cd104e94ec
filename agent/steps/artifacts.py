"""Transfers a node's artifacts. Each part is retried for as long as the cause may pass, so an outage loses none."""

import asyncio
import contextlib
import secrets
import zlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from compression import zstd
from typing import Final

from cloudless.agent.steps.shared_files import filling
from cloudless.aio.backoff import Backoff
from cloudless.aio.waiting import run_to_completion
from cloudless.api.v1 import artifact_pb2 as pb
from cloudless.archive.unpacking import Unpacker
from cloudless.batch.core import artifacts
from cloudless.batch.core.artifacts import Digest, Packer, Span
from cloudless.errors import CloudlessError, InvalidArgument

_RETRY_S_MAX: Final = 5.0
_UNPACKED_BYTES_MAX: Final = 16 * 2**30


def blocking[T](function: Callable[..., T], *arguments: object) -> Awaitable[T]:
    """Runs a function in a thread, to its end even if the caller is cancelled and would close a directory under it."""
    return run_to_completion(asyncio.to_thread(function, *arguments))


def _inflate(inflater: zlib._Decompress, data: bytes) -> Iterator[bytes]:
    """Yields the decompressed data in pieces of at most one part; bad data raises ValueError."""
    while data:
        try:
            yield inflater.decompress(data, artifacts.PART_BYTES)
        except zlib.error as error:
            raise ValueError(str(error)) from None
        data = inflater.unconsumed_tail


class _Frames:
    """Decompresses a series of zstd frames in pieces of bounded size."""

    def __init__(self) -> None:
        self._frame = zstd.ZstdDecompressor()

    def decompress(self, data: bytes) -> Iterator[bytes]:
        """Yields the decompressed pieces of the next data. Raises ValueError."""
        while data or not self._frame.needs_input:
            try:
                yield self._frame.decompress(data, artifacts.PART_BYTES)
            except zstd.ZstdError as error:
                raise ValueError(str(error)) from None
            data = b""
            if self._frame.eof:
                data, self._frame = self._frame.unused_data, zstd.ZstdDecompressor()


class Artifacts:
    """Reads and writes the artifacts of one replica on the coordinators."""

    def __init__(
        self,
        replica_id: str,
        call: Callable[[pb.UseReplicaArtifactRequest], Awaitable[pb.UseReplicaArtifactResponse]],
        *,
        final: Sequence[str] = (),
    ) -> None:
        """`final`: the reasons of further errors that are raised instead of retried."""
        self._final = (artifacts.MISSING, *final)
        self._replica_id, self._call = replica_id, call
        self._problem = ""

    @property
    def problem(self) -> str:
        """Says why a transfer waits, unless that is only an outage."""
        return self._problem

    async def read(self, span: Span, write: Callable[[bytes], object]) -> None:
        """Downloads a span and passes its data to `write`, in a thread. Raises NotFound, also after damaged data."""
        digest = Digest()
        for part, offset, length in span.ranges():
            get = pb.GetArtifactRequest(name=span.name, part=part, offset=offset, length=length)
            digest.update(data := await self._use(pb.UseReplicaArtifactRequest(get=get)))
            await run_to_completion(asyncio.to_thread(write, data))
        span.check(digest)

    async def unpack(
        self, span: Span, root: int, *path: str, compressed: bool, writable: bool, in_frames: bool = False
    ) -> None:
        """Fills a new directory below `root` from an archive. With `in_frames`, its compression is a series of zstd
        frames instead of gzip, and a file replaces an earlier one. Raises NotFound, ValueError, OSError."""
        with contextlib.ExitStack() as stack:
            base = await blocking(stack.enter_context, filling(root, *path, writable=writable))
            unpacker = Unpacker(base, mode_mask=0o777, inward=True, in_place=not in_frames)
            inflater, frames = zlib.decompressobj(31), _Frames() if in_frames else None
            stack.callback(unpacker.abandon)

            def feed(data: bytes) -> None:
                """Passes data to the unpacker, and raises ValueError if decompressed data exceeds the limit."""
                unpacker.feed(data)
                if compressed and unpacker.report.bytes > _UNPACKED_BYTES_MAX:
                    raise ValueError(f"they have more than {_UNPACKED_BYTES_MAX // 2**30} GiB")

            def write(data: bytes) -> None:
                """Decompresses data if necessary, and passes it to the unpacker."""
                pieces = frames.decompress(data) if frames else _inflate(inflater, data) if compressed else (data,)
                for piece in pieces:
                    feed(piece)

            await self.read(span, write)
            await blocking(unpacker.feed, inflater.flush())
            if (report := unpacker.finish()).left_out:
                raise ValueError(report.left_out[0])
            await blocking(stack.close)

    async def write(self, group: str, contents: Sequence[Iterator[bytes]]) -> list[str | Exception]:
        """Reads the contents in a thread, and stores them in one new artifact. Returns for each its span, "" if it is
        empty, or the error that it raised."""
        packer = Packer(f"{group}/{secrets.token_hex(8)}")
        spans: list[str | Exception] = []

        def parts() -> Iterator[tuple[int, bytes]]:
            """Packs the contents into numbered parts and yields those, recording each content's span or error."""
            for content in contents:
                try:
                    for piece in content:
                        yield from packer.add(piece)
                except (OSError, ValueError, InvalidArgument) as error:
                    packer.end_content()
                    spans.append(error)
                else:
                    spans.append(str(span) if (span := packer.end_content()).size else "")
            yield from packer.rest()

        source = parts()
        try:
            while found := await blocking(next, source, None):
                await self._put(pb.PutArtifactRequest(name=packer.name, part=found[0], data=found[1]))
        except CloudlessError:
            await self.delete(packer.end_content())
            raise
        return spans

    async def delete(self, span: Span) -> None:
        """Tries once to delete the span's artifact. A failure is ignored, because its group is deleted in the end."""
        with contextlib.suppress(CloudlessError):
            delete = pb.DeleteArtifactsRequest(names=[span.name])
            await self._call_once(pb.UseReplicaArtifactRequest(delete=delete))

    async def _put(self, put: pb.PutArtifactRequest) -> None:
        await self._use(pb.UseReplicaArtifactRequest(put=put))

    async def _call_once(self, request: pb.UseReplicaArtifactRequest) -> pb.UseReplicaArtifactResponse:
        """Sets the replica's id on the request, and sends it without retrying."""
        request.replica_id = self._replica_id
        return await self._call(request)

    async def _use(self, request: pb.UseReplicaArtifactRequest) -> bytes:
        """Sends a request, retries with backoff until it succeeds or has a final error, and returns its data."""
        backoff = Backoff(first_s=0.1, max_s=_RETRY_S_MAX)
        while True:
            try:
                data = (await self._call_once(request)).data
            except CloudlessError as error:
                if error.reason in self._final:
                    raise
                if error.reason in (artifacts.NO_ROOM, "FileUnusable"):
                    self._problem = f"cannot store results: {error.message}; {error.remedy}"
                await asyncio.sleep(backoff.fail())
            else:
                self._problem = "" if request.HasField("put") else self._problem
                return data
