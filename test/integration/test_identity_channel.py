"""Mutual TLS on real sockets with both gRPC servers: authentication, refusal messages, and renewal without a failed
call."""

import asyncio
import contextlib
import logging
import os
import socket
import time

import grpc
import grpc.aio
import pytest
from google.protobuf.empty_pb2 import Empty

from cloudless.aio.clock import SystemClock
from cloudless.errors import NotFound, PermissionDenied, Unauthenticated, Unavailable
from cloudless.identity import channel as module
from cloudless.identity.channel import (
    SESSION_OPTIONS,
    ServerCertificate,
    error_from_rpc,
    open_channel,
    open_sync_channel,
    write_to,
)
from cloudless.identity.csr import read_certificate
from cloudless.identity.renewal import Renewer
from cloudless.identity.tls import MutualTls
from cloudless.testing.identity import Fabric
from cloudless.testing.network.grpc_servers import KINDS, bound
from cloudless.testing.network.http2_client import PREFACE, SETTINGS, frame

METHOD = "/test.Echo/Call"


async def who_am_i(request, context):
    if request == b"refuse":
        trailers = (
            (module.ERROR_TRAILER, "permission_denied"),
            (module.REASON_TRAILER, "RoleMissing"),
            (module.REMEDY_TRAILER, "frag den Administrator für mehr".encode()),
        )
        await context.abort(grpc.StatusCode.PERMISSION_DENIED, "you may not", trailers)
    if request == b"missing":
        await context.abort(grpc.StatusCode.NOT_FOUND, "no such thing")
    pem = context.auth_context()["x509_pem_cert"][0]
    info = read_certificate(pem)
    return f"{info.spiffe_id} {info.serial}".encode()


WHO_AM_I = grpc.unary_unary_rpc_method_handler(who_am_i)


@pytest.fixture
def fabric(tmp_path):
    return Fabric(tmp_path / "ca")


@pytest.fixture(params=KINDS)
def kind(request):
    return request.param


@pytest.fixture
def serving(kind):
    """Runs a server for the duration of the block, in plaintext if there is no certificate."""

    @contextlib.asynccontextmanager
    async def serving(certificate=None, handler=WHO_AM_I):
        handlers = grpc.method_handlers_generic_handler("test.Echo", {"Call": handler})
        server, port = bound(kind, handlers, certificate=certificate)
        await server.start()
        try:
            yield f"127.0.0.1:{port}"
        finally:
            await server.stop(0)

    return serving


@pytest.fixture
async def address(fabric, serving):
    async with serving(ServerCertificate(fabric.member("coordinator", "c1"))) as where:
        yield where


async def call(address, credentials, request=b""):
    async with open_channel(address, credentials) as channel:
        try:
            return (await channel.unary_unary(METHOD)(request, timeout=60)).decode()
        except grpc.aio.AioRpcError as error:
            raise error_from_rpc(error, credentials=credentials, now_ms=SystemClock().now_ms()) from None


async def test_members_authenticate_with_their_identity(fabric, address):
    assert (await call(address, fabric.member("node", "n1"))).startswith("spiffe://fabric.example/node/n1 ")
    assert (await call(address, fabric.member("user", "bob"))).startswith("spiffe://fabric.example/user/bob ")


async def test_session_channel_sets_no_tcp_user_timeout(fabric, address):
    """On a lossy link, the timeout would close a connection that still works. gRPC does not define which of two
    duplicate options wins."""
    names = [name for name, _ in module.channel_options("home.example", SESSION_OPTIONS)]
    assert len(names) == len(set(names))
    async with open_channel(address, fabric.member("node", "n1"), options=SESSION_OPTIONS) as channel:
        await channel.unary_unary(METHOD)(b"")
        assert patience_ms(int(address.rpartition(":")[2])) == [0]


def patience_ms(port):
    """TCP_USER_TIMEOUT of each connection of this process to a port."""
    found = []
    for entry in os.listdir("/proc/self/fd"):
        with contextlib.suppress(OSError), socket.socket(fileno=os.dup(int(entry))) as copy:
            if copy.family in (socket.AF_INET, socket.AF_INET6) and copy.getpeername()[1] == port:
                found.append(copy.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT))
    return found


async def test_blocking_clients_connect_without_an_event_loop(fabric, address):
    def blocking():
        with open_sync_channel(address, fabric.member("user", "bob")) as channel:
            return channel.unary_unary(METHOD)(b"", timeout=60)

    assert b"user/bob" in await asyncio.to_thread(blocking)


async def test_each_refusal_is_explained(fabric, address, tmp_path):
    stranger = Fabric(tmp_path / "stranger")
    import dataclasses

    # The client has a foreign key and certificate but trusts our root, so the refusal must come from the coordinator.
    disguised = dataclasses.replace(stranger.member("node", "n1"), bundle_pem=fabric.ca.trust_bundle_pem)
    elsewhere = dataclasses.replace(fabric.member("node", "n1"), trust_domain="other.example")
    cases = [
        (fabric.member("node", "n1", ttl_ms=60_000, issued_ago_ms=120_000), Unauthenticated, "CertificateExpired"),
        (fabric.member("node", "n1", issued_ago_ms=-600_000), Unauthenticated, "CertificateNotYetValid"),
        (disguised, Unauthenticated, "CertificateRefused"),
        (stranger.member("node", "n1"), Unauthenticated, "CoordinatorNotTrusted"),
        (elsewhere, Unauthenticated, "CoordinatorNotTrusted"),
    ]
    for credentials, kind, reason in cases:
        with pytest.raises(kind) as caught:
            await call(address, credentials)
        assert caught.value.reason == reason
        # As loaded from a context, whose validity times are not known in advance.
        unknown = dataclasses.replace(credentials, expires_at_ms=0, not_before_ms=0)
        with pytest.raises(kind) as caught:
            await call(address, unknown)
        assert caught.value.reason == reason


async def test_client_without_a_certificate_is_refused(fabric, address):
    anonymous = grpc.ssl_channel_credentials(root_certificates=fabric.ca.trust_bundle_pem)
    options = module.channel_options("fabric.example")
    async with grpc.aio.secure_channel(address, anonymous, options=options) as channel:
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await channel.unary_unary(METHOD)(b"", timeout=60)
    assert caught.value.code() is grpc.StatusCode.UNAVAILABLE


async def test_unauthenticated_connections_log_only_at_debug_level(fabric, address, caplog, capfd):
    """Otherwise anyone who finds the port could flood the log."""
    host, port = address.split(":")
    for said in (b"", b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x00", bytes(100)):
        reader, writer = await asyncio.open_connection(host, port)
        writer.write(said)
        if said:
            writer.write_eof()
            with contextlib.suppress(OSError):
                await asyncio.wait_for(reader.read(), 10)
        writer.close()
    await test_client_without_a_certificate_is_refused(fabric, address)
    await call(address, fabric.member("node", "n1"))
    assert [record for record in caplog.records if record.levelno > logging.DEBUG] == []
    assert "Traceback" not in "".join(capfd.readouterr())


@pytest.mark.parametrize("kind", ["http2"])  # grpcio's server waits for such clients
async def test_client_that_does_not_disconnect_blocks_no_others(fabric, kind):
    handlers = grpc.method_handlers_generic_handler("test.Echo", {"Call": WHO_AM_I})
    server, port = bound(kind, handlers, certificate=ServerCertificate(fabric.member("coordinator", "c1")))
    await server.start()
    node = fabric.member("node", "n1")
    context = MutualTls.of(node).dialling
    context.set_alpn_protocols(["h2"])

    def connect():
        raw = socket.create_connection(("127.0.0.1", port), timeout=60)
        wrapped = context.wrap_socket(raw, server_hostname="coordinator.fabric.example")
        wrapped.sendall(PREFACE + frame(SETTINGS))
        assert wrapped.recv(9)
        return wrapped

    silent = await asyncio.to_thread(connect)
    async with asyncio.timeout(20):
        await server.stop(60)
    silent.close()


async def test_a_node_cannot_pose_as_a_coordinator(fabric, serving):
    for impostor in (fabric.member("node", "n1"), fabric.member("user", "c1")):
        async with serving(ServerCertificate(impostor)) as address:
            with pytest.raises(Unauthenticated) as caught:
                await call(address, fabric.member("node", "n2"))
            assert caught.value.reason == "CoordinatorNotTrusted"


async def test_unreachable_or_expired_coordinator(fabric, serving):
    old = fabric.member("coordinator", "c1", ttl_ms=60_000, issued_ago_ms=120_000)
    async with serving(ServerCertificate(old)) as address:
        with pytest.raises(Unavailable) as caught:
            await call(address, fabric.member("node", "n1"))
        assert caught.value.reason == "CoordinatorCertificateInvalid"
    with pytest.raises(Unavailable) as caught:
        await call(address, fabric.member("node", "n1"))
    assert caught.value.reason == "CoordinatorUnreachable"


async def test_errors_cross_the_wire(fabric, address):
    with pytest.raises(PermissionDenied, match="you may not") as caught:
        await call(address, fabric.member("user", "bob"), b"refuse")
    assert (caught.value.reason, caught.value.remedy) == ("RoleMissing", "frag den Administrator für mehr")
    with pytest.raises(NotFound, match="no such thing"):
        await call(address, fabric.member("user", "bob"), b"missing")


async def test_the_listener_shows_a_replaced_certificate_to_new_connections(fabric, serving):
    first, second = fabric.member("coordinator", "c1"), fabric.member("coordinator", "c1")
    certificate = ServerCertificate(first)
    node = fabric.member("node", "n1")
    async with serving(certificate) as address, open_channel(address, node) as standing:
        await standing.unary_unary(METHOD)(b"", timeout=60)
        assert await _shown_serial(address, node) == read_certificate(first.chain_pem).serial
        certificate.replace(second)
        assert await _shown_serial(address, node) == read_certificate(second.chain_pem).serial
        await standing.unary_unary(METHOD)(b"", timeout=60)  # an established connection keeps working


async def _shown_serial(address, credentials):
    import socket
    import ssl
    import tempfile

    def look():
        host, port = address.rsplit(":", 1)
        with tempfile.NamedTemporaryFile() as pem, tempfile.NamedTemporaryFile() as root:
            pem.write(credentials.key_pem + credentials.chain_pem)
            root.write(credentials.bundle_pem)
            pem.flush()
            root.flush()
            context = ssl.create_default_context(cafile=root.name)
            context.load_cert_chain(pem.name)
            context.set_alpn_protocols(["h2"])
            with (
                socket.create_connection((host, int(port)), timeout=60) as raw,
                context.wrap_socket(raw, server_hostname="coordinator.fabric.example") as wrapped,
            ):
                return ssl.DER_cert_to_PEM_cert(wrapped.getpeercert(binary_form=True))

    return read_certificate((await asyncio.to_thread(look)).encode()).serial


@pytest.mark.parametrize("life_ms", [3000])
async def test_renewal_under_load_fails_no_call(fabric, address, tmp_path, life_ms):
    """Calls run all the time while the certificate is renewed three times; the old channel is drained."""
    from cloudless.identity import credentials as stored
    from cloudless.identity.spiffe import SpiffeId

    who = SpiffeId("fabric.example", "node", "n1")
    first = fabric.member("node", "n1", ttl_ms=life_ms)
    current = open_channel(address, first)
    draining: set[asyncio.Task[None]] = set()
    renewals = 0
    enough = asyncio.Event()

    async def renew(csr_der):
        issued = fabric.ca.sign_csr(csr_der, who, life_ms)
        return issued.chain_pem, issued.expires_at_ms

    def on_renewed(fresh):
        nonlocal current, renewals
        task = asyncio.get_running_loop().create_task(current.close(grace=5))
        draining.add(task)
        current = open_channel(address, fresh)
        renewals += 1
        if renewals == 3:
            enough.set()

    renewer = Renewer(
        first,
        renew=renew,
        save=lambda fresh: fresh.save(tmp_path / "identity"),
        on_renewed=on_renewed,
        clock=SystemClock(),
        jitter=lambda: 0.5,
    )
    answers = []

    async def load():
        # lasts well past the life of the first certificate
        while not enough.is_set() or time.monotonic() - started < 3.5:
            answers.append(await current.unary_unary(METHOD)(b"", timeout=60))

    started = time.monotonic()
    task = asyncio.create_task(renewer.run())
    await asyncio.wait_for(asyncio.gather(*(load() for _ in range(4))), 60)
    task.cancel()
    await asyncio.gather(*draining)
    await current.close()
    assert len(answers) > 100
    assert stored.load(tmp_path / "identity") == renewer.credentials
    async with open_channel(address, first) as expired:
        with pytest.raises(grpc.aio.AioRpcError):
            await expired.unary_unary(METHOD)(b"", timeout=60)


async def write_for_ever(call):
    while True:
        await write_to(call, Empty())


async def test_writer_to_a_refused_call_gets_the_status(serving):
    """Repeated 100 times, because the refusal may arrive before, during or after a write."""

    async def refuse(requests, context):
        await context.abort(grpc.StatusCode.PERMISSION_DENIED, "you may not", ((module.REASON_TRAILER, "RoleMissing"),))

    handler = grpc.stream_stream_rpc_method_handler(refuse)
    async with serving(handler=handler) as address, grpc.aio.insecure_channel(address) as channel:
        for _ in range(100):
            call = channel.stream_stream(METHOD)()
            with pytest.raises(grpc.aio.AioRpcError) as refused:
                await write_for_ever(call)
            assert (refused.value.code(), refused.value.details()) == (grpc.StatusCode.PERMISSION_DENIED, "you may not")
            assert await call.code() is grpc.StatusCode.PERMISSION_DENIED


async def test_writer_that_does_not_read_does_not_wait_for_a_status(serving):
    async def answer(requests, context):
        for _ in range(10):
            await context.write(b"more than is read")

    handler = grpc.stream_stream_rpc_method_handler(answer)
    async with serving(handler=handler) as address, grpc.aio.insecure_channel(address) as channel, asyncio.timeout(60):
        call = channel.stream_stream(METHOD)()
        with pytest.raises(grpc.aio.AioRpcError) as ended:
            await write_for_ever(call)
        assert ended.value.code() is grpc.StatusCode.UNAVAILABLE
        assert [message async for message in call] == [b"more than is read"] * 10
        assert await call.code() is grpc.StatusCode.OK
