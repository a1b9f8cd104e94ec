"""examples/pipeline without its packages. `make test-pipeline` runs it on a fabric."""

from __future__ import annotations

import json
import runpy
from pathlib import Path

EXAMPLE = Path(__file__).parents[4] / "examples/pipeline"


def test_the_workflow_passes_its_own_tests(ctl):
    stubs = str(EXAMPLE / "workflow.test.yaml")
    done = ctl("workflow", "test", str(EXAMPLE / "workflow.yaml"), "--stubs", stubs, "-o", "json")
    assert (done.code, done.err) == (0, "")
    assert [each["phase"] for each in json.loads(done.out)["items"]] == ["Succeeded", "Failed"]


def test_one_unusual_value_in_the_history_does_not_hide_the_next():
    usual_range = runpy.run_path(str(EXAMPLE / "history.py"))["usual_range"]
    assert usual_range([100, 900]) is None
    assert usual_range([100, 100, 100]) == (50, 150)
    low, high = usual_range([90, 100, 110, 105, 100_000])
    assert 0 < low < 90
    assert 110 < high < 200
