"""A batch whose files come from its client, which sleeps, dies and returns, as its devices do.

The routes of the nodes and the boards of the coordinators are the real code. The client, the links and the caches are
models. A part has a few bytes that name it, and takes the time of a whole one on its link.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.agent.steps.batches.feeder import Collected, Task
from cloudless.agent.steps.batches.routes import Routes
from cloudless.api.v1 import artifact_pb2 as pb
from cloudless.batch.core import artifacts, batches
from cloudless.batch.core.artifacts import PART_BYTES, Span
from cloudless.batch.transfer.direct import Answer, Request
from cloudless.coordinator.workflows.artifacts.board import Board
from cloudless.errors import InvalidArgument, NotFound, Unavailable
from cloudless.testing.sim_workflow.batches import Batch, BatchProfile, Device, Runner
from cloudless.testing.sim_workflow.fabric import Fabric

CLIENT: Final = "client"
LAN_PART_S: Final = 0.02
_SILENCE_S: Final = 10.0
_SCOPE: Final = "scope"


@dataclass(frozen=True, slots=True)
class Links:
    """The sizes are in parts. Devices in `remote` reach each other, but not the client or the other devices."""

    model_parts: int = 20
    input_parts: int = 2
    result_parts: int = 2
    remote: tuple[int, ...] = ()
    uplink_part_s: float = 0.1
    client_faults: tuple[str, ...] = ()  # sleep, kill


def _data(name: str, part: int) -> bytes:
    return hashlib.sha256(f"{name.partition('/')[2]}.{part}".encode()).digest()


def _supplied(group: str, text: str, parts: int) -> Span:
    return Span.supplied(group, parts * PART_BYTES, hashlib.sha256(text.encode()).hexdigest()[:32])


def _offer(party: str, life: int) -> pb.DirectOffer:
    certificate = hashlib.sha256(f"{party} {life}".encode()).hexdigest()
    return pb.DirectOffer(hosts=[party], certificate=certificate, token=certificate)


class _Link:
    """Implements `routes.Link`."""

    def __init__(self, batch: TransferBatch, device: Device, offer: pb.DirectOffer) -> None:
        self._batch, self._device, self._offer = batch, device, offer

    async def dial(self) -> None:
        await self._reach(timeout_s=1.0)

    async def ask(self, request: Request, data: bytes) -> tuple[Answer, bytes]:
        answer, found = (await self._reach(timeout_s=_SILENCE_S))(request, data)
        if data or found:
            await self._batch.carry(f"from {self._offer.hosts[0]}" if found else "to client", LAN_PART_S)
        return answer, found

    def close(self) -> None:
        pass

    async def _reach(self, *, timeout_s: float) -> Callable[[Request, bytes], tuple[Answer, bytes]]:
        batch, party = self._batch, self._offer.hosts[0]
        await asyncio.sleep(0.002)
        if batch.is_remote(party) != batch.is_remote(self._device.name) or batch.is_asleep(party):
            await asyncio.sleep(timeout_s)
            raise TimeoutError
        offer, answer = batch.listeners.get(party, (None, None))
        if answer is None or offer is None or offer.certificate != self._offer.certificate:
            raise ConnectionRefusedError
        return answer


class _Runner(Runner):
    def __init__(self, batch: TransferBatch, device: Device) -> None:
        super().__init__(device)
        self._batch, self._cache = batch, batch.caches.setdefault(device.name, set())
        self._offer = _offer(device.name, self.rng.getrandbits(32))
        self._routes = Routes(
            device.name,
            call=self._call,
            use=self._use,
            link=lambda offer: _Link(batch, device, offer),
            offer=lambda: self._offer,
        )
        batch.listeners[device.name] = self._offer, self._answer

    def _answer(self, request: Request, _: bytes) -> tuple[Answer, bytes]:
        if self._device.process is None:
            raise ConnectionResetError
        if (request.name.partition("/")[2], request.part) in self._cache:
            return Answer.OK, _data(request.name, request.part)
        return self._routes.answer_for(request.name.partition("/")[2], asker=request.node), b""

    async def _call(self, request: pb.UseReplicaArtifactRequest) -> pb.UseReplicaArtifactResponse:
        batch, node = self._batch, self._device.name
        board = await batch.board()
        if request.HasField("offer"):
            request.offer.node = node
            for each in batch.boards():
                each.note_offer(_SCOPE, request.offer)
            return pb.UseReplicaArtifactResponse(offers=board.offers(_SCOPE, node=node))
        key = (request.put.name, request.put.part) if request.HasField("put") else (request.get.name, request.get.part)
        if request.HasField("get") and key not in batch.stored:
            for each in batch.boards() if request.get.is_wanted else ():
                each.note_wanted(_SCOPE, pb.GetArtifactRequest(name=key[0], part=key[1]))
            raise NotFound("not stored", reason=artifacts.MISSING)
        await batch.carry("uplink", batch.links.uplink_part_s)
        batch.stored.add(key)
        return pb.UseReplicaArtifactResponse(data=_data(*key))

    async def _use(self, request: pb.UseReplicaArtifactRequest) -> bytes:
        while True:
            try:
                return (await self._call(request)).data
            except Unavailable:
                await asyncio.sleep(0.5)

    async def _read(self, span: Span) -> None:
        with self._routes.fetching(span):
            for part, _, _ in span.ranges():
                if (span.digest, part) not in self._cache:
                    wanted = _data(span.name, part)
                    assert await self._routes.get(span, part, len(wanted)) == wanted, "a part is not the wanted one"
                    self._cache.add((span.digest, part))

    async def open(self) -> Sequence[tuple[Task, bool]]:
        while True:
            try:
                await self._read(_supplied(artifacts.SHARED_GROUP, "model", self._batch.links.model_parts))
                return await super().open()
            except NotFound:
                await asyncio.sleep(5)

    async def stage(self, tasks: Sequence[Task]) -> None:
        try:
            for task in tasks:
                await self._read(Span.parse(task.item.stdin))
        except NotFound as error:
            self._device.world.counts["items without a client"] += 1
            raise InvalidArgument(error.message, reason=batches.INPUT_MISSING) from None
        await super().stage(tasks)

    async def collect(self, tasks: Sequence[Task]) -> list[Collected]:
        found = []
        for task, each in zip(tasks, await super().collect(tasks), strict=True):
            name = f"{task.group}/{task.item.text}-{self.rng.getrandbits(32)}"
            span = Span(name, 0, self._batch.links.result_parts * PART_BYTES, "0" * 32)
            for part, _, _ in span.ranges():
                await self._routes.put(pb.PutArtifactRequest(name=name, part=part, data=bytes(2**17)))
            found.append(each._replace(artifact=str(span)))
        return found

    async def discard(self, tasks: Sequence[Task]) -> None:
        await super().discard([task for task in tasks if task in self._entries])


class TransferBatch(Batch):
    """`moved` counts the parts on each link. The coordinators' one is `uplink`."""

    def __init__(self, fabric: Fabric, profile: BatchProfile, links: Links) -> None:
        super().__init__(fabric, profile)
        self.links, self.moved = links, Counter[str]()
        self.listeners: dict[str, tuple[pb.DirectOffer, Callable[[Request, bytes], tuple[Answer, bytes]]]] = {}
        self.caches: dict[str, set[tuple[str, int]]] = {}
        self.stored, self._inbox = set[tuple[str, int]](), set[tuple[str, int]]()
        self._boards: dict[str, tuple[object, Board]] = {}
        self._free_s: dict[str, float] = {}  # when each link is free again
        self._client = "runs"

    def runner(self, device: Device) -> Runner:
        return _Runner(self, device)

    def item(self, text: str) -> Any:
        span = _supplied("in-a", text, self.links.input_parts)
        return {"v": text, "i": str(span), "s": span.size}

    def is_remote(self, party: str) -> bool:
        return party != CLIENT and int(party[1:]) in self.links.remote

    def is_asleep(self, party: str) -> bool:
        return self._client == "sleep" if party == CLIENT else self.devices[int(party[1:])].is_still

    async def carry(self, link: str, part_s: float) -> None:
        now_s = self.fabric.world.loop.time()
        self.moved[link] += 1
        self._free_s[link] = max(now_s, self._free_s.get(link, 0.0)) + part_s
        await asyncio.sleep(self._free_s[link] - now_s)

    def boards(self) -> list[Board]:
        """Returns those of the coordinators that serve. A restarted one has a new board."""
        serving = [each for each in self.fabric.coordinators if each.process is not None and each.serving]
        for host in serving:
            if self._boards.get(host.name, (None,))[0] is not host.process:
                self._boards[host.name] = host.process, Board(host.clock)
        return [self._boards[each.name][1] for each in serving]

    async def board(self) -> Board:
        await asyncio.sleep(0.02)
        if not (boards := self.boards()):
            raise Unavailable("no coordinator serves")
        return self._rng.choice(boards)

    def has_troubles(self) -> bool:
        return super().has_troubles() or bool(self.links.client_faults)

    def troubles(self, until_s: float) -> list[Awaitable[None]]:
        return [*super().troubles(until_s), self._trouble_client(until_s)]

    async def run(self) -> None:
        self.listeners[CLIENT] = _offer(CLIENT, 0), self._answer
        offering = asyncio.create_task(self._keep_offering())
        try:
            await super().run()
        finally:
            offering.cancel()

    def _answer(self, request: Request, data: bytes) -> tuple[Answer, bytes]:
        if data:
            self._inbox.add((request.name, request.part))
        return Answer.OK, b"" if data else _data(request.name, request.part)

    async def _keep_offering(self) -> None:
        sending: dict[tuple[str, int], asyncio.Task[None]] = {}

        async def send(key: tuple[str, int]) -> None:
            await self.carry("uplink", self.links.uplink_part_s)
            if self._client == "runs":
                self.stored.add(key)
            del sending[key]

        while True:
            await asyncio.sleep(0.02)
            if self._client == "runs" and (boards := self.boards()):
                for each in boards:
                    each.note_offer(_SCOPE, self.listeners[CLIENT][0])
                for wanted in await boards[0].take_wanted(_SCOPE, wait_ms=2000):
                    if (key := (wanted.name, wanted.part)) not in sending and key not in self.stored:
                        sending[key] = asyncio.create_task(send(key))

    async def _trouble_client(self, until_s: float) -> None:
        rng, world = self._rng, self.fabric.world
        while self.links.client_faults and world.loop.time() < until_s:
            await asyncio.sleep(rng.expovariate(1 / 4))
            self._client, lasts_s = rng.choice(self.links.client_faults), rng.choice((1, 15, 90))
            world.note(f"fault: {self._client} client for {lasts_s} s")
            world.counts[f"client: {self._client}"] += 1
            if self._client == "kill":
                del self.listeners[CLIENT]
            await asyncio.sleep(lasts_s)
            self.listeners.setdefault(CLIENT, (_offer(CLIENT, rng.getrandbits(32)), self._answer))
            self._client = "runs"

    async def drain(self) -> None:
        """Does what the same command does: it sends the items again whose input was missing."""
        for _ in range(2):
            await super().drain()
            missing = []
            for text, ends in self.ends().items():
                if not any("output" in each for each in ends):
                    assert ends[-1]["error"]["code"] == batches.INPUT_MISSING, f"item {text} failed: {ends}"
                    missing.append(text)
            if not missing:
                return
            self.fabric.world.counts["items sent again"] += len(missing)
            for each in self.boards():
                each.note_offer(_SCOPE, self.listeners[CLIENT][0])
            await self.start_page(missing)
            await self.place()
        raise AssertionError(f"items still lack their input: {json.dumps(missing[:5])}")

    def check(self) -> None:
        for text, ends in self.ends().items():
            (output,) = (each["output"] for each in ends if "output" in each)
            span = Span.parse(output["artifact"])
            assert span.name.partition("/")[2].startswith(f"{text}-"), f"item {text} has another's result"
            for part, _, _ in span.ranges():
                assert (span.name, part) in self._inbox or (span.name, part) in self.stored, f"item {text} is lost"
            self.done_by[output["node"]] += 1
