"""The registry client against an in-process HTTP server with scripted faults."""

import asyncio
import base64
import contextlib
import dataclasses
import datetime
import hashlib
import itertools
import json
import ssl
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import IPv4Address
from urllib.parse import parse_qs, quote, urlsplit

import httpx
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

from cloudless.agent.images.reference import PullSecrets, Reference
from cloudless.agent.images.registries import login, manifest_cache
from cloudless.agent.images.registries import registry as client
from cloudless.agent.images.registries.manifest_cache import ManifestCache
from cloudless.agent.images.registries.registry import Registry
from cloudless.agent.images.registries.settings import Host
from cloudless.agent.images.registries.transport import Transport
from cloudless.config import RegistriesConfig
from cloudless.core.syntax.registry_credentials import Credential
from cloudless.errors import CloudlessError, NotFound, Unavailable
from cloudless.observe import redaction

DATA = hashlib.sha256(b"seed").digest() * 100_000  # 3.2 MB
DIGEST = "sha256:" + hashlib.sha256(DATA).hexdigest()
MANIFEST = b'{"schemaVersion": 2}'
MANIFEST_DIGEST = "sha256:" + hashlib.sha256(MANIFEST).hexdigest()


class Server:
    """`answer(handler)` serves each GET and HEAD. `seen` records the method, path and headers of each request."""

    def __init__(self, answer, tls=None):
        self.seen = []
        self.posted = []
        server = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def serve(self):
                server.seen.append((self.command, self.path, dict(self.headers)))
                with contextlib.suppress(ConnectionError):
                    answer(self)

            do_GET = do_HEAD = serve

            def handle(self):
                with contextlib.suppress(ConnectionError):  # the client leaves a long body unread
                    super().handle()

            def do_POST(self):
                body = self.rfile.read(int(self.headers["Content-Length"]))
                server.posted.append(parse_qs(body.decode()))
                self.serve()

            def reply(self, status, body=b"", **headers):
                self.send_response(status)
                for name, value in headers.items():
                    self.send_header(name.replace("_", "-"), value)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                if self.command != "HEAD":
                    self.wfile.write(body)

            def cut(self, status, body, length, **headers):
                """Announces `length`, sends `body`, and disconnects."""
                self.send_response(status)
                for name, value in headers.items():
                    self.send_header(name.replace("_", "-"), value)
                self.send_header("Content-Length", str(length))
                self.end_headers()
                self.wfile.write(body)
                self.close_connection = True

            def log_message(self, *_):
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        if tls is not None:
            self._server.socket = tls.wrap_socket(
                self._server.socket, server_side=True, do_handshake_on_connect=False, suppress_ragged_eofs=True
            )
            self._server.handle_error = lambda *_: None
        threading.Thread(target=self._server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()
        self.address = f"127.0.0.1:{self._server.server_address[1]}"

    def close(self):
        self._server.shutdown()
        self._server.server_close()


class Known:
    def __init__(self, credential):
        self.credential = credential

    async def find(self, registry, repository, secrets=None):
        if isinstance(self.credential, CloudlessError):
            raise self.credential
        return self.credential


@pytest.fixture
def serve():
    servers = []

    def start(answer, **how):
        servers.append(Server(answer, **how))
        return servers[-1]

    yield start
    for server in servers:
        server.close()


@pytest.fixture(autouse=True)
def hurried(monkeypatch):
    monkeypatch.setattr(client, "_DELAY_S", 0.001)


def run(server, work, *, credential=None, credentials=None, mirrors=None, insecure=(), now_s=time.monotonic, **more):
    """Runs `work(registry, reference)` with a registry client that connects to `server`."""
    plain = (f"http://{server.address}", *insecure)
    config = RegistriesConfig(insecure=plain, mirrors=mirrors or {})

    async def go():
        registry = Registry(
            config, credentials=credentials or Known(credential), jitter=lambda: 0.5, now_s=now_s, **more
        )
        try:
            return await work(registry, Reference(server.address, "team/app", "1"))
        finally:
            await registry.close()

    return asyncio.run(go())


def fails(server, work, **options):
    with pytest.raises(CloudlessError) as refused:
        run(server, work, **options)
    return refused.value


async def manifest(registry, reference):
    return await registry.manifest(reference)


async def blob(registry, reference, **options):
    host = registry.hosts(reference)[-1]
    frames = [frame async for frame in registry.blob(reference, host, digest=DIGEST, size=len(DATA), **options)]
    assert all(0 < len(frame) <= client.FRAME_BYTES for frame in frames)
    return b"".join(frames)


def start_of(handler):
    asked = handler.headers.get("Range", "")
    return int(asked.removeprefix("bytes=").removesuffix("-")) if asked else 0


def test_manifest_digest_is_computed_locally(serve):
    server = serve(lambda h: h.reply(200, MANIFEST, Content_Type="application/x; charset=utf-8",
                                     Docker_Content_Digest=MANIFEST_DIGEST))  # fmt: skip
    got = run(server, manifest)
    assert (got.digest, got.media_type, got.data) == (MANIFEST_DIGEST, "application/x", MANIFEST)
    method, path, headers = server.seen[0]
    assert (method, path) == ("GET", "/v2/team/app/manifests/1")
    assert "application/vnd.oci.image.index.v1+json" in headers["Accept"]
    assert "Authorization" not in headers
    assert run(server, lambda r, ref: r.digest(ref)) == MANIFEST_DIGEST
    assert server.seen[-1][0] == "HEAD"

    other = "sha256:" + "0" * 64
    lying = serve(lambda h: h.reply(200, MANIFEST, Docker_Content_Digest=other))
    assert fails(lying, manifest).reason == "DigestMismatch"
    assert fails(server, lambda r, ref: r.manifest(ref, other)).reason == "DigestMismatch"
    assert len(server.seen) == 3  # not retried, because it would send the same bad data


@pytest.mark.parametrize("said", ["", "sha512:" + "0" * 128, "sha256:../../names", "sha256:" + "0" * 5000])
def test_invalid_digest_header_is_ignored(serve, said):
    server = serve(lambda h: h.reply(200, MANIFEST, Docker_Content_Digest=said))
    assert run(server, lambda r, ref: r.digest(ref)) == ""
    assert run(server, manifest).digest == MANIFEST_DIGEST


@pytest.mark.parametrize(
    ("status", "reason"),
    [(404, "ImageNotFound"), (403, "RegistryUnauthorized"), (401, "RegistryUnauthorized"), (400, "BadManifest")],
)
def test_permanent_errors_are_classified_and_not_retried(serve, status, reason):
    server = serve(lambda h: h.reply(status))
    refused = fails(server, manifest)
    assert refused.reason == reason
    assert refused.message
    assert len(server.seen) == 1


def test_transient_errors_are_retried(serve):
    answers = iter((503, 429, 500, 200))
    server = serve(lambda h: h.reply(next(answers), MANIFEST, Retry_After="0"))
    assert run(server, manifest).digest == MANIFEST_DIGEST
    server = serve(lambda h: h.reply(502))
    refused = fails(server, manifest)
    assert isinstance(refused, Unavailable)
    assert refused.reason == "RegistryUnavailable"
    assert len(server.seen) == 4


@pytest.mark.parametrize("proxy", ["socks5://127.0.0.1:1080", "http://user:secret@127.0.0.1:x"])
def test_unusable_proxy_setting_is_reported(serve, monkeypatch, proxy):
    monkeypatch.setenv("ALL_PROXY", proxy)
    refused = fails(serve(lambda h: h.reply(200, MANIFEST)), manifest)
    assert refused.reason == "BadSetting"
    assert "ALL_PROXY" in refused.remedy
    assert "secret" not in str(refused)


@pytest.mark.parametrize(
    ("near", "through"), [("10.0.0.0/8, 127.0.0.0/8", False), ("127.0.0.1", False), ("::1/128", True)]
)
def test_no_proxy_networks_bypass_the_proxy(serve, monkeypatch, near, through):
    proxy = serve(lambda h: h.reply(200, b"{}"))
    monkeypatch.setenv("HTTP_PROXY", f"http://{proxy.address}")
    monkeypatch.setenv("NO_PROXY", near)
    got = run(serve(lambda h: h.reply(200, MANIFEST)), manifest)
    assert (got.data == b"{}") is bool(proxy.seen) is through


@pytest.mark.parametrize("host", ["[:::1]:5000", "registry.lan:99999"])
def test_invalid_registry_address_is_unavailable(serve, host):
    server = serve(lambda h: h.reply(200, MANIFEST))
    refused = fails(server, lambda registry, _: registry.manifest(Reference(host, "team/app", "1"), fail_fast=True))
    assert refused.reason == "RegistryUnavailable"


def test_documents_are_bounded(serve):
    server = serve(lambda h: h.reply(200, bytes(5 * 2**20)))
    assert fails(server, manifest).reason == "BadManifest"


def test_interrupted_blob_download_resumes(serve):
    def answer(handler):
        start = start_of(handler)
        rest = DATA[start:]
        headers = {"Content_Range": f"bytes {start}-{len(DATA) - 1}/{len(DATA)}"} if start else {}
        handler.cut(206 if start else 200, rest[:900_000], len(rest), **headers)

    server = serve(answer)
    assert run(server, blob) == DATA
    starts = [start_of_header(headers) for _, _, headers in server.seen]
    assert starts == sorted(starts)
    assert len(starts) == 4
    assert starts[1] >= 800_000
    assert run(server, lambda r, ref: blob(r, ref, offset=3_000_000)) == DATA[3_000_000:]


def start_of_header(headers):
    asked = headers.get("Range", "")
    return int(asked.removeprefix("bytes=").removesuffix("-")) if asked else 0


def test_resume_skips_bytes_if_the_server_ignores_ranges(serve):
    server = serve(lambda h: h.reply(200, DATA))
    assert run(server, lambda r, ref: blob(r, ref, offset=1_234_567)) == DATA[1_234_567:]


def test_blob_download_without_progress_fails(serve):
    server = serve(lambda h: h.cut(200, b"", len(DATA)))
    assert fails(server, blob).reason == "RegistryUnavailable"
    assert len(server.seen) == 4


def test_slow_download_is_abandoned_only_if_there_is_another_source(serve):
    server = serve(lambda h: h.reply(200, DATA))
    minutes = itertools.count(step=61.0)  # less than 1 MiB arrives between two clock readings
    refused = fails(server, lambda r, ref: blob(r, ref, fail_fast=True), now_s=lambda: next(minutes))
    assert "too slowly" in refused.message
    assert len(server.seen) == 1
    assert run(server, blob, now_s=lambda: next(minutes)) == DATA


def test_a_blob_that_is_too_long_or_too_short_is_refused(serve):
    server = serve(lambda h: h.reply(200, DATA + b"more"))
    assert fails(server, blob).reason == "DigestMismatch"
    short = serve(lambda h: h.reply(206 if start_of(h) else 200, DATA[start_of(h) : 1_000_000]))
    assert fails(short, blob).reason == "RegistryUnavailable"


def test_redirect_to_another_host_drops_credentials(serve):
    elsewhere = serve(lambda h: h.reply(200, DATA))

    def answer(handler):
        if "Authorization" not in handler.headers:
            handler.reply(401, WWW_Authenticate='Basic realm="x"')
        else:
            handler.reply(307, Location=f"http://{elsewhere.address}/cdn?signature=1")

    server = serve(answer)
    assert run(server, blob, credential=Credential("alice", "secret")) == DATA
    [(_, path, headers)] = elsewhere.seen
    assert path == "/cdn?signature=1"
    assert "Authorization" not in headers

    loop = serve(lambda h: h.reply(302, Location="/again"))
    assert fails(loop, manifest).reason == "RegistryUnavailable"
    for nowhere in ("ftp://x/y", "http://[x/y", "http://x:99999/"):
        other = serve(lambda h, nowhere=nowhere: h.reply(302, Location=nowhere))
        assert fails(other, manifest).reason == "RegistryUnavailable"


async def test_explicit_default_port_is_the_same_host_for_redirects():
    """The Authorization header is kept."""
    shown = []

    def answer(request):
        shown.append((str(request.url), request.headers.get("Authorization")))
        if len(shown) == 1:
            return httpx.Response(307, headers={"Location": "https://Registry.lan:443/b"})
        return httpx.Response(307 if len(shown) == 2 else 200, headers={"Location": "https://registry.lan:444/c"})

    transport = Transport()
    transport._clients[True, ""] = httpx.AsyncClient(transport=httpx.MockTransport(answer))
    headers = {"Authorization": "Basic x"}
    async with transport.request(Host("registry.lan", ""), "GET", "https://registry.lan/a", headers=headers) as got:
        assert got.status_code == 200
    await transport.close()
    assert [said for _, said in shown] == ["Basic x", "Basic x", None]


def test_cookies_are_not_shared_between_workloads(serve):
    """Some registries track the login in a cookie."""

    def answer(handler):
        if "Cookie" in handler.headers or "Authorization" in handler.headers:
            handler.reply(200, MANIFEST, Set_Cookie="sid=alice; Path=/")
        else:
            handler.reply(401, WWW_Authenticate='Basic realm="x"')

    class OfWorkloads:
        async def find(self, registry, repository, secrets=None):
            return Credential("alice", "pw") if secrets else None

    async def one_after_the_other(registry, reference):
        await registry.manifest(dataclasses.replace(reference, secrets=PullSecrets("default", ("alice",))))
        return await registry.manifest(reference)

    server = serve(answer)
    refused = fails(server, one_after_the_other, credentials=OfWorkloads())
    assert refused.reason == "RegistryUnauthorized"
    assert all("Cookie" not in headers for _, _, headers in server.seen)


def registry_with_tokens(serve, *, life_s=300, refuse=()):
    """A registry that accepts only the latest token, and its token server."""
    given = []

    def token(handler):
        if handler.path == "/refused":
            handler.reply(401)
            return
        given.append(f"t{len(given)}")
        handler.reply(200, json.dumps({"access_token": given[-1], "expires_in": life_s}).encode())

    tokens = serve(token)

    def answer(handler):
        shown = handler.headers.get("Authorization", "")
        if given and shown == f"Bearer {given[-1]}" and shown not in refuse:
            handler.reply(200, MANIFEST)
        else:
            handler.reply(401, WWW_Authenticate=f'Bearer realm="http://{tokens.address}/t?x=1",service="s v"')

    return serve(answer), tokens, given


def test_tokens_are_kept_and_replaced(serve):
    server, tokens, given = registry_with_tokens(serve)

    async def thrice(registry, reference):
        for _ in range(2):
            await registry.manifest(reference)
        given.append("another")  # the registry no longer accepts our token
        return await registry.manifest(reference)

    assert run(server, thrice, credential=Credential("alice", "pw")).data == MANIFEST
    assert len(tokens.seen) == 2
    path, headers = tokens.seen[0][1:]
    assert parse_qs(urlsplit(path).query) == {"x": ["1"], "service": ["s v"], "scope": ["repository:team/app:pull"]}
    assert headers["Authorization"] == "Basic " + base64.b64encode(b"alice:pw").decode()


def test_expired_password_is_refreshed_on_403(serve):
    """Amazon's registries answer 403 to an expired password. Their passwords last 12 hours."""
    known = Known(Credential("AWS", "old"))

    def answer(handler):
        shown = handler.headers.get("Authorization")
        if shown is None:
            handler.reply(401, WWW_Authenticate='Basic realm="x"')
        else:
            taken = f"AWS:{known.credential.password}".encode()
            handler.reply(200 if shown == "Basic " + base64.b64encode(taken).decode() else 403, MANIFEST)

    async def twice(registry, reference):
        await registry.manifest(reference)
        known.credential = Credential("AWS", "new")
        return await registry.manifest(reference)

    assert run(serve(answer), twice, credentials=known).data == MANIFEST


def test_forbidden_is_reported_after_one_more_login(serve):
    server = serve(lambda h: h.reply(403 if "Authorization" in h.headers else 401, WWW_Authenticate='Basic realm="x"'))

    async def twice(registry, reference):
        with pytest.raises(CloudlessError):
            await registry.manifest(reference)
        await registry.manifest(reference)

    assert fails(server, twice, credential=Credential("bob", "pw")).reason == "RegistryUnauthorized"
    assert len(server.seen) == 2 + 3


def test_an_identity_token_is_posted(serve):
    server, tokens, _ = registry_with_tokens(serve)
    run(server, manifest, credential=Credential(identity_token="refresh-me"))
    assert tokens.posted[0]["refresh_token"] == ["refresh-me"]
    assert tokens.posted[0]["grant_type"] == ["refresh_token"]
    assert "refresh-me" not in tokens.seen[0][1]


def test_rejected_token_fails_after_one_refresh(serve):
    server, tokens, _ = registry_with_tokens(serve, refuse=("Bearer t0", "Bearer t1", "Bearer t2"))
    assert fails(server, manifest, credential=Credential("alice", "pw")).reason == "RegistryUnauthorized"
    assert len(tokens.seen) == 2


@pytest.mark.parametrize(
    "body", [b"", b"{}", b"[]", b'{"token": 1}', b'{"token": "a b"}', b'{"token": "a\\nb"}', b"{" * 5000]
)
def test_answers_without_a_token(serve, body):
    tokens = serve(lambda h: h.reply(200, body))
    server = serve(lambda h: h.reply(401, WWW_Authenticate=f'Bearer realm="http://{tokens.address}/"'))
    assert fails(server, manifest).reason == "RegistryUnauthorized"


def test_token_lifetime_is_capped_at_a_day(serve):
    endless = b'{"token": "x", "expires_in": 1' + b"0" * 400 + b"}"
    assert login._read_token(endless) == ("x", 24 * 3600.0)


@pytest.mark.parametrize("realm", ["http://[x/t", "http://x:99999/t", "nowhere", "ftp://x/t"])
def test_invalid_token_realm_is_reported(serve, realm):
    server = serve(lambda h: h.reply(401, WWW_Authenticate=f'Bearer realm="{realm}"'))
    refused = fails(server, manifest)
    assert refused.reason == "RegistryUnauthorized"
    assert realm in refused.message


def test_refused_password_is_sent_only_once(serve):
    server = serve(lambda h: h.reply(401, WWW_Authenticate='Basic realm="x"'))
    refused = fails(server, manifest, credential=Credential("alice", "wrong"))
    assert refused.reason == "RegistryUnauthorized"
    assert "alice" in refused.message
    assert "wrong" not in str(refused)
    assert len(server.seen) == 2
    assert "requires credentials for" in fails(server, manifest).message


def test_mirror_is_skipped_when_its_credentials_are_missing(serve):
    mirror = serve(lambda h: h.reply(401, WWW_Authenticate='Basic realm="x"'))
    server = serve(lambda h: h.reply(200, MANIFEST))
    missing = NotFound("secret default/regcred does not exist", reason="SecretMissing")
    options = {"mirrors": {server.address: mirror.address}, "insecure": (f"http://{mirror.address}",)}
    assert run(server, manifest, credential=missing, **options).data == MANIFEST
    assert fails(mirror, manifest, credential=missing).reason == "SecretMissing"


def test_mirror_gets_the_registry_name_and_is_skipped_when_unreachable(serve):
    mirror = serve(lambda h: h.reply(503))
    server = serve(lambda h: h.reply(200, MANIFEST))

    async def twice(registry, reference):
        await registry.manifest(reference)
        assert len(registry.hosts(reference)) == 1
        return await registry.manifest(reference)

    mirrors = {server.address: mirror.address}
    run(server, twice, mirrors=mirrors, insecure=(f"http://{mirror.address}",))
    assert [path for _, path, _ in mirror.seen] == [f"/v2/team/app/manifests/1?ns={server.address}"]
    assert len(server.seen) == 2


def test_plain_http_registry_gives_a_hint(serve):
    server = serve(lambda h: h.reply(200, MANIFEST))

    async def secure(registry, reference):
        return await Registry(RegistriesConfig(), jitter=lambda: 0.5).manifest(reference)

    refused = fails(server, secure)
    assert refused.reason == "RegistryUnavailable"
    assert f"http://{server.address}" in refused.remedy


@pytest.mark.parametrize("valid_from", [-3, 2], ids=["expired", "not-yet"])
def test_certificate_outside_its_validity_suggests_checking_the_clock(serve, tmp_path, valid_from):
    """The remedy must not suggest disabling verification."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "registry")])
    start = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=valid_from)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, start, start + datetime.timedelta(days=1))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(IPv4Address("127.0.0.1"))]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem = tmp_path / "registry.pem"
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    pem.write_bytes(certificate.public_bytes(Encoding.PEM) + secret)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    server = serve(lambda h: h.reply(200, MANIFEST), tls=context)

    async def go():
        registry = Registry(RegistriesConfig(ca_file=pem), jitter=lambda: 0.5)
        try:
            await registry.manifest(Reference(server.address, "team/app", "1"))
        finally:
            await registry.close()

    with pytest.raises(Unavailable) as refused:
        asyncio.run(go())
    assert "clock" in refused.value.remedy
    assert "insecure" not in refused.value.remedy


def test_a_ca_without_key_usage_is_trusted_as_docker_trusts_it(serve, tmp_path, monkeypatch):
    """`openssl req -x509` makes such a CA. Python 3.13 and newer refuse it by default, and the test makes older
    versions do so too."""
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    (tmp_path / "names").write_text("subjectAltName=IP:127.0.0.1")
    for arguments in (
        f"req -x509 {key} -subj /CN=ca -keyout ca.key -out ca.pem",
        f"req {key} -subj /CN=registry -keyout key.pem -out request",
        "x509 -req -in request -CA ca.pem -CAkey ca.key -set_serial 1 -extfile names -out registry.pem",
    ):
        subprocess.run(["openssl", *arguments.split()], cwd=tmp_path, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "registry.pem", tmp_path / "key.pem")
    server = serve(lambda h: h.reply(200, MANIFEST), tls=context)
    default = ssl.create_default_context

    def strict(**options):
        made = default(**options)
        made.verify_flags |= ssl.VERIFY_X509_STRICT
        return made

    monkeypatch.setattr(ssl, "create_default_context", strict)

    async def pull(address, **settings):
        registry = Registry(RegistriesConfig(**settings))
        try:
            return await registry.manifest(Reference(address, "team/app", "1"))
        finally:
            await registry.close()

    assert asyncio.run(pull(server.address, ca_file=tmp_path / "ca.pem")).digest == MANIFEST_DIGEST
    with pytest.raises(Unavailable) as unknown:
        asyncio.run(pull(server.address))
    assert "registries.ca_file" in unknown.value.remedy
    with pytest.raises(Unavailable) as misnamed:
        asyncio.run(pull(server.address.replace("127.0.0.1", "localhost"), ca_file=tmp_path / "ca.pem"))
    assert "subjectAltName" in misnamed.value.remedy


def refusal(message):
    """The body of an error, as the OCI distribution specification defines it."""
    return json.dumps({"errors": [{"code": "TOOMANYREQUESTS", "message": message}]}).encode()


def behind_tokens(answer, *, token="t0ken-of-the-registry"):
    def serving(h):
        if h.path.startswith("/token"):
            h.reply(200, json.dumps({"token": token}).encode())
        elif "Authorization" in h.headers:
            answer(h)
        else:
            h.reply(401, WWW_Authenticate=f'Bearer realm="http://{h.headers["Host"]}/token"')

    return serving


async def layer(registry, reference):
    (host,) = registry.hosts(reference)
    return [piece async for piece in registry.blob(reference, host, digest=DIGEST, size=len(DATA))]


@pytest.mark.timeout(20)
@pytest.mark.parametrize("limited", ["manifest", "layer", "token"])
@pytest.mark.parametrize(("asked", "pause_s"), [("3600", 3600), ("date", 600), ("9" * 30, 3600)])
def test_no_request_is_sent_during_the_pause_that_a_registry_asks_for(serve, limited, asked, pause_s):
    now_s = 0.0

    def answer(h):
        if limited == "token" and not h.path.startswith("/token"):
            return behind_tokens(None)(h)
        after = h.date_time_string(time.time() + pause_s) if asked == "date" else asked
        return h.reply(429, refusal("You have reached your pull rate limit."), Retry_After=after)

    server = serve(answer)

    async def work(registry, reference):
        nonlocal now_s

        async def requests(reference):
            server.seen.clear()
            with pytest.raises(Unavailable, match=r"429.*You have reached your pull rate limit") as refused:
                await (layer if limited == "layer" else manifest)(registry, reference)
            assert "Retry-After" in refused.value.remedy
            assert "Retry-After" in refused.value.message  # a replica's status has only the message
            return len(server.seen)

        once = 2 if limited == "token" else 1
        assert await requests(reference) == once
        now_s = pause_s - 5
        assert await requests(dataclasses.replace(reference, repository="team/other")) == 0
        assert await requests(dataclasses.replace(reference, secrets=PullSecrets("shop", ("paid",)))) == once
        now_s = pause_s + 5
        assert await requests(reference) == once

    run(server, work, now_s=lambda: now_s)


@pytest.mark.parametrize("status", [400, 403, 404, 503])
@pytest.mark.parametrize(
    ("body", "kind", "shown"),
    [
        (refusal("project\x1b\nquota exceeded"), "application/json", "project quota exceeded"),
        (b'{"details": "account locked"}', "application/json", "account locked"),
        (b"down for maintenance\n", "text/plain; charset=utf-8", "down for maintenance"),
        (refusal("see https://u:p@cdn.example/blob?signature=abc now"), "", "see https://cdn.example/blob now"),
        (refusal("long " * 400), "", "long long"),
        (refusal("long " * 400_000), "", ""),
        (b"<html>sorry</html>", "text/html", ""),
        (b"[" * 4000, "application/json", ""),
    ],
    ids=["oci", "details", "plain", "signed-url", "long", "huge", "html", "nested"],
)
def test_the_registrys_text_is_shown_within_bounds(serve, status, body, kind, shown):
    message = fails(serve(lambda h: h.reply(status, body, Content_Type=kind)), manifest).message
    assert shown in message if shown else '"' not in message
    assert len(message) < 450
    assert message.isprintable()


@pytest.mark.parametrize("at_token_server", [False, True])
@pytest.mark.parametrize("echo", ["header", "half", "password", "quoted", "basic", "late"])
def test_the_registrys_text_is_withheld_where_it_repeats_credentials(serve, echo, at_token_server):
    password = "p@ss w/rd"

    def answer(h):
        header = h.headers["Authorization"]
        text = {
            "header": header,
            "half": header[:22],
            "password": password,
            "quoted": quote(password, safe=""),
            "basic": base64.b64encode(f"alice:{password}".encode()).decode(),
            "late": "x" * 290 + password,
        }[echo]
        h.reply(500, refusal(f"bad: {text}"))

    tokens = behind_tokens(answer)
    server = serve(lambda h: answer(h) if at_token_server and h.path.startswith("/token") else tokens(h))
    message = fails(server, manifest, credential=Credential("alice", password)).message
    assert message.endswith("returned 500 (its text is withheld: it contains credentials)")


@pytest.mark.parametrize("echo", ["status line", "redirect", "realm"])
def test_credentials_that_a_registry_echoes_are_not_in_the_message(serve, echo):
    password = "kanarie-4711"
    sent = base64.b64encode(f"bot:{password}".encode()).decode()

    def answer(handler):
        words = f"{sent}/{password}/{'x' * 130}/{sent}/{password}"
        if "Authorization" not in handler.headers:
            handler.reply(401, WWW_Authenticate='Basic realm="r"')
        elif echo == "status line":
            handler.wfile.write(f"{words}\r\n\r\n".encode())
            handler.close_connection = True
        elif echo == "redirect":
            handler.reply(302, Location=f"http://[{words}")
        else:
            handler.reply(401, WWW_Authenticate=f'Bearer realm="{words}"')

    async def message(registry, reference):
        with pytest.raises(CloudlessError) as refused:
            await registry.manifest(reference)
        return redaction.redact(refused.value.message, redaction.known(replica="r1", namespace="team"))

    said = run(serve(answer), message, credential=Credential("bot", password))
    assert password[:6] not in said
    assert sent[:6] not in said
    assert echo != "status line" or redaction.REDACTED in said


def methods(server):
    return [method for method, _, _ in server.seen]


def serving_manifest(handler, data=MANIFEST):
    digest = "sha256:" + hashlib.sha256(data).hexdigest()
    handler.reply(200, data, Docker_Content_Digest=digest, Content_Type="application/x")


def test_a_manifest_is_downloaded_once_also_across_restarts(serve, tmp_path):
    current = [MANIFEST]
    server, cache = serve(lambda h: serving_manifest(h, current[0])), ManifestCache(tmp_path)

    async def signature(registry, reference):
        return await registry.read(registry.hosts(reference)[0], reference, "manifests/x.sig", limit=100)

    first = run(server, manifest, cache=cache)  # each run has a new client
    assert run(server, manifest, cache=cache) == first
    assert run(server, lambda r, ref: r.manifest(ref, MANIFEST_DIGEST), cache=cache) == first
    assert run(server, signature, cache=cache) == MANIFEST
    assert methods(server) == ["GET", "HEAD", "HEAD", "HEAD"]
    (kept,) = tmp_path.iterdir()
    kept.write_bytes(b"damaged")
    assert run(server, manifest, cache=cache) == first
    current[0] = b"{}"
    assert run(server, manifest, cache=cache).data == b"{}"
    assert methods(server)[4:] == ["HEAD", "GET"] * 2


@pytest.mark.parametrize(("status", "reason"), [(403, "RegistryUnauthorized"), (404, "ImageNotFound"), (405, "")])
def test_the_registry_decides_about_a_cached_manifest(serve, tmp_path, status, reason):
    server = serve(lambda h: h.reply(status) if h.command == "HEAD" else serving_manifest(h))
    cache = ManifestCache(tmp_path)
    run(server, manifest, cache=cache)
    if reason:
        assert fails(server, lambda r, ref: r.manifest(ref, MANIFEST_DIGEST), cache=cache).reason == reason
    else:
        assert run(server, manifest, cache=cache).data == MANIFEST


def test_a_missing_tag_is_retried_with_head_and_keeps_its_explanation(serve, tmp_path):
    server = serve(lambda h: h.reply(404, refusal("no such tag")))

    async def thrice(registry, reference):
        for _ in range(3):
            with pytest.raises(CloudlessError, match="no such tag"):
                await registry.manifest(reference)

    run(server, thrice, cache=ManifestCache(tmp_path))
    assert methods(server) == ["GET", "HEAD", "HEAD"]


def test_the_manifest_cache_is_bounded_and_optional(tmp_path, monkeypatch):
    monkeypatch.setattr(manifest_cache, "FILES_MAX", 3)
    reference, cache = Reference("r.lan", "app", "1"), ManifestCache(tmp_path / "cache")
    for number in range(6):
        cache.put(reference, bytes(number))
    assert len(list(cache.directory.iterdir())) == 3
    assert not cache.knows(Reference("r.lan", "other", "1"))
    (tmp_path / "file").touch()
    unwritable = ManifestCache(tmp_path / "file")
    unwritable.put(reference, MANIFEST)
    assert unwritable.get(reference, MANIFEST_DIGEST) is None


def test_changed_credentials_are_noticed_without_a_request(serve):
    server = serve(lambda h: h.reply(401, WWW_Authenticate='Basic realm="x"'))
    known = Known(Credential("alice", "wrong"))

    async def work(registry, reference):
        with pytest.raises(CloudlessError):
            await registry.manifest(reference)
        server.seen.clear()
        assert not await registry.credentials_changed(reference)
        known.credential = Credential("alice", "right")
        assert await registry.credentials_changed(reference)

    run(server, work, credentials=known)
    assert not server.seen


@pytest.mark.parametrize("has_login", [False, True])
def test_a_redirect_target_gets_its_own_token_and_no_credentials(serve, has_login):
    target, tokens, _ = registry_with_tokens(serve)

    def answer(handler):
        if has_login and "Authorization" not in handler.headers:
            handler.reply(401, WWW_Authenticate='Basic realm="x"')
        else:
            handler.reply(307, Location=f"http://{target.address}{handler.path}")

    async def twice(registry, reference):
        await registry.manifest(reference)
        return await registry.manifest(reference)

    front = serve(answer)
    assert run(front, twice, credential=Credential("alice", "secret")).data == MANIFEST
    assert [headers.get("Authorization") for _, _, headers in tokens.seen] == [None]
    assert [headers.get("Authorization") for _, _, headers in target.seen] == [None, "Bearer t0", "Bearer t0"]
    assert all("Bearer" not in headers.get("Authorization", "") for _, _, headers in front.seen)


@pytest.mark.parametrize("scheme", ["Basic", "Bearer"])
def test_a_redirect_target_that_needs_a_login_is_named(serve, scheme):
    target = serve(lambda h: h.reply(401, WWW_Authenticate=f'{scheme} realm="http://{h.headers["Host"]}/token"'))
    front = serve(lambda h: h.reply(307, Location=f"http://{target.address}{h.path}"))
    refused = fails(front, manifest, credential=Credential("alice", "secret"))
    assert refused.reason == "RegistryUnauthorized"
    assert f"{front.address} redirects team/app to {target.address}" in refused.message
    assert all("Authorization" not in headers for _, _, headers in target.seen)
