"""The QUIC mesh on loopback: authentication and packet delivery. One event loop, real sockets and certificates."""

import asyncio
import dataclasses
import random
import socket
import struct
from dataclasses import replace
from types import SimpleNamespace

import pytest

from cloudless.agent.channels import diagnostics
from cloudless.agent.overlay import diagnostics as survey
from cloudless.agent.overlay import quic
from cloudless.aio.clock import SystemClock
from cloudless.aio.datagrams import UdpSocket
from cloudless.api.v1.session_pb2 import PingOpen
from cloudless.core.overlay import paths
from cloudless.core.overlay.routing import Peer
from cloudless.errors import InvalidArgument, NotFound, Unavailable
from cloudless.identity.csr import read_certificate
from cloudless.testing.identity import Fabric
from cloudless.testing.network.mesh import BadLine, MeshNode, know, packet
from cloudless.testing.waiting import eventually


class MemoryStream:
    """The agent's end of a silent channel."""

    def __init__(self):
        self.sent = []

    async def send(self, message):
        self.sent.append(message)

    async def receive(self):
        await asyncio.get_running_loop().create_future()


class LastMonth(SystemClock):
    def now_ms(self):
        return super().now_ms() - 30 * 24 * 3_600_000


def old_fabric(directory):
    Fabric(directory, clock=LastMonth())
    return Fabric(directory)


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    return old_fabric(tmp_path_factory.mktemp("ca"))


@pytest.fixture(params=["", "ab", "a", "b"], ids=["python", "fast", "fast-to-python", "python-to-fast"])
async def pair(fabric, request):
    """Two nodes that are peers. The fixture's parameter names the nodes that use the fast path."""
    nodes = [MeshNode(name, fabric.member("node", name), fast=name in request.param) for name in "ab"]
    know(*nodes)
    yield nodes
    for node in nodes:
        node.close()


async def test_packets_of_all_sizes_arrive_whole_and_both_ways(pair):
    one, two = pair
    assert await one.sends(two)
    assert await two.sends(one, b"x" * (1280 - 20))
    batch = [packet(one.address, two.address, struct.pack("!H", n) + b"y" * (n % 1200)) for n in range(500)]
    for start in range(0, 500, 50):
        one.carry(batch[start : start + 50])
        await asyncio.sleep(0)
    await eventually(lambda: len(two.got), lambda count: count == 501)
    assert two.got[1:] == batch
    assert len(one.mesh.sessions()) == len(two.mesh.sessions()) == 1


@pytest.mark.slow
async def test_session_survives_loss_duplication_and_reordering(pair):
    """Over a lossy link, the nodes connect, each packet arrives at most once, and no session ends."""
    one, two = pair
    line = BadLine(one, two, random.Random(7), loss=0.1, doubled=0.1, late=0.3)
    try:
        first = packet(one.address, two.address, b"first")
        while first not in two.got:
            one.carry([first])
            await asyncio.sleep(0.05)
        session = one.mesh.sessions()
        two.got.clear()
        filling = bytes(1000)  # large enough that each packet needs its own datagram
        sent = [packet(one.address, two.address, struct.pack("!H", number) + filling) for number in range(2000)]
        # aioquic drops a packet that 128 others have overtaken. At this rate, about 50 can.
        for start in range(0, 2000, 5):
            one.carry(sent[start : start + 5])
            await asyncio.sleep(0.002)
        await eventually(lambda: len(two.got), lambda count: count > 1600)
        await asyncio.sleep(0.1)
        arrived = [data for data in two.got if data != first]
        assert len(set(arrived)) == len(arrived)
        assert set(arrived) <= set(sent)
        assert arrived != sorted(arrived, key=sent.index)
        assert 1700 < len(arrived) < 1900
        assert one.mesh.sessions() == session
    finally:
        line.close()


async def test_simultaneous_dials_connect(pair):
    one, two = pair
    assert await asyncio.gather(one.sends(two), two.sends(one)) == [True, True]
    for number in range(3):
        assert await one.sends(two, b"%d" % number)
        assert await two.sends(one, b"%d" % number)


async def test_a_peer_may_send_only_from_its_own_subnet(pair):
    one, two = pair
    assert await one.sends(two)
    session = one.mesh._roster.neighbours["b"].current
    for forged in (packet("10.160.2.9", two.address), packet(one.address, "10.160.2.9"), b"", b"\x45" * 40):
        session.connection.send_datagram_frame(forged)
    assert await one.sends(two, b"after")
    assert len(two.got) == 2


@pytest.mark.parametrize(
    ("what", "made"),
    [
        ("a stranger's", lambda fabric, other: other.member("node", "a")),
        ("a person's", lambda fabric, other: fabric.member("user", "a")),
        ("of another node", lambda fabric, other: fabric.member("node", "c")),
        ("of another key", lambda fabric, other: fabric.member("node", "a")),
    ],
)
async def test_peer_with_an_invalid_certificate_is_refused(fabric, tmp_path, what, made):
    two, honest = MeshNode("b", fabric.member("node", "b")), fabric.member("node", "a")
    intruder = MeshNode("a", made(fabric, Fabric(tmp_path / "other")))
    intruder.mesh._dialler.configuration.own = honest  # it accepts its peer
    right = Peer("a", read_certificate(honest.chain_pem).public_key_sha256, ("10.160.0.0/24",))
    two.mesh.update([two.peer(), right])
    intruder.mesh._roster.who = honest.spiffe_id
    intruder.mesh.update([two.peer(), intruder.peer()])
    assert not await intruder.sends(two)
    assert two.got == []
    assert two.mesh.sessions() == {}
    intruder.close()
    two.close()


@pytest.mark.parametrize("dials", ["a", "b"])
@pytest.mark.parametrize(
    ("days_ago", "other_ca", "carried"),
    [
        pytest.param((7, 7.6), False, True, id="both expired in an outage"),
        pytest.param((-7, -7.6), False, True, id="the clocks are behind"),
        pytest.param((0, 3), False, False, id="one could have renewed"),
        pytest.param((7, 7), True, False, id="another fabric signed the member's key"),
    ],
)
async def test_new_sessions_with_certificates_that_are_not_valid_now(tmp_path, dials, days_ago, other_ca, carried):
    day_ms = 24 * 3_600_000
    fabric, other = old_fabric(tmp_path / "ca"), old_fabric(tmp_path / "other")
    own, peer = (
        signer.member("node", name, ttl_ms=day_ms, issued_ago_ms=int(days * day_ms))
        for signer, name, days in zip((fabric, other if other_ca else fabric), "ab", days_ago, strict=True)
    )
    nodes = [MeshNode("a", own), MeshNode("b", dataclasses.replace(peer, bundle_pem=own.bundle_pem))]
    know(*nodes)
    first, second = nodes if dials == "a" else reversed(nodes)
    assert await first.sends(second) is carried
    for node in nodes:
        node.close()


async def test_peer_without_a_certificate_is_refused(fabric):
    two = MeshNode("b", fabric.member("node", "b"))
    one = MeshNode("a", fabric.member("node", "a"))
    know(one, two)
    one.mesh._dialler.configuration.certificate = None
    one.mesh._dialler.configuration.certificate_chain = []
    assert not await one.sends(two)
    assert two.mesh.sessions() == {}
    one.close()
    two.close()


async def test_an_impostor_does_not_answer_for_a_node(fabric, tmp_path):
    """A host at the peer's address that lacks its certificate receives nothing."""
    one, impostor = MeshNode("a", fabric.member("node", "a")), MeshNode("b", fabric.member("node", "c"))
    genuine = Peer("b", "another key", ("10.160.1.0/24",), impostor.peer().endpoints)
    one.mesh.update([one.peer(), genuine])
    impostor.mesh.update([one.peer(), impostor.peer()])
    assert not await one.sends(impostor)
    assert impostor.got == []
    one.close()
    impostor.close()


async def test_removed_or_rekeyed_peer_is_disconnected_at_once(pair, fabric):
    one, two = pair
    assert await one.sends(two)
    session = one.mesh._roster.neighbours["b"].current
    two.mesh.update([two.peer()])
    assert two.mesh.sessions() == {}
    session.connection.send_datagram_frame(packet(one.address, two.address, b"late"))
    one.mesh._wire.transmit(session)
    await eventually(lambda: one.mesh.sessions(), lambda seen: seen == {})
    know(one, two)
    assert await one.sends(two, b"again")
    assert [data[20:] for data in two.got] == [b"hello", b"again"]
    two.mesh.update([two.peer(), Peer("a", "another key", ("10.160.0.0/24",))])
    assert two.mesh.sessions() == {}


@pytest.mark.parametrize("removed", [True, False])
async def test_peer_removed_or_rekeyed_during_the_handshake_is_refused(pair, removed):
    """The certificate was valid when it was presented, but the session is established only by the peer's next
    message."""
    one, two = pair
    held = []
    greet, two.mesh._greet = two.mesh._greet, held.append
    two.carry([packet(two.address, one.address)])
    await eventually(lambda: held and any(each.peer_id for each in one.mesh._arriving))
    one.mesh.update([one.peer()] if removed else [one.peer(), replace(two.peer(), key_sha256="f" * 64)])
    greet(held[0])
    two.mesh._wire.transmit(held[0])
    await eventually(lambda: two.refused)
    assert one.mesh.sessions() == {}
    assert one.got == []


async def test_renewed_certificate_keeps_sessions_and_applies_to_new_ones(pair, fabric):
    one, two = pair
    assert await one.sends(two)
    before = one.mesh._roster.neighbours["b"].current
    key = quic.load_key_pem(one.credentials.key_pem)
    fresh = fabric.member("node", "a", key=key)
    one.mesh.renew(fresh)
    assert await one.sends(two, b"on the old session")
    assert one.mesh._roster.neighbours["b"].current is before
    assert one.mesh._dialler.configuration.certificate.serial_number == int(
        read_certificate(fresh.chain_pem).serial, 16
    )


async def test_a_change_of_address_of_either_side_keeps_the_session(pair):
    one, two = pair
    assert await one.sends(two)
    for mover, other in ((one, two), (two, one)):
        session = mover.mesh._roster.neighbours[other.name].current
        loop = asyncio.get_running_loop()
        loop.remove_reader(mover.socket.fileno())
        mover.socket.close()
        mover.socket = mover.mesh._wire.socket = UdpSocket("127.0.0.1", 0)
        loop.add_reader(mover.socket.fileno(), mover.mesh.read)
        mover.mesh.moved()
        await eventually(lambda m=mover, o=other: o.mesh.sessions()[m.name][1] == m.socket.port)
        assert await other.sends(mover, b"found")
        assert mover.mesh._roster.neighbours[other.name].current is session


async def test_a_peer_that_was_killed_and_came_back_is_found_again(pair, fabric):
    one, two = pair
    assert await one.sends(two)
    port = two.socket.port
    two.stop()  # the peer is not notified
    two = pair[1] = MeshNode("b", two.credentials, port=port)
    know(one, two)
    data = packet(one.address, two.address, b"back")
    async with asyncio.timeout(60):
        while data not in two.got:  # resend lost packets, as TCP would
            one.carry([data])
            await asyncio.sleep(0.05)


async def test_peer_without_an_address_is_asked_to_dial_back(pair):
    one, two = pair
    hidden = two.peer()
    one.mesh.update([one.peer(), Peer("b", hidden.key_sha256, hidden.subnets)])
    one.mesh._dialler.call = lambda node_id: two.mesh.meet("a") if node_id == "b" else None
    assert await one.sends(two)
    assert one.mesh._roster.neighbours["b"].current.begun_by == "b"


async def test_path_to_a_peer_is_probed_and_measured(pair, monkeypatch):
    one, two = pair
    found = await one.mesh.path("b")
    assert (found.endpoint, found.begun_by) == (f"127.0.0.1:{two.socket.port}", "a")
    assert found.rtt_us > 0
    assert two.got == []
    with pytest.raises(NotFound):
        await one.mesh.path("c")
    monkeypatch.setattr("cloudless.core.overlay.paths.DIAL_S", 0.01)
    one.mesh.update([one.peer(), Peer("c", "k", ("10.160.2.0/24",))])
    with pytest.raises(Unavailable, match="a has no path to c: it advertises no address"):
        await one.mesh.path("c")


@pytest.mark.slow
async def test_full_size_echo_returns_and_oversized_one_does_not_block(pair):
    one, two = pair
    neighbour = await one.mesh.reach("b")
    assert await one.mesh.round_trip_s(neighbour, size_bytes=1280) is not None
    two.mesh.mtu = 1200  # its own limit: it does not answer probes larger than it can send
    assert await one.mesh.round_trip_s(neighbour, size_bytes=1280) is None
    assert await one.mesh.round_trip_s(neighbour, size_bytes=1200) is not None
    assert await two.sends(one, b"x" * 1000)


async def test_peer_refusal_reason_is_reported(fabric):
    one = MeshNode("a", fabric.member("node", "a", ttl_ms=1_000, issued_ago_ms=3_600_000))
    two = MeshNode("b", fabric.member("node", "b"))
    know(one, two)
    assert not await one.sends(two)
    assert one.mesh.unreachable()["b"].startswith(f"refused at 127.0.0.1:{two.socket.port}: ")
    one.close()
    two.close()


async def test_pings_are_answered_one_by_one(pair, monkeypatch):
    one = pair[0]
    overlay, stream = SimpleNamespace(present=lambda: one.mesh), MemoryStream()

    async def pongs(**asked):
        stream.sent.clear()
        await diagnostics.ping(overlay, PingOpen(interval_ms=100, **{"count": 2, **asked}), stream)
        return [frame.pong for frame in stream.sent]

    found = await pongs(node_id="b", size_bytes=1280)
    assert [(pong.lost, pong.path.kind, pong.rtt_us > 0) for pong in found] == [("", "direct", True)] * 2
    for wrong in ({"size_bytes": 1281}, {"count": 0}, {"count": 1001}, {"interval_ms": 99}):
        with pytest.raises(InvalidArgument):
            await diagnostics.ping(
                overlay, PingOpen(**{"node_id": "b", "count": 1, "interval_ms": 100, **wrong}), stream
            )
    monkeypatch.setattr("cloudless.core.overlay.paths.DIAL_S", 0.01)
    one.mesh.update([one.peer(), Peer("c", "k", ("10.160.2.0/24",))])
    assert [pong.lost for pong in await pongs(node_id="c")] == ["no path: it advertises no address"] * 2
    with socket.create_server(("127.0.0.1", 0)) as server:
        address, port = server.getsockname()
        assert [pong.lost for pong in await pongs(address=address, port=port)] == ["", ""]
    assert [pong.lost for pong in await pongs(address=address, port=port)] == ["connection refused"] * 2


async def test_survey_probes_the_path_to_every_peer(pair, monkeypatch):
    one, two = pair
    await one.mesh.reach("b")
    monkeypatch.setattr("cloudless.core.overlay.paths.DIAL_S", 0.01)
    one.mesh.update([one.peer(), two.peer(), Peer("c", "k", ("10.160.2.0/24",)), Peer("d", "k")])
    direct, lost = await survey.ways(one.mesh, mtu=1280, away={"d"})
    assert (direct.node_id, direct.kind, direct.whole) == ("b", paths.Kind.DIRECT, True)
    assert direct.line_bytes > 1500, "loopback has an MTU above 1500"
    assert (lost.node_id, lost.kind, lost.why) == ("c", None, "it advertises no address")


async def test_dead_address_is_skipped_and_a_missing_address_is_reported(pair, monkeypatch):
    one, two = pair
    dead = UdpSocket("127.0.0.1", 0)
    peer = two.peer()
    one.mesh.update([one.peer(), Peer("b", peer.key_sha256, peer.subnets, (("127.0.0.1", dead.port), *peer.endpoints))])
    assert await one.sends(two)
    one.mesh.update([one.peer(), Peer("b", peer.key_sha256, peer.subnets), Peer("c", "k", ("10.160.2.0/24",))])
    monkeypatch.setattr("cloudless.core.overlay.paths.DIAL_S", 0.01)
    one.carry([packet(one.address, "10.160.2.1")])
    await eventually(one.mesh.unreachable)
    assert one.mesh.unreachable() == {"c": "it advertises no address"}
    assert one.refused == [packet(one.address, "10.160.2.1")]
    dead.close()


async def test_garbage_and_handshake_floods_are_bounded(pair):
    two = pair[1]
    noise = UdpSocket("127.0.0.1", 0)
    to = ("127.0.0.1", two.socket.port)
    noise.send([b"", b"\0" * 30, b"\xc0", b"\xff" * 1200, b"\x40" + b"z" * 60], to)
    for number in range(300):
        noise.send([b"\xc0\0\0\0\1\x08" + struct.pack("!Q", number) + b"\0" * 1300], to)
        if number % 50 == 0:
            await asyncio.sleep(0)
    assert len(two.mesh._arriving) <= 256
    noise.close()


async def test_private_aioquic_attributes_still_exist(fabric):
    """The mesh sets or replaces these attributes, which would silently stop working if aioquic renamed them."""
    made = quic.configuration(fabric.member("node", "a"), is_client=True, mtu=1280)
    untouched = quic.QuicConnection(configuration=made)
    assert untouched._ack_delay < quic._ACK_DELAY_S
    pacer = untouched._loss._pacer
    assert {name for name in dir(quic._NoPacer) if not name.startswith("_")} == {
        name for name in dir(pacer) if callable(getattr(pacer, name)) and name != "update_bucket" and name[0] != "_"
    }
    assert quic.waiting(untouched) == quic.unanswered(untouched) == 0
    assert quic.newest_packet(untouched) == -1
    assert quic.unanswered(quic.dial(made, now=0.0)) == 0
    assert quic.rtt_s(untouched) == 0
    assert quic.why_closed(untouched) == ""
    untouched.close(reason_phrase="no\nmore " + "x" * 200)
    assert quic.why_closed(untouched) == "nomore " + "x" * 112


async def test_a_peer_is_reached_by_ipv6_and_one_socket_takes_both():
    here, there = UdpSocket("::", 0), UdpSocket("127.0.0.1", 0)
    loop, got = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(here.fileno(), got.set)
    there.send([b"a" * 100, b"b" * 100, b"c"], ("127.0.0.1", here.port))
    there.send([b"lost"], ("::1", here.port))
    async with asyncio.timeout(60):
        await got.wait()
    loop.remove_reader(here.fileno())
    assert list(here.receive(3)) == [(data, ("127.0.0.1", there.port)) for data in (b"a" * 100, b"b" * 100, b"c")]
    here.send([b"back"], ("127.0.0.1", there.port))
    loop.add_reader(there.fileno(), got.set)
    got.clear()
    async with asyncio.timeout(60):
        await got.wait()
    loop.remove_reader(there.fileno())
    assert list(there.receive(1)) == [(b"back", ("127.0.0.1", here.port))]
    here.close()
    there.close()


async def test_an_address_from_the_lan_reaches_the_peer_and_never_another_node(fabric):
    one, two, other = nodes = [MeshNode(name, fabric.member("node", name)) for name in "abc"]
    try:
        for node in nodes:
            node.mesh.update(replace(each.peer(), endpoints=()) for each in nodes)
        one.mesh.found_at("b", other.peer().endpoints)
        assert not await one.sends(two)
        assert (one.mesh.sessions(), other.got) == ({}, [])
        one.refused.clear()
        one.mesh.found_at("b", two.peer().endpoints)
        assert await one.sends(two)
    finally:
        for node in nodes:
            node.close()
