"""Which agent keeps the session when two agents use the same identity."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.coordinator.core.health.duplicate_identity import Resolution, SessionClaim, came_first, resolve


@pytest.mark.parametrize(
    ("heard_at_ms", "now_ms", "answer"),
    [
        (9_500, 10_000, Resolution.WAITS),  # the incumbent was heard just before the newcomer connected
        (10_400, 10_500, Resolution.WAITS),  # a message from a dead incumbent can arrive this late
        (10_999, 11_000, Resolution.WAITS),
        (11_000, 11_000, Resolution.REFUSED),  # the incumbent is alive
        (11_000, 60_000, Resolution.REFUSED),
        (9_500, 13_499, Resolution.WAITS),
        (9_500, 13_500, Resolution.ADMITTED),  # the incumbent's last message is too old
        (6_000, 10_000, Resolution.ADMITTED),
        (0, 10_000, Resolution.ADMITTED),
    ],
)
def test_verdict_depends_on_when_the_incumbent_was_last_heard(heard_at_ms, now_ms, answer):
    incumbent = SessionClaim("i1", 0, heard_at_ms)
    assert resolve(incumbent, arrived_at_ms=10_000, interval_ms=1000, timeout_ms=4000, now_ms=now_ms) is answer


@pytest.mark.parametrize(
    ("first_at_ms", "spoke_at_ms", "answer"),
    [
        (11_100, 11_100, Resolution.WAITS),  # a single message may come from a process that has since died
        (10_900, 11_300, Resolution.WAITS),  # delayed messages arrive in one burst
        (10_400, 11_400, Resolution.REFUSED),
        (10_100, 9_000, Resolution.WAITS),  # received now, but sent before the newcomer connected
    ],
)
def test_delayed_messages_do_not_prove_the_incumbent_alive(first_at_ms, spoke_at_ms, answer):
    incumbent = SessionClaim("i1", 0, 11_400, spoke_at_ms)
    times = {"arrived_at_ms": 10_000, "interval_ms": 1000, "timeout_ms": 4000, "now_ms": 11_400}
    assert resolve(incumbent, first_at_ms=first_at_ms, **times) is answer


@given(st.integers(0, 50_000), st.integers(0, 50_000))
def test_a_newcomer_never_waits_for_ever(heard_at_ms, arrived_at_ms):
    incumbent = SessionClaim("i1", 0, min(heard_at_ms, arrived_at_ms + 999))
    last_ms = max(arrived_at_ms, incumbent.heard_at_ms) + 4000
    answer = resolve(incumbent, arrived_at_ms=arrived_at_ms, interval_ms=1000, timeout_ms=4000, now_ms=last_ms)
    assert answer is not Resolution.WAITS


@given(st.integers(0, 10_000), st.integers(0, 10_000), st.integers(0, 40), st.integers(0, 40))
def test_both_coordinators_name_the_same_incumbent(one_ms, other_ms, late_ms, late_elsewhere_ms):
    """Each learns of the other's session slightly late; near-ties are decided by instance id."""
    here = came_first(SessionClaim("a", one_ms, 0), SessionClaim("b", other_ms + late_ms, 0))
    there = came_first(SessionClaim("b", other_ms, 0), SessionClaim("a", one_ms + late_elsewhere_ms, 0))
    if abs(abs(one_ms - other_ms) - 1000) > 40:
        assert here is not there
