"""Nodes and users whose certificates have expired return with their keys, over real TLS."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from cloudless import contexts
from cloudless.agent.identity import enrollment
from cloudless.agent.main import Agent
from cloudless.aio.clock import SystemClock
from cloudless.config import AgentConfig, MetricsConfig, RuntimeConfig
from cloudless.coordinator.core.commands import RemoveNode, RenewCertificate, RevokeUser
from cloudless.core.model import NodeState, Role
from cloudless.errors import CloudlessError
from cloudless.identity import trust
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import read_certificate
from cloudless.identity.keys import load_key_pem
from cloudless.identity.spiffe import COORDINATOR, USER
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.identity import Fabric
from cloudless.testing.waiting import eventually

DAY_MS = 24 * 3_600_000


class LongAgo(SystemClock):
    def now_ms(self) -> int:
        return super().now_ms() - 450 * DAY_MS


@pytest.fixture
async def fabric(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[RunningCoordinator]:
    """Has default settings, and a CA that is old enough to have signed any expired certificate."""
    monkeypatch.setattr("cloudless.agent.identity.trust.LOOK_INTERVAL_S", 0.1)
    CertificateAuthority.create(tmp_path / "coordinator/ca", "fabric.example", LongAgo())
    async with running_coordinator(tmp_path, clock=SystemClock()) as running:
        yield running


def issued(fabric: RunningCoordinator, like: Credentials, *, days_ago: float, ttl_ms: int = DAY_MS) -> Credentials:
    who, key = like.spiffe_id, load_key_pem(like.key_pem)
    authority = Fabric(fabric.config.data_dir / "ca", trust_domain=fabric.trust_domain)
    return authority.member(who.kind, who.name, ttl_ms=ttl_ms, issued_ago_ms=int(days_ago * DAY_MS), key=key)


async def away(fabric: RunningCoordinator, node: Credentials, *, days: float) -> Credentials:
    """Makes the node's newest certificate this old."""
    old = issued(fabric, node, days_ago=days)
    info = read_certificate(old.chain_pem)
    renewal = RenewCertificate(
        node_id=node.spiffe_id.name,
        public_key_sha256=info.public_key_sha256,
        certificate_serial=info.serial,
        certificate_expires_at_ms=info.expires_at_ms,
    )
    await fabric.store.propose(renewal, actor="test")
    return old


async def follow(fabric: RunningCoordinator, credentials: Credentials) -> Credentials:
    return await asyncio.to_thread(trust.follow, credentials, [fabric.api_address], timeout_s=60)


async def refusal(fabric: RunningCoordinator, credentials: Credentials) -> str:
    with pytest.raises(CloudlessError) as refused:
        await follow(fabric, credentials)
    return refused.value.reason


def events(fabric: RunningCoordinator, kind: str) -> list[str]:
    return [event.resource for event in fabric.state.events if event.type == f"security.{kind}"]


@contextlib.asynccontextmanager
async def connected(fabric: RunningCoordinator, credentials: Credentials, directory: Path) -> AsyncIterator[None]:
    """Runs an agent that knows only the API address, as if the enrolment port were closed."""
    config = AgentConfig(
        data_dir=directory,
        coordinators=(fabric.api_address,),
        runtime=RuntimeConfig(names=()),
        metrics=MetricsConfig(listen=""),
    )
    credentials.save(enrollment.identity_directory(config))
    agent, name = Agent(config), credentials.spiffe_id.name
    task = asyncio.create_task(agent.run())
    try:
        await eventually(
            lambda: fabric.state.nodes[name].state, lambda state: state is NodeState.READY, what="the node"
        )
        yield
    finally:
        agent.stop()
        await task


async def test_a_node_returns_after_90_days_and_the_return_is_recorded(fabric, tmp_path):
    old = await away(fabric, await fabric.node("laptop"), days=91)
    async with connected(fabric, old, tmp_path / "agent"):
        assert events(fabric, "readmitted") == ["node/laptop"]
        assert events(fabric, "approval_needed") == events(fabric, "identity_conflict") == []
    audit = await in_thread(fabric.admin_context, "audit", "list", "-o", "json")
    assert "readmitted with its key, 90d" in audit.out


@pytest.mark.soak
async def test_a_node_whose_clock_rejects_the_coordinator_returns(fabric, tmp_path):
    old = await away(fabric, await fabric.node("pi"), days=91)
    certificate = fabric.coordinator.identity.certificate
    authority = Fabric(fabric.config.data_dir / "ca", trust_domain=fabric.trust_domain)
    certificate.replace(authority.member(COORDINATOR, fabric.config.id, issued_ago_ms=-10 * DAY_MS))
    assert await refusal(fabric, old) == "CoordinatorCertificateInvalid"
    async with connected(fabric, old, tmp_path / "agent"):
        assert events(fabric, "readmitted") == ["node/pi"]


async def test_removed_replaced_and_forgotten_nodes_do_not_return(fabric):
    removed, replaced = [await away(fabric, await fabric.node(name), days=3) for name in ("removed", "replaced")]
    forgotten = await away(fabric, await fabric.node("forgotten"), days=402)
    for name in ("removed", "replaced"):
        await fabric.store.propose(RemoveNode(name, force=True), actor="test")
    await fabric.node("replaced")
    reasons = [await refusal(fabric, each) for each in (removed, replaced, forgotten)]
    assert reasons == ["NodeUnknown", "NodeUnknown", "NotReissuable"]
    assert events(fabric, "readmitted") == []


async def test_a_copy_is_refused_while_the_node_is_connected_and_reported_when_it_is_not(fabric, tmp_path):
    node = await fabric.node("pi")
    image = issued(fabric, node, days_ago=40)
    async with connected(fabric, await away(fabric, node, days=0.1), tmp_path / "agent"):
        assert await refusal(fabric, image) == "IdentityInUse"
        assert events(fabric, "identity_conflict") == ["node/pi"]
    await eventually(lambda: fabric.hub.connected(), lambda seen: "pi" not in seen, what="the session to end")
    await away(fabric, node, days=3)
    await follow(fabric, image)
    assert events(fabric, "identity_conflict") == ["node/pi"] * 2


async def test_a_lost_response_is_neither_a_second_return_nor_a_copy(fabric):
    old = await away(fabric, await fabric.node("pi"), days=8)
    for _ in range(2):
        assert (await follow(fabric, old)).expires_at_ms > SystemClock().now_ms()
    assert (events(fabric, "readmitted"), events(fabric, "identity_conflict")) == (["node/pi"], [])


def expire_admin_context(fabric: RunningCoordinator) -> None:
    old = issued(fabric, fabric.admin, days_ago=120, ttl_ms=30 * DAY_MS)
    stored = contexts.load(fabric.admin_context)
    times = {"not_before_ms": old.not_before_ms, "expires_at_ms": old.expires_at_ms}
    stored.merge(dataclasses.replace(stored.get(), certificate=old.chain_pem.decode(), **times)).save(
        fabric.admin_context
    )


async def test_the_first_admins_expired_context_is_renewed_by_the_next_command(fabric):
    expire_admin_context(fabric)
    assert (await in_thread(fabric.admin_context, "get", "nodes")).code == 0
    assert contexts.load(fabric.admin_context).get().expires_at_ms > SystemClock().now_ms() + 29 * DAY_MS
    assert events(fabric, "readmitted") == ["user/admin"]


async def test_doctor_does_not_report_a_certificate_that_it_has_just_replaced(fabric):
    expire_admin_context(fabric)
    assert "the certificate of admin is valid for another" in (await in_thread(fabric.admin_context, "doctor")).out


async def test_users_who_must_not_return(fabric, tmp_path):
    authority = Fabric(fabric.config.data_dir / "ca", trust_domain=fabric.trust_domain)
    stranger = Fabric(tmp_path / "other", trust_domain=fabric.trust_domain, clock=LongAgo())

    async def expired(name: str, *, ttl_days: int = 30, days_ago: int = 60) -> Credentials:
        put = await in_thread(fabric.admin_context, "user", "put", name, "--role", "viewer")
        assert put.code == 0, put.err
        return authority.member(USER, name, ttl_ms=ttl_days * DAY_MS, issued_ago_ms=days_ago * DAY_MS)

    usual, revoked, lost = await expired("usual"), await expired("revoked"), await expired("lost")
    temporary, ancient = await expired("temporary", ttl_days=7), await expired("ancient", days_ago=431)
    forged = dataclasses.replace(stranger.member(USER, "usual", ttl_ms=100 * DAY_MS), bundle_pem=usual.bundle_pem)
    await fabric.store.propose(RevokeUser(name="revoked"), actor="test")
    await fabric.user("lost", (Role.VIEWER, "*"))  # another key
    for refused in (revoked, lost, temporary, ancient, forged):
        assert await refusal(fabric, refused) == "NotReissuable", refused
    assert (await follow(fabric, usual)).expires_at_ms > SystemClock().now_ms()
