"""Resyncs replica state with the runtime: an event marks its replica dirty, and one list call refreshes all dirty ones.

All replicas are listed at agent start, after the event stream was interrupted, and at every periodic resync. If an
operation on a replica finishes during a listing, the result for that replica may be stale, so it is discarded and
fetched again. While one runtime does not respond, the replicas of the others are still reconciled.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Final

import structlog

from cloudless.agent.core import model as m
from cloudless.agent.runtime_api import PartialListing, Runtime, SandboxView
from cloudless.aio.backoff import Backoff
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

LIST_TIMEOUT_S: Final = 30.0
_RETRY_DELAY_S_MIN: Final = 0.2
_RETRY_DELAY_S_MAX: Final = 10.0
# The delay from subscribing to events until the resync that catches previously missed events.
_SUBSCRIBED_DELAY_S: Final = 1.0


@dataclass(eq=False)
class Resyncer:
    """Observes the runtime for one agent. Event loop only.

    `post` delivers an event to a replica. `operations_ended` counts a replica's finished operations; None for an
    unknown replica. `listed_all` receives all sandboxes found, by replica, and the ids of replicas removed during the
    listing. `resyncing` is called when a full resync starts.
    """

    runtime: Runtime
    _: KW_ONLY
    resync_interval_s: float
    post: Callable[[str, m.Event], None]
    operations_ended: Callable[[str], int | None]
    listed_all: Callable[[Mapping[str, SandboxView], frozenset[str]], None]
    resyncing: Callable[[], None]

    def __post_init__(self) -> None:
        self._marked: set[str] = set()
        self._wanted = asyncio.Event()
        self._full_wanted = True
        self._gone: set[str] = set()  # replicas removed since the listing began

    def mark(self, replica_id: str) -> None:
        """Marks the replica dirty, so that it is observed soon."""
        self._marked.add(replica_id)
        self._wanted.set()

    def gone(self, replica_id: str) -> None:
        """Records a removal, as a listing in progress may still show the replica."""
        self._gone.add(replica_id)

    def resync(self) -> None:
        """Observes every replica again, and looks for orphaned sandboxes."""
        self._full_wanted = True
        self._wanted.set()
        self.resyncing()

    async def run(self) -> None:
        """Follows the runtime's events, and lists replicas on demand and periodically, until cancelled."""
        self._wanted.set()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow_events())
            group.create_task(self._list_when_wanted())
            group.create_task(self._resync_periodically())

    async def _follow_events(self) -> None:
        """Marks replicas dirty on runtime events, and resubscribes and resyncs when the stream fails."""
        backoff = Backoff(first_s=_RETRY_DELAY_S_MIN, max_s=_RETRY_DELAY_S_MAX)
        loop = asyncio.get_running_loop()
        while True:
            late = loop.call_later(_SUBSCRIBED_DELAY_S, self.resync)
            cause = "the stream ended"
            try:
                async for event in self.runtime.events():
                    backoff.reset()
                    if event.kind != "start":  # the agent caused the start, and already has its result
                        self.post(event.replica_id, m.MarkedDirty())
            except CloudlessError as error:
                cause = str(error)
            finally:
                late.cancel()
            log.warning("runtime.events_interrupted", cause=cause, retry_in_ms=backoff.delay_ms)
            await asyncio.sleep(backoff.fail())
            self.resync()

    async def _resync_periodically(self) -> None:
        while True:
            await asyncio.sleep(self.resync_interval_s)
            self.resync()

    async def _list_when_wanted(self) -> None:
        """Lists the runtime whenever replicas are dirty, and posts what it observed, retrying on errors."""
        backoff = Backoff(first_s=_RETRY_DELAY_S_MIN, max_s=_RETRY_DELAY_S_MAX)
        rest: asyncio.TimerHandle | None = None  # retries the replicas that a partial listing did not cover
        while True:
            await self._wanted.wait()
            self._wanted.clear()
            marked, self._marked = self._marked, set()
            full, self._full_wanted = self._full_wanted, False
            self._gone.clear()
            ended = {replica_id: self.operations_ended(replica_id) for replica_id in sorted(marked)}
            try:
                async with asyncio.timeout(LIST_TIMEOUT_S):
                    views = {view.replica_id: view for view in await self.runtime.list()}
            except PartialListing as error:
                log.warning("runtime.listed_in_part", cause=str(error), retry_in_ms=backoff.delay_ms)
                views = {view.replica_id: view for view in error.views}
                covered = {replica_id for replica_id in marked if error.covers(replica_id)}
                self._marked |= marked - covered
                ended = {replica_id: before for replica_id, before in ended.items() if replica_id in covered}
                self._full_wanted |= full
                full = False
                if rest is not None:
                    rest.cancel()
                rest = asyncio.get_running_loop().call_later(backoff.fail(), self._wanted.set)
            except (CloudlessError, TimeoutError, OSError) as error:
                log.warning("runtime.list_failed", cause=str(error) or "timed out", retry_in_ms=backoff.delay_ms)
                self._marked |= marked
                self._full_wanted |= full
                await asyncio.sleep(backoff.fail())
                self._wanted.set()
                continue
            else:
                backoff.reset()
            for replica_id, before in ended.items():
                now = self.operations_ended(replica_id)
                if before is None or now is None:
                    continue
                if now != before:
                    self.mark(replica_id)
                else:
                    self.post(replica_id, m.Observed(views.get(replica_id)))
            if full:
                self.listed_all(views, frozenset(self._gone))
