"""A notification that cannot be delivered shows in the run, its row in lists, the events and the metrics."""

from __future__ import annotations

import pytest

from cloudless.coordinator.workflows.api import telemetry, views
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.ctl.resources.run import status
from cloudless.testing.workflow.triggers import Triggered, triggered
from cloudless.testing.workflow.workflows import NAMESPACE, cel, const, dag, task
from cloudless.workflow.engine.model.graph import Executor, Hook, Retry, Work


def notifying(message: str = "'hello'"):
    work = Work(Executor.BUILTIN, const("notify"), cel(message))
    hook = task("ask:notify0", element="notify", hidden=True, work=work, retry=Retry(1))
    return dag(task("ask", executor=Executor.HUMAN, hooks=(Hook(("offered",), hook.id),)), hook)


def brief(fabric: Triggered, run_id: int):
    version, run = fabric.engine.live(NAMESPACE, run_id)
    return views.brief(graph_of(version), run)


@triggered
async def test_a_refused_notification_is_reported(fabric: Triggered, monkeypatch: pytest.MonkeyPatch) -> None:
    counted = []
    monkeypatch.setattr(type(telemetry.UNDELIVERED), "inc", lambda counter, *labels: counted.append((counter, labels)))
    for engine in fabric.engines:
        engine.committer.on_commit.append(telemetry.count)
    await fabric.put("w", notifying())
    run_id = await fabric.start("w")
    await fabric.end(run_id, "ask:notify0", fail=True)
    assert not brief(fabric, run_id).undelivered  # it is tried again
    await fabric.end(run_id, "ask:notify0", fail=True)

    shown = brief(fabric, run_id)
    assert (list(status.undelivered(shown)), shown.warnings) == (["the notification of step ask: Broken"], 1)
    assert fabric.events("not_delivered") == [f"run {run_id} could not deliver the notification of step ask"]
    assert counted.count((telemetry.UNDELIVERED, (NAMESPACE, "w", "notify"))) == 1
    assert status.error_cell(views.listed((await fabric.runs())[0])) == status.error_cell(shown) == "NotDelivered"

    await fabric.end(run_id, "ask")
    row = views.listed((await fabric.runs())[0])
    assert (row.phase, row.HasField("error"), status.error_cell(row)) == ("Succeeded", False, "NotDelivered")


@triggered
async def test_a_notification_whose_template_fails_is_reported(fabric: Triggered) -> None:
    await fabric.put("w", notifying("input.missing"))
    shown = brief(fabric, await fabric.start("w"))
    assert [(each.step, each.code) for each in shown.undelivered] == [("ask", "ExpressionFailed")]
