"""Real coordinators get certificates from a secret, their CA and Pebble. The test plays the ingress nodes."""

import asyncio
import base64
import contextlib
import ssl
from functools import partial

import pytest
from aiohttp import web
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store

from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import authority_pb2, authority_pb2_grpc
from cloudless.config.acme import AcmeConfig
from cloudless.coordinator.access.secrets import proposals
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.state import DeleteSecret
from cloudless.coordinator.core.commands import ReportNode, UpdateNode
from cloudless.coordinator.network.certificates import serving
from cloudless.coordinator.network.ingress.issuance.acme_client import AcmeClient, AcmeFailure
from cloudless.coordinator.network.ingress.state import DeleteIngress, PutIngress
from cloudless.core.access.certificate import NAMESPACE, HostCertificate
from cloudless.core.model import NodeState
from cloudless.core.secret import TLS, SecretRecord
from cloudless.core.spec import Metadata
from cloudless.errors import Unauthenticated
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.csr import read_certificate
from cloudless.identity.keys import key_pem, new_private_key
from cloudless.identity.tls import load_pem
from cloudless.resources.ingress.model import INGRESS_LABEL, IngressRule, IngressSpec, IngressTls
from cloudless.testing import waiting
from cloudless.testing.addresses import free_port
from cloudless.testing.coordinator import running_coordinator, running_coordinators
from cloudless.testing.network.certificates import self_signed
from cloudless.testing.network.pebble import running_pebble

PATIENT = {"session__heartbeat_interval_ms": 600_000}  # the nodes send no heartbeats


async def put_ingress(c, name, *hosts, **tls):
    rules = tuple(IngressRule(host, "/", "Prefix", "web") for host in hosts)
    spec = IngressSpec(rules, tls=(IngressTls(**tls),) if tls else ())
    await c.store.propose(PutIngress(Metadata(name, "default"), spec), actor="user/admin")


async def put_secret(c, data):
    command = proposals.put_secret(c.state, Envelope.of(c.coordinator.keyring), Metadata("tls", "default"), TLS, data)
    await c.store.propose(command, actor="user/admin")


def chain_of(c, host):
    served = serving.certificates(c.state, Envelope.of(c.coordinator.keyring))
    return next((chain for hosts, chain, _ in served if host in hosts), None)


def status(c, host):
    return serving.status_of(c.state, "default", host, now_ms=c.store.now_ms())


eventually = partial(waiting.eventually, timeout_s=90)


def verify(chain_pem, roots_pem, host):
    leaf, *others = x509.load_pem_x509_certificates(chain_pem)
    roots = Store(x509.load_pem_x509_certificates(roots_pem))
    PolicyBuilder().store(roots).build_server_verifier(x509.DNSName(host)).verify(leaf, others)


async def test_a_users_secret_is_followed_and_a_bad_version_leaves_the_last_good_one(tmp_path):
    host, first, second = "a.example.org", self_signed("a.example.org"), self_signed("*.example.org")
    async with running_coordinator(tmp_path) as c:
        await put_ingress(c, "web", host, "", secret="tls")
        await eventually(
            lambda: status(c, host).last_error, lambda seen: seen == "secret tls does not exist", what="the problem"
        )
        await put_secret(c, first)
        await eventually(lambda: chain_of(c, host) == chain_of(c, "") == first["tls.crt"], what="the certificate")
        await put_secret(c, first | {"tls.key": second["tls.key"]})
        await eventually(
            lambda: status(c, host).last_error,
            lambda seen: "secret tls: tls.key is not the key" in seen,
            what="the problem",
        )
        assert (status(c, host).state, chain_of(c, host)) == ("Ready", first["tls.crt"])
        await put_secret(c, second)
        await eventually(lambda: chain_of(c, host), lambda seen: seen == second["tls.crt"], what="the next certificate")
        assert status(c, host).last_error == ""
        await c.store.propose(DeleteIngress("default", "web"), actor="user/admin")
        await eventually(lambda: not c.state.table(HostCertificate), what="the records to go")
        assert list(c.state.table(SecretRecord)) == [("default", "tls")]


async def test_the_fabrics_ca_certifies_a_server_only_and_follows_a_rotation(tmp_path):
    host = "web.internal"
    async with running_coordinator(tmp_path, listen__names=("api.internal",)) as c:
        refused = ("api.internal", f"coordinator.{c.trust_domain}", "localhost")
        await put_ingress(c, "web", host, *refused, issuer="fabric")
        first = await eventually(lambda: chain_of(c, host), what="the certificate")
        verify(first, c.admin.bundle_pem, host)
        usages = x509.load_pem_x509_certificate(first).extensions.get_extension_for_class(x509.ExtendedKeyUsage)
        assert list(usages.value) == [x509.ExtendedKeyUsageOID.SERVER_AUTH]
        with pytest.raises(Unauthenticated):
            read_certificate(first)
        await eventually(
            lambda: all("of a coordinator" in status(c, name).last_error for name in refused), what="refusals"
        )
        assert list(c.state.table(SecretRecord)) == [(NAMESPACE, f"tls.{host}")]

        await c.store.propose(DeleteSecret(NAMESPACE, f"tls.{host}"), actor="user/admin")
        await eventually(
            lambda: chain_of(c, host), lambda seen: seen not in (None, first), what="a replacement of the deleted one"
        )

        authority = c.coordinator.identity.authority
        old_root = authority.root_sha256
        async with c.channel() as channel:
            request = authority_pb2.RotateAuthorityRequest(current_root_sha256=old_root)
            await authority_pb2_grpc.AuthorityServiceStub(channel).RotateAuthority(request)
        await eventually(
            lambda: authority.root_of(chain_of(c, host)),
            lambda seen: seen != old_root,
            what="a certificate under the new root",
        )
        verify(chain_of(c, host), authority.public.root_pem.encode(), host)
        verify(chain_of(c, host), c.admin.bundle_pem, host)  # a CA file from before the rotation


async def test_a_namespace_does_not_wait_for_the_backlog_of_another(tmp_path, monkeypatch):
    signed, sign = [], CertificateAuthority.sign_host

    def counted(authority, key, host, ttl_ms):
        signed.append(host)
        return sign(authority, key, host, ttl_ms)

    monkeypatch.setattr(CertificateAuthority, "sign_host", counted)
    async with running_coordinator(tmp_path) as c:
        late = PutIngress(Metadata("web", "other"), IngressSpec((IngressRule("z.test", "/", "Prefix", "web"),)))
        hosts = [f"h{n}.test" for n in range(200)]
        await asyncio.gather(put_ingress(c, "many", *hosts), c.store.propose(late, actor="user/admin"))
        await eventually(lambda: signed, lambda seen: "z.test" in seen, what="the other namespace's turn")
        assert signed.index("z.test") < 150


@contextlib.asynccontextmanager
async def serve(handler, port, tls=None):
    runner = web.ServerRunner(web.Server(handler))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", port, ssl_context=tls).start()
    try:
        yield
    finally:
        await runner.cleanup()


@pytest.mark.slow
async def test_a_new_leader_continues_the_order_once_every_node_answers(tmp_path):
    good, bad, asked = "good.example.org", "bad.example.org", []
    key_file = tmp_path / "eab"
    key_file.write_bytes(base64.urlsafe_b64encode(b"k" * 32).rstrip(b"="))
    binding = {"externalAccountBindingRequired": True, "externalAccountMACKeys": {"id": key_file.read_text()}}
    account = {"acme__contact": "ops@example.org", "acme__eab_key_id": "id", "acme__eab_key_file": key_file}

    async def answer(request):
        asked.append(request.host)
        answers = {token: text for host, token, text in serving.challenges(c.state) if host == good}
        return web.Response(text=answers.get(request.path.rpartition("/")[2], "wrong"))

    with running_pebble(tmp_path / "pebble", **binding) as pebble:
        settings = pebble.settings | account | PATIENT | {"acme__retry_ms": 3_600_000}
        async with running_coordinators(tmp_path, 3, **settings) as cluster, serve(answer, pebble.http_port):
            c = await cluster.leader()
            for node in "ab":
                await c.node(node)
                await c.store.propose(UpdateNode(node, set_labels={INGRESS_LABEL: "true"}), actor="user/admin")
                await c.store.propose(ReportNode(node, NodeState.READY), actor=f"node/{node}")
            await put_ingress(c, "web", bad, good)
            await eventually(
                lambda: len(list(serving.challenges(c.state))), lambda count: count == 2, what="the challenges"
            )
            tokens = [token for _, token, _ in serving.challenges(c.state)]
            await serving.acknowledge(c.store, "a", tokens)

            await cluster.kill((await cluster.leader()).config.id)
            c = await cluster.leader()
            await c.store.read_barrier()
            await asyncio.sleep(0.6)
            assert asked == []
            await serving.acknowledge(c.store, "b", tokens)
            verify(
                await eventually(lambda: chain_of(c, good), what="the certificate"), pebble.root_pem().encode(), good
            )
            await eventually(lambda: status(c, bad).state, lambda state: state == "Failed", what="the failure")
            assert "could not validate" in status(c, bad).last_error
            assert status(c, bad).next_attempt_at_ms > c.store.now_ms() + 1_800_000

            # Each names the order that the first leader made, and the account was created once.
            events = [event.type for event in c.state.events if event.type.startswith("certificate.")]
            assert sorted(events) == [f"certificate.{word}" for word in ("failed", "issued", "ordered", "ordered")]
            assert pebble.logged("accounts in memory") == 1
            assert [name.partition("-")[0] for _, name in sorted(c.state.table(SecretRecord))] == [
                "acme",
                f"tls.{good}",
            ]


@pytest.mark.parametrize(
    ("code", "problem", "retry_after", "delay_s"),
    [
        (429, "rateLimited", "7200", 7200),
        (429, "rateLimited", "Thu, 01 Jan 1970 03:00:00 GMT", 10_800),
        (429, "rateLimited", "soon", 3600),
        (503, "", "90", 90),
    ],
)
async def test_the_delay_that_the_ca_asks_for_is_passed_on(tmp_path, code, problem, retry_after, delay_s):
    class Epoch(SystemClock):
        def now_ms(self):
            return 0

    async def refuse(request):
        if request.method != "POST":
            directory = {name: f"{url}/{name}" for name in ("newNonce", "newAccount", "newOrder")}
            return web.json_response(directory, headers={"Replay-Nonce": "AAAA"})
        if not problem:
            return web.Response(status=code, headers={"Retry-After": retry_after})
        body = {"type": f"urn:ietf:params:acme:error:{problem}", "detail": "too many\x1b[2J"}
        return web.json_response(body, status=code, headers={"Retry-After": retry_after})

    port, key, tls = free_port(), new_private_key(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    url, authority = (
        f"https://localhost:{port}",
        CertificateAuthority.create(tmp_path / "ca", "ca.example", SystemClock()),
    )
    load_pem(tls, authority.sign_host(key.public_key(), "localhost", 3_600_000).chain_pem + key_pem(key))
    client = AcmeClient(AcmeConfig(url, True, ca_file=tmp_path / "ca" / "root.pem"), key_pem(key), Epoch())
    async with serve(refuse, port, tls):
        with pytest.raises(AcmeFailure) as raised:
            await asyncio.to_thread(client.order, "a.example.org", key_pem(key))
    assert (raised.value.retry_after_ms, raised.value.order_lost) == (delay_s * 1000, False)
    assert raised.value.message.isprintable()
