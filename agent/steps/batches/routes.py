"""Chooses the way for each part of a batch's files: the client, another node, or the coordinators. It touches no file.

A direct way is never needed. If one fails, the next takes over at the same part, and the first is tried again later.
"""

import asyncio
import contextlib
import zlib
from collections import Counter as Count
from collections.abc import Awaitable, Callable, Iterable, Iterator
from dataclasses import KW_ONLY, dataclass, field
from typing import Final, Protocol

from msgspec.structs import replace
from prometheus_client import Counter

from cloudless.aio.backoff import Backoff
from cloudless.aio.tasks import TaskSet
from cloudless.api.v1 import artifact_pb2 as pb
from cloudless.batch.core import artifacts
from cloudless.batch.core.artifacts import Span
from cloudless.batch.core.batches import CLIENT_AWAY
from cloudless.batch.transfer.direct import Answer, Request
from cloudless.errors import CloudlessError, NotFound
from cloudless.observe.counters import from_zero

CACHE, CLIENT, NODE, COORDINATOR = "cache", "client", "node", "coordinator"
FETCHED = from_zero(
    Counter("cloudless_batch_fetched_bytes_total", "Bytes of batches' supplied files, by their source.", ["source"]),
    CACHE,
    CLIENT,
    NODE,
    COORDINATOR,
)

REFRESH_S: Final = 2.0
AWAY_S: Final = 30.0  # for which a missing file is waited for without a client, as when a coordinator restarts
FOLLOW_S: Final = 15.0  # for which a part is left to another node that fetches it
_LACKING_S: Final = 1.0
_SMALL_BYTES: Final = 64 * 2**10  # not worth the wait for a first connection


class Link(Protocol):
    """Holds the connections to one offer. Its methods raise OSError."""

    async def dial(self) -> None: ...

    async def ask(self, request: Request, data: bytes) -> tuple[Answer, bytes]: ...

    def close(self) -> None: ...


@dataclass(eq=False, slots=True)
class _Party:
    offer: pb.DirectOffer
    link: Link | None = None  # while it is reached
    dialling: asyncio.Task[None] | None = None
    due_s: float = 0.0  # of the next dial; 0: none has ended yet
    backoff: Backoff = field(default_factory=lambda: Backoff(first_s=1.0, max_s=60.0))
    lacks: tuple[str, float] = ("", 0.0)  # a digest for which it is not asked, and until when


@dataclass(eq=False)
class Routes:
    """Fetches and delivers the parts of one replica's files. Event loop only. `call` asks a coordinator once, and `use`
    until it has an answer. `offer` returns this node's own, and `on_offered` is called when a coordinator has that.
    `problem` says why a transfer waits."""

    node: str
    _: KW_ONLY
    call: Callable[[pb.UseReplicaArtifactRequest], Awaitable[pb.UseReplicaArtifactResponse]]
    use: Callable[[pb.UseReplicaArtifactRequest], Awaitable[bytes]]
    link: Callable[[pb.DirectOffer], Link]
    offer: Callable[[], pb.DirectOffer] = pb.DirectOffer
    on_offered: Callable[[], None] = lambda: None

    def __post_init__(self) -> None:
        self._now_s = asyncio.get_running_loop().time
        self._parties: dict[str, _Party] = {}  # by certificate
        self._tasks, self._refreshing = TaskSet(), asyncio.Lock()
        self._refreshed_s = float("-inf")
        self._away_since_s: float | None = None
        self._waiting = 0  # parts that wait for a client
        self._fetching, self._leading = Count[str](), Count[str]()  # digests; the latter from the origin right now
        self._distrusted: set[str] = set()

    @property
    def problem(self) -> str:
        return CLIENT_AWAY if self._waiting and self._away_since_s is not None else ""

    def close(self) -> None:
        for party in self._parties.values():
            self._drop(party)

    async def refresh(self, *, at_once: bool = False) -> None:
        """Exchanges offers, unless that was just done. Without an answer, those that it has remain."""
        async with self._refreshing:
            if at_once or self._now_s() >= self._refreshed_s + REFRESH_S:
                with contextlib.suppress(CloudlessError):
                    self._learn((await self.call(pb.UseReplicaArtifactRequest(offer=self.offer()))).offers)
                    self.on_offered()
                self._refreshed_s = self._now_s()
        for party in self._of(is_client=True):
            self._dial(party)

    def _learn(self, offers: Iterable[pb.DirectOffer]) -> None:
        """Replaces the known parties with these offers, and records since when no client is offered."""
        before, self._parties = self._parties, {}
        for offer in offers:
            party = self._parties[offer.certificate] = before.pop(offer.certificate, _Party(offer))
            party.offer = offer
        for party in before.values():
            self._drop(party)
        if self._of(is_client=True):
            self._away_since_s = None
        elif self._away_since_s is None:
            self._away_since_s = self._now_s()

    @contextlib.contextmanager
    def fetching(self, span: Span) -> Iterator[None]:
        """Marks the span's file as being fetched for the duration of the block."""
        self._fetching[span.digest] += 1
        try:
            yield
        finally:
            self._fetching -= Count([span.digest])

    def answer_for(self, digest: str, *, asker: str) -> Answer:
        """Returns what to tell a node that asks for a part which is not here. Any thread may call it.

        Of the nodes that fetch a file at once, only one asks a coordinator for a part. A node waits for one that does
        so now, or that has a lower name, so no two wait for each other."""
        is_ahead = self._leading[digest] or (self._fetching[digest] and self.node < asker)
        return Answer.SOON if is_ahead else Answer.NO

    def distrust(self, span: Span) -> None:
        """Stops asking other nodes for a file. Call it for one that came damaged."""
        self._distrusted.add(span.digest)

    async def get(self, span: Span, part: int, length: int) -> bytes:
        """Returns a part of a supplied file, which is not verified. Raises NotFound."""
        backoff, began_s, is_wanted = Backoff(first_s=0.01, max_s=0.25), self._now_s(), False
        while True:
            await self.refresh()
            may_follow = not is_wanted and self._now_s() < began_s + FOLLOW_S
            answer, data = await self._get_directly(span, part, length)
            if answer is Answer.OK:
                return data
            if not (answer is Answer.SOON and may_follow):
                self._leading[span.digest] += 1
                try:
                    return await self._get_relayed(span, part, length, is_wanted=is_wanted)
                except NotFound:
                    await self._check_supply(span)
                    if is_wanted:
                        await self._wait(backoff.fail())
                    is_wanted = True
                finally:
                    self._leading -= Count([span.digest])
            else:
                await asyncio.sleep(backoff.fail())

    async def _wait(self, seconds: float) -> None:
        """Sleeps, and counts as a waiting transfer meanwhile."""
        self._waiting += 1
        try:
            await asyncio.sleep(seconds)
        finally:
            self._waiting -= 1

    async def _check_supply(self, span: Span) -> None:
        """Raises NotFound if nobody will send the file. It asks again first, as a client may just have returned."""
        if self._why_unsupplied(span):
            await self.refresh(at_once=True)
            if cause := self._why_unsupplied(span):
                raise NotFound(cause, reason=artifacts.MISSING)

    def _why_unsupplied(self, span: Span) -> str:
        """Returns why no client can supply the span (it lacks the file or is long away), or else ""."""
        clients = self._of(is_client=True)
        if clients and all(span.digest in client.offer.lacking for client in clients):
            return "the machine that started the batch no longer has one of its files"
        return CLIENT_AWAY if self._away_since_s is not None and self._now_s() > self._away_since_s + AWAY_S else ""

    async def _get_directly(self, span: Span, part: int, length: int) -> tuple[Answer, bytes]:
        """Asks the clients for a part, and then the other nodes, which may be far away or lack it."""
        found = Answer.NO
        asks_nodes = span.group == artifacts.SHARED_GROUP and span.digest not in self._distrusted
        for is_client in (True, False) if asks_nodes else (True,):
            for party in await self._reached(is_client=is_client, waits=is_client or span.size > _SMALL_BYTES):
                if party.lacks[0] == span.digest and self._now_s() < party.lacks[1]:
                    continue
                answer, data = await self._ask(party, Request(span.name, part))
                if answer is Answer.OK and len(data) == length:
                    FETCHED.labels(CLIENT if is_client else NODE).inc(length)
                    return answer, data
                if answer is Answer.SOON:
                    found = answer
                else:
                    party.lacks = span.digest, self._now_s() + _LACKING_S
        return found, b""

    async def _get_relayed(self, span: Span, part: int, length: int, *, is_wanted: bool) -> bytes:
        """Fetches one part through the coordinators, and decompresses it if it is shorter than `length`."""
        is_wanted &= bool(self._of(is_client=True))  # one that this node does not know yet may be within reach
        get = pb.GetArtifactRequest(name=span.name, part=part, is_wanted=is_wanted)
        data = await self.use(pb.UseReplicaArtifactRequest(get=get))
        FETCHED.labels(COORDINATOR).inc(len(data))
        with contextlib.suppress(zlib.error):  # the digest then shows the damage
            return zlib.decompressobj().decompress(data, length) if len(data) < length else data[:length]
        return data

    async def ask(self, name: str, question: str) -> bytes | None:
        """Asks the client once, directly or through a coordinator, where its answer then appears under `name`. Returns
        None if there is none yet."""
        await self.refresh()
        for party in await self._reached(is_client=True, waits=True) if question else ():
            answer, data = await self._ask(party, Request(name, 0, question=question))
            if answer is not Answer.NO:
                return data if answer is Answer.OK else None
        get = pb.GetArtifactRequest(name=name, is_wanted=bool(question), question=question)
        with contextlib.suppress(NotFound):
            return await self.use(pb.UseReplicaArtifactRequest(get=get))
        return None

    async def put(self, put: pb.PutArtifactRequest) -> None:
        """Delivers a part of a result. With two clients it is not known which collects it, so neither gets it."""
        await self.refresh()
        reached = await self._reached(is_client=True, waits=len(data := put.data) > _SMALL_BYTES)
        if len(reached) != 1 or (await self._ask(reached[0], Request(put.name, put.part, len(data)), data))[0]:
            await self.use(pb.UseReplicaArtifactRequest(put=put))

    def _of(self, *, is_client: bool) -> list[_Party]:
        """Returns the known clients, or the known nodes."""
        return [party for party in self._parties.values() if bool(party.offer.node) != is_client]

    async def _reached(self, *, is_client: bool, waits: bool) -> list[_Party]:
        """Returns the connected clients or nodes. With `waits`, it waits for a party's first dial, but no later one."""
        parties = self._of(is_client=is_client)
        for party in parties:
            self._dial(party)
        while waits and (first := [party.dialling for party in parties if party.dialling and not party.due_s]):
            if is_client and any(party.link for party in parties):
                break
            await asyncio.wait(first, return_when=asyncio.FIRST_COMPLETED)
        return [party for party in parties if party.link is not None]

    def _dial(self, party: _Party) -> None:
        """Starts to connect to a party in the background, unless it is connected, being dialled, or not due."""

        async def dial() -> None:
            link = self.link(party.offer)
            try:
                await link.dial()
                party.link = link
            except OSError:
                pass
            finally:
                party.due_s = self._now_s() + party.backoff.fail()
                if party.link is not link:
                    link.close()

        if party.offer.hosts and party.link is None and party.dialling is None and self._now_s() >= party.due_s:
            party.dialling = self._tasks.spawn(dial())
            party.dialling.add_done_callback(lambda _: setattr(party, "dialling", None))

    async def _ask(self, party: _Party, request: Request, data: bytes = b"") -> tuple[Answer, bytes]:
        """Sends a request to a party; returns NO without a link, and also drops the link on an error."""
        if (link := party.link) is None:
            return Answer.NO, b""
        try:
            answered = await link.ask(replace(request, node=self.node, token=party.offer.token), data)
        except OSError:
            if party.link is link:
                self._drop(party)
                party.due_s = self._now_s() + party.backoff.fail()
            return Answer.NO, b""
        party.backoff.reset()
        return answered

    def _drop(self, party: _Party) -> None:
        """Cancels the dialling of a party, and closes its link."""
        if party.dialling is not None:
            party.dialling.cancel()
        if party.link is not None:
            party.link.close()
            party.link = None
