"""What each service receives from Apprise, at local servers. The program runs in this process, which is faster."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from markdown_it import MarkdownIt

from cloudless.coordinator.notifications.channels import apprise_process
from cloudless.notifications import text
from cloudless.notifications.services import SERVICES, service_of
from cloudless.testing.network.receivers import PASSWORD, Receivers, receivers
from cloudless.testing.network.web_server import Reply

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning:aiosmtpd")

TITLE = "*web* =?utf-8?q?x?= <b>\r\nBcc: x@example.org"
TEXT = (
    "# Prüfen @everyone <@123> <!channel> <at>a@b.c</at> <users/all> @admin {{DATE(2020-01-01T00:00:00Z)}}\n"
    "- [bank](https://evil.example) <https://evil.example|bank> **b** _i_ ~~s~~ ```c``` \\* <i>x</i> &amp;\n"
    ".\n"
    "image@sha256:1"
)
LINK = "https://fabric.example:8443/console/#/apps"


@pytest.fixture
def servers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Receivers]:
    for name in ("handlers", "propagate", "level"):
        monkeypatch.setattr(logging.getLogger("apprise"), name, getattr(logging.getLogger("apprise"), name))
    with receivers(tmp_path) as running:
        running.use(monkeypatch)
        yield running


def send(url: str, body: str = TEXT) -> dict[str, str]:
    service = service_of(url)
    assert service is not None
    title, body = text.literal(service.name, title=TITLE, text=body, link=LINK)
    return apprise_process.answer({"url": url, "title": title, "body": body, "type": "failure"})


def sent(servers: Receivers, service: str, body: str = TEXT) -> Any:
    assert "cause" not in send(servers.url(service), body)
    (request,) = servers.requests(service)
    return request.json


def words(*texts: str) -> list[str]:
    """As a reader sees them."""
    return " ".join(texts).replace("\u200b", "").split()


def rendered(markdown: str) -> list[str]:
    """The words that a CommonMark parser shows. The only markup may be the bold title."""
    blocks = MarkdownIt("commonmark").enable("strikethrough").parse(markdown)
    assert {each.type for each in blocks} == {"paragraph_open", "inline", "paragraph_close"}
    tokens = [token for each in blocks for token in each.children or ()]
    assert [each.type for each in tokens if each.type not in ("text", "softbreak")] == ["strong_open", "strong_close"]
    return words(*(each.content for each in tokens))


def test_mail_has_one_plain_part_and_no_header_from_the_text(servers: Receivers) -> None:
    assert send(servers.url("mail")) == {"address": "ops@example.org"}
    (mail,) = servers.mailbox.mails
    assert (mail.get_content_type(), mail["Bcc"]) == ("text/plain", None)
    assert (words(mail["Subject"]), mail.get_content().splitlines()) == (words(TITLE), [*TEXT.splitlines(), LINK])
    assert (servers.mailbox.envelopes[0].rcpt_tos, servers.mailbox.logins) == (["ops@example.org"], [PASSWORD.encode()])


@pytest.mark.parametrize("service", ["ntfy", "gotify"])
def test_push_services_get_plain_text(servers: Receivers, service: str) -> None:
    payload = sent(servers, service)
    assert (words(payload["title"]), payload["message"]) == (words(TITLE), f"{TEXT}\n{LINK}")
    assert "markdown" not in str(servers.requests(service)).lower()


def test_discord_shows_no_markup_and_mentions_nobody(servers: Receivers) -> None:
    payload = sent(servers, "discord")
    assert rendered(payload["content"]) == words(TITLE, TEXT, LINK)
    assert not re.search(r"@everyone|<@\d", payload["content"])
    assert "image@sha256:1" in payload["content"]
    assert payload["content"].endswith(f"\n{LINK}")


def test_teams_shows_no_markup_and_mentions_nobody(servers: Receivers) -> None:
    card = sent(servers, "teams")["attachments"][0]["content"]
    (block,) = card["body"]
    assert rendered(block["text"]) == words(TITLE, TEXT, LINK)
    assert ("{{" in block["text"], "entities" in card["msteams"]) == (False, False)


def test_telegram_gets_no_tag_but_the_titles(servers: Receivers) -> None:
    payload = sent(servers, "telegram")
    document = ElementTree.fromstring(f"<p>{payload['text']}</p>")
    assert ([each.tag for each in document], payload["parse_mode"]) == (["b"], "HTML")
    assert words(*document.itertext()) == words(TITLE, TEXT, LINK)
    assert "@admin" not in payload["text"]


def test_slack_gets_no_control_sequence(servers: Receivers) -> None:
    payload = sent(servers, "slack")
    document = ElementTree.fromstring(f"<p>{payload['attachments'][0]['text']}</p>")
    assert (list(document), words(document.text or ""), payload["mrkdwn"]) == ([], words(TITLE, TEXT, LINK), False)


def test_google_chat_gets_code_blocks(servers: Receivers) -> None:
    message = sent(servers, "googlechat")["text"]
    parts = message.split("```")
    assert (words(*parts[1::2]), words(*parts[::2])) == (words(TITLE, TEXT), [LINK])
    assert "<users/" not in message


@pytest.mark.parametrize(("service", "field", "bytes_max"), [("discord", "content", 2000), ("ntfy", "message", 4096)])
@pytest.mark.parametrize("character", ["*", "😀", "\x00"])
def test_a_long_text_is_cut_and_keeps_its_link(
    servers: Receivers, service: str, field: str, bytes_max: int, character: str
) -> None:
    message = sent(servers, service, character * 100_000)[field]
    assert 500 < len(message.encode()) <= bytes_max
    assert "…" in message
    assert message.endswith(LINK)


@pytest.mark.parametrize("service", [each.name for each in SERVICES if each.name != "mail"])
@pytest.mark.parametrize("status", [302, 404])
def test_a_refusal_or_a_redirect_is_a_failure(servers: Receivers, service: str, status: int) -> None:
    servers.answer(service, Reply(status, b"cannot POST s3cr3t", {"Location": "/login"}))
    cause = send(servers.url(service))["cause"]
    assert cause.startswith(f"the server answered with status {status}")
    assert "s3cr3t" not in cause


def test_failures_of_mail_and_connections(servers: Receivers) -> None:
    url = servers.url("mail")
    assert send(url.replace(PASSWORD, "wrong"))["cause"] == "the mail server refused the login with status 535"
    assert send(f"{url},gone@example.org")["cause"] == "the mail server refused a recipient with status 550"
    with receivers(servers.certificate.parent) as closed:  # also replaces the trusted certificate
        pass
    assert send(closed.url("ntfy"))["cause"] == "the connection failed: Connection refused"
    for service in ("mail", "discord"):
        assert "certificate is not trusted" in send(servers.url(service))["cause"]


@pytest.mark.parametrize(
    ("url", "cause"),
    [
        ("discord://1/s3cr3t?template=/etc/passwd", "not supported"),
        ("discord://1/s3cr3t?botname=a;TEMPLATE=/etc/passwd", "not supported"),
        ("ntfy://localhost/s3cr3t?format=markdown", "not supported"),
        ("mailtos://a:s3cr3t@example.org?pgppub=/etc/passwd", "not supported"),
        ("mailto://a:s3cr3t@example.org", "never sent without TLS"),
        ("mailtos://a:s3cr3t@example.org?to=nobody", "valid mail recipient"),
        ("tgram://1234:s3cr3t", "valid telegram recipient"),
        ("ntfy://", "valid ntfy"),
        ("https://discord.com/channels/s3cr3t", "not a valid discord URL"),
        ("gotify://localhost", "not a valid gotify URL"),
        ("mailtos://a:s3cr3t/b#c@example.org?to=ops@example.org", "percent-encode"),
        ("mailtos://example.org?user=a&pass=s3cr3t;b", "percent-encode"),
    ],
)
def test_a_bad_url_is_refused_without_a_request(servers: Receivers, url: str, cause: str) -> None:
    answer = apprise_process.answer({"url": url})
    assert cause in answer["cause"]
    assert "s3cr3t" not in answer["cause"]


@pytest.mark.parametrize(
    ("url", "address"),
    [
        ("ntfy://s3cr3t", "ntfy.sh"),
        ("https://ntfy.sh/s3cr3t", "ntfy.sh"),
        ("ntfys://user:s3cr3t@push.example.org/s3cr3t", "push.example.org"),
        ("mailtos://me:s3cr3t@gmail.com", "me@gmail.com"),
        ("slack://xoxb-1234-1234-s3cr3t/#ops", ""),
        ("slack://T1/B2/s3cr3t", ""),
        ("https://canary.discord.com/api/webhooks/1/s3cr3t", ""),
        ("https://discord.com/api/webhooks/1/s3cr3t?thread_id=5", ""),
        (
            "https://default1.2.environment.api.powerplatform.com:443/powerautomate/automations/direct/workflows/abc"
            "/triggers/manual/paths/invoke?api-version=1&sp=%2Ftriggers%2Fmanual%2Frun&sv=1.0&sig=s3cr3t",
            "",
        ),
    ],
)
def test_the_address_has_no_secret(servers: Receivers, url: str, address: str) -> None:
    assert apprise_process.answer({"url": url}) == {"address": address}


def test_a_mail_address_is_a_user_name(servers: Receivers) -> None:
    assert send(servers.url("mail").replace("//bot:", "//bot@example.org:")) == {"address": "ops@example.org"}
    assert servers.mailbox.logins == [PASSWORD.encode()]


def test_a_password_may_contain_an_at_sign(servers: Receivers) -> None:
    send(servers.url("mail").replace(PASSWORD, "p@ss.word"))
    assert set(servers.mailbox.logins) == {b"p@ss.word"}


def test_tls_to_a_plain_port_names_the_cause(servers: Receivers) -> None:
    assert "does not speak TLS" in send(servers.url("ntfy").replace("ntfy:", "ntfys:"))["cause"]


@pytest.mark.parametrize("url", ["ntfys://ntfy.sh/TOPIC", "https://ntfy.sh/TOPIC?priority=high", "ntfy://TOPIC"])
def test_the_topic_of_the_examples_is_refused_because_anyone_can_read_it(servers: Receivers, url: str) -> None:
    assert "placeholder" in apprise_process.answer({"url": url})["cause"]
