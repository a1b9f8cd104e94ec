"""`run.date` is the date in the time zone of the workflow's schedule."""

from __future__ import annotations

import asyncio
import json
from datetime import datetime

import pytest
from msgspec.structs import replace

from cloudless.coordinator.workflows.api import views
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.testing.workflow.triggers import Triggered, triggered
from cloudless.testing.workflow.workflows import NAMESPACE, cel, const, dag, task
from cloudless.workflow.engine.model.graph import Assignment, Definition, Executor, Schedule, Work

_DATED = dag(task("a", inputs=(Assignment(cel("run.date"), ("day",)),)))


def scheduled(time_zone: str, definition: Definition = _DATED, *, suspend: bool = True) -> Definition:
    return replace(definition, schedule=Schedule("1 22 * * *", time_zone, suspend=suspend))


def date_of(fabric: Triggered, run_id: int) -> str:
    """What the step's expression saw, which the run's context must show too."""
    version, run = fabric.engine.live(NAMESPACE, run_id)
    context = views.context(graph_of(version), run, max(run.tokens))
    assert json.loads(context.vars_json)["day"] == json.loads(context.run_json)["date"]
    return json.loads(context.run_json)["date"]


@pytest.mark.parametrize(
    ("time_zone", "time", "date"),
    [
        ("Europe/Berlin", "2026-03-29T00:30:00Z", "2026-03-29"),
        ("Europe/Berlin", "2026-03-29T23:30:00Z", "2026-03-30"),
        ("Europe/Berlin", "2026-10-24T23:30:00Z", "2026-10-25"),
        ("Europe/Berlin", "2026-10-25T22:30:00Z", "2026-10-25"),
        ("America/New_York", "2026-01-01T04:59:59Z", "2025-12-31"),
        ("UTC", "2026-03-29T23:30:00Z", "2026-03-29"),
    ],
)
@triggered
async def test_run_date_is_the_local_date(fabric: Triggered, time_zone: str, time: str, date: str) -> None:
    await fabric.put("w", scheduled(time_zone))
    date_ms = int(datetime.fromisoformat(time).timestamp() * 1000)
    assert date_of(fabric, await fabric.start("w", date_ms=date_ms)) == date


@triggered
async def test_a_called_run_has_the_date_of_its_scheduled_caller(fabric: Triggered) -> None:
    await fabric.put("child", scheduled("Asia/Tokyo"))
    caller = dag(task("call", work=Work(Executor.CALL, const("child"))))
    await fabric.put("w", scheduled("Pacific/Honolulu", caller, suspend=False))
    await asyncio.sleep(70)
    assert [date_of(fabric, run.id) for run in await fabric.runs("child")] == ["2027-01-14"]
