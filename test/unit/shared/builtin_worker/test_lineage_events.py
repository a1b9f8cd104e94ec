"""The OpenLineage events of compiled workflows, as the engine's hooks give them."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from cloudless import manifest
from cloudless.builtin_worker.lineage import run_event
from cloudless.resources.workflow.compiler import compile_workflow
from cloudless.resources.workflow.manifest import WorkflowManifest
from cloudless.testing.workflow.openlineage import check_run_event
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.engine.model import events

WORKFLOW = b"""
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: orders}
spec:
  lineage: {url: "http://marquez/api/v1/lineage"}
  steps:
    - name: load
      worker: {type: load}
      reads: ["s3://lake/raw/orders", "crm"]
      writes: ["postgres://db:5432/shop.public.orders"]
      checks: [{name: some, cel: "output.rows > 0"}, {name: many, cel: "output.rows > 9", warn: true}]
"""


def events_of(ending: str) -> dict[tuple[str, str], Any]:
    (parsed,) = manifest.parse([manifest.Source("orders.yaml", WORKFLOW)]).of(WorkflowManifest)
    run = drive(compile_workflow(parsed.metadata, parsed.spec).definition, None)
    if ending == "ABORT":
        run.send(events.Cancel())
    else:
        run.complete("load", {"rows": int(ending == "COMPLETE")})
    inputs = map(run.input, run.tokens(":lineage"))
    sent = (run_event(each["run"], each["event"], namespace=each["namespace"]) for each in inputs)
    return {(each["job"]["name"].partition(".")[2], each["eventType"]): each for each in sent}


@pytest.mark.parametrize("ending", ["COMPLETE", "FAIL", "ABORT"])
def test_a_run_and_its_step_each_start_and_end(ending: str) -> None:
    sent = events_of(ending)
    assert set(sent) == {(step, kind) for step in ("", "load") for kind in ("START", ending)}
    for each in sent.values():
        check_run_event(each)
    run, step = sent["", "START"]["run"], sent["load", "START"]["run"]
    assert run["runId"] == sent["", ending]["run"]["runId"] == step["facets"]["parent"]["run"]["runId"]
    assert run["runId"] != step["runId"] == sent["load", ending]["run"]["runId"]


def test_a_failed_check_is_a_facet_of_the_written_dataset() -> None:
    event = events_of("FAIL")["load", "FAIL"]
    names = [(each["namespace"], each["name"]) for each in event["inputs"] + event["outputs"]]
    assert names == [("s3://lake", "raw/orders"), ("default", "crm"), ("postgres://db:5432", "shop.public.orders")]
    assert event["outputs"][0]["facets"]["dataQualityAssertions"]["assertions"] == [
        {"assertion": "many", "success": False, "severity": "warn"},
        {"assertion": "some", "success": False, "severity": "error"},
    ]
    assert event["run"]["facets"]["errorMessage"]["message"].startswith("CheckFailed")


def test_the_validator_refuses_a_damaged_event() -> None:
    good = events_of("FAIL")["load", "FAIL"]
    for damage in (
        lambda event: event.update(eventType="DONE"),
        lambda event: event["run"].update(runId="12"),
        lambda event: event["run"]["facets"]["parent"].pop("job"),
        lambda event: event["outputs"][0]["facets"]["dataQualityAssertions"]["assertions"][0].update(success="no"),
    ):
        damage(event := copy.deepcopy(good))
        with pytest.raises((AssertionError, TypeError, ValueError)):
            check_run_event(event)
