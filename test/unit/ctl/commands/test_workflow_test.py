"""`workflow test`, on the builder and the test of the manual."""

from __future__ import annotations

import json
import re
from pathlib import Path

MANUAL = Path(__file__).parents[4] / "docs/workflows.md"


def test_documented_example_passes_and_a_change_is_detected(ctl, tmp_path, monkeypatch):
    sections = MANUAL.read_text().partition("\n## Python\n")[2]
    blocks = dict(re.findall(r"```(python|yaml)\n(.*?)```", sections, re.DOTALL)[::-1])
    monkeypatch.chdir(tmp_path)
    printed: list[str] = []
    exec(blocks["python"], {"print": printed.append})
    Path("old.yaml").write_text(printed[0])
    Path("new.yaml").write_text(printed[0].replace("Describe", "Explain"))
    Path("t.yaml").write_text(blocks["yaml"])

    def run(file, *more):
        return ctl("workflow", "test", file, "--stubs", "t.yaml", *more)

    done = run("old.yaml")
    assert (done.code, done.out.splitlines()[0]) == (0, "PASS survives an outage: Succeeded after 5m30s")
    Path("saved.json").write_text(run("old.yaml", "-o", "json").out)
    assert json.loads(Path("saved.json").read_text())["items"][0]["passed"]
    for other in ("saved.json", "old.yaml"):
        assert run("old.yaml", "--against", other).code == 0
        changed = run("new.yaml", "--against", other)
        assert changed.code == 1
        assert "steps.summary.output.text: " in changed.out
    assert run("new.yaml", "--against", "old.yaml", "--ignore", "steps.summary").code == 0
    assert "step load has no stub" in ctl("workflow", "test", "old.yaml").out


def test_the_drawings_of_a_directory_are_named_but_not_applied(ctl, tmp_path):
    (folder := tmp_path / "app").mkdir()
    (folder / "order.bpmn").write_text('<definitions xmlns="http://www.omg.org/spec/BPMN/20100524/MODEL"/>')
    alone = ctl("workflow", "validate", str(folder))
    assert (alone.code, "order.bpmn" in alone.err) == (2, True)
    (folder / "order.bpmn").write_text("not read beside a manifest")
    (folder / "w.yaml").write_text((MANUAL.parents[1] / "config/examples/workflows/payment.yaml").read_text())
    beside = ctl("workflow", "validate", str(folder))
    assert (beside.code, "order.bpmn" in beside.err) == (0, True)


def test_a_python_program_is_not_read_as_yaml(ctl, tmp_path):
    (tmp_path / "flow.py").write_text("def main():\n    print({1: 2})\n")
    refused = ctl("workflow", "validate", str(tmp_path / "flow.py"))
    assert (refused.code, "is a Python program" in refused.err) == (2, True)
