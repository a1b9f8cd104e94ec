"""Nodes behind NATs: STUN, relay admission, and relayed paths until a direct one exists."""

import asyncio
import dataclasses
from types import SimpleNamespace

import pytest

from cloudless.agent.overlay.nat_discovery import NatTraversal
from cloudless.aio.datagrams import UdpSocket
from cloudless.coordinator.network.relay import RelayPort
from cloudless.core.overlay import paths, relay, stun
from cloudless.core.overlay.relay import Relay
from cloudless.core.overlay.stun import Message
from cloudless.identity.csr import read_certificate
from cloudless.testing.identity import Fabric
from cloudless.testing.network.mesh import MeshNode
from cloudless.testing.waiting import eventually

# RFC 5769, 2.2 and 2.3
ANSWER_V4 = bytes.fromhex(
    "0101003c2112a442b7e7a701bc34d686fa87dfae"
    "8022000b7465737420766563746f7220002000080001a147e112a643"
    "000800142b91f599fd9e90c38c7489f92af9ba53f06be7d780280004c07d4c96"
)
ANSWER_V6 = bytes.fromhex(
    "010100482112a442b7e7a701bc34d686fa87dfae"
    "8022000b7465737420766563746f7220002000140002a1470113a9faa5d3f179bc25f4b5bed2b9d9"
    "00080014a382954e4be67bf11784c97c8292c275bfe3ed4180280004c8fb0b4c"
)
A, B, STRANGER = ("192.0.2.1", 1111), ("192.0.2.2", 2222), ("192.0.2.9", 9999)
TRANSACTION = b"transaction!"


@pytest.mark.parametrize(
    ("answer", "host"), [(ANSWER_V4, "192.0.2.1"), (ANSWER_V6, "2001:db8:1234:5678:11:2233:4455:6677")]
)
def test_addresses_are_encoded_as_the_standard_specifies(answer, host):
    found = stun.decode(answer)
    assert stun.mapped(found) == (host, 32853)
    assert stun.mapped_address((host, 32853), found.transaction) == found.attributes[stun.XOR_MAPPED_ADDRESS]


@pytest.mark.parametrize(
    ("seen", "found"),
    [
        ([("1.2.3.4", 5000), ("1.2.3.4", 5000)], [("1.2.3.4", 5000)]),
        ([("1.2.3.4", 5000), ("1.2.3.4", 5001)], []),  # symmetric
        ([("192.168.1.7", 8445), ("127.0.0.1", 8445)], []),  # no NAT on the way
        ([("192.168.1.7", 8445), ("1.2.3.4", 5000)], [("1.2.3.4", 5000)]),  # one of the servers is on the same LAN
        ([("192.168.1.7", 6000)], [("192.168.1.7", 6000)]),
        ([], []),
    ],
)
def test_external_address_is_advertised_only_if_all_servers_agree(seen, found):
    assert list(paths.outside(seen, own=["192.168.1.7"], port=8445)) == found


def made(*, bytes_per_s=80_000, members=("a", "b")):
    return Relay(
        b"secret",
        is_key=lambda node_id, key: node_id in members and key == b"key",
        is_proof=lambda key, proof, cookie: proof == b"by " + key + cookie,
        is_member=lambda node_id: node_id in members,
        bytes_per_s=bytes_per_s,
    )


def asks(to, source, *, now=0.0, **attributes):
    request = stun.encode(Message(stun.REQUEST, TRANSACTION, {getattr(stun, k): v for k, v in attributes.items()}))
    answer, where = to.take(request, source, now=now)
    assert where == source
    assert len(answer) <= len(request) + 24, "a reply is not much larger than its request"
    found = stun.decode(answer)
    assert stun.mapped(found) == source
    return found.attributes


def joins(to, source, name, *, now=0.0, cookie=None, key=b"key"):
    cookie = cookie or asks(to, source, now=now, COOKIE=bytes(16))[stun.COOKIE]
    proof = {"USERNAME": name.encode(), "PROOF_KEY": key, "PROOF": b"by " + key + cookie}
    return stun.LIFETIME in asks(to, source, now=now, COOKIE=cookie, **proof)


def send(to, source, name, payload=b"packet", *, now=0.0):
    return to.take(relay.wrap(payload, relay.alias(name)), source, now=now)


def test_only_members_are_relayed():
    to = made()
    assert list(asks(to, STRANGER)) == [stun.XOR_MAPPED_ADDRESS]
    assert joins(to, A, "a")
    assert send(to, A, "b") is None, "b has not joined the relay"
    assert joins(to, B, "b")
    assert send(to, A, "b") == (relay.wrap(b"packet", relay.alias("a")), B)
    assert send(to, STRANGER, "b") is None
    assert not joins(to, STRANGER, "c")
    other = asks(to, STRANGER, COOKIE=bytes(16))[stun.COOKIE]
    assert not joins(to, A, "a", cookie=other), "a cookie is valid for one address only"
    assert to.take(stun.encode(Message(stun.REQUEST, TRANSACTION, {0x0003: b"1234"})), A, now=0.0) is None


def test_failed_joins_do_not_lock_out_members():
    to = made()
    assert not any(joins(to, STRANGER, "a", key=b"another") for _ in range(1000))
    assert joins(to, A, "a")


def test_relay_forgets_silent_removed_and_moved_members():
    members = ["a", "b"]
    to = made(members=members)
    assert joins(to, A, "a")
    assert joins(to, B, "b")
    assert not joins(to, STRANGER, "b", cookie=asks(to, STRANGER, COOKIE=bytes(16))[stun.COOKIE][::-1])
    assert joins(to, STRANGER, "b")
    assert send(to, A, "b")[1] == STRANGER
    assert send(to, B, "a") is None
    assert send(to, STRANGER, "a", now=100.0)[1] == A
    assert send(to, STRANGER, "a", now=130.0) is None, "a has been silent for too long"
    members.remove("b")
    assert joins(to, A, "a", now=131.0)
    assert send(to, STRANGER, "a", now=131.0) is None
    assert len(to) == 1


def test_relay_bandwidth_is_limited_per_member_and_in_total():
    to = made(bytes_per_s=40_000)
    assert joins(to, A, "a")
    assert joins(to, B, "b")
    assert [send(to, A, "b", bytes(900)) is not None for _ in range(4)] == [True, True, True, False]
    assert [send(to, B, "a", bytes(900)) is not None for _ in range(3)] == [True, False, False]
    assert joins(to, A, "a")
    assert send(to, A, "b", bytes(900), now=0.01) is None, "rejoining does not reset the limit"
    sent = sum(send(to, A, "b", bytes(991), now=1 + number / 1000) is not None for number in range(2000))
    assert 40 <= sent <= 43, "the limit admits about 40 packets of 1000 bytes in two seconds"
    assert not joins(made(bytes_per_s=0), A, "a")


@pytest.fixture
async def apart(tmp_path):
    """A coordinator, and two nodes that do not know each other's addresses."""
    fabric = Fabric(tmp_path / "ca")
    members = {name: fabric.member("node", name) for name in "ab"}
    udp = UdpSocket("127.0.0.1", 0)
    nodes = [MeshNode(name, members[name], coordinators=(f"127.0.0.1:{udp.port}",)) for name in "ab"]
    known = {node.name: SimpleNamespace(public_key_sha256=node.peer().key_sha256) for node in nodes}
    port = RelayPort(udp, lambda: known, bytes_per_s=10**6)
    asking = [asyncio.create_task(node.outside.run()) for node in nodes]
    one, two = nodes
    one.mesh._dialler.call = lambda node_id: two.mesh.meet("a")
    for node in nodes:
        node.mesh.update([dataclasses.replace(each.peer(), endpoints=()) for each in nodes])
        await eventually(lambda node=node: node.outside.has_relays)
    yield one, two, known
    for task in asking:
        task.cancel()
    await asyncio.gather(*asking, return_exceptions=True)
    for node in nodes:
        node.close()
    port.close()


async def test_relay_is_used_until_there_is_a_direct_path(apart):
    one, two, _ = apart
    assert await one.sends(two, b"x" * 1260)
    found = await one.mesh.path("b")
    assert (found.relay, found.endpoint) == (one.outside.coordinators()[0], "")
    assert await two.sends(one)
    one.mesh.update([one.peer(), two.peer()])
    one.mesh.look()
    await eventually(lambda: one.mesh.sessions()["b"], lambda seen: seen == ("127.0.0.1", two.socket.port, b""))
    await eventually(lambda: two.mesh.sessions()["a"], lambda seen: seen == ("127.0.0.1", one.socket.port, b""))
    assert await one.sends(two, b"directly")
    assert await two.sends(one, b"back")


@pytest.mark.parametrize("fast", [False, True])
async def test_a_node_relays_between_others_and_has_sessions_of_its_own_meanwhile(tmp_path, fast):
    fabric = Fabric(tmp_path / "ca")
    between = MeshNode("c", fabric.member("node", "c"), relay_bytes=10**6, fast=fast)
    relays = (f"127.0.0.1:{between.socket.port}",)
    one, two = (MeshNode(name, fabric.member("node", name), relays=relays, fast=fast) for name in "ab")
    one.mesh._dialler.call = lambda node_id: two.mesh.meet("a")
    everybody = [one, two, between]
    for node in everybody:  # only the relay's address is known
        node.mesh.update([each.peer() if each is between else hidden(each.peer()) for each in everybody])
        await node.outside.ask()
    assert one.outside.servers() == [], "the relay is not a coordinator"
    assert await one.sends(two, b"x" * 1260)
    assert (await one.mesh.path("b")).relay == relays[0]
    assert await one.sends(between, b"to itself")
    assert await two.sends(one, b"and back")
    for node in everybody:
        node.close()


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["relays", "coordinators"])
async def test_a_relay_that_is_new_since_the_last_discovery_is_used_at_once(tmp_path, kind):
    fabric = Fabric(tmp_path / "ca")
    between = MeshNode("c", fabric.member("node", "c"), relay_bytes=10**6)
    addresses = []
    one, two = (MeshNode(name, fabric.member("node", name), **{kind: addresses}) for name in "ab")
    one.mesh._dialler.call = lambda node_id: two.mesh.meet("a")
    everybody = [one, two, between]
    asking = [asyncio.create_task(node.outside.run()) for node in (one, two)]
    await asyncio.sleep(0.05)
    addresses.append(f"127.0.0.1:{between.socket.port}")
    for node in everybody:
        node.mesh.update([each.peer() if each is between else hidden(each.peer()) for each in everybody])
    try:
        assert await one.sends(two)
    finally:
        for task in asking:
            task.cancel()
        await asyncio.gather(*asking, return_exceptions=True)
        for node in everybody:
            node.close()


def hidden(peer):
    return dataclasses.replace(peer, endpoints=())


async def test_relay_admits_members_by_their_enrolled_key(apart):
    one, _, known = apart

    async def is_admitted():
        one.outside.join()
        await eventually(lambda: not one.outside._joining)
        return bool(one.outside.relayed("b"))

    right = known.pop("a")
    assert not await is_admitted()
    known["a"] = SimpleNamespace(public_key_sha256=known["b"].public_key_sha256)
    assert not await is_admitted()
    known["a"] = right
    assert await is_admitted()


async def test_other_stun_servers_report_the_address_and_never_relay(tmp_path):
    credentials = Fabric(tmp_path / "ca").member("node", "a")
    known = {"a": SimpleNamespace(public_key_sha256=read_certificate(credentials.chain_pem).public_key_sha256)}
    here, there = UdpSocket("127.0.0.1", 0), UdpSocket("127.0.0.1", 0)
    port = RelayPort(there, lambda: known, bytes_per_s=10**6)
    outside = NatTraversal(credentials, here, more=(f"localhost:{there.port}",))
    asyncio.get_running_loop().add_reader(here.fileno(), lambda: [outside.take(*each) for each in here.receive(1)])
    await outside._find_servers()
    assert [await outside._ask(*server) for server in outside._servers.items()][-1] == ("127.0.0.1", here.port)
    outside.join()
    assert not outside.has_relays
    assert not outside._joining
    asyncio.get_running_loop().remove_reader(here.fileno())
    here.close()
    port.close()
