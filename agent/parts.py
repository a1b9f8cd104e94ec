"""Fetches the further parts of the release that this node runs, when its work first needs them.

A node is installed with only the parts that its roles use. Another part comes from a coordinator, must have the digest
in the installed release's signed metadata, and is added to the release directory, so it survives reboots and upgrades.
An installation from source, or of a bundle without parts, lacks nothing.
"""

import asyncio
import contextlib
import fcntl
import sys
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextvars import ContextVar
from pathlib import Path
from typing import Final

import structlog

from cloudless.aio.flow import Pace
from cloudless.aio.waiting import run_to_completion
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import CloudlessError, Unavailable
from cloudless.host.files import opened
from cloudless.release import metadata
from cloudless.release.installation import check_space, parts_in
from cloudless.release.staging import Download

log = structlog.get_logger(__name__)

type Read = Callable[[pb.ReadReleaseRequest], Awaitable[pb.ReadReleaseResponse]]
type Tell = Callable[[str, str], None]

FETCHING: Final = "FetchingPart"
MISSING: Final = "PartMissing"
RANGE_BYTES_MAX: Final = 2**20
_LOCK_POLL_S: Final = 0.2


_reader: Final[ContextVar[Read | None]] = ContextVar("release_reader", default=None)


@contextlib.contextmanager
def fetching_with(read: Read) -> Iterator[None]:
    """Makes the block, and the tasks that it starts, fetch parts with `read`."""
    token = _reader.set(read)
    try:
        yield
    finally:
        _reader.reset(token)


async def _read_from_coordinator(request: pb.ReadReleaseRequest) -> pb.ReadReleaseResponse:
    """Reads a range of a release through the current reader; raises Unavailable if there is none."""
    if (read := _reader.get()) is None:
        raise Unavailable("no coordinator is connected", reason="CoordinatorUnreachable")
    return await read(request)


class Parts:
    """Manages the parts of the release in `directory`. Several tasks and processes may fetch at once."""

    def __init__(self, directory: Path, read: Read = _read_from_coordinator) -> None:
        self.directory = directory
        self.read = read

    def missing(self, names: Iterable[str]) -> list[str]:
        """Returns the named parts that the release directory lacks, or none if it has no list of parts."""
        present = parts_in(self.directory)
        return [] if present is None else [name for name in names if name not in present]

    async def ensure(self, *names: str, tell: Tell = lambda *_: None, read: Read | None = None) -> None:
        """Fetches and installs those of the parts that are missing. `tell` receives a reason and the progress.

        Raises Unavailable (PartMissing) with the cause; the next call resumes the download.
        """
        if not (missing := self.missing(names)):
            return
        try:
            with opened(self.directory) as lock:
                while not _try_lock(lock):  # noqa: ASYNC110 (another process may hold it)
                    await asyncio.sleep(_LOCK_POLL_S)
                for name in self.missing(names):
                    await self._fetch(name, tell, read or self.read)
        except (CloudlessError, OSError) as error:
            cause, remedy = (error.message, error.remedy) if isinstance(error, CloudlessError) else (str(error), "")
            log.warning("release.part_not_fetched", parts=missing, cause=cause)
            what = f"this node cannot fetch the part {', '.join(missing)} of its release: {cause}"
            raise Unavailable(what, reason=MISSING, remedy=remedy) from error

    async def _fetch(self, name: str, tell: Tell, read: Read) -> None:
        """Downloads a part of the release in resumable ranges, and unpacks it into the release."""
        from cloudless.release.updater import unpack

        release = await asyncio.to_thread(metadata.load, self.directory)
        path = self.directory / f".{name}.download"
        download, pace = Download(path, release, [name]), Pace()
        size_bytes = download.file.size_bytes
        check_space(self.directory, size_bytes - download.offset)
        while download.offset < size_bytes:
            tell(
                FETCHING, f"fetching the part {name} of its release: {download.offset >> 20} of {size_bytes >> 20} MiB"
            )
            offset, length = download.locate(download.offset, min(pace.window_bytes, RANGE_BYTES_MAX))
            wanted = pb.BundleRange(name=download.file.name, offset=offset, length=length)
            data = (await read(pb.ReadReleaseRequest(release=release.id, range=wanted))).data
            if len(data) != length:
                raise Unavailable("the coordinator sent another range of the bundle", reason="UnexpectedFrame")
            pace.arrived(length, now_s=asyncio.get_running_loop().time())
            await run_to_completion(asyncio.to_thread(download.append, data))
        await run_to_completion(asyncio.to_thread(download.finish))
        await run_to_completion(asyncio.to_thread(unpack.add_part, path, name, release=self.directory))
        download.discard()
        log.info("release.part_fetched", part=name, size_bytes=size_bytes)


def _try_lock(descriptor: int) -> bool:
    """Takes an exclusive lock on the descriptor without waiting, and returns whether it succeeded."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


# Resolved at import: after an upgrade, a link to the current release leads to the new one.
OWN: Final = Parts(Path(sys.prefix).resolve())
