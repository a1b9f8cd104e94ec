"""API tokens against real coordinators: both gRPC servers, the HTTP gateway and the CLI."""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import auth_pb2, auth_pb2_grpc, control_pb2, control_pb2_grpc
from cloudless.coordinator.rpc.connections import probation
from cloudless.coordinator.rpc.interceptors import failure_limit
from cloudless.core.model import Role
from cloudless.identity.credentials import Credentials
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator, running_coordinators
from cloudless.testing.ctl import in_thread

VIEWER = (Role.VIEWER, "default")
LIST = control_pb2.ListWorkloadsRequest()


class Ahead(SystemClock):
    by_ms = 0

    def now_ms(self) -> int:
        return super().now_ms() + self.by_ms


@pytest.fixture
async def c(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path, clock=Ahead(), listen__http="127.0.0.1:0") as running:
        yield running


@pytest.fixture(params=["http2", "grpcio"])
def server(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "grpcio":
        monkeypatch.setattr("cloudless.coordinator.rpc.http2.session.why_not", lambda: "the test asks for grpcio")


def _id(token: str) -> str:
    return token.split("_")[1]


def _tls(c: RunningCoordinator) -> ssl.SSLContext:
    return ssl.create_default_context(cadata=c.admin.bundle_pem.decode())


async def _list(c: RunningCoordinator, token: str) -> Any:
    async with c.channel(c.bearer(token)) as channel:
        return await control_pb2_grpc.WorkloadServiceStub(channel).ListWorkloads(LIST)


async def _tokens(c: RunningCoordinator, credentials: Credentials | None, method: str, **fields: Any) -> Any:
    async with c.channel(credentials) as channel:
        call = getattr(auth_pb2_grpc.ApiTokenServiceStub(channel), method)
        return await call(getattr(auth_pb2, f"{method}Request")(**fields))


async def _watch(channel: Any) -> Any:
    call = control_pb2_grpc.WorkloadServiceStub(channel).WatchWorkloads(control_pb2.WatchWorkloadsRequest())
    assert (await call.read()).synced
    return call


@pytest.mark.parametrize("compression", [None, grpc.Compression.Gzip])
async def test_a_large_first_request_is_read_only_for_a_valid_token(
    server: None, c: RunningCoordinator, compression: Any
) -> None:
    token, large = await c.api_token(VIEWER), control_pb2.GetWorkloadRequest(name="w" * 2**21)
    codes = []
    for each in (token, token[:-1] + "x", ""):
        async with c.channel(c.bearer(each)) as channel:
            call = control_pb2_grpc.WorkloadServiceStub(channel).GetWorkload(large, compression=compression)
            codes.append((await failure_of(call)).reason)
    assert codes == ["WorkloadNotFound", "TokenUnknown", "CertificateMissing"]


async def test_only_a_connection_without_a_credential_is_closed(
    server: None, c: RunningCoordinator, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with c.channel(c.bearer(await c.api_token(VIEWER))) as by_token, c.channel() as by_certificate:
        watches = [await _watch(by_token), await _watch(by_certificate)]
        monkeypatch.setattr(probation, "CONNECTIONS_PER_SOURCE_MAX", 1)
        tls, port = _tls(c), int(c.api_address.rpartition(":")[2])
        tls.set_alpn_protocols(["h2"])
        reader, first = await asyncio.open_connection("localhost", port, ssl=tls)
        await reader.read(1)  # the server's SETTINGS: it has registered the connection
        _, second = await asyncio.open_connection("localhost", port, ssl=tls)
        async with asyncio.timeout(probation.LIFETIME_S / 2):
            await asyncio.gather(reader.read(), return_exceptions=True)
        first.transport.abort()
        second.transport.abort()
        await c.put_workload("web")
        assert [(await each.read()).workload.metadata.name for each in watches] == ["web", "web"]


async def test_anonymous_headers_are_limited_after_decompression(c: RunningCoordinator) -> None:
    def headers(stream: int, block: bytes) -> bytes:
        return len(block).to_bytes(3, "big") + b"\x01\x05" + stream.to_bytes(4, "big") + block

    request = b"\x83\x87\x84\x01\x01h"  # POST https / with an authority (RFC 7541)
    stored = b"\x40\x01x\x7f\xe9\x06" + b"v" * 1000  # enters the table, as index 62
    frames = [headers(1, request + stored), *(headers(n, request + b"\xbe" * 12) for n in range(3, 200, 2))]
    tls, port = _tls(c), int(c.api_address.rpartition(":")[2])
    tls.set_alpn_protocols(["h2"])
    for sent, stays_open in ((frames[:10], True), (frames, False)):
        reader, writer = await asyncio.open_connection("localhost", port, ssl=tls)
        ping = b"\x00\x00\x08\x06\x00\x00\x00\x00\x00pingpong"
        writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00" + b"".join(sent) + ping)
        (answer,) = await asyncio.gather(reader.readuntil(b"pingpong"), return_exceptions=True)
        assert isinstance(answer, bytes) == stays_open
        writer.transport.abort()


async def test_token_permissions_track_and_never_exceed_its_creator(c: RunningCoordinator) -> None:
    ann = await c.user("ann", (Role.OPERATOR, "default"))
    for more in ((Role.ADMIN, "default"), (Role.VIEWER, "*"), (Role.VIEWER, "shop")):
        assert (await failure_of(c.api_token(more, by=ann))).reason == "RoleNotHeld"
    token = await c.api_token((Role.OPERATOR, "default"), by=ann)
    async with c.channel(c.bearer(token)) as channel:
        workloads, delete = control_pb2_grpc.WorkloadServiceStub(channel), control_pb2.DeleteWorkloadRequest(name="x")
        assert (await failure_of(workloads.DeleteWorkload(delete))).reason == "WorkloadUnknown"
        watch = await _watch(channel)
        await c.user("ann", VIEWER)
        assert (await failure_of(workloads.DeleteWorkload(delete))).reason == "RoleRequired"
        async with c.channel() as admin:
            await control_pb2_grpc.UserServiceStub(admin).RevokeUser(control_pb2.RevokeUserRequest(name="ann"))
        assert (await failure_of(watch.read())).reason == "UserRevoked"
        assert (await failure_of(workloads.ListWorkloads(LIST))).reason == "UserRevoked"


async def test_tokens_are_visible_only_to_their_owner_and_cluster_admins(c: RunningCoordinator) -> None:
    ann, bob = await c.user("ann", VIEWER), await c.user("bob", (Role.ADMIN, "default"))
    one, two = await c.api_token(VIEWER, by=ann), await c.api_token(VIEWER, by=ann)
    both = {_id(one), _id(two)}
    for who, sees in ((ann, both), (None, both), (bob, set()), (c.bearer(one), {_id(one)})):
        listed = (await _tokens(c, who, "ListApiTokens")).tokens
        assert {each.id for each in listed} == sees
        assert not any(each.secret_sha256 for each in listed)
    for who in (bob, c.bearer(one)):
        assert (await failure_of(_tokens(c, who, "RevokeApiToken", id=_id(two)))).reason == "ApiTokenNotFound"
    await _tokens(c, c.bearer(one), "RevokeApiToken", id=_id(one))
    assert (await failure_of(_list(c, one))).reason == "TokenUnknown"
    await _list(c, two)
    stored = b"".join(path.read_bytes() for path in c.config.data_dir.rglob("*") if path.is_file())
    assert _id(two).encode() in stored
    assert two.rpartition("_")[2].encode() not in stored


async def test_expiry_ends_grpc_and_http_streams(c: RunningCoordinator) -> None:
    token = await c.api_token(VIEWER, ttl_ms=600_000)
    async with c.channel(c.bearer(token)) as channel, c.http(tls=_tls(c)) as http:
        watch = await _watch(channel)
        lines = await http.get("/v1/workloads:watch", headers={"Authorization": f"Bearer {token}"})
        assert json.loads(await lines.content.readline())["synced"]
        c.coordinator.clock.by_ms = 600_000
        assert (await failure_of(watch.read())).reason == "TokenExpired"
        assert json.loads(await lines.content.readline())["error"]["reason"] == "TokenExpired"


async def test_a_token_works_at_once_and_its_revocation_ends_streams_on_every_coordinator(tmp_path: Path) -> None:
    async with running_coordinators(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        token = await leader.api_token(VIEWER)
        channels = [member.channel(member.bearer(token)) for member in cluster.members.values()]
        watches = await asyncio.gather(*map(_watch, channels))
        await _tokens(await cluster.leader(), None, "RevokeApiToken", id=_id(token))
        assert [(await failure_of(each.read())).reason for each in watches] == ["TokenUnknown"] * 3
        await asyncio.gather(*(channel.close() for channel in channels))


@pytest.fixture
def _few_failures(monkeypatch: pytest.MonkeyPatch) -> None:
    """A coordinator reads these when it starts."""
    monkeypatch.setattr(failure_limit, "BURST", 3)
    monkeypatch.setattr(failure_limit, "INTERVAL_MS", 3_600_000)


@pytest.mark.usefixtures("_few_failures")
async def test_failures_are_limited_and_valid_credentials_from_that_address_are_not(c: RunningCoordinator) -> None:
    token = await c.api_token(VIEWER)
    reasons = [(await failure_of(_list(c, each))).reason for each in ("clt_0_0", "other", "", "clt_0_0")]
    assert reasons == ["TokenUnknown", "TokenMalformed", "CertificateMissing", "TooManyFailures"]
    async with c.http(tls=_tls(c)) as http:
        for header, status in (("Bearer clt_0_0", 429), (f"bearer {token}", 200)):
            assert (await http.get("/v1/workloads", headers={"Authorization": header})).status == status
    await _list(c, token)
    await c.put_workload("web")


async def test_a_bad_authorization_header_is_not_rescued_by_a_certificate(c: RunningCoordinator) -> None:
    token = await c.api_token(VIEWER)
    async with c.http() as http:
        for headers in ([f"Basic {token}"], ["Bearer"], [f"Bearer {token} x"], ["Bearer ä"], [f"Bearer {token}"] * 2):
            answer = await http.get("/v1/workloads", headers=[("Authorization", each) for each in headers])
            assert (answer.status, (await answer.json())["error"]["reason"]) == (401, "TokenMalformed")
    async with c.channel() as channel:
        call = control_pb2_grpc.UserServiceStub(channel).ListUsers
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await call(control_pb2.ListUsersRequest(), metadata=[("authorization", f"Bearer {token}")])
        assert caught.value.code() is grpc.StatusCode.PERMISSION_DENIED


async def test_token_cli_commands(c: RunningCoordinator, tmp_path: Path) -> None:
    async def ctl(line: str) -> Any:
        return await in_thread(c.admin_context, *line.split())

    made = await ctl("auth token create --role operator@shop --ttl 90d --description ci")
    (file := tmp_path / "ci.token").write_text(made.out)
    token, as_ci = made.out.strip(), f"--token-file {file}"
    assert token.startswith("clt_")
    assert token not in made.err
    who = (await ctl(f"auth whoami {as_ci}")).out
    assert who.startswith("user/admin\nroles: operator")
    assert f"token {_id(token)} until" in who
    for question, code in (("delete workloads -n shop", 0), ("apply cm -n shop", 0), ("exec", 1), ("list nodes", 1)):
        answer = await ctl(f"{as_ci} auth can-i {question}")
        assert (answer.code, answer.out) == (code, "no\n" if code else "yes\n"), question
    assert "similar: DeleteWorkload" in (await ctl("auth can-i DeleteWorkloads")).err
    assert "certificate" in (await ctl(f"auth token create --role viewer@shop {as_ci}")).err
    assert (await ctl("auth token list")).out.splitlines()[1].split()[:2] == [_id(token), "user/admin"]
    assert token not in (await ctl(f"auth whoami --token-file {token}")).err
    assert (await ctl(f"auth token revoke {_id(token)}")).code == 0
    assert "revoked" in (await ctl(f"get workloads -n shop {as_ci}")).err
