"""Mail against aiosmtpd, and webhooks."""

from __future__ import annotations

import asyncio
import contextlib
import email.policy
import ssl
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from typing import Any

import pytest
from aiosmtpd.smtp import SMTP, AuthResult
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from cloudless.builtin_worker.exchange import OutboundClient
from cloudless.builtin_worker.task import Failed, Task
from cloudless.builtin_worker.worker import outcome
from cloudless.testing.network.web_server import Reply, web_server

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning:aiosmtpd")

FACTS = {
    "run": {"id": "12", "namespace": "shop", "workflow": "orders"},
    "event": {"step": "review", "token": 4, "key": "k", "assignees": ["user/a"], "deadlineMs": 0, "timeMs": 0},
}
Tls = tuple[ssl.SSLContext, ssl.SSLContext]


@pytest.fixture(scope="module")
def tls(tmp_path_factory: pytest.TempPathFactory) -> Tls:
    """Of a server named localhost, and of a client that trusts it."""
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=localhost")
    builder = x509.CertificateBuilder(
        name, name, key.public_key(), 1, datetime(2020, 1, 1, tzinfo=UTC), datetime(2999, 1, 1, tzinfo=UTC)
    )
    signed = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), False).sign(
        key, hashes.SHA256()
    )
    pem, file = serialization.Encoding.PEM, tmp_path_factory.mktemp("tls") / "server.pem"
    file.write_bytes(
        signed.public_bytes(pem)
        + key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.load_cert_chain(file)
    client.load_verify_locations(file)
    return server, client


class Mailbox:
    def __init__(self) -> None:
        self.port, self.envelopes, self.logins, self.status = 0, list[Any](), list[bytes](), "250 OK"

    async def handle_RCPT(self, _server: Any, _session: Any, envelope: Any, address: str, _options: Any) -> str:
        if address.startswith("gone@"):
            return "550 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:
        self.envelopes.append(envelope)
        return self.status

    def check(self, _server: Any, _session: Any, _envelope: Any, _mechanism: str, data: Any) -> AuthResult:
        self.logins.append(data.password)
        return AuthResult(success=data.password == b"hunter22", handled=False)


@contextlib.asynccontextmanager
async def mailbox(mode: str, tls: Tls) -> AsyncIterator[Mailbox]:
    box = Mailbox()

    def protocol() -> SMTP:
        context = tls[0] if mode == "StartTLS" else None
        return SMTP(box, hostname="localhost", tls_context=context, authenticator=box.check, auth_require_tls=False)

    loop = asyncio.get_running_loop()
    with contextlib.closing(
        await loop.create_server(protocol, "127.0.0.1", 0, ssl=tls[0] if mode == "TLS" else None)
    ) as server:
        box.port = server.sockets[0].getsockname()[1]
        yield box


async def send(box: Mailbox, mode: str, client: ssl.SSLContext, password: str = "hunter22", **changes: Any) -> Any:
    mail = {"host": "localhost", "port": box.port, "tls": mode, "username": "bot", "from": "bot@example.com"}
    given = FACTS | {
        "message": "Prüfen\n.\nBcc: x@example.com",
        "mail": mail | {"to": ["a@example.com", ["b@example.com"]]} | changes,
    }
    async with OutboundClient(client) as outside:
        return await outcome("notify", Task(given, "key", secrets={"password": password} if password else {}), outside)


@pytest.mark.parametrize(("mode", "password"), [("StartTLS", "hunter22"), ("TLS", "hunter22"), ("None", "")])
async def test_a_mail_arrives(tls: Tls, mode: str, password: str) -> None:
    async with mailbox(mode, tls) as box:
        assert [await send(box, mode, tls[1], password) for _ in range(2)] == ["null"] * 2
    first, again = (email.message_from_bytes(each.content, policy=email.policy.default) for each in box.envelopes)
    assert box.envelopes[0].rcpt_tos == ["a@example.com", "b@example.com"]
    assert first["Subject"] == "Step review of workflow shop/orders is waiting (run 12)"
    assert first.get_content().splitlines() == ["Prüfen", ".", "Bcc: x@example.com"]
    assert first["Message-ID"] == again["Message-ID"]
    assert len(box.logins) == (2 if password else 0)


async def test_the_password_goes_only_to_a_trusted_server_over_tls(tls: Tls) -> None:
    async with mailbox("None", tls) as plain, mailbox("StartTLS", tls) as secure:
        assert "does not offer STARTTLS" in (await send(plain, "StartTLS", tls[1])).message
        assert "never sent without TLS" in (await send(plain, "None", tls[1])).message
        assert "not trusted" in (await send(secure, "StartTLS", ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))).message
    assert plain.logins == secure.logins == plain.envelopes == []


async def test_refusals_of_the_mail_server(tls: Tls) -> None:
    async with mailbox("StartTLS", tls) as box:
        login = await send(box, "StartTLS", tls[1], "wrong")
        box.status = "451 try later"
        busy = await send(box, "StartTLS", tls[1])
        for to in (["a@example.com\r\nBcc: b@example.com"], ["a@example.com, b@example.com"], [None], [[]]):
            assert (await send(box, "StartTLS", tls[1], to=to)).code == "InvalidRequest"
    assert (login.message, login.permanent) == ("the mail server localhost refused the login with status 535", True)
    assert (busy.code, busy.permanent) == ("MailRefused", False)


async def test_a_mail_that_misses_one_recipient_fails(tls: Tls) -> None:
    async with mailbox("None", tls) as box:
        failure = await send(box, "None", tls[1], "", to=["a@example.com", "gone@example.com"])
    assert failure.message == "the mail server localhost refused 1 of 2 recipients with status 550"
    assert (failure.permanent, box.envelopes[0].rcpt_tos) == (True, ["a@example.com"])


async def test_a_webhook_may_have_a_secret_url() -> None:
    with web_server() as web:
        web.routes["/T0/secret"] = Reply(500, b"cannot POST /T0/secret")
        task = Task(FACTS | {"webhook": {"url": ""}}, "key", secrets={"url": f"{web.url}/T0/secret"})
        async with OutboundClient() as outside:
            failure = await outcome("notify", task, outside)
    assert isinstance(failure, Failed)
    assert (failure.message, task.info) == ("the webhook answered 500 Internal Server Error", {"status": 500})
    body = web.requests[0].json
    assert (body["run"], body["step"], body["assignees"]) == ("12", "review", ["user/a"])
    assert "cloudlessctl task list -n shop" in body["text"]
