"""Parses a registry's error responses: its explanation, sanitized for display, and the retry delay that it requests."""

import asyncio
import json
import re
from collections.abc import Collection
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any, Final
from urllib.parse import unquote, unquote_plus

from cloudless.agent.images.registries.settings import Host
from cloudless.agent.images.registries.transport import UNAVAILABLE, read_all
from cloudless.errors import CloudlessError, Unavailable

WAIT_S_MAX: Final = 10.0  # the longest wait for a pull's next attempt; a longer pause fails the pull
PAUSE_S_MAX: Final = 3600.0
_BODY_BYTES_MAX: Final = 8192
_BODY_TIMEOUT_S: Final = 2.0
_TEXT_CHARS_MAX: Final = 300
_PIECE_CHARS: Final = 12  # the shortest part of a credential that counts as repeated
_URL_SECRETS: Final = re.compile(r"(https?://)(?:[^\s/]*@)?([^\s?#]*)\S*")  # user info, and a query that may be signed


class Busy(Unavailable):
    """Reports a transient failure. `retry_after_s` is the pause that the server asks for, or 0."""

    retry_after_s = 0.0


def busy(message: str, response: Any) -> Busy:
    """Returns a Busy error with the pause that the response's Retry-After asks for."""
    pause_s = _retry_after_s(response.headers)
    remedy = ""
    if response.status_code == 429:
        message += "; this is a rate limit, which credentials or a mirror may raise"
    if pause_s > WAIT_S_MAX:
        message += f"; it asks for a pause of {pause_s:.0f} s (Retry-After)"
        remedy = (
            f"wait {pause_s:.0f} s, during which this node sends the registry no requests (Retry-After), or use a "
            "mirror"
        )
    error = Busy(message, reason=UNAVAILABLE, remedy=remedy)
    error.retry_after_s = pause_s
    return error


def _retry_after_s(headers: Any) -> float:
    """Parses Retry-After, which holds seconds or a date (RFC 9110, 10.2.3). A date is relative to the Date header, as
    the local clock may be wrong."""
    text = headers.get("retry-after", "")
    if text.isascii() and text.isdigit():
        return min(float(text), PAUSE_S_MAX)
    if (until := _date(text)) is None:
        return 0.0
    now = _date(headers.get("date", "")) or datetime.now(UTC)
    return min(max((until - now).total_seconds(), 0.0), PAUSE_S_MAX)


def _date(text: str) -> datetime | None:
    """Parses an HTTP date, taking UTC if it has no zone, and returns None if it is invalid."""
    try:
        found = parsedate_to_datetime(text)
    except ValueError, OverflowError:
        return None
    return found if found.tzinfo else found.replace(tzinfo=UTC)


async def explanation(host: Host, response: Any, secrets: Collection[str]) -> str:
    """Returns the response's sanitized text, to append to a message; "" if it has none, or its body is too long or too
    slow. A text that repeats the request's `secrets` is withheld."""
    try:
        async with asyncio.timeout(_BODY_TIMEOUT_S):
            body = await read_all(host, response, limit=_BODY_BYTES_MAX)
    except CloudlessError, TimeoutError:
        return ""
    raw = _text(body, plain=response.headers.get("content-type", "").startswith("text/plain"))
    text = " ".join("".join(char if char.isprintable() else " " for char in raw).split())
    # Check before shortening the text, which could cut a credential in two.
    if _repeats(secrets, "\n".join((raw, text, unquote(raw), unquote_plus(raw)))):
        return " (its text is withheld: it contains credentials)"
    text = _URL_SECRETS.sub(r"\1\2", text)
    return f': "{text[:_TEXT_CHARS_MAX]}{"..." if len(text) > _TEXT_CHARS_MAX else ""}"' if text else ""


def _text(body: bytes, *, plain: bool) -> str:
    """Extracts the message from `errors` (OCI distribution specification, "Error Codes"), from the `details` of Docker
    Hub's token server, or from plain text."""
    try:
        document = json.loads(body)
    except ValueError, RecursionError:
        return body.decode(errors="replace") if plain else ""
    match document:
        case {"errors": [*errors]}:
            found = (error.get("message") or error.get("code") for error in errors if isinstance(error, dict))
            return "; ".join(message for message in found if isinstance(message, str))
        case {"details": str(text)} | {"message": str(text)}:
            return text
    return ""


def _repeats(secrets: Collection[str], text: str) -> bool:
    """Returns whether the text contains one of the secrets, or a long piece of one."""
    pieces = {text[at : at + _PIECE_CHARS] for at in range(len(text))}
    return any(
        secret in text or any(secret[at : at + _PIECE_CHARS] in pieces for at in range(len(secret) - _PIECE_CHARS + 1))
        for secret in secrets
        if secret
    )
