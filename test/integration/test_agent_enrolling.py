"""Agent enrolment: after any failure that follows it, the next start finds a coordinator."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import structlog.testing

from cloudless.agent.cli import membership
from cloudless.agent.identity import enrollment
from cloudless.agent.identity.renewal import Readmission
from cloudless.agent.main import Agent
from cloudless.agent.session.transport import Connection
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.config import AgentConfig, MetricsConfig, RuntimeConfig
from cloudless.core.model import NodeState
from cloudless.errors import FailedPrecondition, PermissionDenied, Unauthenticated, Unavailable
from cloudless.identity import credentials as stored
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr
from cloudless.identity.enrollment import readmit
from cloudless.identity.keys import load_key_pem, new_private_key
from cloudless.identity.spiffe import NODE, SpiffeId
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator
from cloudless.testing.identity import Fabric
from cloudless.testing.waiting import eventually


@pytest.fixture
async def fabric(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    """Readmits no node without approval."""
    async with running_coordinator(tmp_path, clock=SystemClock(), identity__node_readmission_window_ms=0) as c:
        yield c


@pytest.fixture
async def config(fabric: RunningCoordinator, tmp_path: Path) -> AgentConfig:
    token_file = tmp_path / "join.jwt"
    token_file.write_text(await fabric.token(node_pattern="n1"))
    return AgentConfig(
        data_dir=tmp_path / "agent",
        node_name="n1",
        join_token_file=token_file,
        runtime=RuntimeConfig(names=()),
        metrics=MetricsConfig(listen=""),
    )


async def _obtain(config: AgentConfig):
    return await enrollment.obtain(config, SystemClock(), jitter=lambda: 0.0)


def _overwrite(text: str):
    return lambda path: path.write_text(text)


async def test_the_coordinators_addresses_survive_an_agent_that_dies_right_after_enrolling(
    fabric: RunningCoordinator, config: AgentConfig
) -> None:
    credentials, addresses = await _obtain(config)
    assert addresses == (fabric.api_address,)
    config.join_token_file.unlink()
    again, known = await _obtain(config)
    assert (again, known) == (credentials, addresses)


@pytest.mark.parametrize("damage", [Path.unlink, _overwrite("{"), _overwrite("[1]")])
async def test_without_an_address_the_enrolment_is_repeated_with_the_token(
    fabric: RunningCoordinator, config: AgentConfig, damage
) -> None:
    await _obtain(config)
    damage(config.data_dir / "identity" / enrollment.ADDRESSES_FILE)
    _, addresses = await _obtain(config)
    assert addresses == (fabric.api_address,)
    assert [token.uses for token in fabric.state.tokens.values()] == [1], "the repeat costs nothing"


async def test_a_refused_repeat_keeps_the_credentials(fabric: RunningCoordinator, config: AgentConfig) -> None:
    credentials, _ = await _obtain(config)
    (config.data_dir / "identity" / enrollment.ADDRESSES_FILE).unlink()
    config.join_token_file.write_text(await fabric.token(node_pattern="other"))
    assert await _obtain(config) == (credentials, ())


async def test_enrolment_is_not_repeated_while_the_journal_has_addresses(
    fabric: RunningCoordinator, config: AgentConfig
) -> None:
    credentials, _ = await _obtain(config)
    (config.data_dir / "identity" / enrollment.ADDRESSES_FILE).unlink()
    (config.data_dir / "journal").mkdir()
    (config.data_dir / "journal" / "facts").touch()
    assert await _obtain(config) == (credentials, ())


async def test_an_enrolment_is_one_line_of_the_log(config: AgentConfig) -> None:
    with structlog.testing.capture_logs() as lines:
        await _obtain(config)
    said = [line for line in lines if line["event"] in ("node.enrolled", "enrollment.done")]
    assert [(line["event"], line["node"]) for line in said] == [("enrollment.done", "n1")]


async def test_a_taken_metrics_port_is_found_before_the_token_is_spent(
    fabric: RunningCoordinator, config: AgentConfig
) -> None:
    with contextlib.closing(socket.create_server(("127.0.0.1", 0))) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        agent = Agent(dataclasses.replace(config, metrics=MetricsConfig(listen=address)))
        with pytest.raises(FailedPrecondition) as refused:
            await agent.run()
    assert refused.value.reason == "PortInUse"
    assert refused.value.message == f"cannot listen on {address} for metrics: Address already in use"
    assert [token.uses for token in fabric.state.tokens.values()] == [0]
    assert "n1" not in fabric.state.nodes


@contextlib.asynccontextmanager
async def running(config: AgentConfig) -> AsyncIterator[None]:
    agent = Agent(config)
    task = asyncio.create_task(agent.run())
    try:
        yield
    finally:
        agent.stop()
        await task


async def test_device_offline_past_certificate_expiry_is_readmitted(tmp_path: Path) -> None:
    """Without a readmission window, an admin approves the device with a token for exactly its name. It retries
    automatically, so nothing is done on the device."""
    settings = {"identity__node_certificate_ttl_ms": 4_000, "identity__node_readmission_window_ms": 0}
    async with running_coordinator(tmp_path, **settings) as fabric:
        token = tmp_path / "join.jwt"
        token.write_text(await fabric.token(node_pattern="n*"))
        config = AgentConfig(
            data_dir=tmp_path / "agent",
            node_name="n1",
            join_token_file=token,
            runtime=RuntimeConfig(names=()),
            metrics=MetricsConfig(listen=""),
        )

        def state() -> NodeState:
            return fabric.state.nodes["n1"].state

        def asked() -> int:
            return sum(event.type == "security.approval_needed" for event in fabric.state.events)

        async with running(config):
            await eventually(lambda: "n1" in fabric.state.nodes and state() is NodeState.READY, what="the node")
        token.unlink()
        ended_ms = stored.load(enrollment.identity_directory(config)).expires_at_ms
        await asyncio.sleep(max(0, ended_ms - SystemClock().now_ms()) / 1000)
        async with running(config):
            await eventually(asked, what="the device to ask")
            await fabric.token(node_pattern="n2")  # a token for another node approves nothing
            await asyncio.sleep(1.5)
            assert state() is not NodeState.READY
            assert asked() == 1, "it is reported once"
            await fabric.token(node_pattern="n1")
            await eventually(state, lambda state: state is NodeState.READY, what="the node to be back")
        assert {token.node_pattern: token.uses for token in fabric.state.tokens.values()} == {"n*": 1, "n1": 1, "n2": 0}


async def test_lost_approval_response_is_resent(fabric: RunningCoordinator, config: AgentConfig) -> None:
    await _obtain(config)
    own = stored.load(enrollment.identity_directory(config))
    csr = make_csr(load_key_pem(own.key_pem), own.spiffe_id)
    await fabric.token(node_pattern="n1")
    await readmit((fabric.enroll_address,), own, csr)
    uses = [token.uses for token in fabric.state.tokens.values()]
    chain_pem, _ = await readmit((fabric.enroll_address,), own, csr)
    assert own.renewed(chain_pem)
    assert [token.uses for token in fabric.state.tokens.values()] == uses, "the repeat costs nothing"
    assert not any(event.type == "security.approval_needed" for event in fabric.state.events)


async def test_renewal_on_an_abandoned_connection_fails_normally(tmp_path: Path) -> None:
    """A session that moves to another coordinator closes the connection during the call. gRPC reports a cancellation,
    which would terminate the renewer and with it the agent."""
    called = asyncio.Event()
    credentials = Fabric(tmp_path).member(NODE, "n1")

    async def say_nothing(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        called.set()
        await reader.read()
        writer.close()

    async with await asyncio.start_server(say_nothing, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        connection = Connection(f"127.0.0.1:{port}", credentials, SystemClock())
        renewing = asyncio.create_task(connection.renew(b""))
        await called.wait()
        await connection.release()
        with pytest.raises(Unavailable):
            await renewing


async def test_caller_without_the_key_learns_nothing(fabric: RunningCoordinator, config: AgentConfig) -> None:
    await _obtain(config)
    await fabric.token(node_pattern="n1")
    own = stored.load(enrollment.identity_directory(config))
    for name in ("n1", "n2"):
        who = SpiffeId(own.trust_domain, NODE, name)
        posing = dataclasses.replace(own, spiffe_id=who)
        with pytest.raises(Unauthenticated) as refused:
            await readmit((fabric.enroll_address,), posing, make_csr(new_private_key(), who))
        assert refused.value.reason == "NodeUnknown"
        assert refused.value.message == "no node has this name and key"


async def test_device_with_an_expired_certificate_runs_without_a_reachable_coordinator(
    config: AgentConfig, tmp_path: Path
) -> None:
    """Its token file still exists, as on devices set up without the installer, and is retried in the background."""
    async with running_coordinator(tmp_path / "other", clock=SystemClock()) as gone:
        config.join_token_file.write_text(await gone.token(node_pattern="n1"))
        credentials, addresses = await _obtain(config)
    _expire(config)
    async with asyncio.timeout(60):
        known, learnt = await _obtain(config)
    assert (known.chain_pem, learnt) == (credentials.chain_pem, addresses)


async def test_token_readmits_a_device_that_started_while_the_coordinator_was_down(
    fabric: RunningCoordinator, config: AgentConfig
) -> None:
    config = dataclasses.replace(config, node_name="n2")
    config.join_token_file.write_text(await fabric.token(node_pattern="n*"))
    await _obtain(config)
    expired = _expire(config)
    readmission = Readmission(config)
    csr = make_csr(load_key_pem(expired.key_pem), expired.spiffe_id)
    config.join_token_file.write_text("spent")
    for _ in range(2):
        with pytest.raises(PermissionDenied) as refused:
            await readmission.ask(expired, csr)
        assert refused.value.reason == "ApprovalNeeded"
    config.join_token_file.write_text(await fabric.token(node_pattern="n*"))
    chain_pem, expires_at_ms = await readmission.ask(expired, csr)
    assert expired.renewed(chain_pem).expires_at_ms == expires_at_ms > SystemClock().now_ms()


def _expire(config: AgentConfig) -> Credentials:
    directory = enrollment.identity_directory(config)
    expired = dataclasses.replace(stored.load(directory), expires_at_ms=1)
    expired.save(directory)
    return expired


async def test_stored_credentials_do_not_prove_membership(
    fabric: RunningCoordinator, config: AgentConfig, tmp_path: Path
) -> None:
    await _obtain(config)
    assert await membership.refusal(config, await fabric.token()) == ""
    async with running_coordinator(tmp_path / "other", clock=SystemClock()) as other:
        assert "belongs to another fabric" in await membership.refusal(config, await other.token())
        unanswered = dataclasses.replace(config, coordinators=(other.api_address,))
    async with fabric.channel() as channel:
        await control_pb2_grpc.NodeServiceStub(channel).RemoveNode(control_pb2.RemoveNodeRequest(id="n1"))
    assert "n1 is not a member" in await membership.refusal(unanswered, "")
    (enrollment.identity_directory(config) / enrollment.ADDRESSES_FILE).unlink()
    assert await membership.refusal(unanswered, "") == ""  # a device can be upgraded while it is offline
