"""Resolution, retention and size of the usage history."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest

from cloudless.coordinator.usage import query, tiers
from cloudless.coordinator.usage.model import NODE, REPLICA, TIERS, Series, Values

HOUR, DAY = 60, 1440
START = 28_000_800  # a full hour
END = START + 32 * DAY
N1 = Series(NODE, "", "n1")


def record(db, minutes, measured):
    for minute in minutes:
        tiers.add(db, minute, measured(minute))
    tiers.roll_up(db, minutes)


def read(db, since, *, end=END, kind=NODE, points=1000):
    return query.read(db, query.Query(kind=kind, start_minute=end - since, end_minute=end, points=points))


@pytest.fixture
def db():
    with closing(sqlite3.connect(":memory:")) as made:
        made.executescript(tiers.SCHEMA)
        yield made


@pytest.fixture
def month(db):
    """One minute of each hour takes 6100m and the others 100m. A replica ran on the first day."""

    def measured(minute):
        yield N1, Values(cpu_micros=6_100_000 if minute % HOUR == 0 else 100_000)
        if minute < START + DAY:
            yield Series(REPLICA, "a", "old"), Values(cpu_micros=1)

    record(db, range(START, END - 3 * DAY, HOUR), measured)
    record(db, range(END - 3 * DAY, END), measured)
    tiers.trim(db, bytes_max=2**30)
    return db


@pytest.mark.parametrize(("since", "step"), [(HOUR, 1), (6 * HOUR, 1), (7 * HOUR, 5), (2 * DAY, 5), (30 * DAY, 60)])
def test_a_period_is_whole_at_the_finest_resolution_that_covers_it(month, since, step):
    found = read(month, since)
    assert (found.step_ms, found.end_ms - found.start_ms) == (step * 60_000, since * 60_000)
    assert [point.time_ms for point in found.series[0].points] == list(
        range(found.start_ms, found.end_ms, found.step_ms)
    )


def test_a_coarse_point_has_the_mean_and_the_peak(month):
    for since, points in ((6 * HOUR, 6), (DAY, 12), (3 * DAY, 3)):
        found = read(month, since, points=points).series[0].points
        assert [(point.cpu_millis, point.cpu_peak_millis) for point in found] == [(200, 6100)] * points
        assert not found[0].HasField("memory_bytes")


def test_old_steps_and_their_series_are_deleted(month):
    assert [len(tiers.times(month, step)) for step, _ in TIERS] == [steps for _, steps in TIERS]
    assert month.execute("SELECT name FROM series").fetchall() == [("n1",)]


def test_a_date_that_is_wrong_by_a_year_does_not_erase_the_history(month):
    record(month, range(END + 365 * DAY, END + 365 * DAY + HOUR), lambda minute: [(N1, Values(cpu_micros=1))])
    tiers.trim(month, bytes_max=2**30)
    assert len(read(month, 30 * DAY).series[0].points) == 720


def test_a_young_history_is_read_at_the_finest_resolution(db):
    assert not read(db, DAY).series
    record(db, range(END - 7, END), lambda minute: [(N1, Values(cpu_micros=0))])
    assert [point.HasField("cpu_millis") for point in read(db, 10 * HOUR).series[0].points] == [True] * 7


def test_the_size_limit_holds_when_replicas_come_and_go(db):
    def measured(minute):
        return [(N1, Values(cpu_micros=1)), *((Series(REPLICA, "a", f"{minute}-{n}"), Values(1)) for n in range(5))]

    for start in range(END - DAY, END, HOUR):
        record(db, range(start, start + HOUR), measured)
        tiers.trim(db, bytes_max=400_000)
        assert tiers.used_bytes(db) <= 400_000
    assert read(db, 5).series[0].points[-1].time_ms == (END - 1) * 60_000


def test_a_response_has_a_bounded_number_of_series_and_points(db):
    replicas = [(Series(REPLICA, "a", f"r{n}"), Values(1)) for n in range(510)]
    record(db, range(END - 3, END), lambda minute: replicas)
    found = read(db, HOUR, kind=REPLICA)
    assert (len(found.series), found.omitted, found.step_ms) == (500, 10, 120_000)
