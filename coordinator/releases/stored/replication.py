"""Makes this coordinator's release files match the log: copies what is missing from a peer, and deletes the rest."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from pathlib import Path
from typing import Final

import structlog

from cloudless.aio.backoff import Backoff
from cloudless.api.v1 import release_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.releases.core.catalog import Release
from cloudless.coordinator.releases.files import ReleaseFiles
from cloudless.coordinator.rpc.peers import GrpcPeers
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError, DiskFull, Unavailable

_POLL_S: Final = 1.0
_RECHECK_S: Final = 300.0
_RESUMABLE_S: Final = 6 * 3600.0  # how long the files of an unfinished upload are kept
_SILENCE_S: Final = 60.0

log = structlog.get_logger(__name__)


class Replication:
    """Keeps the release files of a coordinator complete; each one runs it. `stored`: the complete releases, or None
    before the first check. `problem`: why others are missing."""

    def __init__(self, store: Store[State], files: ReleaseFiles, peers: GrpcPeers) -> None:
        self._store, self._files, self._peers = store, files, peers
        self._due_s = 0.0
        self.stored: tuple[str, ...] | None = None
        self.problem = ""

    def directory(self, release: Release) -> Path:
        return self._files.directory(release)

    async def repair(self, release: Release) -> None:
        """Deletes the release's damaged files, and makes the loop copy the missing ones again at once."""
        await asyncio.to_thread(self._files.discard_damaged, release)
        self._due_s = 0.0

    async def run(self) -> None:
        """Reconciles the files whenever the releases change or a recheck is due, with backoff, forever."""
        backoff, now_s = Backoff(first_s=_POLL_S, max_s=30.0), asyncio.get_running_loop().time
        seen = None
        while True:
            await asyncio.sleep(_POLL_S)
            table = self._store.snapshot.state.table(Release)
            if (table is seen and now_s() < self._due_s) or not self._store.leader_id:
                continue
            try:
                await self._reconcile()
            except CloudlessError as error:
                if str(error) != self.problem:
                    log.warning("release.not_copied", reason=error.reason, cause=str(error))
                self.problem, delay_s = str(error), backoff.fail()
            else:
                self.problem, delay_s = "", _RECHECK_S
                backoff.reset()
            seen, self._due_s = table, now_s() + delay_s

    async def _reconcile(self) -> None:
        """Deletes unlisted release files, copies missing ones, and raises the first copy error."""
        await self._store.read_barrier()  # an outdated list would delete the newer releases
        releases = catalog.listed(self._store.snapshot.state)
        await asyncio.to_thread(self._files.prune, releases, spare_since_s=self._store.now_ms() / 1000 - _RESUMABLE_S)
        failures = {release.id: await self._complete(release) for release in reversed(releases)}
        self.stored = tuple(sorted(name for name, error in failures.items() if error is None))
        if error := next(filter(None, failures.values()), None):
            raise error

    async def _complete(self, release: Release) -> CloudlessError | None:
        """Copies the release's missing files from peers. Returns the error, or None once all are stored."""
        files, peers = self._files, list(self._peers.ids())
        while missing := await asyncio.to_thread(files.missing, release):
            if not peers:
                what = f"no reachable coordinator has the files of release {release.id}"
                return Unavailable(what, reason="ReleaseNotStored", remedy="upload it: cloudlessctl upgrade DIRECTORY")
            try:
                await asyncio.to_thread(files.check_room, sum(file.size_bytes - offset for file, offset in missing))
                for file, offset in missing:
                    request = pb.CopyReleaseRequest(release=release.id, file=file.name, offset=offset)
                    async with aclosing(self._peers.copy_release(peers[-1], request)) as answers:
                        await files.write(release, file, offset, _pieces(answers))
            except DiskFull as error:
                return error
            except CloudlessError as error:
                log.debug("release.peer_failed", coordinator=peers[-1], cause=error.message)
            else:
                log.info("release.copied", release=release.id, coordinator=peers[-1])
            peers.pop()
        return None


async def _pieces(answers: AsyncGenerator[pb.CopyReleaseResponse]) -> AsyncIterator[bytes]:
    """Yields the data of a peer's answers, until they end or stall."""
    while True:
        try:
            async with asyncio.timeout(_SILENCE_S):
                answer = await anext(answers)
        except TimeoutError, StopAsyncIteration:
            return
        yield answer.data
