"""The exponential backoff that all retry loops share."""

from __future__ import annotations

import pytest

from cloudless.aio.backoff import Backoff, exponential_delay


@pytest.mark.parametrize(("retries", "delay_ms"), [(-1, 100), (0, 100), (1, 200), (3, 800), (4, 1000), (10**9, 1000)])
def test_an_integer_delay_doubles_up_to_its_limit(retries: int, delay_ms: int) -> None:
    found = exponential_delay(retries, first=100, limit=1000)
    assert (found, type(found)) == (delay_ms, int)


def test_a_year_of_failures_does_not_overflow_a_float() -> None:
    assert Backoff(first_s=0.01, max_s=1.0, failures=365 * 86_400).fail() == 1.0


def test_a_reset_returns_to_the_first_delay() -> None:
    backoff = Backoff(first_s=0.5, max_s=3.0)
    assert [backoff.fail() for _ in range(5)] == [0.5, 1.0, 2.0, 3.0, 3.0]
    backoff.reset()
    assert (backoff.delay_ms, backoff.fail(), backoff.delay_ms) == (500, 0.5, 1000)
