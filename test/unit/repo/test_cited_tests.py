"""The pages that cite tests as evidence are complete, and the tests exist."""

import ast
import re
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[3]
PAGES = {name: (ROOT / name).read_text() for name in ("docs/requirements.md", "test/data-safety.md")}


def citations(text):
    """Pairs of a file and a function, which is empty where the whole file is cited."""
    return re.findall(r"`(test/[^\s`*]+\.py)(?:::(\w+))?`", text)


@cache
def defined_in(path):
    file = ROOT / path
    return {"", *re.findall(r"^(?:async )?def (\w+)\(", file.read_text(), re.MULTILINE)} if file.is_file() else set()


def test_every_cited_test_exists():
    absent = []
    for page, text in PAGES.items():
        cited = sorted(set(citations(text)))
        assert len(cited) > 20, page
        absent += [f"{page}: {path} {name}" for path, name in cited if name not in defined_in(path)]
    assert not absent, "these tests do not exist:\n" + "\n".join(absent)


@cache
def in_the_gate(path):
    """As `defined_in`, without the tests that run only in the soak."""
    text = (ROOT / path).read_text()
    if "mark.soak" not in text:
        return defined_in(path)
    tests = [node for node in ast.parse(text).body if getattr(node, "name", "").startswith("test_")]
    names = {test.name for test in tests if "pytest.mark.soak" not in map(ast.unparse, test.decorator_list)}
    return {"", *names} if names and not re.search(r"^pytestmark.*mark\.soak", text, re.MULTILINE) else set()


def test_a_promise_with_tests_of_real_components_keeps_one_in_the_gate():
    real = ("test/integration/", "test/chaos/", "test/browser/", "test/conformance/", "test/smoke/")
    only_in_the_soak = []
    for row in "\n".join(PAGES.values()).splitlines():
        cited = [(path, name) for path, name in citations(row) if path.startswith(real)]
        if cited and not any(name in in_the_gate(path) for path, name in cited):
            only_in_the_soak.append(row[:80])
    assert only_in_the_soak == []


def test_every_path_to_data_loss_has_a_guard_and_a_test():
    table = PAGES["test/data-safety.md"].partition("| Path | Guard | Test |\n|---|---|---|\n")[2]
    rows = [line.strip("|").split(" | ") for line in table.splitlines() if "| **" not in line]
    assert len(rows) > 25
    incomplete = [
        path
        for path, guard, tests in rows
        if not (guard.strip() and 0 < sum(bool(name) for _, name in citations(tests)) == tests.count("`") // 2)
    ]
    assert not incomplete, "\n".join(incomplete)


def test_every_requirement_is_listed_once():
    listed = re.findall(r"^\| ((?:REQ|NFR)-\w+) \|", PAGES["docs/requirements.md"], re.MULTILINE)
    assert len(listed) == len(set(listed))
    assert {"REQ-001", "REQ-012", "REQ-060", "NFR-U1"} <= set(listed)
