"""Runs the probes that the ledger asks for, and shows it the proxy's counters."""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, Protocol

from cloudless.agent.ingress.health.ledger import Counters, Ledger, Outcome
from cloudless.agent.ingress.health.targets import Backend, Target
from cloudless.agent.ingress.processes import rows
from cloudless.aio.waiting import wait_for_event

POLL_S: Final = 2.0
_PAUSE_FACTOR: Final = 100  # of a poll's duration, which grows with the number of routes
_POLL_S_MAX: Final = 20.0
_GATHER_S: Final = 0.02
_PROBES_MAX: Final = 64
_ASKED_MAX: Final = 200  # failing backends whose servers are read in one poll
_ANSWERS: Final = ("hrsp_1xx", "hrsp_2xx", "hrsp_3xx", "hrsp_4xx")
_ENDED: Final = (*_ANSWERS, "hrsp_5xx", "hrsp_other")
_BROKEN: Final = ("econ", "wretr", "eresp")


class Probe(Protocol):
    async def __call__(self, target: Target, *, thorough: bool) -> Outcome: ...


# Returns the id of the proxy's process, and its answers to the commands. Raises OSError.
Stats = Callable[[Sequence[str]], Awaitable[tuple[int, str]]]


class BackendMonitor:
    """Probes backends and polls the proxy's counters. `on_change` is called when `ledger.checks()` may have changed.
    Event loop only."""

    def __init__(self, probe: Probe, stats: Stats, on_change: Callable[[], None]) -> None:
        self.ledger = Ledger()
        self._probe, self._stats, self._on_change = probe, stats, on_change
        self._wake = asyncio.Event()
        self._probes = 0
        self._pid, self._read_s = 0, 0.0
        self._counters: dict[str, Counters] = {}
        self._answers: dict[tuple[str, str], int] = {}

    def follow(self, backends: Mapping[str, Backend]) -> None:
        """Gives the ledger the current backends to track, and wakes the probe loop."""
        self.ledger.follow(backends)
        self._wake.set()

    async def run(self) -> None:
        """Starts the probes that are due, and polls the counters, until cancelled."""
        now_s = asyncio.get_running_loop().time
        async with asyncio.TaskGroup() as group:
            group.create_task(self._poll_counters())
            while True:
                self._wake.clear()
                for key, target, thorough in self.ledger.take_due(now_s(), limit=_PROBES_MAX - self._probes):
                    self._probes += 1
                    group.create_task(self._check(key, target, thorough=thorough))
                self._on_change()
                delay_s = self.ledger.next_due_s() - now_s() if self._probes < _PROBES_MAX else _POLL_S_MAX
                await wait_for_event(self._wake, min(max(delay_s, 0), 3600))
                await asyncio.sleep(_GATHER_S)

    async def _check(self, key: str, target: Target, *, thorough: bool) -> None:
        """Probes one endpoint, records the outcome in the ledger, and wakes the monitor."""
        outcome = await self._probe(target, thorough=thorough)
        self._probes -= 1
        self.ledger.record(key, target, outcome, asyncio.get_running_loop().time())
        self._wake.set()

    async def _poll_counters(self) -> None:
        """Reads the counters of all backends and of failing ones' servers, at intervals, until cancelled."""
        pause_s = POLL_S
        while True:
            await asyncio.sleep(pause_s)
            failing, began_s = self.ledger.failing_proxies()[:_ASKED_MAX], time.thread_time()
            with contextlib.suppress(OSError):
                self._read(*await self._stats(["show stat -1 2 -1", *(f"show stat {name} 4 -1" for name in failing)]))
            pause_s = min(max(POLL_S, _PAUSE_FACTOR * (time.thread_time() - began_s)), _POLL_S_MAX)

    def _read(self, pid: int, answer: str) -> None:
        """Parses HAProxy's counters, and tells the ledger which backends look bad and which servers answered."""
        if pid != self._pid:
            self._pid, self._counters, self._answers = pid, {}, {}
        counters: dict[str, Counters] = {}
        answers: dict[tuple[str, str], int] = {}
        for row in rows(answer, ("pxname", "svname", "addr", "stot", *_ENDED, *_BROKEN)):
            if row["svname"] == "BACKEND":
                totals = (("stot",), _ENDED, ("hrsp_5xx",), _BROKEN)
                now = Counters(*(_sum(row, columns) for columns in totals))
                counters[row["pxname"]] = now.after(self._counters.get(row["pxname"], Counters()))
            else:
                server = row["pxname"], row["addr"]
                answers[server] = answers.get(server, 0) + _sum(row, _ANSWERS)
        bad = {name for name, now in counters.items() if now.look_bad_since(self._counters.get(name, Counters()))}
        served = {server for server, count in answers.items() if count > self._answers.get(server, count)}
        self._counters, self._answers = counters, answers
        since_s, self._read_s = self._read_s, asyncio.get_running_loop().time()
        if bad or served:
            self.ledger.suspect(bad, since_s=since_s)
            self.ledger.served(served, self._read_s)
            self._wake.set()


def _sum(row: Mapping[str, str], columns: Sequence[str]) -> int:
    return sum(int(row[column] or 0) for column in columns)
