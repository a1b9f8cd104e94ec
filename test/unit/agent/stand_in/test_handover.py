"""An agent's descriptors outlive it in a real stand-in process. `test_ingress_fabric` covers DNS and the overlay."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from cloudless.agent.identity import enrollment
from cloudless.agent.network.attached import AttachedReplica, NameServers
from cloudless.agent.stand_in import link, protocol
from cloudless.agent.stand_in.link import StandIn
from cloudless.agent.stand_in.protocol import State
from cloudless.agent.state.descriptors import Descriptors
from cloudless.config import AgentConfig
from cloudless.config.agent import RuntimeConfig
from cloudless.core.spec import Egress, EgressRule
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.waiting import eventually


def test_settings_and_state_arrive_unchanged() -> None:
    config = AgentConfig(data_dir=Path("a b"), labels={"a": "b"}, coordinators=("c:1",))
    assert protocol.decode(protocol.encode(config), AgentConfig) == config
    egress, servers = Egress((EgressRule(host="a.test", ports=(443,)),)), NameServers(("192.0.2.1",), Path("/n"))
    resident = AttachedReplica("v0", IPv4Address("10.160.0.2"), "shop", egress, servers, Path("/n"))
    state = State(residents={"r": resident}, paths={"near": ("192.0.2.2", 8445), "relayed": None})
    assert protocol.decode(protocol.encode(state), State) == state
    assert protocol.decode(b'{"of_a_later_release": 1}', State) == State()


async def test_every_field_of_the_state_crosses_the_socket() -> None:
    state = State(paths={"relayed": None}, coordinators=("192.0.2.9:8443",))
    sender, receiver = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with sender, receiver:
        protocol.send_state(sender, state)
        assert await protocol.receive(receiver) == (protocol.STATE, state)


@contextlib.contextmanager
def agent(config: AgentConfig) -> Iterator[tuple[StandIn, Descriptors]]:
    """Leaving the block is the agent's crash."""
    stand_in = StandIn(config, descriptors := Descriptors())
    try:
        yield stand_in, descriptors
    finally:
        stand_in.close()
        descriptors.close()


def is_open(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.slow
async def test_a_port_stays_open_until_its_settings_change_or_no_agent_comes(
    tmp_path: Path, unused_tcp_port: int
) -> None:
    def listen() -> socket.socket:
        return socket.create_server(("127.0.0.1", unused_tcp_port), backlog=4096)

    async def stop(stand_in: StandIn, descriptors: Descriptors) -> None:
        await stand_in.prepare()
        assert stand_in.present
        stand_in.close(State(descriptors.kept))

    data_dir, runtime = tmp_path / ("long" * 30), RuntimeConfig(names=("process",))
    config = AgentConfig(data_dir=data_dir, runtime=runtime)
    async with running_coordinator(tmp_path / "coordinator") as coordinator:
        (await coordinator.node("a")).save(enrollment.identity_directory(config))
    try:
        with agent(config) as (stand_in, descriptors):
            descriptors.socket("s3", "old", listen).close()
            await stop(stand_in, descriptors)
        for takes_over in (False, True):
            assert is_open(unused_tcp_port)
            with agent(config) as (stand_in, descriptors):
                await stand_in.find()
                descriptors.socket("s3", "old", listen).close()  # `listen` would find the port in use
                if takes_over:
                    await stand_in.take_over()
        with agent(AgentConfig(data_dir=data_dir, runtime=runtime, stand_in_ms=1)) as (stand_in, descriptors):
            await stand_in.find()
            descriptors.socket("s3", "new", listen).close()  # the stand-in is ended, which frees the port
            await stop(stand_in, descriptors)
        await eventually(lambda: not is_open(unused_tcp_port), what="the stand-in's exit")
    finally:
        await asyncio.to_thread(link.remove, data_dir)


async def test_a_stand_in_that_cannot_start_does_not_keep_the_agent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(link, "_PYTHON", Path("/nonexistent"))
    with agent(AgentConfig()) as (stand_in, _):
        await stand_in.prepare()
        assert not stand_in.present
