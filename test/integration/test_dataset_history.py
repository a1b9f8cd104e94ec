"""The history of a dataset's writes, on a coordinator in the test's process."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.coordinator.workflows.triggers.data import dataset_history
from cloudless.core.model import Role
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator
from cloudless.testing.workflow.workflow_api import WorkflowApi, workflow_api

LOAD = """
steps:
  - name: load
    set: {rows: "${{ input }}"}
    writes: [%s]
    onError: %s
    checks:
      - {name: some, cel: output.rows > 0}
      - {name: many, cel: output.rows > 10, warn: true}
"""


@pytest.fixture
async def coordinator(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0") as running:
        yield running


@pytest.fixture
async def api(coordinator: RunningCoordinator) -> AsyncIterator[WorkflowApi]:
    async with workflow_api(coordinator) as client:
        yield client


async def history(api: WorkflowApi, query: str = "") -> Any:
    return await api.ok("GET", f"/v1/dataset-history?dataset=orders{query}")


async def test_each_write_has_its_checks_and_the_age_of_the_data_before_it(api: WorkflowApi) -> None:
    await api.apply("w", LOAD % ("drafts", "Fail"))
    await api.start("w", 20)  # its version wrote another dataset
    await api.apply("w", LOAD % ("orders", "Fail"))
    assert (await history(api))["entries"] == []
    for rows in (20, 0, 5):
        await api.start("w", rows)
    await api.apply("w", LOAD % ("orders", "Incident"))
    await api.start("w", 0)
    await api.apply("broken", "steps: [{name: load, worker: {type: load}, writes: [orders]}]")
    await api.start("broken")
    await api.ok("POST", "/v1/tasks:fail", {"id": (await api.task("load"))["id"], "retries": 0})

    found = await history(api)
    entries = found["entries"][::-1]
    assert [(e["succeeded"], e["write"]["passed"], e["write"]["warned"], e["write"]["failed"]) for e in entries] == [
        (True, ["some", "many"], [], []),
        (False, [], ["many"], ["some"]),
        (True, ["some"], ["many"], []),
        (False, [], ["many"], ["some"]),  # it waits as an incident
        (False, [], [], []),
    ]
    times = [int(each["write"]["timeMs"]) for each in entries]
    ages = [times[index] - times[written] for index, written in ((1, 0), (2, 0), (3, 2), (4, 2))]
    assert [each.get("ageMs") for each in entries] == [None, *map(str, ages)]
    assert not found["truncated"]


async def test_it_is_bounded_and_shows_only_visible_namespaces(coordinator, api: WorkflowApi, monkeypatch) -> None:
    for namespace in ("default", "finance"):
        await api.apply("w", LOAD % ("orders", "Fail"), namespace)
        await api.start("w", 20, namespace=namespace)
    async with workflow_api(coordinator, token=await coordinator.api_token((Role.VIEWER, "default"))) as viewer:
        (entry,) = (await history(viewer, "&allNamespaces=true"))["entries"]
        assert entry["write"]["step"]["namespace"] == "default"
        assert (await viewer.ask("GET", "/v1/dataset-history?dataset=x")).refusal == (404, "DatasetNotFound")
    for limit in ("RUNS_MAX", "ENTRIES_MAX"):
        with monkeypatch.context() as patch:
            patch.setattr(dataset_history, limit, 1)
            found = await history(api, "&allNamespaces=true")
        assert [each["write"]["step"]["namespace"] for each in found["entries"]] == ["finance"]
        assert found["truncated"]
