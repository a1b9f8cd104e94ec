"""Serves one `ReadLogs` call: the existing lines of the nodes and the archive, then the new lines of the nodes."""

import asyncio
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from typing import Final

from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import replica_log_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core import log_archive
from cloudless.coordinator.storage.logs import merging, segments
from cloudless.coordinator.storage.logs.archive import Archive
from cloudless.coordinator.storage.logs.merging import Batches, Source
from cloudless.coordinator.storage.logs.node_logs import NodeLog, OpenChannel
from cloudless.coordinator.storage.logs.segments import Line, Segment
from cloudless.coordinator.storage.logs.selection import Log, Selection, is_running
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError, NotFound

LOGS_MAX: Final = 100  # on nodes, at once
_FORMER_LOGS_MAX: Final = 20
_RESPONSE_BYTES: Final = 128 * 1024  # before UTF-8, which takes up to four times as much
_LOOK_S: Final = 1.0
_SORT_WITHIN_S: Final = 0.1
_RETRY_S: Final = 2.0
_NO_LOG: Final = Log("", "", "", "")


class Query:
    def __init__(self, store: Store[State], archive: Archive, open_channel: OpenChannel, selection: Selection) -> None:
        self._store, self._archive, self._open_channel, self._selection = store, archive, open_channel, selection
        self._workloads = selection.workloads(store.snapshot.state)
        self._readers: dict[Log, NodeLog] = {}
        self._gaps: list[pb.LogGap] = []  # not sent yet
        self._reported: set[str] = set()  # replicas, and the reasons of other gaps

    async def run(self, *, tail_lines: int | None, follow: bool) -> AsyncGenerator[pb.ReadLogsResponse]:
        """Yields the existing lines in time order, a `caught_up` marker, and with `follow` the new lines."""
        sources = [*self._on_nodes(tail_lines), *await self._archived()]
        async with AsyncExitStack() as stack:
            for source in sources:
                stack.push_async_callback(source.batches.aclose)
            if tail_lines is None:
                async for lines in await stack.enter_async_context(aclosing(merging.in_order(sources))):
                    for response in self._responses(lines):
                        yield response
            else:
                for response in self._responses(await merging.last(sources, tail_lines)):
                    yield response
        del sources
        yield pb.ReadLogsResponse(gaps=self._take_gaps(), caught_up=True)
        if follow:
            async with aclosing(self._new_lines()) as batches:
                async for lines in batches:
                    for response in self._responses(lines):
                        yield response

    def _on_nodes(self, tail_lines: int | None) -> Iterator[Source]:
        """Yields a source for each selected log on a node, up to `LOGS_MAX`."""
        state, selection = self._store.snapshot.state, self._selection
        logs, filtered = selection.logs(state), bool(selection.contains) or selection.until_ms <= segments.TIME_MS_MAX
        if len(logs) > LOGS_MAX:
            self._too_many(incomplete=is_running(state, logs[LOGS_MAX].replica_id))
        for log in (*logs, *selection.former_logs(state)[:_FORMER_LOGS_MAX])[:LOGS_MAX]:
            yield Source(self._existing(self._reader(log), -1 if tail_lines is None or filtered else tail_lines))

    async def _archived(self) -> list[Source]:
        """Returns a source for each archived segment that may hold selected lines."""
        if log_archive.archive_bucket(self._store.snapshot.state) is None:
            return []
        selection = self._selection
        own = (segments.directory_of(selection.namespace, name) for name in self._workloads)
        listed = await self._archive.listed([segments.RECENT, *own], since_ms=selection.since_ms)
        wanted = (segment for segment in listed if segment.first_ms < selection.until_ms)
        return [Source(self._segment(segment), segment.first_ms, segment.last_ms) for segment in wanted]

    def _reader(self, log: Log) -> NodeLog:
        """Returns the cached `NodeLog` for the log, creating it if needed."""
        if log not in self._readers:
            self._readers[log] = NodeLog(self._open_channel, self._selection.namespace, log, self._selection.since_ms)
        return self._readers[log]

    async def _existing(self, reader: NodeLog, tail_lines: int) -> Batches:
        """Yields the matching lines that a node's log already has. A failure is noted as a gap."""
        try:
            async with aclosing(reader.read(tail_lines=tail_lines)) as batches:
                async for lines in batches:
                    yield self._selection.matching(lines, self._workloads), lines[-1].time_ms
                    if lines[-1].time_ms >= self._selection.until_ms:
                        return
        except CloudlessError as error:
            self._unreadable(reader.log, error)
            if not isinstance(error, NotFound):  # a follower wants only new lines when the node is back
                reader.since_ms = max(reader.since_ms, self._store.now_ms())

    async def _segment(self, segment: Segment) -> Batches:
        """Yields the matching lines of an archived segment. A failure is noted as a gap."""
        try:
            lines = await self._archive.read(segment, share=self._selection.namespace)
        except CloudlessError as error:
            self._gap(
                error.reason, message=f"a part of the log archive is unreadable: {error.message}", incomplete=True
            )
        else:
            lines = self._selection.matching(lines, self._workloads)
            yield lines, segment.first_ms

    async def _new_lines(self) -> AsyncGenerator[list[Line]]:
        """Yields sorted batches of new lines from all selected logs, until no more can come."""
        arrived: asyncio.Queue[list[Line]] = asyncio.Queue(16)
        followers: dict[Log, asyncio.Task[None]] = {}
        looked_at: State | None = None
        loop, look_s = asyncio.get_running_loop(), 0.0
        try:
            while True:
                if loop.time() >= look_s:
                    look_s, state = loop.time() + _LOOK_S, self._store.snapshot.state
                    if state is not looked_at:
                        looked_at, growing = state, self._selection.may_grow(state)
                        self._follow_all(state, followers, arrived)
                    if not growing and arrived.empty() and all(task.done() for task in followers.values()):
                        yield []
                        return
                lines: list[Line] = []
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(look_s):
                        lines = await arrived.get()
                    await asyncio.sleep(0 if arrived.full() else _SORT_WITHIN_S)
                while not arrived.empty():
                    lines += arrived.get_nowait()
                yield sorted(lines)
        finally:
            await cancel_all(followers.values())

    def _follow_all(
        self, state: State, followers: dict[Log, asyncio.Task[None]], arrived: asyncio.Queue[list[Line]]
    ) -> None:
        """Starts a follower for each new selected log, up to the limit, and drops obsolete ones."""
        self._workloads, logs = self._selection.workloads(state), self._selection.logs(state)
        for log in {log for log, task in followers.items() if task.done()}.difference(logs):
            followers.pop(log).result()
            del self._readers[log]
        room = LOGS_MAX - sum(not task.done() for task in followers.values())
        new = [log for log in logs if log not in followers]
        if len(new) > room:
            self._too_many(incomplete=True)
        for log in new[:room]:
            followers[log] = asyncio.create_task(self._follow(self._reader(log), arrived))

    async def _follow(self, reader: NodeLog, arrived: asyncio.Queue[list[Line]]) -> None:
        """Queues the log's matching lines, reconnecting for as long as its replica runs."""
        while True:
            running = is_running(self._store.snapshot.state, reader.log.replica_id)
            try:
                async with aclosing(reader.read(follow=running)) as batches:
                    async for lines in batches:
                        self._reported.discard(reader.log.replica_id)
                        await arrived.put(self._selection.matching(lines, self._workloads))
            except CloudlessError as error:
                self._unreadable(reader.log, error)
            if not running:
                return
            await asyncio.sleep(_RETRY_S)

    def _unreadable(self, log: Log, error: CloudlessError) -> None:
        """Notes a gap for a log that could not be read, unless its absence is expected."""
        state = self._store.snapshot.state
        archiving = log_archive.is_archiving(state)
        # NotFound: the replica has not started yet, or its node has deleted its log.
        if not isinstance(error, NotFound) and (log.replica_id in state.replicas or not archiving):
            message = error.message + ("; only its archived lines are shown" if archiving else "")
            incomplete = not archiving and is_running(state, log.replica_id)
            self._gap(log.replica_id, message=message, incomplete=incomplete, log=log)

    def _too_many(self, *, incomplete: bool) -> None:
        """Notes the gap that more than `LOGS_MAX` logs are selected."""
        message = f"only {LOGS_MAX} logs are read from nodes at once; select one workload, container or replica"
        self._gap("TooManyLogs", message=message, incomplete=incomplete)

    def _gap(self, subject: str, *, message: str, incomplete: bool, log: Log = _NO_LOG) -> None:
        """Queues a gap for the next response, once per subject."""
        if subject not in self._reported:
            self._reported.add(subject)
            gap = pb.LogGap(replica_id=log.replica_id, node_id=log.node_id, message=message, incomplete=incomplete)
            self._gaps.append(gap)

    def _take_gaps(self) -> list[pb.LogGap]:
        gaps, self._gaps = self._gaps, []
        return gaps

    def _responses(self, lines: Sequence[Line]) -> Iterator[pb.ReadLogsResponse]:
        """Yields the lines in responses of bounded size, with the pending gaps in the first."""
        response, size = pb.ReadLogsResponse(gaps=self._take_gaps()), 0
        for line in lines:
            response.lines.add(
                time_ms=line.time_ms,
                namespace=line.namespace,
                workload=line.workload,
                replica_id=line.replica,
                container=line.container,
                node_id=line.node,
                text=line.text,
                position=line.position,
            )
            if (size := size + segments.weight((line,))) >= _RESPONSE_BYTES:
                yield response
                response, size = pb.ReadLogsResponse(), 0
        if response.lines or response.gaps:
            yield response
