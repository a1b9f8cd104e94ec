"""A retried request gets its first result. If that result may have been forgotten, the retry is rejected, not
reapplied."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.bounded_log import BoundedLog
from cloudless.coordinator.core.dedup_cache import DedupCache
from cloudless.coordinator.core.dedup_horizon import TRANSIT_S, IndexTimeline
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.core.model import Event
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.testing.fakes.fabric_model import service

RESTART = c.RestartWorkload("default", "web")


class Log:
    """A log that caches the results of its last three requests."""

    def __init__(self) -> None:
        self.state = replace(State.empty("test.local"), results=DedupCache(BoundedLog(3)))
        self.index = 0
        self.apply(c.PutWorkload(Metadata("web", "default"), service()), "put")

    def apply(self, command: c.Command, request_id: str, since_index: int = 0) -> ApplyResult:
        entry = log_entry.Entry(schemas.SCHEMA, request_id, 1, "user/a", command, since_index=since_index)
        self.index += 1
        applied = machine.apply(self.state, log_entry.encode(entry), index=self.index, term=1, strict=True)
        self.state = applied.state
        return applied.result

    def others(self, count: int) -> None:
        for number in range(count):
            self.apply(c.NoOp(), f"other-{self.index}-{number}")

    @property
    def generation(self) -> int:
        return self.state.workloads["default", "web"].generation


def test_retry_with_an_evicted_result_is_refused() -> None:
    log = Log()
    sent_at = log.index
    assert log.apply(RESTART, "once").accepted
    log.others(2)
    assert log.apply(RESTART, "once", sent_at + 1).accepted, "the result is still cached"
    log.others(1)
    for _ in range(2):
        refused = log.apply(RESTART, "once", sent_at + 1)
        assert (refused.code, refused.reason) == ("failed_precondition", "AnswerForgotten")
        assert refused.remedy
    assert log.generation == 2


def test_unapplied_retry_is_applied_within_the_cache_horizon() -> None:
    log = Log()
    log.others(7)
    assert log.state.answers_since == log.index - 2
    assert not log.apply(RESTART, "early", log.index - 3).accepted
    assert log.apply(RESTART, "late", log.state.answers_since).accepted


def test_nothing_is_refused_before_anything_was_forgotten() -> None:
    log = Log()
    assert log.state.answers_since == 0
    assert log.apply(RESTART, "once", 1).accepted


@pytest.mark.parametrize("schema", [schemas.REPEATS_SCHEMA - 1, schemas.REPEATS_SCHEMA])
def test_plan_results_are_not_cached_once_all_members_support_that(schema: int) -> None:
    log = Log()
    log.apply(c.AnnounceCoordinator("c1", "1", schema), "announced")
    assert log.apply(RESTART, "once").accepted
    for number in range(10):
        log.apply(c.ApplyPlan("default", "web"), f"plan-{number}")
    assert ("once" in log.state.results) is (schema == schemas.REPEATS_SCHEMA)


# -- log index at the time of a request -------------------------------------------------------------------


def test_request_index_is_after_the_entries_that_preceded_its_send_time() -> None:
    reached = IndexTimeline()
    assert reached.since(100.0) == 1
    for index in range(1, 101):
        reached.note(index, index / 10)  # ten entries a second
    assert reached.since(10.0 + TRANSIT_S) in range(98, 102)
    assert reached.since(5.0 + TRANSIT_S) in range(47, 52)
    assert reached.since(0.0) == 1


PAUSES_S = st.integers(0, 2048).map(lambda number: number / 1024)  # binary fractions add up exactly


@given(st.lists(st.tuples(PAUSES_S, st.integers(0, 50), st.integers(0, 50)), min_size=1, max_size=40), st.data())
def test_since_index_is_never_too_high(steps: list[tuple[float, int, int]], data: st.DataObject) -> None:
    """This holds however far a coordinator lags. Each step has a duration, a number of appended entries, and a number
    applied here."""
    reached, now_s, length, applied = IndexTimeline(), 0.0, 0, 0
    sent: list[tuple[float, int]] = []  # the send time, and the attempt's earliest possible index
    for pause_s, written, read in steps:
        now_s += pause_s
        length += written
        sent.append((now_s, length + 1))
        for _ in range(min(read, length - applied)):
            applied += 1
            reached.note(applied, now_s)
    sent_s, earliest = data.draw(st.sampled_from(sent))
    assert 1 <= reached.since(sent_s + TRANSIT_S) <= earliest


def test_last_entry_before_an_idle_period_counts() -> None:
    reached = IndexTimeline()
    for index in range(1, 9):
        reached.note(index, index / 100)
    assert reached.since(60) == 9


def test_restarted_coordinator_uses_event_timestamps() -> None:
    def since(*times_ms: int, ago_s: float) -> int:
        events = [Event(index=index, time_ms=at_ms) for index, at_ms in enumerate(times_ms, 1)]
        reached = IndexTimeline.by(reversed(events), now_ms=100_000, at_s=7.0)
        reached.note(len(events), 7.0)
        return reached.since(7.0 + TRANSIT_S - ago_s)

    assert since(10_000, 20_000, 90_000, ago_s=0) == 4
    assert since(10_000, 20_000, 90_000, ago_s=9) == 4
    assert since(10_000, 20_000, 90_000, ago_s=10) == 3  # on a tie, the earlier index is used
    assert since(10_000, 20_000, 90_000, ago_s=95) == 1
    # A temporarily wrong clock makes no request look newer than it is.
    assert since(10_000, 90_000, 5, 90_000, ago_s=20) == 2
    assert since(10_000, 900_000, 20_000, ago_s=20) == 2
    assert since(900_000, 20_000, ago_s=20) == 1
