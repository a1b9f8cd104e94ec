"""Times as people type them after --at, --since and --until."""

import time
from datetime import datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.ctl.arguments import past_ms
from cloudless.errors import InvalidArgument


def ms(text):
    return int(datetime.fromisoformat(text).timestamp() * 1000)


NOW_MS = ms("2026-03-29T12:00+02:00")  # a Sunday; the clocks of Berlin went forward that night


@pytest.fixture
def berlin(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("yesterday 18:00", "2026-03-28T18:00+01:00"),
        (" Yesterday  at 6 PM ", "2026-03-28T18:00+01:00"),
        ("yesterday", "2026-03-28T00:00+01:00"),
        ("today 9:30", "2026-03-29T09:30+02:00"),
        ("11:59:30", "2026-03-29T11:59:30+02:00"),
        ("18:00", "2026-03-28T18:00+01:00"),
        ("12am", "2026-03-29T00:00+01:00"),
        ("friday 6:15pm", "2026-03-27T18:15+01:00"),
        ("sun 13:00", "2026-03-22T13:00+01:00"),
        ("last sunday", "2026-03-22T00:00+01:00"),
        ("12 hours ago", "2026-03-28T22:00Z"),
        ("3h ago", "2026-03-29T07:00Z"),
        ("5 mins ago", "2026-03-29T09:55Z"),
        ("a week ago", "2026-03-22T10:00Z"),
        ("3h", "2026-03-29T07:00Z"),
        ("2026-01-31 6pm", "2026-01-31T18:00+01:00"),
        ("2026-01-31 18:00", "2026-01-31T18:00+01:00"),
        ("2026-01-31T18:00:00Z", "2026-01-31T18:00Z"),
    ],
)
def test_a_time_without_a_zone_is_local_and_past(berlin, text, expected):
    assert past_ms(text, "--at", now_ms=NOW_MS) == ms(expected)


@pytest.mark.parametrize("text", ["yesterday 25:00", "yesterday 18", "13pm", "tomorrow", "2 months ago", "1/2/26", " "])
def test_what_is_no_time_is_refused_with_examples(text):
    with pytest.raises(InvalidArgument, match="is not a time") as raised:
        past_ms(text, "--at", now_ms=NOW_MS)
    assert "yesterday 18:00" in raised.value.remedy


def test_the_future_is_refused(berlin):
    with pytest.raises(InvalidArgument, match="in the future"):
        past_ms("today 18:00", "--at", now_ms=NOW_MS)


@given(st.lists(st.sampled_from(["last", "monday", "9", "999999", ":", "00", "pm", "ago", "w", " ", "0001-01-01"])))
def test_any_text_gives_a_time_or_an_error(words):
    try:
        assert 0 <= past_ms("".join(words), "--at", now_ms=NOW_MS) <= NOW_MS + 86_400_000
    except InvalidArgument as error:
        assert "--at" in error.message  # noqa: PT017 - both outcomes are right
