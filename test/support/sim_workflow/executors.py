"""Workers, people and the nodes that run jobs. Until the fabric is calm they fail, stall, vanish and repeat results."""

from __future__ import annotations

import asyncio
import dataclasses
import random
from collections import defaultdict
from contextlib import suppress
from typing import Final, TypeAlias

from cloudless.coordinator.workflows.api import workers
from cloudless.coordinator.workflows.jobs.reports import end_attempt
from cloudless.coordinator.workflows.runs.index import WORKER
from cloudless.coordinator.workflows.runs.polling import Leased, Poll
from cloudless.coordinator.workloads.core.records import retries
from cloudless.core.spec import StepAttempt
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.testing.sim_workflow import early_starts
from cloudless.testing.sim_workflow.dataflow import Dataflow
from cloudless.testing.sim_workflow.fabric import NAMESPACE, Fabric
from cloudless.testing.workflow.random_workflows import BUSINESS_ERROR, TECHNICAL_ERROR
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Executor
from cloudless.workflow.engine.model.run import Failure, Stage, Status

AttemptId: TypeAlias = tuple[int, int, int]  # run, token, attempt

_LEASE_MS: Final = 3000
_LOOK_S: Final = 0.5
_WORKERS_PER_TYPE: Final = 2


class Executors:
    def __init__(self, fabric: Fabric, tasks: asyncio.TaskGroup) -> None:
        self.sent: dict[AttemptId, list[str]] = defaultdict(list)  # outputs
        self.acknowledged: list[tuple[AttemptId, str]] = []
        self.keys: dict[tuple[int, int], str] = {}  # the step key that was given with a task, by run and token
        self.dataflow = Dataflow(fabric)
        self._fabric, self._tasks, self._counts = fabric, tasks, fabric.world.counts
        self._rng = random.Random(fabric.world.rng.getrandbits(64))
        self._taken: set[AttemptId] = set()
        self._types: set[str] = set()

    async def run(self) -> None:
        while True:
            await asyncio.sleep(_LOOK_S)
            for run, token, node in self._fabric.tokens():
                attempt, executor = (run.id, token.id, token.attempt), node.work and node.work.executor
                if executor is Executor.WORKER and token.task_type and token.task_type not in self._types:
                    self._types.add(token.task_type)
                    for number in range(_WORKERS_PER_TYPE):
                        self._tasks.create_task(self._worker(token.task_type, number))
                elif executor is Executor.HUMAN and token.status is Status.WAITING and attempt not in self._taken:
                    self._take(attempt, run.step_key(token))
                    for name in ("user/alice", "user/bob"):
                        self._tasks.create_task(self._person(name, attempt))
            for _, job in sorted(self._fabric.ledger.state.workloads.items()):
                step = job.spec.step
                if retries.is_early(job):  # its node gets no input yet
                    self._counts["early jobs seen"] += 1
                elif step is not None and (step.run, step.token, step.attempt) not in self._taken:
                    early_starts.check_begun(self._fabric, job)
                    self._take((step.run, step.token, step.attempt), step.key)
                    self._tasks.create_task(self._node(step, job.metadata.name))

    def _take(self, attempt: AttemptId, key: str) -> None:
        assert attempt not in self._taken, f"attempt {attempt} is given out twice"
        assert self.keys.setdefault(attempt[:2], key) == key, f"the step key of {attempt} has changed"
        self._taken.add(attempt)

    def _fate(self) -> str:
        if self._fabric.calm or self._rng.random() >= self._fabric.profile.unreliable:
            return "complete"
        return self._rng.choice(("fail", "fail", "fail", "decline", "stall", "vanish"))

    def _output(self, attempt: AttemptId) -> str:
        self.sent[attempt].append(output := str(next(self._fabric.numbers)))
        return output

    def _failure(self, attempt: AttemptId, fate: str) -> events.Fail:
        failure = Failure(BUSINESS_ERROR, business=True) if fate == "decline" else Failure(TECHNICAL_ERROR)
        return events.Fail(*attempt[1:], failure, actor="worker")

    async def _worker(self, task_type: str, number: int) -> None:
        poll = Poll((WORKER, NAMESPACE, task_type), f"worker-{number}", _LEASE_MS, limit=1 + 2 * number)
        while True:
            self._begin(await self._fabric.call(lambda engine: engine.polls.poll(poll, 5.0)), poll)

    def _begin(self, leased: list[Leased], poll: Poll) -> None:
        for each in leased:
            attempt = each.run.id, each.token.id, each.token.attempt
            self._take(attempt, each.run.step_key(each.token))
            self._counts["tasks leased"] += 1
            self._tasks.create_task(self._work(attempt, poll))

    async def _work(self, attempt: AttemptId, poll: Poll) -> None:
        fate, call = self._fate(), self._fabric.call
        task = workers.Attempt(NAMESPACE, *attempt, self.keys[attempt[:2]])
        await asyncio.sleep(self._rng.uniform(2.5, 6) if fate == "stall" else self._rng.expovariate(4))
        with suppress(NotFound, FailedPrecondition):  # the attempt has ended
            if self._rng.random() < 0.1:
                await call(lambda engine: workers.renew(engine, task, lease_ms=_LEASE_MS))
            if fate in ("fail", "decline"):
                await call(lambda engine: workers.fail(engine, task, self._failure(attempt, fate)))
            elif fate != "vanish":
                output, then = self._output(attempt), self._rng.choice((None, poll))
                for _ in range(self._rng.choice((1, 1, 1, 2))):
                    rejection, leased = await call(
                        lambda engine: workers.complete(engine, task, output, actor="worker", then=then)
                    )
                    self.acknowledged += [] if rejection else [(attempt, output)]
                    self._begin(leased, poll)

    async def _person(self, name: str, attempt: AttemptId) -> None:
        """Two people answer each task."""
        await asyncio.sleep(self._rng.expovariate(1))
        output, (run_id, token, number) = self._output(attempt), attempt
        with suppress(NotFound, FailedPrecondition):
            for event in (events.Assign(token, name), events.Complete(token, number, output, actor=name)):
                await self._fabric.call(lambda engine: engine.send(NAMESPACE, run_id, event))  # noqa: B023
            self.acknowledged.append((attempt, output))
            self._counts["forms answered"] += 1

    async def _node(self, step: StepAttempt, job: str) -> None:
        fate, attempt = self._fate(), (step.run, step.token, step.attempt)
        with suppress(NotFound, FailedPrecondition):
            await self._fabric.call(lambda engine: engine.send(NAMESPACE, step.run, events.Begin(*attempt[1:])))
        await asyncio.sleep(self._rng.uniform(2.5, 6) if fate == "stall" else self._rng.expovariate(2))
        sleepers = 0.0 if self._fabric.calm else self._fabric.profile.sleepers
        if sleepers and self._rng.random() < sleepers and not await self._sleep(step, job):
            return
        event: events.Event = events.Complete(step.token, step.attempt, self._output(attempt))
        if fate == "vanish":
            event = events.Lose(step.token, step.attempt, "its node was lost")
        elif fate in ("fail", "decline"):
            event = self._failure(attempt, fate)
        elif step.bucket:
            event = await self.dataflow.work(step)
            self.sent[attempt].append(event.output)
        if sleepers and isinstance(event, events.Complete | events.Fail):  # retries and fan-outs then get hints
            event = dataclasses.replace(event, host=self._rng.choice(("n1", "n2", "n3")))
        await self._fabric.call(lambda engine: end_attempt(engine, NAMESPACE, step.run, event))
        assert not (sleepers and self._survives(step)), f"the result of the woken attempt {attempt} is lost"
        self._counts["jobs run"] += 1

    async def _sleep(self, step: StepAttempt, job: str) -> bool:
        """The node sleeps until after the next attempt has been offered. Returns whether its job is still there."""
        asleep = events.Lose(step.token, step.attempt, "its node sleeps", survives=True)
        with suppress(NotFound, FailedPrecondition):
            await self._fabric.call(lambda engine: engine.send(NAMESPACE, step.run, asleep))
        await asyncio.sleep(self._rng.uniform(0.1, 1.5))
        is_kept = (NAMESPACE, job) in self._fabric.ledger.state.workloads
        assert is_kept or not self._survives(step), f"the sleeping job {job} is discarded, though nothing has finished"
        self._counts["attempts that woke"] += self._survives(step)
        return is_kept

    def _survives(self, step: StepAttempt) -> bool:
        tokens = (token for run, token, _ in self._fabric.tokens() if (run.id, token.id) == (step.run, step.token))
        return any(step.attempt in token.survivors and token.stage is Stage.ATTEMPT for token in tokens)
