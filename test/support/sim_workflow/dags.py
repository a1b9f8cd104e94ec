"""A DAG that catches up on data intervals while it is paused, resumed, applied again and backfilled.
It has a setup and a teardown, and some of its runs are marked from outside."""

from __future__ import annotations

import asyncio
import json
import random
from collections import Counter
from contextlib import suppress
from functools import partial
from typing import Final

from msgspec.structs import replace

from cloudless.coordinator.workflows.api import operations, repeats
from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import backfills, loop, schedules
from cloudless.errors import FailedPrecondition
from cloudless.testing.sim_workflow.fabric import NAMESPACE, Fabric
from cloudless.testing.workflow.manifests import JOB, spec_of
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Phase, Status
from cloudless.workflow.engine.tokens.variables import timestamp

_NAME: Final = "hourly"
_HOUR_MS: Final = 3_600_000
_FIRST_MS: Final = 480_000 * _HOUR_MS  # the first logical date
_INTERVALS: Final = 10
_BACKFILLED: Final = (-2, 3)  # hours from the first logical date
_ACT_PAUSE_S: Final = 3.0
_MARKER: Final = "user/marker"


async def run(fabric: Fabric, until_s: float) -> None:
    rng = random.Random(fabric.world.rng.getrandbits(64))
    await _deploy(fabric, 0)
    await fabric.call(_backfill)
    while fabric.world.loop.time() < until_s:
        await fabric.call(partial(_set_paused, paused=rng.random() < 0.5))
        if rng.random() < 0.4:
            await _deploy(fabric, rng.randrange(_HOUR_MS))
        if live := [
            run.id for run, token, _ in fabric.tokens() if (run.header.origin.workflow, token.node) == (_NAME, "b")
        ]:
            await _mark(fabric, rng.choice(live), rng.choice((Phase.SUCCEEDED, Phase.FAILED)))
        await asyncio.sleep(_ACT_PAUSE_S)
    await asyncio.sleep(fabric.profile.stall_s)  # a delayed request must not pause it again
    await fabric.call(partial(_set_paused, paused=False))


async def _deploy(fabric: Fabric, earlier_ms: int) -> None:
    """An earlier start changes the schedule, and none of its due times."""
    start, end = timestamp(_FIRST_MS + _HOUR_MS - earlier_ms), timestamp(_FIRST_MS + _INTERVALS * _HOUR_MS)
    rules = "timetable: DataInterval, missed: RunAll, concurrency: Allow"
    schedule = f"{{cron: '@hourly', start: '{start}', end: '{end}', {rules}}}"
    steps = (
        f"a, {JOB}, maxActive: 1, vars: {{_airflow: {{role: setup}}}}",
        f"b, {JOB}",
        f"c, {JOB}",
        "d, needs: [a], set: {x: 1}",
        "down, needs: [a, b], trigger: allDone, set: {x: 2}, vars: {_airflow: {role: teardown, setups: a}}",
    )
    limits = {"maxActiveRuns": "3", "maxActiveJobs": "2"}
    await fabric.deploy(_NAME, spec_of(*steps, schedule=schedule, vars="{_airflow: {dag: hourly}}", **limits))


async def _mark(fabric: Fabric, run_id: int, phase: Phase) -> None:
    request = repeats.Request(repeats.digest(f"mark/{next(fabric.numbers)}".encode()))
    target, event = operations.Target(NAMESPACE, run_id, _MARKER, request), events.Cancel("", phase, actor=_MARKER)
    with suppress(FailedPrecondition):  # it has ended meanwhile
        await fabric.call(lambda engine: operations.cancel(engine, target, event))
        fabric.world.counts["marks"] += 1


async def _set_paused(engine: RunEngine, *, paused: bool) -> None:
    await engine.transact(
        lambda each: schedules.set_paused(
            each, starts.version_in(each.state, NAMESPACE, _NAME), "user/a", paused=paused
        )
    )


async def _backfill(engine: RunEngine) -> None:
    def create(transaction: Transaction) -> None:
        version = starts.version_in(transaction.state, NAMESPACE, _NAME)
        start, end = (timestamp(_FIRST_MS + each * _HOUR_MS) for each in _BACKFILLED)
        planned, _ = backfills.plan(version, start, end, now_ms=transaction.now_ms)
        backfills.create(transaction, loop.catalog_of(engine), version, replace(planned, request="r"))

    await engine.transact(create)


def _runs(fabric: Fabric) -> list[StoredRun]:
    return [each for each in fabric.ledger.runs.values() if each.workflow == _NAME]


def check_limits(fabric: Fabric) -> None:
    tokens = [(run, token) for run, token, node in fabric.tokens() if run.header.origin.workflow == _NAME and node.work]
    busy = [(run.id, token.node) for run, token in tokens if token.status in (Status.QUEUED, Status.RUNNING)]
    assert sum(node == "a" for _, node in busy) <= 1, "a step exceeds maxActive"
    assert max(Counter(run for run, _ in busy).values(), default=0) <= 2, "a run exceeds maxActiveJobs"
    fabric.world.counts["waits for a limit"] += any(token.status is Status.POOLED for _, token in tokens)


def is_behind(fabric: Fabric) -> bool:
    return fabric.profile.dags and len(_runs(fabric)) < _INTERVALS - _BACKFILLED[0]


def check_dates(fabric: Fabric) -> None:
    found = sorted((x.logical_ms, x.interval_start_ms, x.interval_end_ms, x.date_ms) for x in _runs(fabric))
    times = (_FIRST_MS + hour * _HOUR_MS for hour in range(_BACKFILLED[0], _INTERVALS))
    assert found == [(x, x, x + _HOUR_MS, x + _HOUR_MS) for x in times], f"an interval has no run, or two: {found}"
    fabric.world.counts["intervals"] += len(found)


def check_teardowns(fabric: Fabric) -> None:
    """Unless the run was moved or rerun, the teardown succeeds if and only if its setup counts as a success."""
    for each in _runs(fabric):
        history = fabric.ledger.history[each.id]
        if not any(record.type in ("run.moved", "run.rerun") for record in history):
            ends = {x.node: json.loads(x.detail or "{}").get("countsAs", x.type.removeprefix("step.")) for x in history}
            assert (ends["a"] == "succeeded") == (ends["down"] == "succeeded"), f"a teardown is wrong: {ends}"
