"""Claims the snapshot of a bucket, runs its worker process, and reads the bucket for it."""

import asyncio
import contextlib
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import msgspec
import structlog
from google.protobuf import json_format

from cloudless.agent import parts
from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.interfaces import Coordinators, Terms
from cloudless.agent.storage.snapshots.copier import GONE, UNREADABLE, Position, Range
from cloudless.agent.storage.snapshots.worker import Job, Request, frame
from cloudless.api.v1 import bucket_snapshot_pb2 as pb
from cloudless.api.v1 import object_pb2, s3_gateway_pb2
from cloudless.backups.repository.about import BUCKET, About
from cloudless.backups.repository.cipher import ChunkCipher
from cloudless.backups.repository.object_list import Version
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.bucket_access import SNAPSHOT_KEY_PREFIX
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable
from cloudless.release.parts import AWS
from cloudless.resources.bucket.snapshots import snapshot_name
from cloudless.s3.endpoint import S3Location

if TYPE_CHECKING:
    from cloudless.api.v1 import bucket_pb2

log = structlog.get_logger(__name__)

REPORT_INTERVAL_S: Final = 5.0
_PAGE: Final = 128
_CHUNK_ERRORS: Final = ("ChunkUnavailable", "ChunkDamaged", "ChunkUnreadable")


@dataclass(eq=False, repr=False)
class SnapshotRun:
    """Takes one snapshot of one bucket."""

    bucket: str
    coordinators: Coordinators
    reader: ChunkReader
    terms: Terms

    def __post_init__(self) -> None:
        self._access = s3_gateway_pb2.BucketAccess(access_key_id=SNAPSHOT_KEY_PREFIX + self.bucket, bucket=self.bucket)
        self._id = 0

    async def run(self) -> None:
        """Claims and takes the snapshot. If no coordinator learns of its end, it is due again on this node."""
        try:
            request = pb.BeginBucketSnapshotRequest(bucket=self.bucket)
            begun = await self.coordinators.call("BucketSnapshotService/BeginBucketSnapshot", request)
        except CloudlessError as error:
            log.info("bucket_snapshot.not_begun", bucket=self.bucket, cause=error.message)
            return
        self._id = begun.snapshots.id
        log.info("bucket_snapshot.started", bucket=self.bucket, id=self._id)
        try:
            await self._work(begun)
            log.info("bucket_snapshot.ended", bucket=self.bucket, id=self._id)
        except (CloudlessError, OSError) as error:
            log.warning("bucket_snapshot.failed", bucket=self.bucket, id=self._id, cause=str(error))
            failure = Progress(reason=getattr(error, "reason", ""), message=str(error))
            with contextlib.suppress(CloudlessError):
                await self._report(pb.BUCKET_SNAPSHOT_STAGE_FAILED, failure)

    async def _work(self, begun: pb.BeginBucketSnapshotResponse) -> None:
        """Runs the worker process and answers its requests, until it finishes or the node's terms pause it."""
        await parts.OWN.ensure(AWS, read=partial(self.coordinators.call, "SessionService/ReadRelease"))
        request = s3_gateway_pb2.OpenBucketRequest(access=self._access)
        opened = await self.coordinators.call("S3GatewayService/OpenBucket", request)
        self._access.bucket_uid, cipher = opened.bucket.uid, ChunkCipher(opened.data_key)
        now_s = asyncio.get_running_loop().time
        report_at_s = now_s() + REPORT_INTERVAL_S
        async with _worker() as (incoming, outgoing):
            outgoing.write(frame(_job(begun, opened.bucket)))
            while not self.terms.resting:
                size = int.from_bytes(await incoming.readexactly(4))
                asked = msgspec.msgpack.decode(await incoming.readexactly(size), type=Request)
                if asked.failed:
                    raise FailedPrecondition(asked.progress.message, reason=asked.progress.reason)
                if asked.kept:
                    return await self._report(pb.BUCKET_SNAPSHOT_STAGE_DONE, asked.progress, kept=asked.kept)
                if asked.stored:
                    await self._report(pb.BUCKET_SNAPSHOT_STAGE_STORED, asked.progress, unreadable=asked.unreadable)
                    outgoing.write(frame((None, "")))
                elif asked.page or asked.read:
                    outgoing.write(frame(await self._answer(asked, cipher)))
                if now_s() >= report_at_s:
                    with contextlib.suppress(Unavailable):
                        await self._report(pb.BUCKET_SNAPSHOT_STAGE_RUNNING, asked.progress)
                    report_at_s = now_s() + REPORT_INTERVAL_S
        return await self._report(pb.BUCKET_SNAPSHOT_STAGE_PAUSED, Progress())

    async def _answer(self, asked: Request, cipher: ChunkCipher) -> tuple[Any, str]:
        """Returns the page or ranges that the worker asked for, and an error message, which is empty on success."""
        try:
            if asked.page:
                return await self._page(asked.page), ""
            return await asyncio.gather(*(self._read(cipher, wanted) for wanted in asked.read)), ""
        except CloudlessError as error:
            return None, f"cannot read the bucket: {error}"

    async def _page(self, after: Position) -> tuple[list[Version], Position | None]:
        """Returns the page of object versions after the position, and the next position or None."""
        request = object_pb2.ListObjectsRequest(
            access=self._access, after_key=after[0], after_version_id=after[1], limit=_PAGE, versions=True
        )
        request.with_attributes = True
        page = await self.coordinators.call("ObjectService/ListObjects", request)
        return list(map(_version, page.objects)), (page.next_key, page.next_version_id) if page.truncated else None

    async def _read(self, cipher: ChunkCipher, wanted: Range) -> bytes | str:
        """Returns the bytes of a range, or GONE or UNREADABLE."""

        async def extents(start: int, stop: int) -> Sequence[object_pb2.Extent]:
            data_id = bytes.fromhex(wanted[0])
            request = object_pb2.ListExtentsRequest(access=self._access, data_id=data_id, start=start, stop=stop)
            return list((await self.coordinators.call("ObjectService/ListExtents", request)).extents)

        try:
            return b"".join([block async for block in self.reader.read(cipher, (), extents, *wanted[1:])])
        except CloudlessError as error:
            if error.reason == "NoSuchKey":
                return GONE
            if error.reason in _CHUNK_ERRORS:
                return UNREADABLE
            raise

    async def _report(self, stage: pb.BucketSnapshotStage, progress: Progress, **more: Any) -> None:
        request = pb.ReportBucketSnapshotRequest(
            bucket=self.bucket,
            id=self._id,
            stage=stage,
            step=progress.step,
            size_bytes=progress.size_bytes,
            objects=progress.files,
            transferred_bytes=progress.transferred_bytes,
            reason=progress.reason,
            message=progress.message,
            **more,
        )
        await self.coordinators.call("BucketSnapshotService/ReportBucketSnapshot", request)


@contextlib.asynccontextmanager
async def _worker() -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Runs a worker process, and yields the streams to it. Raises FailedPrecondition if it ends without a result."""
    ours, theirs = socket.socketpair()
    incoming, outgoing = await asyncio.open_unix_connection(sock=ours)
    with contextlib.closing(outgoing):
        with theirs:  # not uvloop's subprocesses, which would inherit the listening sockets
            command = (sys.executable, "-I", "-m", "cloudless.agent.storage.snapshots.worker")
            process = subprocess.Popen(command, stdin=theirs.fileno(), stdout=subprocess.DEVNULL)  # noqa: ASYNC220
        try:
            yield incoming, outgoing
        except asyncio.IncompleteReadError, ConnectionError:
            raise FailedPrecondition(
                "the snapshot process ended early", reason="SnapshotInterrupted", remedy="see the agent's log"
            ) from None
        finally:
            process.kill()
            await asyncio.to_thread(process.wait)


def _job(begun: pb.BeginBucketSnapshotResponse, bucket: bucket_pb2.Bucket) -> Job:
    """Builds the worker's job from the begun snapshot: repository, key, description and retention."""
    named = ("endpoint", "bucket", "access_key_id", "secret_access_key", "prefix", "region", "ca_pem")
    name, run = bucket.metadata.name, begun.snapshots
    about = About(
        kind=BUCKET,
        fabric=begun.fabric,
        namespace=bucket.metadata.namespace,
        source=name,
        source_created_at_ms=bucket.created_at_ms,
        name=snapshot_name(name, run.started_at_ms),
        id=run.id,
        taken_at_ms=run.started_at_ms,
    )
    return Job(
        location=S3Location(**{name: getattr(begun.repository, name) for name in named}),
        key=begun.repository.repository_key,
        about=about,
        settings=json_format.MessageToJson(bucket.spec, indent=None).encode(),
        floor_id=run.floor_id,
        keep=begun.keep,
        expire_before_ms=begun.expire_before_ms,
    )


def _version(record: object_pb2.ObjectRecord) -> Version:
    return Version(
        key=record.key,
        version_id=record.version_id,
        data_id=record.data_id.hex(),
        size=record.size,
        modified_at_ms=max(0, record.modified_at_ms),
        etag=record.etag,
        headers=dict(sorted(record.attributes.headers.items())),
        tags={tag.key: tag.value for tag in record.attributes.tags},
    )
