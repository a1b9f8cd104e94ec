"""Formats ages, such as `3m20s`, and UTC timestamps."""

from cloudless.wording import span as span


def age(since_ms: int, now_ms: int) -> str:
    """Returns an age in at most two units, such as `5s`, `3m20s` or `12d`, or `-` if it is unknown."""
    return span(now_ms - since_ms) if since_ms else "-"


def instant(ms: int) -> str:
    """Returns a UTC timestamp such as `2026-01-31T12:00:00Z`, or `-` if it is unknown."""
    if not ms:
        return "-"
    from datetime import UTC, datetime

    return datetime.fromtimestamp(ms / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def instant_and_age(ms: int, now_ms: int) -> str:
    return f"{instant(ms)} ({age(ms, now_ms)} ago)"


def local_time(ms: int) -> str:
    """Returns a time such as `2026-01-31 18:00 CET`, to show how a time without a zone was understood."""
    from datetime import datetime

    return f"{datetime.fromtimestamp(ms / 1000).astimezone():%Y-%m-%d %H:%M %Z}"
