"""`LeaderLoop` in virtual time, and the rule that no other loop handles leadership."""

import asyncio
import contextvars
import re
from pathlib import Path

import pytest

from cloudless import coordinator
from cloudless.aio.backoff import Backoff
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.errors import Unavailable
from cloudless.testing import simloop

# Modules outside the engines that ask whether this coordinator leads, and are not loops.
NOT_LOOPS = {
    "assembly.py",  # transfers leadership at shutdown
    "metrics/collector.py",  # only the leader exports the fabric's metrics
    "rpc/interceptors/consistency.py",
    "sessions/hub.py",  # tells agents whether there is a leader
}


def test_no_other_loop_handles_leadership():
    root = Path(coordinator.__file__).parent
    sources = {path.relative_to(root).as_posix(): path.read_text() for path in root.rglob("*.py")}
    sources = {name: text for name, text in sources.items() if not re.match("(engine|etcd|raft|store)/", name)}
    assert [name for name, text in sources.items() if "on_leadership" in text] == [], "subclass LeaderLoop"
    asking = {name for name, text in sources.items() if re.search(r"(?<!\bself)\.leading\b|store\.term\b", text)}
    assert asking == NOT_LOOPS, "subclass LeaderLoop, and use its `lead` and `term`"


class Elections:
    """The part of a store that a loop uses."""

    def __init__(self):
        self.term, self.leading, self._listeners = 0, False, []

    def on_leadership(self, listener):
        self._listeners.append(listener)
        listener(self.leading)

    def set(self, leading):
        self.term, self.leading = self.term + leading, leading
        for listener in self._listeners:
            listener(leading)


class Recording(LeaderLoop):
    """Records each step as (second, term). `results` are what the leader's steps return, raise or await."""

    def __init__(self, *results, **options):
        self.store, self.results, self.steps, self.calls = Elections(), list(results), [], []
        super().__init__(self.store, "test", **options)
        self._began_s = asyncio.get_running_loop().time()
        self.running = asyncio.create_task(self.run())

    def _record(self, term):
        self.steps.append((round(asyncio.get_running_loop().time() - self._began_s), term))

    async def lead(self, term):
        self._record(term)
        result = self.results.pop(0) if self.results else None
        if isinstance(result, Exception):
            raise result
        return await result() if callable(result) else result

    async def follow(self):
        self._record(None)

    def begin_term(self):
        self.calls.append("begin")

    def end_term(self):
        self.calls.append("end")

    def on_error(self, error):
        self.calls.append(error.reason)


def simulated(story):
    return lambda: simloop.run(lambda _: story())


@simulated
async def test_it_steps_when_its_role_changes_when_woken_and_when_due():
    loop = Recording(3.0)
    await asyncio.sleep(1)
    loop.store.set(True)
    assert (loop.calls, loop.term) == (["begin"], 1)
    await asyncio.sleep(10)
    loop.wake()
    await asyncio.sleep(10)
    loop.store.set(False)
    assert (loop.calls, loop.term) == (["begin", "end"], None)
    await asyncio.sleep(10)
    assert loop.steps == [(0, None), (1, 1), (4, 1), (11, 1), (21, None)]


@simulated
async def test_frequent_elections_do_not_move_a_periodic_step():
    loop = Recording(period_s=10, first_s=10)
    for _ in range(8):
        await asyncio.sleep(3)
        loop.store.set(False)
        loop.store.set(True)
    assert loop.steps == [(10, 3), (20, 6)]


@simulated
async def test_a_wake_up_during_a_step_counts_and_one_during_prepare_does_not():
    async def wake():
        loop.wake()

    loop = Recording(wake, prepare=wake)
    loop.store.set(True)
    await asyncio.sleep(10)
    assert loop.steps == [(0, 1), (0, 1)]


@simulated
async def test_the_end_of_a_term_cancels_its_step_and_tasks_and_a_stop_cancels_all():
    step = asyncio.get_running_loop().create_future()
    loop = Recording(lambda: step)
    loop.store.set(True)
    await asyncio.sleep(1)
    of_term, lasting = loop.spawn(asyncio.sleep(99)), loop.spawn(asyncio.sleep(99), ends_with_term=False)
    loop.store.set(False)
    await asyncio.sleep(1)
    assert (step.cancelled(), of_term.cancelled(), lasting.done()) == (True, True, False)
    loop.running.cancel()
    await asyncio.wait([loop.running])
    assert lasting.cancelled()
    loop.store.set(True)
    await asyncio.sleep(1)
    assert (loop.calls, loop.steps) == (["begin", "end"], [(0, 1), (1, None)])


@simulated
async def test_failures_back_off_until_a_step_succeeds():
    error = Unavailable("no leader", reason="NoLeader")
    loop = Recording(error, error, error, 1.0, error, backoff=Backoff(first_s=2.0, max_s=5.0))
    loop.store.set(True)
    await asyncio.sleep(60)
    assert [second for second, _ in loop.steps] == [0, 2, 6, 11, 12, 14]
    assert loop.calls.count("NoLeader") == 4


@simulated
async def test_a_bug_in_a_step_or_in_a_task_ends_the_loop():
    async def bug():
        raise KeyError

    in_step, in_task = Recording(KeyError()), Recording()
    in_step.store.set(True)
    in_task.spawn(bug(), ends_with_term=False)
    for loop in (in_step, in_task):
        with pytest.raises(KeyError):
            await loop.running
    assert in_step.calls == ["begin", "end"]


@simulated
async def test_it_does_not_lead_after_its_lease_has_expired():
    loop = Recording(period_s=10)
    loop.store.set(True)
    await asyncio.sleep(5)
    loop.store.leading = False
    await asyncio.sleep(10)
    assert loop.steps == [(0, 1), (10, None)]


@simulated
async def test_a_step_does_not_inherit_the_context_of_the_call_that_caused_the_election():
    caller = contextvars.ContextVar("caller", default="")

    async def step():
        loop.calls.append(caller.get())

    loop = Recording(step)
    await asyncio.sleep(1)
    caller.set("user/alice")
    loop.store.set(True)
    await asyncio.sleep(1)
    assert loop.calls == ["begin", ""]
