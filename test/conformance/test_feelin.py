"""FEEL against feelin, an independent interpreter, on generated expressions."""

from __future__ import annotations

import json
import math
import subprocess
from pathlib import Path
from typing import Any

import pytest

from cloudless.testing.missing import missing, require_toolchain
from cloudless.testing.workflow.expressions import DATA, FEEL, evaluated, generate
from cloudless.workflow.engine.model.graph import Language

ROOT = Path(__file__).parents[2]
COUNT = 1500
SCRIPT = """
import { evaluate } from "feelin";
import { readFileSync } from "node:fs";
const { data, texts } = JSON.parse(readFileSync(0, "utf8"));
console.log(JSON.stringify(texts.map((text) => evaluate(text, data).value)));
"""
# Where feelin departs from DMN 1.5: the expression, its value by the specification, and the rule.
DIFFERENCES: list[tuple[str, Any, str]] = [
    ("0.1 + 0.2 = 0.3", True, "numbers are decimal"),
    ('1 < "a"', None, "values of different types have no order"),
    ("[1, 2] = [1]", False, "lists are equal only if their lengths are"),
    ("median(2, 6, 12)", 6, "the median is that of the numbers in numeric order"),
]


def feelin(texts: list[str]) -> list[Any]:
    if not (ROOT / "node_modules/feelin").is_dir():
        missing("feelin is not installed; run scripts/install-node-tools")
    given = json.dumps({"data": DATA, "texts": texts})
    command = [require_toolchain("node"), "--input-type=module", "--eval", SCRIPT]
    done = subprocess.run(command, input=given, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return list(json.loads(done.stdout))


def agree(ours: Any, theirs: Any) -> bool:
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(agree, ours, theirs))
    if {type(ours), type(theirs)} <= {int, float}:
        return math.isclose(ours, theirs, rel_tol=1e-12)
    return type(ours) is type(theirs) and ours == theirs


@pytest.mark.timeout(300)
def test_generated_expressions_agree() -> None:
    texts = sorted({generate(FEEL, seed) for seed in range(COUNT)})
    results = zip(texts, (evaluated(Language.FEEL, text) for text in texts), feelin(texts), strict=True)
    assert len(texts) > COUNT // 2
    assert [(text, ours, theirs) for text, ours, theirs in results if not agree(ours, theirs)] == []


@pytest.mark.timeout(300)
def test_each_known_difference_follows_the_specification() -> None:
    for (text, value, rule), theirs in zip(DIFFERENCES, feelin([each[0] for each in DIFFERENCES]), strict=True):
        assert agree(evaluated(Language.FEEL, text), value), rule
        assert not agree(value, theirs), f"feelin now agrees on {text}"
