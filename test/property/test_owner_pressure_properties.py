"""Noise cannot make the pressure state flap, and the owner's hours agree with a simple reference."""

from __future__ import annotations

import itertools

from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.agent.core import owner, pressure
from cloudless.agent.core.pressure import RELEASE_MS, SETTLE_MS, Limits, Reading, State
from cloudless.core.syntax import hours

MIB = 2**20
LIMITS = Limits(memory_bytes=100 * MIB)


def words(levels: list[int], *, step_ms: int = 1000) -> list[bool]:
    """Whether memory pressure is reported after each reading (in MiB)."""
    state, active = State(), []
    for at, level in enumerate(levels):
        reading = Reading(memory_available_bytes=level * MIB, memory_bytes=4096 * MIB)
        state = pressure.step(state, reading, LIMITS, now_ms=at * step_ms).state
        active.append("memory" in state.active)
    return active


@given(st.lists(st.integers(0, 300), max_size=400), st.sampled_from([200, 1000, 5000]))
def test_noise_cannot_make_a_pressure_condition_flap(levels: list[int], step_ms: int) -> None:
    active = words(levels, step_ms=step_ms)
    changes = [at * step_ms for at, (was, now) in enumerate(itertools.pairwise([False, *active])) if was != now]
    for before, after, third in zip(changes, changes[1:], changes[2:], strict=False):
        assert third - before >= SETTLE_MS + RELEASE_MS
        assert after - before >= min(SETTLE_MS, RELEASE_MS)


@given(st.lists(st.integers(100, 149), max_size=200), st.booleans())
def test_pressure_is_unchanged_between_the_thresholds(noise: list[int], short: bool) -> None:
    before = [50 if short else 300] * 10
    assert set(words(before + noise)[9:]) == {short}


@given(st.lists(st.integers(0, 99), min_size=5, max_size=50), st.lists(st.integers(150, 400), min_size=32, max_size=60))
def test_sustained_pressure_is_reported_and_later_cleared(short: list[int], well: list[int]) -> None:
    active = words(short + well)
    assert active[len(short) - 1]
    assert not active[-1]


@given(
    floor=st.integers(1, 90),
    above=st.integers(0, 10),
    levels=st.lists(st.integers(-1, 100), max_size=100),
)
def test_battery_state_changes_only_at_its_two_thresholds(floor: int, above: int, levels: list[int]) -> None:
    terms = owner.Terms(battery_floor_percent=floor, battery_resume_percent=floor + above)
    low = False
    for level in levels:
        before = low
        low = owner.decide(
            terms, owner.DeviceConditions(0, 0, power_source="battery", battery_percent=level), battery_low=before
        ).battery_low
        if low and not before:
            assert 0 <= level < floor
        if before and not low:
            assert level >= floor + above


WINDOW = st.builds(
    lambda first, last, start, end: (
        f"{hours.DAYS[first]}-{hours.DAYS[last]} {start // 60:02}:{start % 60:02}-{end // 60:02}:{end % 60:02}"
    ),
    st.integers(0, 6),
    st.integers(0, 6),
    st.integers(0, 1439),
    st.integers(0, 1440),
).filter(lambda text: text.split(" ")[1].split("-")[0] != text.split(" ")[1].split("-")[1])


@settings(max_examples=50)
@given(st.lists(WINDOW, min_size=1, max_size=4), st.integers(0, 6), st.integers(0, 1439))
def test_next_change_matches_a_minute_by_minute_search(texts: list[str], weekday: int, minute: int) -> None:
    windows = [hours.parse(text) for text in texts]
    here = hours.inside(windows, weekday=weekday, minute=minute)
    walk = (divmod((weekday * 1440 + minute + more) % 10_080, 1440) for more in range(1, 10_081))
    expected = next(((d, m) for d, m in walk if hours.inside(windows, weekday=d, minute=m) != here), None)
    assert hours.next_change(windows, weekday=weekday, minute=minute) == expected
