"""The steps of a CA rotation on coordinators in this process, checked with openssl and curl."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from pathlib import Path
from typing import Any

import grpc
import pytest

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import authority_pb2 as pb
from cloudless.api.v1 import authority_pb2_grpc, control_pb2, control_pb2_grpc
from cloudless.backups.control_plane import file_format as backup
from cloudless.client._calls.async_transport import AsyncTransport, OpenStream
from cloudless.coordinator.backup.create import Backups
from cloudless.coordinator.cluster import ca_rotation
from cloudless.coordinator.cluster.join import read_identity
from cloudless.coordinator.core.authority import authority_of
from cloudless.core.model import Role
from cloudless.errors import CloudlessError
from cloudless.identity import trust
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.channel import error_from_rpc
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr
from cloudless.identity.enrollment import enroll, readmit
from cloudless.identity.keys import key_pem, load_key_pem, new_private_key
from cloudless.identity.signing import ASSIGNMENT_LEASE, Signer, Verifier
from cloudless.identity.spiffe import SpiffeId
from cloudless.testing.coordinator import Cluster, RunningCoordinator
from cloudless.testing.waiting import eventually

VIEWER = (Role.VIEWER, "*")


@pytest.fixture
async def cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(ca_rotation, "LOOK_INTERVAL_S", 0.02)
    made = Cluster(tmp_path, listen__http="127.0.0.1:0", metrics__listen_tls="127.0.0.1:0")
    await made.start("c1")
    yield made
    await made.close()


async def call(member: RunningCoordinator, method: str, credentials: Credentials | None = None, **fields: Any) -> Any:
    async with member.channel(credentials) as channel:
        stub = authority_pb2_grpc.AuthorityServiceStub(channel)
        try:
            return await getattr(stub, method)(getattr(pb, f"{method}Request")(**fields), timeout=60)
        except grpc.aio.AioRpcError as error:
            raise error_from_rpc(error) from None


async def refusal(work: Any) -> CloudlessError:
    with pytest.raises(CloudlessError) as caught:
        await work
    return caught.value


async def who(channel: grpc.aio.Channel) -> str:
    try:
        return (await control_pb2_grpc.UserServiceStub(channel).WhoAmI(control_pb2.WhoAmIRequest(), timeout=60)).id
    except grpc.aio.AioRpcError as error:
        return f"refused: {error_from_rpc(error).reason}"


async def accepted(member: RunningCoordinator, credentials: Credentials) -> bool:
    async with member.channel(credentials) as channel:
        return not (await who(channel)).startswith("refused")


async def follow(member: RunningCoordinator, credentials: Credentials) -> Credentials:
    return await asyncio.to_thread(trust.follow, credentials, [member.api_address], timeout_s=60)


async def settled(cluster: Cluster, phase: str) -> None:
    """Until every running coordinator presents and confirms this phase."""

    def reached(member: RunningCoordinator) -> bool:
        wanted, identity = authority_of(member.state), member.coordinator.identity
        confirmed = phase == "stable" or set(cluster.members) <= set(wanted.acknowledged)
        presented = identity.certificate.current.bundle_pem == wanted.bundle_pem.encode()
        return wanted.phase == phase == identity.authority.rotation.phase and confirmed and presented

    await eventually(lambda: all(map(reached, cluster.members.values())), what=f"phase {phase}")


async def start_rotation(member: RunningCoordinator) -> None:
    await call(member, "RotateAuthority", current_root_sha256=member.coordinator.identity.authority.root_sha256)


async def finish(cluster: Cluster, member: RunningCoordinator) -> None:
    member.admin = await follow(member, member.admin)
    await call(member, "FinishAuthorityRotation", force=True)
    await settled(cluster, "stable")
    member.admin = await follow(member, member.admin)


async def join_token(member: RunningCoordinator, name: str) -> str:
    request = control_pb2.CreateTokenRequest()
    request.node_pattern = name
    async with member.channel() as channel:
        return (await control_pb2_grpc.TokenServiceStub(channel).CreateToken(request)).jwt


def files(directory: Path, credentials: Credentials, roots: bytes) -> tuple[str, str]:
    (directory / "client.pem").write_bytes(credentials.chain_pem + credentials.key_pem)
    (directory / "roots.pem").write_bytes(roots)
    return str(directory / "client.pem"), str(directory / "roots.pem")


def openssl_verifies(directory: Path, credentials: Credentials, roots: bytes) -> bool:
    chain, ca = files(directory, credentials, roots)
    command = ["openssl", "verify", "-x509_strict", "-no-CApath", "-CAfile", ca, "-untrusted", chain, chain]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


async def curl_succeeds(member: RunningCoordinator, directory: Path, credentials: Credentials, roots: bytes) -> bool:
    """At the HTTP and the metrics listener, which must agree."""
    client, ca = files(directory, credentials, roots)
    coordinator, outcomes = member.coordinator, set()
    for url in (f"{coordinator.rpc.http_address}/v1/whoami", f"{coordinator.metrics_tls_address}/metrics"):
        command = ["curl", "-fsS", "--noproxy", "*", "--cacert", ca, "--cert", client, f"https://{url}"]
        done = await asyncio.to_thread(subprocess.run, command, capture_output=True, check=False)
        outcomes.add(done.returncode == 0)
    (outcome,) = outcomes
    return outcome


def forged(stolen: CertificateAuthority, name: str) -> Credentials:
    key, user = new_private_key(), SpiffeId(stolen.trust_domain, "user", name)
    chain_pem = stolen.sign_csr(make_csr(key, user), user, 3_600_000).chain_pem
    return Credentials.from_pem(key_pem=key_pem(key), chain_pem=chain_pem, bundle_pem=stolen.trust_bundle_pem)


async def test_the_old_root_works_until_finish_and_absent_members_return(cluster, tmp_path):
    c1 = cluster.members["c1"]
    old_root = c1.admin.bundle_pem
    stolen = CertificateAuthority.load(shutil.copytree(tmp_path / "c1/ca", tmp_path / "stolen"), SystemClock())
    absent, revoked = await c1.user("absent", VIEWER), await c1.user("revoked", VIEWER)
    by_token, early_token = c1.bearer(await c1.api_token(VIEWER)), await join_token(c1, "early")
    node = (await enroll(await join_token(c1, "away"), "away")).credentials

    await start_rotation(c1)
    await settled(cluster, "issuing")
    assert await curl_succeeds(c1, tmp_path, absent, old_root)
    error = await refusal(call(c1, "FinishAuthorityRotation"))
    assert error.reason == "RootInUse"
    assert all(name in error.message for name in ("user/absent", "node/away"))
    async with c1.channel() as channel:
        await control_pb2_grpc.UserServiceStub(channel).RevokeUser(control_pb2.RevokeUserRequest(name="revoked"))
    async with c1.channel(absent) as kept_open:
        assert (await who(kept_open)).endswith("/absent")
        await finish(cluster, c1)
        assert await who(kept_open) == "refused: CertificateRetired"

    new_root = c1.admin.bundle_pem
    assert (tmp_path / "c1/ca/root.pem").read_bytes() == new_root != old_root
    assert not list((tmp_path / "c1/ca").glob("next-*"))
    assert openssl_verifies(tmp_path, c1.admin, new_root)
    assert openssl_verifies(tmp_path, c1.admin, old_root)
    assert not openssl_verifies(tmp_path, absent, new_root)
    assert await curl_succeeds(c1, tmp_path, c1.admin, new_root)
    assert await curl_succeeds(c1, tmp_path, c1.admin, old_root)

    signature = Signer(c1.coordinator.identity.certificate).sign(ASSIGNMENT_LEASE, b"x")
    for roots in (old_root, new_root):  # an older agent keeps the old one
        verifier, now_ms = Verifier(roots, c1.trust_domain), SystemClock().now_ms()
        assert verifier.verify(ASSIGNMENT_LEASE, b"x", signature, kind="coordinator", at_ms=now_ms).name == "c1"

    thief = forged(stolen, "absent")
    assert not await accepted(c1, thief)
    assert not await curl_succeeds(c1, tmp_path, thief, new_root)
    for outsider in (thief, revoked):
        assert (await refusal(follow(c1, outsider))).reason == "NotReissuable"

    assert await accepted(c1, by_token)
    assert (await follow(c1, by_token)).bundle_pem == new_root
    assert (await enroll(early_token, "early")).credentials.bundle_pem == new_root
    assert (await enroll(await join_token(c1, "late"), "late")).credentials.bundle_pem == new_root
    assert await accepted(c1, contexts.load(tmp_path / "c1/admin.yaml").get().credentials())

    returned = await follow(c1, node)
    assert (returned.bundle_pem, returned.first_bundle_pem) == (new_root, old_root)
    assert await accepted(c1, await follow(c1, absent))

    async def is_listed() -> bool:
        status = (await call(c1, "GetAuthorityStatus")).status
        return "user/absent" in {each.member for each in status.dependents}

    await eventually(is_listed, lambda seen: not seen)
    assert await accepted(c1, await follow(c1, absent))  # another copy of the context
    assert (await refusal(start_rotation(c1))).reason == "RootInUse"  # these nodes never reported a current agent


async def test_a_member_returns_after_two_rotations_and_a_restart(cluster):
    c1 = cluster.members["c1"]
    absent = await c1.user("absent", VIEWER)
    for _ in range(2):
        await start_rotation(c1)
        await settled(cluster, "issuing")
        await finish(cluster, c1)
    await cluster.stop("c1")
    c1 = await cluster.start("c1")
    unary, streaming = (
        AsyncTransport([c1.api_address], credentials=absent, clock=SystemClock(), timeout_ms=60_000) for _ in range(2)
    )
    assert (await unary.call("User", "WhoAmI", control_pb2.WhoAmIRequest())).id.endswith("/absent")
    events = OpenStream(streaming, "Node", "WatchNodes", control_pb2.WatchNodesRequest(), timeout_ms=60_000)
    assert await events.receive() is not None
    events.cancel()
    await asyncio.gather(unary.close(), streaming.close())


async def test_abort_returns_to_the_old_root_and_an_offline_key_is_named(cluster, tmp_path):
    c1 = cluster.members["c1"]
    old_root, key = c1.admin.bundle_pem, tmp_path / "c1/ca/root.key"
    assert (await refusal(call(c1, "AbortAuthorityRotation"))).reason == "NoRotation"
    key.rename(tmp_path / "offline.key")
    error = await refusal(start_rotation(c1))
    assert (error.reason, str(key) in error.remedy) == ("RootKeyNeeded", True)
    shutil.copy(tmp_path / "offline.key", key)
    await start_rotation(c1)
    key.unlink()
    await settled(cluster, "issuing")
    moved = await c1.user("moved", VIEWER)
    await call(c1, "AbortAuthorityRotation")
    await settled(cluster, "reverting")
    assert await accepted(c1, moved)
    await finish(cluster, c1)
    assert c1.admin.bundle_pem == old_root == (tmp_path / "c1/ca/root.pem").read_bytes()
    assert not list((tmp_path / "c1/ca").glob("next-*"))
    assert not await accepted(c1, moved)  # although its cross-signed chain passes TLS
    assert await accepted(c1, await follow(c1, moved))


async def test_a_rotation_survives_a_leader_kill_and_waits_for_the_coordinator_that_is_down(cluster, tmp_path):
    await cluster.add("c2")
    await cluster.add("c3")
    await cluster.voters("c1", "c2", "c3", timeout_s=60)
    late_token = await cluster.token("c4")
    leader = await cluster.leader(timeout_s=60)
    down, other = sorted(set(cluster.members) - {leader.config.id})
    await cluster.stop(down)
    await start_rotation(leader)
    await cluster.kill(leader.config.id)  # before anyone has fetched the keys
    await cluster.start(leader.config.id)
    await settled(cluster, "issuing")
    member = cluster.members[other]
    status = (await call(member, "GetAuthorityStatus")).status
    assert [each.member for each in status.dependents if each.member.startswith("coord")] == [f"coordinator/{down}"]
    await cluster.start(down)
    await settled(cluster, "issuing")
    await finish(cluster, member)
    await cluster.start("c4", join_token_file=late_token)
    await cluster.applied(member.store.snapshot.index, timeout_s=60)
    keys = {(tmp_path / name / "ca/issuing.key").read_bytes() for name in cluster.members}
    assert len(keys) == 1
    logged = b"".join(path.read_bytes() for path in (tmp_path / other / "log").rglob("*") if path.is_file())
    assert b"BEGIN CERTIFICATE" in logged
    assert b"PRIVATE KEY" not in logged


class Ahead(SystemClock):
    """By less than the five minutes by which certificates are backdated, so TLS still accepts new ones."""

    ahead_ms = 100_000

    def now_ms(self) -> int:
        return super().now_ms() + self.ahead_ms


async def test_members_return_across_a_rotation_except_a_temporary_user_who_expired_before_it(cluster):
    await cluster.stop("c1")
    c1 = await cluster.start("c1", identity__node_certificate_ttl_ms=280_000)
    absent, lapsed = await c1.user("absent", VIEWER, ttl_ms=280_000), await c1.user("lapsed", VIEWER, ttl_ms=60_000)
    node = (await enroll(await join_token(c1, "away"), "away")).credentials
    await cluster.stop("c1")
    c1 = await cluster.start("c1", identity__node_certificate_ttl_ms=60_000)
    long_gone = (await enroll(await join_token(c1, "gone"), "gone")).credentials  # expires before the rotation
    await cluster.stop("c1")
    cluster.clock = clock = Ahead()
    c1 = await cluster.start("c1")
    await start_rotation(c1)
    await settled(cluster, "issuing")
    await finish(cluster, c1)
    clock.ahead_ms = 290_000
    assert max(absent.expires_at_ms, node.expires_at_ms) < clock.now_ms()
    for member in (absent, node):
        assert (await follow(c1, member)).expires_at_ms > clock.now_ms()
    csr_der = make_csr(load_key_pem(node.key_pem), node.spiffe_id)
    assert (await readmit([c1.enroll_address], node, csr_der))[1] > clock.now_ms()  # as an older agent returns
    assert (await refusal(follow(c1, lapsed))).reason == "NotReissuable"
    back = await follow(c1, long_gone)
    assert (back.expires_at_ms > clock.now_ms(), back.bundle_pem) == (True, c1.admin.bundle_pem)


async def test_a_backup_from_the_middle_of_a_rotation_is_restored_and_finished(cluster, tmp_path):
    c1 = cluster.members["c1"]
    await start_rotation(c1)
    await settled(cluster, "issuing")
    new_root = c1.coordinator.identity.authority.public.root_pem
    async with Backups(c1.store, lambda: read_identity(tmp_path / "c1"), SystemClock()).take() as made:
        with backup.BackupWriter(tmp_path / "taken.backup") as writer:
            async for piece in made.pieces:
                writer.write(piece)
            writer.finish()
    await cluster.stop("c1")
    shutil.rmtree(tmp_path / "c1")
    backup.place(tmp_path / "taken.backup", tmp_path / "c1")
    c1 = await cluster.start("c1")
    await settled(cluster, "issuing")
    await finish(cluster, c1)
    assert c1.admin.bundle_pem.decode() == new_root == (tmp_path / "c1/ca/root.pem").read_text()
