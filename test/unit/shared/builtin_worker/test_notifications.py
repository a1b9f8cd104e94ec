"""Mail against aiosmtpd, and webhooks."""

from __future__ import annotations

import email.policy
import re
import socket
import ssl
from pathlib import Path
from typing import Any

import pytest

from cloudless.builtin_worker.exchange import OutboundClient
from cloudless.builtin_worker.task import Failed, Task
from cloudless.builtin_worker.worker import outcome
from cloudless.testing.network.receivers import Mailbox, mailbox, receivers, server_tls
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
    server, certificate = server_tls(tmp_path_factory.mktemp("tls"))
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.load_verify_locations(certificate)
    return server, client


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
    with mailbox(mode, tls[0]) as box:
        assert [await send(box, mode, tls[1], password) for _ in range(2)] == ["null"] * 2
    first, again = (email.message_from_bytes(each.content, policy=email.policy.default) for each in box.envelopes)
    assert box.envelopes[0].rcpt_tos == ["a@example.com", "b@example.com"]
    assert first["Subject"] == "Step review of workflow shop/orders is waiting (run 12)"
    assert first.get_content().splitlines() == ["Prüfen", ".", "Bcc: x@example.com"]
    assert first["Message-ID"] == again["Message-ID"]
    assert len(box.logins) == (2 if password else 0)


async def test_the_password_goes_only_to_a_trusted_server_over_tls(tls: Tls) -> None:
    with mailbox("None", tls[0]) as plain, mailbox("StartTLS", tls[0]) as secure:
        assert "does not offer STARTTLS" in (await send(plain, "StartTLS", tls[1])).message
        assert "never sent without TLS" in (await send(plain, "None", tls[1])).message
        assert "not trusted" in (await send(secure, "StartTLS", ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))).message
    assert plain.logins == secure.logins == plain.envelopes == []


async def test_refusals_of_the_mail_server(tls: Tls) -> None:
    with mailbox("StartTLS", tls[0]) as box:
        login = await send(box, "StartTLS", tls[1], "wrong")
        box.status = "451 try later"
        busy = await send(box, "StartTLS", tls[1])
        for to in (["a@example.com\r\nBcc: b@example.com"], ["a@example.com, b@example.com"], [None], [[]]):
            assert (await send(box, "StartTLS", tls[1], to=to)).code == "InvalidRequest"
    assert (login.message, login.permanent) == ("the mail server localhost refused the login with status 535", True)
    assert (busy.code, busy.permanent) == ("MailRefused", False)


async def test_a_mail_that_misses_one_recipient_fails(tls: Tls) -> None:
    with mailbox("None", tls[0]) as box:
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


async def test_the_greeting_is_not_a_bare_host_name(tls: Tls, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "gethostname", lambda: "cloudless-worker")
    with mailbox("StartTLS", tls[0]) as box:
        assert await send(box, "StartTLS", tls[1]) == "null"


async def test_discord_and_google_chat_get_their_own_payloads(tmp_path: Path) -> None:
    with receivers(tmp_path) as servers:

        class Local(OutboundClient):
            async def send(self, method: str, url: str, *arguments: Any, **options: Any) -> Any:
                return await super().send(method, re.sub("https://[^/]+", servers.web.url, url), *arguments, **options)

        async with Local() as outside:
            for url in (servers.url("discord"), servers.url("googlechat"), servers.url("discord") + "/slack"):
                task = Task(FACTS | {"webhook": {"url": url}, "message": "*Hi* @everyone"}, "key")
                assert await outcome("notify", task, outside) == "null"
    discord, chat, as_slack = (each.json for each in servers.web.requests)
    assert discord == {"content": "\\*Hi\\* @\u200beveryone", "allowed_mentions": {"parse": []}}
    assert chat == {"text": "```\n*Hi* @everyone\n```"}
    assert as_slack["text"] == "*Hi* @everyone"  # this endpoint has always worked


async def test_a_mail_has_the_title_on_one_line_and_a_link() -> None:
    facts = FACTS | {"title": "Pay Ann?\r\nBcc: x@example.com", "console": "https://c.example"}
    with mailbox("None", ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)) as box:
        mail = {"host": "localhost", "port": box.port, "tls": "None", "from": "bot@example.com", "to": ["a@b.example"]}
        async with OutboundClient() as outside:
            await outcome("notify", Task(facts | {"mail": mail}, "key"), outside)
            await outcome("notify", Task(facts | {"mail": mail}, "key", secrets={"answerCode": "c0de"}), outside)
            nowhere = Task(facts | {"mail": mail, "console": ""}, "key", secrets={"answerCode": "c0de"})
            failure = await outcome("notify", nowhere, outside)
    page, link, neither = box.mails
    assert (page["Subject"], page["Bcc"]) == ("Pay Ann? Bcc: x@example.com (shop/orders, run 12)", None)
    assert page.get_content().splitlines()[-1] == "https://c.example/tasks/shop/12/4"
    assert link.get_content().splitlines()[-1] == "https://c.example/approval#code=c0de"
    assert "no link to answer by" in neither.get_content()
    assert (failure.code, failure.permanent) == ("NoConsoleAddress", True)


async def test_a_title_is_no_markup_in_a_chat(tmp_path: Path) -> None:
    with receivers(tmp_path) as servers:

        class Local(OutboundClient):
            async def send(self, method: str, url: str, *arguments: Any, **options: Any) -> Any:
                return await super().send(method, re.sub("https://[^/]+", servers.web.url, url), *arguments, **options)

        async with Local() as outside:
            for url in (servers.url("slack"), servers.url("webhook")):
                given = FACTS | {"webhook": {"url": url}, "title": "<!channel> [a](b) @all", "message": "*Hi*"}
                assert await outcome("notify", Task(given, "key"), outside) == "null"
    slack, other = (each.json["text"] for each in servers.web.requests)
    assert slack == "&lt;!channel&gt; [a](b) @\u200ball\n*Hi*"
    assert other == "\\<!channel\\> \\[a\\](b) @\u200ball\n*Hi*"
