"""Reads documents from containerd's content store and streams blobs into it."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Mapping
from typing import Any, BinaryIO, Final

import grpc

from cloudless.agent.images.documents import digest_of
from cloudless.agent.runtime.containerd.api import content_pb2
from cloudless.agent.runtime.containerd.client import TASK_TIMEOUT_S, Client, translate
from cloudless.agent.runtime.containerd.image_store.archive import DOCUMENT_BYTES_MAX, Blob, blob_chunks, parse_document
from cloudless.agent.runtime.containerd.image_store.tarindex import BadArchive
from cloudless.errors import (
    AlreadyExists,
    CloudlessError,
    Corrupt,
    DeadlineExceeded,
    FailedPrecondition,
    InvalidArgument,
    NotFound,
    ResourceExhausted,
    Unavailable,
)
from cloudless.identity.channel import write_to

MISMATCH: Final = "DigestMismatch"
_UNLOCK_S: Final = 10.0  # the longest wait for containerd to release a cancelled write
_UNLOCK_POLL_S: Final = 0.02
# The bytes of a blob from an offset on.
type Pieces = Callable[[int], AsyncGenerator[bytes]]


async def read_blob(client: Client, digest: str) -> bytes:
    """Reads a small blob, and checks its digest. Raises NotFound, or Corrupt if it does not match."""
    data = bytearray()
    request = content_pb2.ReadContentRequest(digest=digest)
    async for message in client.stream(client.content.Read, request):
        data += message.data
        if len(data) > DOCUMENT_BYTES_MAX:
            raise Corrupt(f"the document {digest} is larger than {DOCUMENT_BYTES_MAX} bytes")
    if digest_of(bytes(data)) != digest:
        raise Corrupt(f"the content of {digest} does not match its digest", remedy="import the image again")
    return bytes(data)


async def has_blob(client: Client, digest: str) -> bool:
    """Returns whether all of a blob is in the store."""
    try:
        await client.call(client.content.Info, content_pb2.InfoRequest(digest=digest))
    except NotFound:
        return False
    return True


async def read_document(client: Client, digest: str) -> Mapping[str, object]:
    """Returns a blob of the content store as parsed JSON, and raises Corrupt if it is malformed."""
    try:
        return parse_document(await read_blob(client, digest))
    except BadArchive as error:
        raise Corrupt(f"{digest}: {error}", remedy="import the image again") from None


async def write_blob(client: Client, blob: Blob, file: BinaryIO, *, labels: Mapping[str, str]) -> None:
    """Writes a blob to the store and labels it; an existing one is only labelled. Resumes an earlier partial write.
    Raises InvalidArgument, and discards the data, if it does not match the digest."""

    async def pieces(offset: int) -> AsyncGenerator[bytes]:
        chunks = blob_chunks(file, blob, start=offset)
        while (piece := await asyncio.to_thread(next, chunks, None)) is not None:
            yield piece

    try:
        await write_stream(client, blob.digest, blob.size, pieces, labels=labels)
    except FailedPrecondition as error:
        if error.reason != MISMATCH:
            raise
        raise InvalidArgument(
            f"the content of {blob.digest} does not match its digest",
            reason="BadArchive",
            remedy="the archive is damaged: copy or export it again",
        ) from None


async def write_bytes(client: Client, digest: str, data: bytes, *, labels: Mapping[str, str]) -> None:
    """Writes a blob from memory, as `write_stream` does."""

    async def pieces(offset: int) -> AsyncGenerator[bytes]:
        for start in range(offset, len(data), 2**20):
            yield data[start : start + 2**20]

    await write_stream(client, digest, len(data), pieces, labels=labels)


async def write_stream(client: Client, digest: str, size: int, pieces: Pieces, *, labels: Mapping[str, str]) -> None:
    """Writes a blob like `write_blob`, from any source. `pieces(offset)` yields the bytes from that offset, in chunks
    of at most 1 MiB; it is not called if the blob exists.

    Raises FailedPrecondition(DigestMismatch), and discards the data, if it does not match. Errors of `pieces`
    propagate, and the next attempt resumes at that point.
    """
    reference = f"cloudless-{digest}"
    try:
        await _write(client, digest, size, pieces, reference, labels)
    except AlreadyExists:
        await set_labels(client, digest, labels)
    except _Refused as refused:
        with contextlib.suppress(NotFound):
            await client.call(client.content.Abort, content_pb2.AbortRequest(ref=reference))
        if isinstance(refused.error, FailedPrecondition | InvalidArgument):
            raise FailedPrecondition(f"the content of {digest} does not match its digest", reason=MISMATCH) from None
        raise refused.error from None


class _Refused(Exception):
    """containerd received the bytes and rejected them."""

    def __init__(self, error: CloudlessError) -> None:
        super().__init__(str(error))
        self.error = error


async def _write(
    client: Client, digest: str, size: int, pieces: Pieces, reference: str, labels: Mapping[str, str]
) -> None:
    """Streams a blob to containerd from the offset that it already has, and commits it."""
    call = client.content.Write(metadata=client.metadata)

    async def exchange(request: content_pb2.WriteContentRequest) -> Any:
        """Sends one request on the write stream, and returns the response."""
        # Send one request at a time: containerd may answer the first with AlreadyExists, and later writes would race.
        try:
            async with asyncio.timeout(TASK_TIMEOUT_S):
                await write_to(call, request)
                answer: Any = await call.read()
        except TimeoutError:
            raise DeadlineExceeded("containerd did not accept the content", reason="RuntimeTimeout") from None
        except grpc.aio.AioRpcError as error:
            raise translate(error) from None
        except asyncio.InvalidStateError:  # the call has already ended; its status says why
            answer = grpc.aio.EOF
        if answer is grpc.aio.EOF:
            raise translate(grpc.aio.AioRpcError(await call.code(), (), (), await call.details()))
        return answer

    stat = content_pb2.WriteContentRequest(action=content_pb2.STAT, ref=reference, total=size, expected=digest)
    try:
        deadline = asyncio.get_running_loop().time() + _UNLOCK_S
        while True:
            try:
                offset = (await exchange(stat)).offset
                break
            except Unavailable as error:
                # A cancelled write keeps its lock for a moment. containerd 1.6 waits for it; 1.7 and 2.x refuse.
                if " locked for " not in error.message or asyncio.get_running_loop().time() >= deadline:
                    raise
            await asyncio.sleep(_UNLOCK_POLL_S)
            call = client.content.Write(metadata=client.metadata)
        async with contextlib.aclosing(pieces(offset)) as source:
            async for piece in source:
                write = content_pb2.WriteContentRequest(
                    action=content_pb2.WRITE, ref=reference, offset=offset, data=piece, total=size
                )
                await _settled(exchange(write))
                offset += len(piece)
        commit = content_pb2.WriteContentRequest(
            action=content_pb2.COMMIT,
            ref=reference,
            offset=offset,
            total=size,
            expected=digest,
            labels=dict(labels),
        )
        await _settled(exchange(commit))
        await call.done_writing()
    finally:
        call.cancel()


async def _settled(exchange: Awaitable[object]) -> None:
    """Awaits a write or commit. Wraps a full disk or a permanent error, other than AlreadyExists, in `_Refused`."""
    try:
        await exchange
    except AlreadyExists:
        raise
    except CloudlessError as error:
        named = _as_disk_full(error)
        if named is error and error.retryable:
            raise
        raise _Refused(named) from None


@contextlib.contextmanager
def naming_full_disks() -> Iterator[None]:
    """Converts containerd's full-disk errors, from any step, to ResourceExhausted(DiskFull)."""
    try:
        yield
    except CloudlessError as error:
        raise _as_disk_full(error) from None


def _as_disk_full(error: CloudlessError) -> CloudlessError:
    """Returns a `DiskFull` error if the error reports no space left, or else the error itself."""
    if "no space left on device" not in error.message:
        return error
    return ResourceExhausted(
        "the node's disk is full", reason="DiskFull", remedy="free disk space on the node, or use another node"
    )


async def set_labels(client: Client, digest: str, labels: Mapping[str, str]) -> None:
    """Sets these labels on the blob, and leaves its other labels unchanged."""
    request = content_pb2.UpdateRequest(info=content_pb2.Info(digest=digest, labels=dict(labels)))
    request.update_mask.paths.extend(f"labels.{name}" for name in labels)
    if labels:
        await client.call(client.content.Update, request)
