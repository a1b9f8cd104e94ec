"""Checks the habits that keep the source readable for a newcomer, where a program can check them."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
# `cloudless` links to the three programs and to the tests' support, and rglob does not follow links.
SOURCES = [
    path.relative_to(ROOT)
    for top in ("agent", "cloudless", "coordinator", "ctl")
    for path in (ROOT / top).rglob("*.py")
    if "_pb2" not in path.name
]


def test_mypy_knows_the_type_of_every_fact_that_a_problems_rule_reads():
    rules = [path for path in SOURCES if path.match("cloudless/problems/rules/*")]
    assert len(rules) > 10
    assert [str(path) for path in rules if re.search(r"\bAny\b", (ROOT / path).read_text())] == []
    facts = re.search(r"class Facts:.*?\n\n\n", (ROOT / "cloudless/problems/model.py").read_text(), re.DOTALL)
    assert "Any" not in facts[0]
