"""Implements the places that keep recovery files: a node, over a channel of its session, and the `backup.s3` bucket."""

import asyncio
import dataclasses
import functools
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from cloudless.api.v1 import recovery_copy_pb2 as pb
from cloudless.api.v1 import session_pb2
from cloudless.backups.control_plane import parts
from cloudless.backups.control_plane.remote import BLOCK_BYTES
from cloudless.config import BackupS3Config
from cloudless.coordinator.backup import upload
from cloudless.coordinator.rpc.services.channels import raise_failure, received
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.errors import DeadlineExceeded, InvalidArgument
from cloudless.s3.endpoint import S3Directory, S3Location

_SILENCE_S: Final = 180.0  # for one range; a slow device also hashes a whole base in this time
_RANGE_BYTES_MAX: Final = 2**20
_LISTED_MAX: Final = 100_000


class Place(Protocol):
    """Stores recovery files. Methods may run concurrently, and raise CloudlessError or OSError. Files are durable when
    `put` returns."""

    async def sizes(self) -> dict[str, int]: ...
    async def put(self, directory: Path, files: Sequence[pb.RecoveryFile]) -> None: ...
    async def delete(self, names: Sequence[str]) -> None: ...


@dataclass(frozen=True, slots=True)
class NodePlace:
    hub: SessionHub
    node_id: str

    async def sizes(self, card: pb.RecoveryCard | None = None) -> dict[str, int]:
        """Returns the sizes of the node's files by name, and stores the card, if one is given."""
        return await self._ask(pb.RecoveryCopyOpen(card=card, list=True))

    async def put(self, directory: Path, files: Sequence[pb.RecoveryFile]) -> None:
        await self._ask(pb.RecoveryCopyOpen(put=files), directory)

    async def delete(self, names: Sequence[str]) -> None:
        await self._ask(pb.RecoveryCopyOpen(delete=names))

    async def _ask(self, order: pb.RecoveryCopyOpen, directory: Path = Path()) -> dict[str, int]:
        """Sends the node an order, serves the file ranges that it asks for, and returns its listing, if any."""
        offered, listed = {file.name for file in order.put}, dict[str, int]()
        left = _LISTED_MAX + sum(file.size_bytes for file in order.put)  # bytes and names; a node cannot stay forever
        async with await self.hub.open_channel(self.node_id, session_pb2.OpenChannel(recovery_copy=order)) as channel:
            while left > 0:
                try:
                    async with asyncio.timeout(_SILENCE_S):
                        frame = await received(channel)
                        wanted, files = frame.wanted, frame.recovery_listing.files
                        if frame.HasField("end"):
                            raise_failure(frame.end)
                            return listed
                        if frame.HasField("recovery_listing"):
                            listed |= {file.name: file.size_bytes for file in files if parts.parse(file.name)}
                        elif wanted.name in offered and wanted.offset >= 0 and 0 < wanted.length <= _RANGE_BYTES_MAX:
                            data = await asyncio.to_thread(_read, directory / wanted.name, wanted)
                            await channel.send(session_pb2.ChannelResponse(data=data))
                        else:
                            break
                except TimeoutError:
                    cause = f"the transfer stalled for {_SILENCE_S:g} s"
                    raise DeadlineExceeded(cause, reason="TransferStalled") from None
                left -= max(1, wanted.length, len(files))
        raise InvalidArgument("the node sent an invalid request for a recovery file", reason="UnexpectedFrame")


def _read(path: Path, wanted: session_pb2.BundleRange) -> bytes:
    with path.open("rb") as file:
        file.seek(wanted.offset)
        return file.read(wanted.length)


class BucketPlace:
    def __init__(self, settings: BackupS3Config) -> None:
        self._settings = settings
        self._opened: tuple[S3Location, S3Directory] | None = None

    async def sizes(self) -> dict[str, int]:
        return await upload.in_daemon_thread(lambda: self._bucket().sizes())

    async def put(self, directory: Path, files: Sequence[pb.RecoveryFile]) -> None:
        """Uploads the files from the directory to the bucket, one after another."""

        def put_one(name: str) -> None:
            with (directory / name).open("rb") as file:
                self._bucket().upload(name, iter(lambda: file.read(BLOCK_BYTES), b""))

        for wanted in files:
            await upload.in_daemon_thread(functools.partial(put_one, wanted.name))

    async def delete(self, names: Sequence[str]) -> None:
        for name in names:
            await upload.in_daemon_thread(functools.partial(lambda one: self._bucket().delete(one), name))

    def close(self) -> None:
        if self._opened is not None:
            self._opened[1].close()

    def _bucket(self) -> S3Directory:
        """Returns the bucket's client, which is reused until the settings or credentials change. Blocks."""
        location, opened = upload.destination(self._settings).location, self._opened
        if opened is None or opened[0] != location:
            prefix = f"{location.prefix.strip('/')}/{parts.BUCKET_DIRECTORY}"
            self.close()
            opened = self._opened = location, S3Directory(dataclasses.replace(location, prefix=prefix))
        return opened[1]
