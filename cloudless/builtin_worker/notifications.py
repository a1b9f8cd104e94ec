"""Notifies users of a task, at a webhook or mail server that the workflow names. Coordinators serve `channel`."""

import asyncio
import contextlib
import hashlib
import re
import smtplib
import socket
import ssl
from collections.abc import Mapping
from datetime import UTC, datetime
from email.message import EmailMessage
from email.utils import format_datetime
from typing import Any, Final

from cloudless.builtin_worker.exchange import JSON, OutboundClient, cause_of, headers_of
from cloudless.builtin_worker.task import INVALID_REQUEST, Failed, Task
from cloudless.notifications.services import service_of
from cloudless.notifications.tasks import ANSWER_CODE, NO_ADDRESS, NO_ADDRESS_MESSAGE, TaskMessage, task_message
from cloudless.notifications.text import literal
from cloudless.workflow.engine.values import json_values

RECIPIENTS_MAX: Final = 100
_SMTP_TIMEOUT_S: Final = 30.0
# One plain address, so that a value can neither add recipients nor headers.
_ADDRESS: Final = re.compile(r"[A-Za-z0-9.!#$%&'*+/=^_`{|}~-]{1,64}@[A-Za-z0-9-]{1,63}(\.[A-Za-z0-9-]{1,63}){0,8}")


async def execute(task: Task, outside: OutboundClient) -> None:
    """Sends the notification by mail or webhook, and then fails if its answer code has no link."""
    code = task.secrets.get(ANSWER_CODE, "")
    message = task_message(task.input, code)
    if "mail" in task.input:
        await _mail(task, message.subject, _lines(message.title, message.text, message.link), outside.tls)
    else:
        await _post(task, message, outside)
    if code and not message.link:
        raise Failed(NO_ADDRESS, NO_ADDRESS_MESSAGE, permanent=True)


def _lines(*parts: str) -> str:
    """Joins the non-empty parts with newlines."""
    return "\n".join(part for part in parts if part)


async def _post(task: Task, message: TaskMessage, outside: OutboundClient) -> None:
    """Posts the message as JSON to the webhook, records the status, and raises unless it is a success."""
    url, who = task.secrets.get("url") or task.input["webhook"]["url"], "the webhook"
    body = _payload(url, message)
    headers = headers_of(task, {}) | {"content-type": JSON}
    answer = await outside.send("POST", url, headers, json_values.encode(body).encode(), limit_bytes=4096, who=who)
    task.info["status"] = answer.status
    if not answer.ok:
        raise answer.failure(who)


def _payload(url: str, message: TaskMessage) -> dict[str, Any]:
    """Returns the webhook's JSON body, in the format of the chat service that the URL belongs to."""
    service = found.name if (found := service_of(url)) else ""
    whole = {"title": "", "text": _lines(message.title, message.text), "link": message.link}
    if service == "discord" and not url.partition("?")[0].rstrip("/").endswith("/slack"):
        return {"content": literal(service, **whole)[1], "allowed_mentions": {"parse": []}}
    if service == "googlechat":  # it refuses unknown fields
        return {"text": literal(service, **whole)[1]}
    # Slack and Mattermost show `text` as markup. The author may have used that in the message, but not in the title.
    title = literal("slack" if service == "slack" else "discord", title="", text=message.title)[1]
    return {"text": _lines(title, message.text, message.link), **message.facts}


async def _mail(task: Task, subject: str, text: str, tls: ssl.SSLContext) -> None:
    """Sends one mail over SMTP, records the recipients' counts, and raises if any was refused."""
    settings, password = task.input["mail"], task.secrets.get("password", "")
    recipients = [address for entry in settings["to"] for address in (entry if isinstance(entry, list) else [entry])]
    valid = all(isinstance(address, str) and _ADDRESS.fullmatch(address) for address in (settings["from"], *recipients))
    if not valid or not 0 < len(recipients) <= RECIPIENTS_MAX:
        message = f"a mail needs a sender and 1 to {RECIPIENTS_MAX} recipients, each a plain address"
        raise Failed(INVALID_REQUEST, message, permanent=True)
    if password and settings["tls"] == "None":
        raise Failed(INVALID_REQUEST, "a password is never sent without TLS; use smtp:// or smtps://", permanent=True)
    if not (settings.get("username", "") + password).isascii():
        raise Failed(INVALID_REQUEST, "the user name and password for mail must be ASCII", permanent=True)
    mail = EmailMessage()
    mail["From"], mail["To"], mail["Subject"] = settings["from"], ", ".join(recipients), " ".join(subject.split())
    mail["Date"] = format_datetime(datetime.fromtimestamp(task.input["event"]["timeMs"] / 1000, UTC))
    # The same for each attempt, so that mail programs show a repeated delivery once.
    mail["Message-ID"] = f"<{hashlib.sha256(task.key.encode()).hexdigest()[:32]}@{settings['from'].partition('@')[2]}>"
    mail["Auto-Submitted"] = "auto-generated"
    mail.set_content(text, cte="quoted-printable")
    delivery = _Delivery(settings, password, tls)
    try:
        refused = await asyncio.to_thread(delivery.send, mail, recipients)
    except OSError as error:  # includes smtplib's errors
        raise _failure(error, f"the mail server {settings['host']}") from None
    finally:
        delivery.abort()
    task.info |= {"accepted": len(recipients) - len(refused), "refused": len(refused)}
    if refused:
        what = f"{len(refused)} of {len(recipients)} recipients with status {min(refused)}"
        raise Failed("MailRefused", f"the mail server {settings['host']} refused {what}", permanent=min(refused) >= 500)


class _Delivery:
    def __init__(self, settings: Mapping[str, Any], password: str, tls: ssl.SSLContext) -> None:
        self._settings, self._password, self._tls = settings, password, tls
        self._server: smtplib.SMTP | None = None
        self._aborted = False

    def send(self, mail: EmailMessage, recipients: list[str]) -> list[int]:
        """Sends the mail, which blocks. Returns the status of each recipient that was refused, unless all were."""
        settings = self._settings
        # Without a local host name, smtplib would query the resolver for one.
        where = {"host": settings["host"], "port": settings["port"], "local_hostname": "localhost"}
        if settings["tls"] == "TLS":
            server: smtplib.SMTP = smtplib.SMTP_SSL(**where, timeout=_SMTP_TIMEOUT_S, context=self._tls)
        else:
            server = smtplib.SMTP(**where, timeout=_SMTP_TIMEOUT_S)
        self._server = server
        with contextlib.closing(server):
            if self._aborted:
                raise ConnectionAbortedError
            # A container has no full host name, so it greets with an address literal (RFC 5321, 4.1.3).
            assert server.sock is not None
            address = server.sock.getsockname()[0].partition("%")[0]
            server.local_hostname = f"[IPv6:{address}]" if ":" in address else f"[{address}]"
            if settings["tls"] == "StartTLS":
                server.starttls(context=self._tls)
            if self._password:
                server.login(settings["username"], self._password)
            refused = server.send_message(mail, settings["from"], recipients)
            with contextlib.suppress(OSError):  # the mail was accepted
                server.quit()
        return [code for code, _ in refused.values()]

    def abort(self) -> None:
        """Ends `send` from another thread."""
        self._aborted = True
        if self._server is not None and (connection := self._server.sock) is not None:
            with contextlib.suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)


def _failure(error: OSError, who: str) -> Failed:
    """Converts an SMTP error to a failure, without the server's text, which may quote addresses and credentials."""
    if isinstance(error, smtplib.SMTPNotSupportedError):
        return Failed("MailRefused", f"{who} does not offer STARTTLS, or no login", permanent=True)
    if isinstance(error, smtplib.SMTPRecipientsRefused):
        what, code = "all recipients", min(code for code, _ in error.recipients.values())
    elif isinstance(error, smtplib.SMTPResponseException):
        what, code = "the login" if isinstance(error, smtplib.SMTPAuthenticationError) else "the mail", error.smtp_code
    else:
        return Failed("ConnectionFailed", f"the request to {who} failed: {cause_of(error)}")
    return Failed("MailRefused", f"{who} refused {what} with status {code}", permanent=code >= 500)
