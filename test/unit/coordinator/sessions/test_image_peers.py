"""Peer-to-peer image blobs: source selection, authorization and concurrency limits."""

import asyncio
import contextlib

import pytest

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.network.core import image_access
from cloudless.coordinator.sessions import image_peers
from cloudless.coordinator.sessions.image_peers import ImagePeers
from cloudless.core.model import NodeUsage
from cloudless.errors import CloudlessError, Unavailable
from cloudless.testing import simloop
from cloudless.testing.fakes.fabric_model import Fabric, service
from cloudless.testing.simloop import SimClock

DIGEST = "sha256:" + "a" * 64
APP = "registry.lan/team/app:1"
REPOSITORY = "registry.lan/team/app"
MAINS = NodeUsage(power_source="mains")


@pytest.fixture(scope="module")
def state():
    """`web` runs `team/app` on n1, and the other nodes have no images. All but `far` are in one region."""
    fabric = Fabric()
    fabric.join("n1", zone="attic")
    fabric.put("web", service(image=APP))
    fabric.settle()
    for name, zone in (("near", "cellar"), ("asker", "cellar"), ("there", "attic"), ("battery", "cellar")):
        fabric.join(name, zone=zone)
    fabric.join("far", zone="moon", region="space")
    return fabric.state


class FakeChannel:
    def __init__(self, hub, node_id, answer):
        self.node_id, self._hub, self._answer = node_id, hub, answer

    async def receive(self):
        if self._answer == "silent":
            await asyncio.sleep(3600)
        if self._answer == "breaks":
            raise Unavailable("the channel broke")
        if self._answer == "has":
            return pb.ChannelRequest(ready=pb.ChannelReady(blob_bytes=7))
        return pb.ChannelRequest(end=pb.ChannelEnd(error_code="not_found", error_reason=self._answer))

    async def close(self):
        self._hub.open.discard(self)

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await self.close()


class FakeHub:
    def __init__(self, **answers):
        self.answers = answers
        self.asked = []
        self.open = set()
        self.by_hand = []
        self.repository = REPOSITORY

    def usages(self):
        names = ("n1", "near", "asker", "there", "far")
        return {**dict.fromkeys(names, MAINS), "battery": NodeUsage(power_source="battery")}

    def pulled_by_hand(self, node_id):
        return self.by_hand if node_id == "asker" else []

    async def open_channel(self, node_id, request):
        assert (request.serve_blob.repository, request.serve_blob.digest) == (self.repository, DIGEST)
        self.asked.append(node_id)
        if node_id not in self.answers:
            raise Unavailable("it does not dial")
        self.open.add(channel := FakeChannel(self, node_id, self.answers[node_id]))
        return channel


def wants(image=APP, **fields):
    return pb.FetchBlobStart(image=image, digest=DIGEST, **fields)


def story(tell, state, *, at_once=8, **answers):
    async def main(loop):
        hub = FakeHub(**answers)
        hub.by_hand = ["registry.lan/team/app"]
        await tell(ImagePeers(hub, lambda: state, SimClock(loop), at_once=at_once), hub)
        assert hub.open == set()

    simloop.run(main)


async def refused(found):
    with pytest.raises(CloudlessError) as error:
        async with found:
            pass
    return error.value.reason


def test_candidates_are_ordered_by_likelihood_and_locality(state):
    usages = FakeHub().usages()

    def order(**options):
        given = {"asker": "asker", "likely": image_access.running(state, APP), "without": (), "most": 9}
        return image_access.candidates(state, usages, **{**given, **options})

    assert order()[:2] == ["n1", "near"]  # first the node that runs it, then the same zone
    assert order()[-1] == "far"
    assert set(order()) == {"n1", "near", "there", "far"}  # excludes the requester and nodes on battery
    assert order(without=["n1"], most=1) == ["near"]
    usages["near"] = NodeUsage(metered=True)
    assert "near" not in order()


@pytest.mark.parametrize(
    ("image", "by_hand", "may"),
    [
        (APP, [], True),
        ("registry.lan/team/app:2", [], True),  # a registry gives permissions by repository
        (f"registry.lan/team/app@{DIGEST}", [], True),
        ("registry.lan/team/other:1", [], False),
        ("other.lan/team/app:1", [], False),
        ("registry.lan/team/app/more:1", [], False),
        ("nginx", ["docker.io/library/nginx:1"], True),
        ("nginx", ["nginx-more"], False),
        ("", [], False),
    ],
)
def test_node_may_fetch_only_assigned_or_manually_pulled_images(state, image, by_hand, may):
    async def tell(found, hub):
        hub.pulled_by_hand = lambda node_id: by_hand
        hub.repository = "docker.io/library/nginx" if by_hand else REPOSITORY
        reason = await refused(found.source("n1", wants(image)))
        assert reason == ("NoNeighbour" if may else "ImageNotAssigned")
        assert bool(hub.asked) == may

    story(tell, state)


@pytest.mark.parametrize(
    "wanted",
    [
        pb.FetchBlobStart(image=APP, digest="sha256:../../x"),
        pb.FetchBlobStart(image=APP, digest=DIGEST, offset=-1),
        pb.FetchBlobStart(image="a" * 600, digest=DIGEST),
        pb.FetchBlobStart(image=APP, digest=DIGEST, not_from=["n"] * 2000),
    ],
)
def test_invalid_blob_request_is_refused(state, wanted):
    async def tell(found, hub):
        assert await refused(found.source("n1", wanted)) in ("BadDigest", "TooManyNodes")
        assert hub.asked == []

    story(tell, state)


def test_responding_peer_serves_the_blob_and_is_remembered(state):
    async def tell(found, hub):
        async with found.source("asker", wants("Registry.LAN:443/team/app:other")) as source:
            assert (source.node_id, source.blob_bytes) == ("far", 7)
            assert {each.node_id for each in hub.open} == {"far"}
        hub.asked.clear()
        async with found.source("asker", wants()) as source:
            assert source.node_id == "far"
        assert "near" not in hub.asked  # it reported that it lacks the blob
        await asyncio.sleep(31)
        hub.asked.clear()
        async with found.source("asker", wants(not_from=["n1"])):
            assert hub.asked[0] == "far"
            assert "near" in hub.asked

    story(tell, state, n1="silent", near="BlobNotFound", there="breaks", far="has")


def test_request_fails_when_no_peer_has_the_blob(state):
    async def tell(found, hub):
        assert await refused(found.source("asker", wants())) == "NoNeighbour"
        assert sorted(hub.asked) == ["far", "n1", "near", "there"]

    story(tell, state, n1="NotServing", near="BlobNotFound", far="BlobNotFound")


def test_busy_peer_may_be_asked_again(state):
    async def tell(found, hub):
        assert await refused(found.source("asker", wants())) == "NeighboursBusy"
        hub.answers["n1"] = "has"
        async with found.source("asker", wants()) as source:
            assert source.node_id == "n1"

    story(tell, state, n1="NeighbourBusy", near="BlobNotFound")


def test_silent_peers_time_out_together(state):
    async def tell(found, hub):
        began_s = asyncio.get_running_loop().time()
        assert await refused(found.source("asker", wants())) == "NoNeighbour"
        assert asyncio.get_running_loop().time() - began_s == image_peers.ASK_TIMEOUT_S

    story(tell, state, n1="silent", near="silent", there="silent", far="silent")


def test_concurrent_transfers_are_limited_per_node_and_in_total(state):
    async def tell(found, hub):
        async with contextlib.AsyncExitStack() as stack:
            for _ in range(image_peers.PER_NODE_MAX):
                await stack.enter_async_context(found.source("asker", wants()))
            assert await refused(found.source("asker", wants())) == "NeighboursBusy"
            await stack.enter_async_context(found.source("n1", wants()))  # other requesters have their own slots
            assert await refused(found.source("n1", wants())) == "NeighboursBusy"
        async with found.source("n1", wants()):
            pass

    story(tell, state, at_once=image_peers.PER_NODE_MAX + 1, far="has")


def test_only_a_recipient_may_report_an_altered_blob(state):
    async def tell(found, hub):
        said = wants(altered_by="far")
        assert found.altered("asker", said) is None
        async with found.source("asker", wants()):
            pass
        event = found.altered("asker", said)
        assert (event.type, event.resource) == ("security.image_altered", "node/far")
        assert found.altered("asker", wants(altered_by="n1")) is None
        assert found.altered("n1", said) is None
        assert found.altered("asker", wants()) is None

    story(tell, state, far="has")


def test_blob_misses_are_cached_per_repository(state):
    """Nodes answer by repository. Otherwise a request under another name would hide the blob's holders from other
    nodes."""

    async def tell(found, hub):
        hub.by_hand = ["evil.lan/x"]
        hub.repository = "evil.lan/x"
        assert await refused(found.source("asker", wants("evil.lan/x:1"))) == "NoNeighbour"
        hub.repository, hub.answers["near"] = REPOSITORY, "has"
        async with found.source("n1", wants()) as source:
            assert source.node_id == "near"

    story(tell, state, n1="BlobNotFound", near="BlobNotFound", there="BlobNotFound", far="BlobNotFound")
