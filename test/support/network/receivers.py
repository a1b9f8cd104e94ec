"""Local servers that receive notifications: a mail server, and one that speaks the HTTP protocols of the services.

Apprise has the hosts of Discord, Slack, Telegram and others built in. `Receivers.environment` makes it connect through
the local server as its proxy, which answers in their place and forwards nothing.
"""

from __future__ import annotations

import asyncio
import email.policy
import re
import ssl
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import pytest
from aiosmtpd.smtp import SMTP, AuthResult
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from cloudless.testing.network.web_server import Reply, Request, WebServer, web_server

PASSWORD: Final = "hunter22"  # noqa: S105
_TEAMS: Final = "prod-1.westeurope.logic.azure.com"
_HOSTS: Final = ("localhost", "discord.com", "hooks.slack.com", "api.telegram.org", "chat.googleapis.com", _TEAMS)
_PATHS: Final = {
    "ntfy": "/",
    "gotify": "/message",
    "webhook": "/hook/s3cr3t",
    "heartbeat": "/ping/s3cr3t",
    "discord": "/api/webhooks/1234/s3cr3t",
    "slack": "/services/T1/B2/s3cr3t",
    "telegram": "/bot1234:s3cr3t/sendMessage",
    "googlechat": "/v1/spaces/AAA/messages",
    "teams": "/workflows/abc/triggers/manual/paths/invoke",
}


@dataclass
class Mailbox:
    """aiosmtpd's handler. It refuses the recipient gone@, and a greeting that RFC 5321 (4.1.1.1) does not allow."""

    port: int = 0
    status: str = "250 OK"
    envelopes: list[Any] = field(default_factory=list)
    logins: list[bytes] = field(default_factory=list)

    @property
    def mails(self) -> list[Any]:
        return [email.message_from_bytes(each.content, policy=email.policy.default) for each in self.envelopes]

    async def handle_RCPT(self, _server: Any, session: Any, envelope: Any, address: str, _options: Any) -> str:  # noqa: N802
        if not re.fullmatch(r"[\w-]+(\.[\w-]+)+|\[[\d.]+\]|\[IPv6:[\da-f:.]+\]", session.host_name):
            return "504 Helo command rejected: need fully-qualified hostname"
        if address.startswith("gone@"):
            return "550 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:  # noqa: N802
        self.envelopes.append(envelope)
        return self.status

    def check(self, _server: Any, _session: Any, _envelope: Any, _mechanism: str, data: Any) -> AuthResult:
        self.logins.append(data.password)
        return AuthResult(success=data.password == PASSWORD.encode(), handled=False)


@contextmanager
def mailbox(mode: str, tls: ssl.SSLContext) -> Iterator[Mailbox]:
    """`mode` is StartTLS, TLS or None. The server has a thread of its own."""
    box = Mailbox()

    def protocol() -> SMTP:
        context = tls if mode == "StartTLS" else None
        return SMTP(box, hostname="localhost", tls_context=context, authenticator=box.check, auth_require_tls=False)

    port, stop = Future[int](), Future[None]()

    async def serve() -> None:
        listen = asyncio.get_running_loop().create_server
        with closing(await listen(protocol, "127.0.0.1", 0, ssl=tls if mode == "TLS" else None)) as server:
            port.set_result(server.sockets[0].getsockname()[1])
            await asyncio.wrap_future(stop)

    thread = threading.Thread(target=asyncio.run, args=(serve(),), daemon=True)
    thread.start()
    try:
        box.port = port.result(60)
        yield box
    finally:
        stop.set_result(None)
        thread.join()


def server_tls(directory: Path) -> tuple[ssl.SSLContext, Path]:
    """A server's context, and its self-signed certificate for clients to trust."""
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=localhost")
    builder = x509.CertificateBuilder(
        name, name, key.public_key(), 1, datetime(2020, 1, 1, tzinfo=UTC), datetime(2999, 1, 1, tzinfo=UTC)
    ).add_extension(x509.SubjectAlternativeName(map(x509.DNSName, _HOSTS)), False)
    pem, file = serialization.Encoding.PEM, directory / "receivers.pem"
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    file.write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(pem) + private)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    return context, file


@dataclass
class Receivers:
    web: WebServer
    mailbox: Mailbox
    certificate: Path

    @property
    def environment(self) -> dict[str, str]:
        """For the coordinators. gRPC reads only `https_proxy` in lower case."""
        trusted = dict.fromkeys(("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"), str(self.certificate))
        return {"HTTPS_PROXY": self.web.url, "no_proxy": "127.0.0.1,localhost", **trusted}

    def use(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """For this process and its children."""
        monkeypatch.delenv("https_proxy", raising=False)  # it would take precedence
        for name, value in self.environment.items():
            monkeypatch.setenv(name, value)

    def url(self, service: str) -> str:
        """A channel's URL. Each contains the secret s3cr3t or PASSWORD."""
        local, path = self.web.url.removeprefix("http://"), _PATHS.get(service)
        return {
            "mail": f"mailtos://bot:{PASSWORD}@localhost:{self.mailbox.port}?from=bot@example.org&to=ops@example.org",
            "ntfy": f"ntfy://{local}/s3cr3t",
            "gotify": f"gotify://{local}/s3cr3t",
            "discord": f"https://discord.com{path}",
            "slack": f"https://hooks.slack.com{path}",
            "telegram": "tgram://1234:s3cr3t/5678",
            "googlechat": f"https://chat.googleapis.com{path}?key=k&token=s3cr3t",
            "teams": f"https://{_TEAMS}:443{path}?api-version=2016-06-01&sp=%2Ftriggers%2Fmanual%2Frun&sv=1.0&sig=s3cr3t",
        }.get(service, f"{self.web.url}{path}")

    def requests(self, service: str) -> list[Request]:
        """Including those that were refused."""
        return self.web.to(_PATHS[service])

    def answer(self, service: str, reply: Reply) -> None:
        self.web.routes[_PATHS[service]] = reply

    def texts(self, service: str) -> list[str]:
        """The title and body of each message to mail, ntfy, Discord or the webhook, as sent."""
        if service == "mail":
            return [f"{mail['Subject']}\n{mail.get_content()}" for mail in self.mailbox.mails]
        fields = {"ntfy": ("title", "message"), "discord": ("content",), "webhook": ("title", "body")}[service]
        return ["\n".join(each.json[name] for name in fields) for each in self.requests(service)]


def _discord(request: Request) -> Reply:
    if not (request.json.get("content") or request.json.get("embeds")):
        return Reply(400, {"message": "Cannot send an empty message", "code": 50006})
    if len(request.json.get("content", "")) > 2000:
        return Reply(400, {"message": "Invalid Form Body", "code": 50035})
    return Reply(204)


def _google_chat(request: Request) -> Reply:
    unknown = set(request.json) - {"text", "thread", "cardsV2"}
    return Reply(400, {"error": {"status": "INVALID_ARGUMENT"}}) if unknown else Reply(200, {})


@contextmanager
def receivers(directory: Path) -> Iterator[Receivers]:
    tls, certificate = server_tls(directory)
    with web_server(proxy_tls=tls) as web, mailbox("StartTLS", tls) as box:
        web.routes |= {_PATHS["discord"]: _discord, _PATHS["googlechat"]: _google_chat}
        web.routes |= {_PATHS["slack"]: Reply(200, b"ok"), _PATHS["teams"]: Reply(202)}
        yield Receivers(web, box, certificate)
