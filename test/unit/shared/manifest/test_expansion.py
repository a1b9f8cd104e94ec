"""A small file cannot expand without limit."""

from __future__ import annotations

import pytest

from cloudless.manifest import Source, parse
from cloudless.yamlfile.loader import load

LONG = "x" * 100_000
TOO_MUCH = "the file expands to more than 16 MiB of text"


def repeated(item: str, count: int) -> str:
    return f"[{', '.join([item] * count)}]"


EXPANDING = {
    "scalar": f"a: &a {LONG}\nb: {repeated('*a', 2000)}",
    "list": f"a: &a [{LONG}]\nb: {repeated('*a', 2000)}",
    "nested": f"a: &a {LONG}\nb: &b {repeated('*a', 20)}\nc: {repeated('*b', 20)}",
    "merge key": f"a: &a {{k: {LONG}}}\nb: {repeated('{<<: *a}', 2000)}",
    "merged twice": f"a: &a {{k: {LONG}}}\nb: &b {{<<: *a}}\nc: {repeated('{<<: [*b]}', 2000)}",
    "keys": f"a: &a {{{LONG[:1000]}: 1}}\nb: {repeated('*a', 20_000)}",
    "alias as key": f"a: &a {LONG[:1000]}\nb: {repeated('{*a : 1}', 20_000)}",
    "documents": "\n---\n".join([f"a: &a {LONG[:10_000]}\nb: {repeated('*a', 100)}"] * 20),
    "bytes, not characters": f"a: &a {'€' * 100_000}\nb: {repeated('*a', 60)}",
}


@pytest.mark.parametrize("name", EXPANDING)
def test_aliases_are_limited_by_expanded_bytes(name: str) -> None:
    _, problems = load(EXPANDING[name], "f.yaml")
    assert [problem.message for problem in problems] == [TOO_MUCH]
    assert problems[0].line > 1


def test_aliases_may_expand_up_to_the_limit() -> None:
    def problems(extra: str) -> list[str]:
        return [each.message for each in load(f"[&a {'x' * 2**20}, {repeated('*a', 15)}, '{extra}']", "f.yaml")[1]]

    assert (problems(""), problems("x")) == ([], [TOO_MUCH])


@pytest.mark.parametrize("documents", [1, 50])
def test_reading_stops_after_a_thousand_problems(documents: int) -> None:
    containers = f"[&a {{imag: 1}}, {repeated('*a', 2000 // documents)[1:]}"
    text = f"apiVersion: cloudless.dev/v1\nkind: Workload\nspec: {{containers: {containers}}}\n---\n" * documents
    first, *others = parse([Source("f.yaml", text)]).problems
    assert first.message == "the file has more than 1000 problems, and the rest of it was not read"
    assert len(others) == 1000


def test_a_key_is_limited_however_it_is_written() -> None:
    assert load(f"? {LONG[:1024]}\n: 1", "f.yaml")[1] == []
    for text in (f"? {LONG[:1025]}\n: 1", f"a: &a {LONG}\n*a : 1"):
        assert [each.message for each in load(text, "f.yaml")[1]] == ["a key is longer than 1024 characters"]
