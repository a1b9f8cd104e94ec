"""Each path in the table of docs/data-safety.md has a guard, and names tests that exist."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
TABLE = (ROOT / "docs/data-safety.md").read_text().partition("| Path | Guard | Test |\n|---|---|---|\n")[2]
ROWS = [[cell.strip() for cell in line.strip("|").split(" | ")] for line in TABLE.splitlines() if "| **" not in line]


def test_the_table_is_found():
    assert len(ROWS) > 25


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row[0])
def test_a_path_has_a_guard_and_a_test(row):
    _, guard, tests = row
    named = re.findall(r"`(test/\S+\.py)::(\w+)`", tests)
    assert guard
    assert 0 < len(named) == tests.count("`") // 2
    for file, name in named:
        assert re.search(rf"^(async )?def {name}\(", (ROOT / file).read_text(), flags=re.MULTILINE), name
