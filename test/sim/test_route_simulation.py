"""An ingress node's monitor and the coordinator's verdicts in virtual time, with simulated replicas and clients."""

from __future__ import annotations

import asyncio
import contextlib
import random

import pytest

from cloudless.agent.ingress.health.ledger import Outcome
from cloudless.agent.ingress.health.monitor import BackendMonitor
from cloudless.agent.ingress.health.targets import Backend, Target
from cloudless.coordinator.network.ingress.failures import Verdicts
from cloudless.core.replacing import replace
from cloudless.resources.ingress.backend_checks import IngressBackendChecks, ReplicaListeners
from cloudless.resources.ingress.matching import Route
from cloudless.testing import simloop
from cloudless.testing.soak import repetitions

ROUTE = Route("0", "a.test", "/", "Prefix", "web", "", "http")
COLUMNS = "# pxname,svname,addr,stot,hrsp_1xx,hrsp_2xx,hrsp_3xx,hrsp_4xx,hrsp_5xx,hrsp_other,econ,wretr,eresp"
NOWHERE, RIGHT, WRONG, LOCAL = (ReplicaListeners(*each) for each in ((), ((80,),), ((8080,),), ((), (80,))))


class Site:
    """`replicas`: the listeners of each. `history`: each change of whether the route has a problem."""

    def __init__(self):
        self.replicas, self.probes, self.reports, self.failed, self.history = {}, 0, 0, 0, []
        self.checks, self.listeners, self.thorough = IngressBackendChecks(), {}, 0
        self.monitor = BackendMonitor(self._probe, self._stats, self._report)

    def run_only(self, **replicas):
        self.replicas = replicas
        targets = tuple(Target(name, name, 80, replica_id=name) for name in replicas)
        self.monitor.follow({"web": Backend(("proxy",), targets)})
        self._note()

    async def _probe(self, target, *, thorough):
        self.probes += 1
        self.thorough += thorough
        await asyncio.sleep(0.01)
        return Outcome() if self.replicas.get(target.id) == RIGHT else Outcome("Refused")

    async def _stats(self, _):
        return 1, f"{COLUMNS}\nproxy,BACKEND,,{self.failed},0,0,0,0,{self.failed},0,0,0,0"

    def _report(self):
        if (checks := self.monitor.ledger.checks()) != self.checks:
            self.checks, self.reports = checks, self.reports + 1
            self.listeners |= self.replicas
            self._note()

    def _note(self):
        if any(not each.warning for each in self.problems()) != (self.history[-1:] == [True]):
            self.history.append(self.history[-1:] != [True])

    def problems(self):
        failures = tuple(replace(each, listeners=self.listeners[each.replica_id]) for each in self.checks.failures)
        verdicts = Verdicts({"vps": replace(self.checks, failures=failures)})
        return list(verdicts.problems("web", ROUTE, dict.fromkeys(self.replicas, 80)))

    def reasons(self):
        return [each.reason for each in self.problems()]


def simulate(story):
    async def main(_):
        site = Site()
        task = asyncio.create_task(site.monitor.run())
        await story(site)
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task

    simloop.run(main)


@pytest.mark.parametrize(
    ("listeners", "within_s", "cause"),
    [(WRONG, 25, "it listens on port 8080"), (LOCAL, 25, "only on 127.0.0.1"), (NOWHERE, 66, "listens on no port")],
)
def test_a_dead_route_is_one_problem_until_a_replica_answers(listeners, within_s, cause):
    async def story(site):
        site.run_only(a=listeners)
        assert site.reasons() == ["BackendPending"]
        await asyncio.sleep(within_s)
        (problem,) = site.problems()
        assert (problem.reason, problem.warning) == ("BackendFailing", False)
        assert cause in problem.message
        site.run_only()  # it sleeps
        probes = site.probes
        await asyncio.sleep(100)
        assert (site.probes, site.reasons()) == (probes, ["BackendFailing"])
        site.run_only(b=listeners)
        await asyncio.sleep(5)
        assert site.reasons() == ["BackendFailing", "BackendPending"]  # a wait gives the new replica its time
        site.replicas["b"] = RIGHT
        await asyncio.sleep(6)
        assert (site.reasons(), site.history) == ([], [True, False])

    simulate(story)


@pytest.mark.parametrize("seed", range(repetitions(20)))
def test_rollouts_slow_starts_sleep_and_bad_requests_are_no_problem(seed):
    async def story(site):
        chance = random.Random(seed)
        for name in "abcdef":
            kept = site.replicas if chance.random() < 0.5 else {}
            site.run_only(**kept, **{name: NOWHERE})
            await asyncio.sleep(chance.uniform(0, 50))
            site.replicas[name] = RIGHT
            await asyncio.sleep(chance.uniform(0, 3))
            site.run_only(**{name: RIGHT})
            await asyncio.sleep(6)
            assert site.reasons() == []
            reports, probes = site.reports, site.probes
            for _ in range(20):
                site.failed += chance.randrange(1000)
                await asyncio.sleep(1)
            await asyncio.sleep(15)
            assert site.reports == reports
            assert 1 <= site.probes - probes <= 4
            probes = site.probes
            await asyncio.sleep(30)
            assert site.probes == probes
            if chance.random() < 0.3:
                site.run_only()
                await asyncio.sleep(30)
        assert site.history == []

    simulate(story)


def test_a_server_that_dies_later_is_found_by_its_failing_requests():
    async def story(site):
        site.run_only(a=RIGHT, b=RIGHT)
        await asyncio.sleep(100)
        site.replicas["a"], site.failed = WRONG, 1
        await asyncio.sleep(30)
        (problem,) = site.problems()
        assert problem.warning
        assert problem.message.startswith("one replica of service web does not answer on port 80")
        site.replicas["b"], site.failed = WRONG, 2
        await asyncio.sleep(30)
        assert site.history == [True]

    simulate(story)


def test_requests_that_fail_during_a_start_cause_no_get_request():
    async def story(site):
        site.run_only(a=NOWHERE)
        while site.failed < 30 or not site.checks.answered:
            site.failed += 1
            site.replicas["a"] = RIGHT if site.failed >= 30 else NOWHERE
            await asyncio.sleep(0.3)
        await asyncio.sleep(60)
        assert site.thorough == 0

    simulate(story)
