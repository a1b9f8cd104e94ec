"""The chunk server and its client over real TLS, with certificates of a real CA."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import random
import socket
from types import SimpleNamespace

import pytest

from cloudless.agent.storage import tls_listener
from cloudless.agent.storage import view as views
from cloudless.agent.storage.activity import Activity
from cloudless.agent.storage.holder import peer, pings, server
from cloudless.agent.storage.holder.client import HolderClient
from cloudless.agent.storage.holder.directory import ChunkDirectory
from cloudless.agent.storage.holder.server import ChunkServer
from cloudless.agent.storage.holder.store import TICKET_LEAD_MAX, LocalStore
from cloudless.api.v1 import storage_pb2 as pb
from cloudless.backups.repository.cipher import STORED_BYTES_MAX, name_of
from cloudless.errors import (
    Corrupt,
    DiskFull,
    FailedPrecondition,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    Unavailable,
)
from cloudless.identity import tls
from cloudless.identity.csr import read_certificate
from cloudless.identity.spiffe import NODE
from cloudless.testing.identity import Fabric
from cloudless.testing.waiting import eventually

DATA = random.Random(1).randbytes(STORED_BYTES_MAX)
NAME = name_of(DATA)


class Pair:
    """The holder `h` and the client `c`, which share one map."""

    def __init__(self, directory):
        self.fabric = Fabric(directory / "ca")
        self.members = {name: self.fabric.member(NODE, name) for name in "hcx"}
        self.terms = SimpleNamespace(resting="")
        self.disk = ChunkDirectory(directory / "chunks", trust_domain="d", capacity_bytes=2**30, reserve_bytes=0)
        self.store = LocalStore(self.disk, self.terms, lambda: 100)
        self.view = views.MapView("c", lambda: 0)
        self.client = HolderClient(self.view, self.view.keys, None, lambda: self.members["c"])
        self.view.on_change = self.client.follow
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = address_of(self.listener)
        self.publish(self.address)

    def publish(self, *addresses, keys=None):
        keys = keys or {"h": "h", "c": "c"}
        hashes = {node: read_certificate(self.members[of].chain_pem).public_key_sha256 for node, of in keys.items()}
        clients = [pb.StorageClient(node_id=node, public_key_sha256=key) for node, key in hashes.items()]
        holders = [pb.StorageHolder(node_id="h", addresses=addresses, online=True)]
        self.view.take(pb.ConnectStorageResponse(map=pb.StorageMap(full=True, holders=holders, clients=clients)))

    def raw(self, method, target, *, who="c", **headers):
        """The status that Python's own HTTP client gets."""
        context = tls.MutualTls.of(self.members[who]).dialling
        context.check_hostname, context.verify_mode = False, 0
        with contextlib.closing(http.client.HTTPSConnection(self.address, context=context, timeout=60)) as connection:
            connection.request(method, target, headers={key.replace("_", "-"): text for key, text in headers.items()})
            return connection.getresponse().status


def address_of(listener):
    return f"127.0.0.1:{listener.getsockname()[1]}"


@pytest.fixture
async def pair(tmp_path, monkeypatch):
    monkeypatch.setattr(views, "_NEW_CLIENT_S", 0.05)
    made = Pair(tmp_path)
    made.server = ChunkServer(made.store, made.view.client_of, Activity())
    listening = await made.server.listen(made.listener, tls.accepting(lambda: made.members["h"]))
    yield made
    made.client.close()
    listening.close()
    await made.server.close()


@pytest.mark.slow
async def test_chunks_are_stored_confirmed_and_read_on_pooled_connections(pair):
    for _ in range(3):
        await pair.client.put("h", NAME, DATA, 5)
        assert await pair.client.get("h", NAME) == DATA
    absent = [name_of(b"%d" % number) for number in range(1500)]
    assert await pair.client.confirm("h", [*absent, NAME], 8) == [NAME]
    assert await pair.store.list(NAME[:1]) == [(NAME, 8, len(DATA))]
    with pytest.raises(NotFound):
        await pair.client.get("h", absent[0])
    assert pair.server.connections == 1
    assert set(await asyncio.gather(*(pair.client.get("h", NAME) for _ in range(100)))) == {DATA}


@pytest.fixture
async def stopped(tmp_path):
    """The agent of `h` listens in place of its storage process."""
    made = Pair(tmp_path)
    made.wanted, made.context = asyncio.Event(), tls.accepting(lambda: made.members["h"])
    made.pings = pings.PingListener(made.listener.dup(), made.context, made.wanted.set)
    yield made
    made.client.close()
    for each in (*made.pings.hand_over(), made.listener):
        each.close()
    await asyncio.sleep(0)


async def test_neither_a_ping_nor_a_stray_connection_starts_the_process(stopped):
    await stopped.client.ping("h")
    for sent in (b"", b"GET / HTTP/1.0\r\n\r\n"):
        reader, writer = await asyncio.open_connection(*stopped.listener.getsockname())
        writer.write(sent)
        writer.write_eof()
        with contextlib.closing(writer), contextlib.suppress(ConnectionResetError):
            assert await reader.read() == b""
    await stopped.client.ping("h")
    assert not stopped.wanted.is_set()


async def test_a_request_is_handed_to_the_process_on_its_own_connection(stopped):
    await stopped.client.ping("h")
    status = asyncio.create_task(asyncio.to_thread(stopped.raw, "GET", f"/v1/chunks/{NAME.hex()}"))  # never retries
    await stopped.wanted.wait()
    [accepted] = stopped.pings.hand_over()
    process = ChunkServer(stopped.store, stopped.view.client_of, Activity())
    with contextlib.closing(await process.listen(stopped.listener.dup(), stopped.context)) as listening:
        listening.adopt(accepted)
        assert await status == 404
        await stopped.client.ping("h")
    await process.close()


async def test_the_agent_holds_few_silent_connections(stopped):
    with contextlib.ExitStack() as stack:
        for _ in range(2 * pings.CONNECTIONS_MAX):
            stack.enter_context(socket.create_connection(stopped.listener.getsockname()))
        await stopped.wanted.wait()
        assert len([stack.enter_context(each) for each in stopped.pings.hand_over()]) == pings.CONNECTIONS_MAX


async def test_only_the_ping_of_an_older_node_keeps_the_process_running(pair, monkeypatch):
    touched = []
    monkeypatch.setattr(Activity, "touch", lambda _: touched.append(True))
    await pair.client.ping("h")
    await pair.client.ping("h")
    assert not touched
    assert await asyncio.to_thread(pair.raw, "GET", "/v1/ping") == 200
    await pair.server.close()
    assert touched


async def test_refusals_reach_the_client_with_their_cause(pair):
    with pytest.raises(InvalidArgument, match="does not match"):
        await pair.client.put("h", NAME, DATA[1:], 5)
    with pytest.raises(InvalidArgument, match="far beyond"):
        await pair.client.confirm("h", [NAME], 101 + TICKET_LEAD_MAX)
    pair.disk.capacity_bytes = 1
    with pytest.raises(DiskFull):
        await pair.client.put("h", NAME, DATA, 5)


async def test_resting_holder_serves_reads_and_refuses_writes(pair):
    await pair.client.put("h", NAME, DATA, 5)
    pair.terms.resting = "OutsideHours"
    with pytest.raises(FailedPrecondition, match="OutsideHours"):
        await pair.client.put("h", name_of(b"x"), b"x", 5)
    assert await pair.client.get("h", NAME) == DATA


async def test_a_flipped_bit_is_not_served_and_repair_is_told(pair):
    await pair.client.put("h", NAME, DATA, 5)
    told = asyncio.create_task(pair.store.damaged())
    path = pair.disk.root / NAME[:1].hex() / NAME.hex()
    path.write_bytes(path.read_bytes()[:-1] + bytes([DATA[-1] ^ 4]))
    with pytest.raises(Corrupt):
        await pair.client.get("h", NAME)
    assert await told == [NAME]


async def test_the_client_verifies_what_a_holder_sends(pair, monkeypatch):
    monkeypatch.setattr(pair.disk, "get", lambda name: b"something else")
    with pytest.raises(Corrupt, match="wrong data"):
        await pair.client.get("h", NAME)


async def test_only_the_clients_of_the_map_are_served(pair, tmp_path):
    await pair.client.ping("h")
    assert await asyncio.to_thread(pair.raw, "GET", "/v1/ping") == 200
    assert await asyncio.to_thread(pair.raw, "GET", "/v1/ping", who="x") == 403
    pair.members["stranger"] = Fabric(tmp_path / "other").member(NODE, "c")
    with pytest.raises(OSError):  # noqa: PT011 (an alert or a reset)
        await asyncio.to_thread(pair.raw, "GET", "/v1/ping", who="stranger")
    pair.publish(pair.address, keys={"h": "h"})
    with pytest.raises(PermissionDenied):  # on the connection that is open already
        await pair.client.ping("h")


@pytest.mark.parametrize(
    ("method", "target", "headers"),
    [
        ("GET", "/v1/chunks/../format.json", {}),
        ("DELETE", f"/v1/chunks/{NAME.hex()}", {}),
        ("PUT", f"/v1/chunks/{NAME.hex()}", {}),
        ("PUT", f"/v1/chunks/{NAME.hex()}?ticket=1", {"Content_Length": str(2**30)}),
        ("POST", "/v1/confirm?ticket=1", {"Transfer_Encoding": "chunked"}),
    ],
)
async def test_other_requests_are_refused_before_their_body(pair, method, target, headers):
    assert await asyncio.to_thread(pair.raw, method, target, **headers) == 400


async def test_nothing_is_sent_to_another_node_at_the_holders_address(pair):
    pair.publish(pair.address, keys={"h": "x", "c": "c"})
    with pytest.raises(Unavailable, match="a different node responded at this address"):
        await pair.client.put("h", NAME, DATA, 5)
    assert await pair.store.names(NAME) == []


async def test_later_addresses_are_tried_and_the_one_that_works_is_remembered(pair, monkeypatch):
    monkeypatch.setattr(peer, "NEXT_ADDRESS_AFTER_S", 0.01)
    with socket.socket() as refusing, socket.create_server(("127.0.0.1", 0)) as silent:
        refusing.bind(("127.0.0.1", 0))
        pair.publish(address_of(refusing), address_of(silent), pair.address)
        await pair.client.put("h", NAME, DATA, 5)
        monkeypatch.setattr(peer, "NEXT_ADDRESS_AFTER_S", 1000)
        monkeypatch.setattr(peer, "CONNECT_TIMEOUT_S", 1000)
        async with asyncio.timeout(60):
            await asyncio.gather(*(pair.client.get("h", NAME) for _ in range(8)))


async def test_a_silent_holder_costs_one_wait(pair, monkeypatch):
    monkeypatch.setattr(peer, "CONNECT_TIMEOUT_S", 0.05)
    monkeypatch.setattr(peer, "RETRY_AFTER_S", 0)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        pair.publish(address_of(silent))
        with pytest.raises(Unavailable, match="timed out"):
            await pair.client.ping("h")
        monkeypatch.setattr(peer, "CONNECT_TIMEOUT_S", 1000)
        for _ in range(3):
            with pytest.raises(Unavailable, match="timed out"):
                await pair.client.ping("h")
            await asyncio.sleep(0)


async def test_an_address_that_a_coordinator_would_relay_is_not_used(pair):
    await pair.client.ping("h")
    pair.client.avoided = {"127.0.0.1"}
    pair.client.follow()
    with pytest.raises(Unavailable, match="no usable address"):
        await pair.client.ping("h")


async def closed(reader: asyncio.StreamReader) -> None:
    with contextlib.suppress(OSError):
        assert await asyncio.wait_for(reader.read(), 60) == b""


async def test_pending_handshakes_are_limited_and_block_no_client(pair, monkeypatch):
    monkeypatch.setattr(tls_listener, "HANDSHAKES_MAX", 3)
    monkeypatch.setattr(tls_listener, "HANDSHAKE_TIMEOUT_S", 1000)
    address = pair.listener.getsockname()
    silent = [await asyncio.open_connection(*address, local_addr=(f"127.0.0.{n}", 0)) for n in (2, 3, 3, 3, 3)]
    await pair.client.ping("h")
    for reader, _ in silent[1:4]:
        await closed(reader)
    assert not silent[0][0].at_eof()
    for _, writer in silent:
        writer.transport.abort()


async def test_one_member_cannot_take_all_connections(pair, monkeypatch):
    monkeypatch.setattr(server, "CONNECTIONS_PER_CLIENT_MAX", 1)
    monkeypatch.setattr(server, "_IDLE_S", 1000)
    context = tls.MutualTls.of(pair.members["x"]).dialling
    context.check_hostname, context.verify_mode = False, 0
    await pair.client.ping("h")
    held = [await asyncio.open_connection(*pair.listener.getsockname(), ssl=context) for _ in range(3)]
    await eventually(
        lambda: sum(reader.at_eof() or reader.exception() is not None for reader, _ in held), lambda total: total >= 2
    )
    assert pair.server.connections == 2
    for _, writer in held:
        writer.transport.abort()
