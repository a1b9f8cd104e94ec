"""A real coordinator that has moved calls its nodes, and a handshake tells it from any other server."""

import asyncio
import json
import socket

import pytest

from cloudless.api.v1 import session_pb2, session_pb2_grpc
from cloudless.coordinator.discovery.caller import FILE
from cloudless.dev.fabric import AgentPlan
from cloudless.discovery import calls
from cloudless.discovery.probe import coordinator_at
from cloudless.identity.channel import open_channel
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.fabric import running_fabric
from cloudless.testing.waiting import eventually, until

pytestmark = pytest.mark.slow


async def test_only_this_fabrics_coordinator_passes_the_probe(tmp_path):
    async with running_coordinator(tmp_path / "one") as one, running_coordinator(tmp_path / "other") as other:
        own = one.coordinator.identity.certificate.current
        plain = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0)
        async with plain:
            addresses = (one.api_address, other.api_address, f"127.0.0.1:{plain.sockets[0].getsockname()[1]}")
            found = [
                await coordinator_at(address, roots_pem=own.bundle_pem, trust_domain=own.trust_domain)
                for address in (*addresses, "", "127.0.0.1:99999", "a..b:1", "127.0.0.1:x")
            ]
    assert found == ["c1", "", "", "", "", "", ""]


async def test_a_coordinator_calls_the_source_of_a_nodes_last_session_after_it_moved(tmp_path):
    loop, file = asyncio.get_running_loop(), tmp_path / "coordinator" / FILE
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as listening:
        listening.bind(("127.0.0.1", 0))
        async with asyncio.timeout(120):
            async with running_coordinator(tmp_path) as c:
                old, credentials = c.api_address, await c.node("pi")
                async with open_channel(old, credentials) as channel:
                    session = session_pb2_grpc.SessionServiceStub(channel).Connect()
                    hello = session_pb2.Hello(instance_id="one", call_port=listening.getsockname()[1])
                    await session.write(session_pb2.ConnectRequest(hello=hello))
                    await session.read()
                    await eventually(file.exists)
            async with running_coordinator(tmp_path, listen__api="127.0.0.2:0") as c:
                datagram, (source, _) = await loop.sock_recvfrom(listening, 100)
                key_sha256 = c.coordinator.store.snapshot.state.nodes["pi"].public_key_sha256
                assert calls.hint(datagram, source=source, key_sha256=key_sha256) == c.api_address
                assert c.coordinator.rpc._backend.left_behind() == {"pi": old}
    file.write_text('{"pi": ["not an address", 1, ""]}')
    async with running_coordinator(tmp_path) as c:
        assert c.coordinator.rpc._backend.left_behind() == {}


def test_a_node_without_the_overlay_is_called_after_its_first_session(tmp_path):
    """Its first Hello must already name the port, although that is sent before its other jobs have begun."""
    plan = AgentPlan("pi", 1, runtimes=("process",))
    with running_fabric(tmp_path, tag="clcall", agents=[plan]) as fabric:
        (saved,) = until(lambda: list(tmp_path.glob(f"*/{FILE}")), what="the node's address to be saved")
        assert json.loads(saved.read_text())["pi"][1] > 0
        listeners = ("api", "enroll", "member")
        moved = {f"listen-{name}": fabric.address(listener=name).replace(".0.1:", ".0.2:") for name in listeners}
        fabric.kill_coordinator()
        fabric.start_coordinator(settings=moved)
        log = fabric.log_file("agent-pi")
        until(lambda: log.read_text().count('"session.established"') > 1, what="the node to find the coordinator")
