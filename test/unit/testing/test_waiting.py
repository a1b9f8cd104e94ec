"""The two waiting helpers, and `LocalFabric.wait_for`, which shares the blocking loop."""

import asyncio
import itertools
from types import SimpleNamespace

import pytest

from cloudless.dev import polling
from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition
from cloudless.testing import simloop
from cloudless.testing.waiting import eventually, until


@pytest.fixture(autouse=True)
def sleeps(monkeypatch):
    """Puts the blocking loop on virtual time, and records its sleeps."""
    slept = []
    monkeypatch.setattr(polling, "time", SimpleNamespace(monotonic=lambda: sum(slept), sleep=slept.append))
    return slept


def simulated(*args, **options):
    return simloop.run(lambda _: eventually(*args, **options))


def refused():
    raise ConnectionRefusedError("port 80")


both = pytest.mark.parametrize("wait", [until, simulated])


@both
def test_returns_the_first_accepted_value(wait):
    assert wait(itertools.count().__next__) == 1
    assert wait(itertools.count(-3).__next__, lambda number: number == 0) == 0


@both
def test_a_timeout_reports_the_last_value(wait):
    phases = itertools.chain(["Pending"], itertools.repeat("Pulling"))
    with pytest.raises(AssertionError, match=r"for the replica after 60 s \(last value: 'Pulling'\)"):
        wait(phases.__next__, lambda phase: phase == "Running", what="the replica")


@both
def test_a_long_value_keeps_both_ends(wait):
    with pytest.raises(AssertionError, match=r"at test_waiting.py:\d+ .*'firstx{,2000} \.\.\. x{,2000}last'"):
        wait(lambda: "first" + "x" * 10_000 + "last", str.isdigit)


@both
def test_only_the_named_exceptions_are_retried(wait):
    with pytest.raises(AssertionError, match=r"for refused .*ConnectionRefusedError: port 80") as failure:
        wait(refused, retry=(OSError,))
    assert isinstance(failure.value.__cause__, ConnectionRefusedError)
    with pytest.raises(ConnectionRefusedError):
        wait(refused, retry=(KeyError,))


def test_polling_backs_off_unless_an_interval_is_given(sleeps):
    until(lambda: len(sleeps) == 30)
    assert (sleeps[0], sleeps[-1]) == (0.02, 0.5)
    sleeps.clear()
    until(lambda: len(sleeps) == 30, poll_s=0.001)
    assert set(sleeps) == {0.001}


def test_an_async_probe_is_awaited_and_cancelled_at_the_deadline():
    assert simulated(lambda: asyncio.sleep(59, "ready")) == "ready"
    with pytest.raises(AssertionError, match="the probe never returned"):
        simulated(lambda: asyncio.sleep(61, "ready"))


def test_a_timeout_inside_the_probe_is_not_the_deadline():
    with pytest.raises(TimeoutError):
        simulated(lambda: asyncio.wait_for(asyncio.sleep(2), 1))


def test_a_fabric_raises_its_own_errors(tmp_path):
    log = tmp_path / "c1.log"
    log.write_text("disk full\n")
    fabric = SimpleNamespace(_children={"c1": SimpleNamespace(poll=lambda: 1, returncode=1)}, log_file=lambda _: log)
    with pytest.raises(DeadlineExceeded, match=r"for nodes after 60 s \(last value: \[\]\)"):
        LocalFabric.wait_for(fabric, list, what="nodes")
    with pytest.raises(FailedPrecondition, match="c1 ended with 1: disk full"):
        LocalFabric.wait_for(fabric, list, what="nodes", process="c1", retry=(CloudlessError,))
