"""Blob downloads from peers that disconnect, corrupt data, stall or are busy, and the order of blob sources."""

import asyncio
import contextlib
import hashlib

import pytest

from cloudless.agent.images.peers import Neighbours
from cloudless.agent.images.progress import Progress
from cloudless.agent.images.reference import parse
from cloudless.agent.images.registries.registry import MISMATCH, Document, Registry
from cloudless.agent.images.sources import Sources
from cloudless.aio.flow import WINDOW_BYTES
from cloudless.api.v1 import session_pb2 as pb
from cloudless.config import RegistriesConfig
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound, ResourceExhausted, Unavailable
from cloudless.testing import simloop

MIB = 2**20
DATA = hashlib.sha256(b"layer").digest() * (10 * MIB // 32 + 7)
DIGEST = "sha256:" + hashlib.sha256(DATA).hexdigest()
APP = parse("registry.lan/team/app:1")
FRAME = 256 * 1024
AWAY = Unavailable("the registry registry.lan cannot be reached", reason="RegistryUnavailable")


class Stream:
    """The agent's end of one FetchBlob call, which `serve` answers."""

    def __init__(self, serve):
        self._in, self._out = asyncio.Queue(), asyncio.Queue()
        self.acknowledged = 0
        self.moved = asyncio.Event()
        self.closed = False
        self._task = asyncio.ensure_future(serve(self))

    async def send(self, message):
        if message.WhichOneof("message") == "received_bytes":
            self.acknowledged = message.received_bytes
            self.moved.set()
        else:
            self._in.put_nowait(message)

    async def receive(self):
        message = await self._out.get()
        if isinstance(message, Exception):
            raise message
        return message

    async def close(self):
        self.closed = True
        self._task.cancel()

    async def started(self):
        return (await self._in.get()).start

    def answer(self, message=None, **fields):
        self._out.put_nowait(message if message is not None else pb.FetchBlobResponse(**fields))


class Others:
    """The scripted coordinator, and the peers that it finds, in order."""

    def __init__(self, **nodes):
        self.nodes = nodes
        self.starts = []
        self.streams = []

    def dial(self):
        self.streams.append(Stream(self._serve))
        return self.streams[-1]

    async def _serve(self, stream):
        start = await stream.started()
        self.starts.append(start)
        name = next((n for n in self.nodes if n not in start.not_from), None)
        if name is None:
            stream.answer(NotFound("none of 3 other nodes gives it", reason="NoNeighbour"))
            return
        node = self.nodes[name]
        if isinstance(node, list):  # a list holds the first messages of the response
            if node:
                stream.answer(node.pop())
                return
            node = gives(DATA)
        stream.answer(source=pb.BlobSource(node_id=name, blob_bytes=len(DATA)))
        await node(stream, start.offset)


def gives(data, *, until=None, then="end", pause_s=0.0):
    """Sends the data up to offset `until`, and then ends gracefully, disconnects or stalls."""

    async def node(stream, offset):
        end = len(data) if until is None else until
        for at in range(offset, end, FRAME):
            while at - offset - stream.acknowledged >= WINDOW_BYTES:
                stream.moved.clear()
                await stream.moved.wait()
            stream.answer(data=data[at : min(at + FRAME, end)])
            await asyncio.sleep(pause_s)
        if then == "end":
            stream.answer(data_end=True)
        elif then == "cut":
            stream.answer(Unavailable("the channel to node broke", reason="ChannelBroken"))

    return node


ALTERED = DATA[:100] + b"x" + DATA[101:]


class World:
    def __init__(self, loop, others, **registries):
        self.loop = loop
        self.others = others
        self.neighbours = Neighbours(jitter=lambda: 0.5, now_s=loop.time)
        self.neighbours.dial = others.dial
        self.progress = Progress()
        self.registry = ScriptedRegistry(loop, **registries)
        self.sources = Sources(self.registry, self.neighbours)

    async def layer(self, *, held=b""):
        """Fetches as the puller does, into a store that checks the digest and keeps partial downloads."""
        store, self.kinds, self.seen = bytearray(held), [], set()
        route = self.sources.route(APP, DIGEST, size=len(DATA), progress=self.progress)
        while True:
            self.kinds.append(route.kind)
            continued = len(store) > 0
            try:
                async with contextlib.aclosing(route.pieces(len(store))) as pieces:
                    async for piece in pieces:
                        assert len(piece) <= MIB
                        self.seen.add(str(self.progress))
                        store += piece
                if bytes(store) != DATA:
                    store.clear()
                    raise FailedPrecondition("other bytes", reason=MISMATCH)
            except CloudlessError as error:
                if not route.advance(error, continued=continued):
                    raise route.verdict(error) from None
                continue
            route.arrived()
            assert all(stream.closed for stream in self.others.streams)
            assert self.progress.senders == []
            return sorted(self.progress.from_nodes)


class ScriptedRegistry(Registry):
    """`own` and `mirror` list the successive responses or exceptions."""

    def __init__(self, loop, *, own=(), mirror=None):
        mirrors = {} if mirror is None else {"registry.lan": "mirror.lan"}
        super().__init__(RegistriesConfig(mirrors=mirrors), now_s=loop.time)
        self.script = {"registry.lan": list(own), "mirror.lan": list(mirror or ())}
        self.asked = []

    def _next(self, host, fail_fast):
        self.asked.append((host.address, fail_fast))
        answers = self.script[host.address]
        answer = answers.pop(0) if answers else AWAY
        if isinstance(answer, Exception):
            raise answer.copy()
        return answer

    async def blob(self, reference, host, *, digest, size, offset=0, fail_fast=False):
        data = self._next(host, fail_fast)
        for at in range(offset, len(data), MIB):
            yield data[at : at + MIB]
        if len(data) < size:
            raise AWAY.copy()

    async def manifest(self, reference, wanted="", *, fail_fast=False):
        return Document(wanted, "", self._next(self.hosts(reference)[-1], fail_fast))


def story(tell, others, **registries):
    return simloop.run(lambda loop: tell(World(loop, others, **registries)))


def test_a_layer_comes_from_a_neighbour_within_the_window():
    async def tell(world):
        world.progress.begin([len(DATA)])
        assert await world.layer() == ["n1"]
        assert world.kinds == ["registry", "neighbour"]
        assert "Pulling layer 1 of 1, 0 %, from node n1" in world.seen
        [start] = world.others.starts
        assert (start.image, start.digest, start.offset) == ("registry.lan/team/app:1", DIGEST, 0)

    story(tell, Others(n1=gives(DATA)))


@pytest.mark.parametrize(
    ("first", "at_most_s"),
    [
        (gives(DATA, until=5 * MIB, then="cut"), 1),
        (gives(DATA, until=5 * MIB, then="end"), 1),
        (gives(DATA, until=5 * MIB, then="silence"), 31),
        (gives(DATA, pause_s=30.0), 90),
    ],
)
def test_failed_transfer_resumes_from_another_peer(first, at_most_s):
    async def tell(world):
        assert await world.layer() == ["n1", "n2"]
        assert world.kinds == ["registry", "neighbour"]
        one, two = world.others.starts
        assert two.offset > one.offset
        assert (list(two.not_from), two.altered_by) == (["n1"], "")
        assert world.loop.time() <= at_most_s

    story(tell, Others(n1=first, n2=gives(DATA)))


def test_corrupt_data_is_discarded_and_its_sender_excluded():
    async def tell(world):
        assert await world.layer() == ["n2"]
        second = world.others.starts[1]
        assert (second.offset, list(second.not_from), second.altered_by) == (0, ["n1"], "n1")
        assert await world.layer() == ["n2"]  # the next pull also excludes n1
        assert list(world.others.starts[-1].not_from) == ["n1"]
        await asyncio.sleep(601)
        assert world.neighbours.avoided(DIGEST) == set()

    story(tell, Others(n1=gives(ALTERED), n2=gives(DATA)))


def test_data_beyond_the_blob_size_is_cut_off():
    async def tell(world):
        assert await world.layer() == ["n1"]
        # the size exceeds the limit for documents
        assert await world.neighbours.document(APP, DIGEST, world.progress) is None

    story(tell, Others(n1=gives(DATA * 3)))


def test_first_peer_is_excluded_when_a_joint_transfer_is_corrupt():
    async def tell(world):
        assert await world.layer() == ["n2"]
        assert [(s.offset // MIB, list(s.not_from), s.altered_by) for s in world.others.starts] == [
            (0, [], ""),
            (5, ["n1"], ""),
            (0, ["n1"], ""),  # the culprit is unknown, so no peer is reported
        ]

    story(tell, Others(n1=gives(ALTERED, until=5 * MIB, then="cut"), n2=gives(DATA)))


def test_corrupt_partial_download_is_not_blamed_on_a_peer():
    async def tell(world):
        assert await world.layer(held=ALTERED[: 2 * MIB]) == ["n1"]
        assert [(s.offset, list(s.not_from)) for s in world.others.starts] == [(2 * MIB, []), (0, [])]

    story(tell, Others(n1=gives(DATA)))


def test_pull_falls_back_to_the_registry_when_all_peers_send_corrupt_data():
    async def tell(world):
        with pytest.raises(Unavailable) as refused:
            await world.layer()
        assert refused.value.message == f"{AWAY.message}; no other node can provide it"
        assert world.kinds == ["registry", *["neighbour"] * 4, "registry"]
        assert world.registry.asked == [("registry.lan", True), ("registry.lan", False)]
        assert world.progress.from_nodes == set()

    story(tell, Others(n1=gives(ALTERED), n2=gives(ALTERED), n3=gives(ALTERED)))


def test_wait_for_a_busy_peer_is_bounded():
    busy = ResourceExhausted("they serve others", reason="NeighboursBusy")

    async def waits(world):
        assert await world.layer() == ["n1"]
        assert world.loop.time() == pytest.approx(1 + 2 + 4, abs=0.1)

    story(waits, Others(n1=[busy] * 3))

    async def gives_up(world):
        with pytest.raises(Unavailable):
            await world.layer()
        assert 60 <= world.loop.time() <= 70

    story(gives_up, Others(n1=[busy] * 100))


@pytest.mark.parametrize(
    ("registries", "kinds", "outcome"),
    [
        ({"own": [DATA]}, ["registry"], []),
        ({"own": [DATA[: 3 * MIB]]}, ["registry", "neighbour"], ["n1"]),
        ({"own": [ALTERED]}, ["registry", "neighbour"], ["n1"]),
        ({"own": [FailedPrecondition("no", reason="RegistryUnauthorized")]}, ["registry"], "RegistryUnauthorized"),
        ({"own": [FailedPrecondition("no", reason="ImageNotFound")]}, ["registry"], "ImageNotFound"),
        ({"mirror": [DATA]}, ["mirror"], []),
        ({"mirror": [ALTERED], "own": [DATA]}, ["mirror", "registry"], []),
        ({"mirror": [AWAY]}, ["mirror", "registry", "neighbour"], ["n1"]),
        ({"own": [FailedPrecondition("the disk is full", reason="DiskFull")]}, ["registry"], "DiskFull"),
    ],
)
def test_order_of_blob_sources(registries, kinds, outcome):
    async def tell(world):
        if isinstance(outcome, str):
            with pytest.raises(CloudlessError) as refused:
                await world.layer()
            assert refused.value.reason == outcome
        else:
            assert await world.layer() == outcome
        assert world.kinds == kinds

    story(tell, Others(n1=gives(DATA)), **registries)


def test_unreachable_registry_is_not_retried_for_each_layer():
    async def tell(world):
        await world.layer()
        await world.layer()
        assert world.kinds == ["neighbour"]
        await asyncio.sleep(61)
        await world.layer()
        assert world.kinds == ["registry", "neighbour"]

    story(tell, Others(n1=gives(DATA)))


def test_without_peers_the_registry_gets_all_retries():
    async def tell(world):
        world.neighbours.dial = None
        with pytest.raises(Unavailable) as refused:
            await world.layer()
        assert refused.value.message == AWAY.message
        assert world.registry.asked == [("registry.lan", False)]

    story(tell, Others(n1=gives(DATA)))


MANIFEST = b'{"schemaVersion": 2}'
MANIFEST_DIGEST = "sha256:" + hashlib.sha256(MANIFEST).hexdigest()


def test_a_manifest_comes_from_a_neighbour_by_digest_only():
    async def tell(world):
        with pytest.raises(Unavailable) as refused:
            await world.sources.manifest(APP, "", world.progress)  # only a registry can resolve a tag
        assert "digest" in refused.value.remedy
        assert world.others.starts == []
        found = await world.sources.manifest(APP, MANIFEST_DIGEST, world.progress)
        assert found.data == MANIFEST
        assert [list(start.not_from) for start in world.others.starts] == [[], ["n1"]]

    story(tell, Others(n1=gives(b'{"schemaVersion": 3}'), n2=gives(MANIFEST)))


def test_peers_are_not_asked_for_a_manifest_that_the_registry_denies():
    """A caller that the registry denies cannot get the image from a peer either."""
    refused = FailedPrecondition("you may not", reason="RegistryUnauthorized")

    async def tell(world):
        with pytest.raises(FailedPrecondition) as error:
            await world.sources.manifest(APP, MANIFEST_DIGEST, world.progress)
        assert (error.value.reason, world.others.starts) == ("RegistryUnauthorized", [])
        with pytest.raises(Unavailable):
            await world.sources.manifest(APP, MANIFEST_DIGEST, world.progress)
        assert [fail_fast for _, fail_fast in world.registry.asked] == [True, True, False]

    story(tell, Others(), own=[refused])


def test_peer_fetch_gives_up_on_a_silent_coordinator_or_an_excluded_source():
    async def tell(world):
        assert await world.neighbours.document(APP, MANIFEST_DIGEST, world.progress) is None
        assert world.loop.time() == 30

        async def again(stream):
            await stream.started()
            stream.answer(source=pb.BlobSource(node_id="n1"))
            stream.answer(data=b"wrong")
            stream.answer(data_end=True)

        world.neighbours.dial = lambda: Stream(again)
        assert await world.neighbours.document(APP, MANIFEST_DIGEST, world.progress) is None

    others = Others()
    others._serve = lambda stream: asyncio.sleep(3600)
    story(tell, others)
