"""What users do: deploy versions, start runs, publish messages, and operate on runs."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Final, Literal

from cloudless.coordinator.workflows.api import operations, repeats
from cloudless.coordinator.workflows.api.retention import Retention
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.coordinator.workflows.triggers.loop import publish
from cloudless.coordinator.workflows.triggers.messages import Message
from cloudless.core.quick import replace
from cloudless.core.spec import ConcurrencyPolicy
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.resources.workflow.model import WorkflowSchedule, WorkflowSpec, WorkflowStart
from cloudless.testing.sim_workflow.fabric import NAMESPACE, Fabric
from cloudless.testing.workflow import bpmn, dmn
from cloudless.testing.workflow.random_workflows import MESSAGES, random_spec, revised
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Role, Status
from cloudless.workflow.engine.values.json_values import encode

BRIEF: Final = "brief"  # the workflow whose runs retention soon deletes, which frees their keys
START_MESSAGE: Final = "begin"
_WORKFLOWS: Final = ("child", "first", "second", BRIEF)
_REFUSALS: Final = (NotFound, FailedPrecondition, InvalidArgument)


class Users:
    def __init__(self, fabric: Fabric) -> None:
        self.started: list[tuple[StartRequest, int]] = []  # with the run that the answer named
        self._fabric, self._profile = fabric, fabric.profile
        self._rng = random.Random(fabric.world.rng.getrandbits(64))
        self._specs: dict[str, WorkflowSpec] = {}
        self._resolved: set[tuple[int, int]] = set()

    async def deploy_all(self) -> None:
        for name in _WORKFLOWS:
            await self._apply(name, self._spec(name))

    async def _apply(self, name: str, spec: WorkflowSpec) -> None:
        self._specs[name] = spec
        await self._fabric.deploy(name, spec)

    def _spec(self, name: str) -> WorkflowSpec:
        rng = self._rng
        if name == "child":
            return random_spec(rng, steps_max=3)
        if self._profile.bpmn and name != "second":
            spec = WorkflowSpec(bpmn=dmn.with_decisions(bpmn.generate(rng.getrandbits(32), races=True).xml))
        else:
            spec = random_spec(rng, callees=["child"])
        spec = replace(spec, retention_ms=2000 if name == BRIEF else 0)
        if name != "second" or not self._profile.triggers or self._fabric.calm:
            return spec
        schedule = WorkflowSchedule("* * * * *", concurrency=rng.choice(list(ConcurrencyPolicy)))
        return replace(spec, schedule=schedule, start_on=(WorkflowStart(START_MESSAGE),), max_active_runs=2)

    async def run(self, until_s: float) -> None:
        """Returns when each of its requests has an answer."""
        habits: list[tuple[float, Callable[[], Coroutine[Any, Any, None]]]] = [
            (self._profile.start_pause_s, self._start),
            (2.0, self._publish_any),
            (15.0, self._deploy),
            (1.5, self._resolve_any),
            (4.0, self._sweep),
            *([(3.0, self._rerun), (10.0, self._cancel), (10.0, self._move)] if self._profile.operators else []),
            *([(3.0, self._fix_and_resume)] if self._profile.operators else []),
        ]
        rates = [1 / pause_s for pause_s, _ in habits]
        async with asyncio.TaskGroup() as group:
            while self._fabric.world.loop.time() < until_s:
                await asyncio.sleep(self._rng.expovariate(sum(rates)))
                group.create_task(self._rng.choices(habits, rates)[0][1]())

    async def help(self) -> None:
        """Ends what waits for a user: incidents, and messages that no boundary event waits for."""
        work = []
        for run, token, node in self._fabric.tokens():
            if token.status is Status.INCIDENT:
                again = (run.id, token.id) in self._resolved or token.role is Role.ITEM
                work.append(self._resolve(run.id, token.id, "fail" if again else self._rng.choice(("retry", "skip"))))
            elif (
                token.status is Status.WAITING
                and node.wait
                and node.wait.message
                and not (node.host or node.opens_scope)
            ):
                work.append(self._publish(token.task_type, token.key))
        await asyncio.gather(*work)

    async def _deploy(self) -> None:
        name = self._rng.choice(_WORKFLOWS)
        await self._apply(name, self._spec(name))

    async def _start(self) -> None:
        number, name = next(self._fabric.numbers), self._rng.choice(_WORKFLOWS[1:])
        key = f"key-{number}" if name != BRIEF and self._rng.random() < self._profile.keys else ""
        variables = {"n": number} | {each: self._rng.randrange(10) for each in "abc"}  # the latter for BPMN
        request = StartRequest(NAMESPACE, name, encode(variables), actor=f"start/{number}", key=key)
        repeat = repeats.Request(repeats.digest(request.actor.encode()))

        async def send() -> None:
            with suppress(NotFound):  # the answer came so late that retention had deleted the run
                done = await self._fabric.call(lambda engine: operations.start(engine, request, repeat=repeat))
                self.started.append((request, done.run.id))

        await asyncio.gather(*(send() for _ in range(2 if key else 1)))

    async def _publish_any(self) -> None:
        await self._publish(self._rng.choice((*MESSAGES, START_MESSAGE)), str(self._rng.randrange(3)))

    async def _publish(self, name: str, key: str) -> None:
        number, ttl_ms = next(self._fabric.numbers), self._rng.choice((0, 0, 4000))
        message = Message(NAMESPACE, name, key, encode({"n": number}), ttl_ms, str(number), actor=f"message/{number}")
        await self._fabric.call(lambda engine: publish(engine, message))

    async def _sweep(self) -> None:
        """More often than the loop does, and on any coordinator, as a former leader would."""
        await self._fabric.call(lambda engine: Retention(engine).sweep())

    async def _operate(
        self, name: str, run_id: int, act: Callable[[RunEngine, operations.Target], Coroutine[Any, Any, Any]]
    ) -> None:
        request = repeats.Request(repeats.digest(f"{name}/{next(self._fabric.numbers)}".encode()))
        target = operations.Target(NAMESPACE, run_id, "user/operator", request)
        with suppress(*_REFUSALS):
            await self._fabric.call(lambda engine: act(engine, target))
            self._fabric.world.counts[name] += 1

    async def _resolve(self, run_id: int, token: int, action: Literal["retry", "skip", "fail"]) -> None:
        self._resolved.add((run_id, token))
        await self._operate("incidents resolved", run_id, lambda e, on: operations.resolve(e, on, action, token=token))

    async def _resolve_any(self) -> None:
        if found := [(run.id, token.id) for run, token, _ in self._fabric.tokens() if token.status is Status.INCIDENT]:
            await self._resolve(*self._rng.choice(found), self._rng.choice(("retry", "skip", "fail")))

    def _recent_run(self) -> int:
        return self._rng.choice(list(self._fabric.ledger.runs)[-8:] or [1])

    async def _cancel(self) -> None:
        await self._operate(
            "cancellations", self._recent_run(), lambda e, on: operations.cancel(e, on, events.Cancel())
        )

    async def _rerun(self) -> None:
        """Two operators at once."""
        run_id, event = self._recent_run(), events.Rerun(self._rng.choice(((), ("s00",), ("s01",))))
        await asyncio.gather(
            *(self._operate("reruns", run_id, lambda e, on: operations.rerun(e, on, event)) for _ in "ab")
        )

    async def _fix_and_resume(self) -> None:
        """One operator migrates the run while another reruns it."""
        run = self._fabric.ledger.runs.get(self._recent_run())
        if run is None or run.workflow not in self._specs:
            return
        if (spec := self._specs[run.workflow]).steps:
            await self._apply(run.workflow, revised(self._rng, spec))
        await asyncio.gather(
            self._operate("migrations", run.id, operations.migrate),
            self._operate("reruns", run.id, lambda e, on: operations.rerun(e, on, events.Rerun(), latest=True)),
        )

    async def _move(self) -> None:
        if found := [each for each in self._fabric.tokens() if each[1].role is Role.STEP and each[1].parent]:
            run, token, _ = self._rng.choice(found)
            event = events.Move((token.id,), (self._rng.choice(found)[2].id,)[: self._rng.randint(0, 1)])
            await self._operate("moves", run.id, lambda e, on: operations.move(e, on, event))
