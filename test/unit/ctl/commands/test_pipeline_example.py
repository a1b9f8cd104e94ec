"""examples/pipeline without its packages. `make test-pipeline` runs it on a fabric."""

from __future__ import annotations

import json
from pathlib import Path

EXAMPLE = Path(__file__).parents[4] / "examples/pipeline"


def test_the_workflow_passes_its_own_tests(ctl):
    stubs = str(EXAMPLE / "workflow.test.yaml")
    done = ctl("workflow", "test", str(EXAMPLE / "workflow.yaml"), "--stubs", stubs, "-o", "json")
    assert (done.code, done.err) == (0, "")
    assert [each["phase"] for each in json.loads(done.out)["items"]] == ["Succeeded", "Failed"]
