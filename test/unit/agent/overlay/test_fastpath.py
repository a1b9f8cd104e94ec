"""The fast path together with aioquic: which packets each handles, and that they share a session consistently."""

import pytest

from cloudless.agent.overlay import fastpath, metrics, quic
from cloudless.core.overlay.paths import Path
from cloudless.testing.identity import Fabric
from cloudless.testing.network.fastpath import OFFLOAD_BYTES, Side, require_fast_path
from cloudless.testing.network.mesh import MeshNode, know, packet, packet_ipv6
from cloudless.testing.waiting import eventually


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    return Fabric(tmp_path_factory.mktemp("ca"))


@pytest.fixture
async def pair(fabric):
    nodes = [MeshNode(name, fabric.member("node", name), fast=True) for name in "ab"]
    know(*nodes)
    assert await nodes[0].sends(nodes[1])
    yield nodes
    for node in nodes:
        node.close()


@pytest.fixture
def sides():
    one, two = Side(0), Side(1)
    one.meet(two)
    two.meet(one)
    yield one, two
    one.close()
    two.close()


def session(node, name):
    return node.mesh._roster.neighbours[name].current


async def test_python_sees_no_packet_of_an_established_session(pair, monkeypatch):
    one, two = pair
    monkeypatch.setattr(quic.QuicConnection, "send_datagram_frame", None)
    monkeypatch.setattr(one.mesh, "_take", None)
    monkeypatch.setattr(two.mesh, "_take", None)
    for number in range(100):
        assert await one.sends(two, b"%d" % number)
        assert await two.sends(one, b"%d" % number)


@pytest.mark.parametrize("fast", [True, False])
async def test_ipv6_packets_follow_ipv4_routes(fabric, fast, monkeypatch):
    one, two = nodes = [MeshNode(name, fabric.member("node", name), fast=fast) for name in "ab"]
    know(*nodes)
    assert await one.sends(two)
    if fast:
        monkeypatch.setattr(two.mesh, "_take", None)
    elsewhere = packet_ipv6(one.address, "10.160.9.9")
    data = packet_ipv6(one.address, two.address, b"of IPv6")
    one.carry([packet_ipv6("10.160.9.9", two.address), elsewhere, data])
    await eventually(lambda: two.got, lambda got: data in got)
    assert two.got[-1:] == [data]
    assert one.refused == [elsewhere]
    for node in nodes:
        node.close()


async def test_received_packets_are_acknowledged(pair):
    one, two = pair
    assert await one.sends(two, b"hello again")
    there = session(two, "a")
    await eventually(lambda: not session(two, "a").channel._state.asked_at)
    assert await two.sends(one, b"back")
    await eventually(lambda: not there.channel._state.asked_at)
    for node in pair:
        node.mesh.look()
        assert len(node.mesh.sessions()) == 1


async def test_sent_and_lost_packets_are_counted(pair):
    one, two = pair
    one.mesh.look()
    sent, lost = (figure._value.get() for figure in (metrics.PACKETS_SENT, metrics.PACKETS_LOST))
    assert await one.sends(two, b"arrives")
    session(one, "b").channel._state.next_number += 3  # skip three packet numbers, as if those packets were lost
    assert await one.sends(two, b"arrives too")
    await eventually(lambda: metrics.PACKETS_LOST._value.get(), lambda seen: seen == lost + 3)
    one.mesh.look()
    assert metrics.PACKETS_SENT._value.get() == sent + 2


@pytest.mark.parametrize("updates", [1, 2])
async def test_both_sides_adopt_new_keys(pair, updates):
    one, two = pair
    for update in range(updates):
        session(one, "b").connection.request_key_update()
        one.mesh._ping(session(one, "b"))
        await eventually(
            lambda: session(one, "b").channel._secrets[:2],
            lambda seen: seen == session(two, "a").channel._secrets[1::-1],
        )
        assert session(one, "b").channel._secrets[2] == (update + 1) % 2
        assert await one.sends(two, b"%d" % update)
        assert await two.sends(one, b"%d" % update)


async def test_a_peer_that_is_reached_through_a_relay_is_left_to_python(pair):
    one, two = pair
    reached = session(one, "b")
    reached.path = Path("127.0.0.1", 9, b"somebody")
    reached.channel.push()
    one.mesh._put = lambda *given: left.append(given)
    left = []
    data = packet(one.address, two.address, b"relayed")
    one.carry([data])
    assert left == [(reached, data)]


@pytest.mark.parametrize("at", ["127.0.0.1", "::1"])
def test_a_socket_for_both_families_reaches_peers_of_either(at):
    one, two = Side(0, "::"), Side(1, "::")
    at = at if one.udp.v6 else "127.0.0.1"
    one.meet(two, at=at)
    two.meet(one, at=at)
    data = bytes(OFFLOAD_BYTES) + packet(one.address, two.address)
    assert one.carries(data) == []
    assert two.takes() == ([], [data])
    one.udp.send([b"no packet of a session"], (at, two.udp.port))
    assert list(two.path.receive()) == [(b"no packet of a session", (at, one.udp.port))]
    one.close()
    two.close()


def test_loss_beyond_a_two_byte_packet_number_is_survived(sides):
    one, two = sides
    one.state.next_number = 1 << 30
    assert one.sends(two, one.seal(two, b"\x30" + packet(one.address, two.address)))[1]
    one.state.next_number += 1 << 17
    data = packet(one.address, two.address, b"later")
    assert one.carries(bytes(OFFLOAD_BYTES) + data) == []
    assert two.takes() == ([], [bytes(OFFLOAD_BYTES) + data])


def test_late_packet_is_delivered_once_and_a_very_late_one_is_dropped(sides):
    one, two = sides
    data = packet(one.address, two.address)
    sealed = [one.seal(two, b"\x30" + data) for _ in range(5000)]
    for at, taken in ((0, 1), (4999, 1), (4998, 1), (4998, 0), (4999, 0), (1000, 1), (1000, 0), (900, 0), (0, 0)):
        assert len(one.sends(two, sealed[at])[1]) == taken, at


def test_missing_fast_path_is_explained(monkeypatch):
    require_fast_path()
    fastpath._library.cache_clear()
    monkeypatch.setattr(fastpath, "find_spec", lambda _: None)
    assert fastpath.why_unavailable() == "it was not built: there was no C compiler when the agent was installed"
