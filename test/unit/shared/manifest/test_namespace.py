"""Namespaces in manifests. A namespace exists as soon as it contains a resource."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from cloudless.manifest import Source, parse
from cloudless.testing.ctl import Ctl

OURS = "apiVersion: cloudless.dev/v1\nkind: Namespace\n"
THEIRS = "apiVersion: v1\nkind: Namespace\n"
NOTE = "namespace/team does not need to be created: it exists while it holds a resource"
WEB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, namespace: team}
spec: {containers: [{name: web, image: nginx}]}
"""


@pytest.mark.parametrize("head", [OURS, THEIRS])
@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("metadata: {name: team}\n", ""),
        ("metadata: {name: team, labels: {a: b}}\nstatus: {phase: Active}\n", ""),
        ("", "metadata.name: a name is required"),
        ("metadata: {name: Not A Name}\n", "metadata.name: 'Not A Name' is not a valid name"),
        ("metadata: {name: team, nmae: team}\n", "metadata.nmae: "),
        ("metadata: {name: team, labels: {a: '/'}}\n", "metadata.labels.a: '/' is not a label value"),
        ("metadata: {name: team, namespace: other}\n", "metadata.namespace: a namespace cannot be in a namespace"),
        ("metadata: {name: team}\nfoo: 1\n", "foo: "),
    ],
)
def test_each_mistake_is_one_problem(head: str, text: str, problem: str) -> None:
    parsed = parse([Source("n.yaml", head + text)])
    assert [str(each) for each in parsed.problems if problem not in str(each)] == []
    assert len(parsed.problems) == bool(problem)
    assert len(parsed.namespaces) == 1
    assert parsed.others == ()


def test_a_namespace_has_no_settings() -> None:
    (problem,) = parse([Source("n.yaml", OURS + "metadata: {name: team}\nspec: {quota: 5}\n")]).problems
    assert str(problem) == "n.yaml:4: spec.quota: unknown field 'quota'; leave it out"


def test_many_files_may_declare_the_same_namespace() -> None:
    parsed = parse(
        [Source("a.yaml", OURS + "metadata: {name: team}"), Source("b.yaml", THEIRS + "metadata: {name: team}")]
    )
    assert (parsed.problems, len(parsed.namespaces)) == ((), 2)


@pytest.mark.parametrize("head", [OURS, THEIRS])
@pytest.mark.parametrize(
    "line", [("apply",), ("apply", "--dry-run"), ("apply", "--dry-run=server"), ("diff",), ("plan",)], ids=" ".join
)
def test_a_file_with_only_a_namespace_is_valid(ctl: Ctl, head: str, line: tuple[str, ...]) -> None:
    outcome = ctl(*line, "-f", "-", stdin=f"{head}metadata: {{name: team}}\n".encode())
    assert (outcome.code, outcome.err) == (0, f"{NOTE}\n")
    assert ctl.control.proxy.calls == []


def test_a_file_without_a_document_is_an_error(ctl: Ctl) -> None:
    empty = ctl("apply", "-f", "-", stdin=b"# nothing yet\n")
    assert (empty.code, empty.err) == (
        2,
        "error: there is no manifest in -\nhint: `cloudlessctl explain` lists the fields of a manifest\n",
    )


@pytest.mark.parametrize(
    ("command", "end"), [("apply", "; nothing was applied"), ("diff", ""), ("delete", "; nothing was deleted")]
)
def test_the_error_for_an_invalid_namespace_names_the_aborted_action(ctl: Ctl, command: str, end: str) -> None:
    refused = ctl(command, "-f", "-", stdin=f"{OURS}metadata: {{name: team}}\nfoo: 1\n".encode())
    assert (refused.code, refused.err.splitlines()[-1]) == (2, f"error: 1 problem in the manifests{end}")


def test_other_documents_are_applied_and_dropped_fields_are_reported(ctl: Ctl) -> None:
    more = f"{THEIRS}metadata: {{name: team, labels: {{a: b}}}}\n---\n{OURS}metadata: {{name: team}}\n---\n{WEB}"
    outcome = ctl("apply", "-f", "-", "-o", "json", stdin=more.encode())
    assert outcome.err == f"{NOTE}; its labels and annotations are not kept\n"
    assert [item["name"] for item in json.loads(outcome.out)["items"]] == ["web"]


def test_a_namespace_is_not_a_policy(ctl: Ctl, tmp_path: Path) -> None:
    """Otherwise a test against no policy at all would always pass."""
    team = tmp_path / "team.yaml"
    team.write_text(f"{OURS}metadata: {{name: team}}\n")
    refused = ctl("policy", "test", "-f", "-", "--policy", str(team), "--only", stdin=WEB.encode())
    assert refused.code == 2
    assert "there is no policy in the manifests of --policy" in refused.err


def test_explain_describes_the_namespace_kind(ctl: Ctl) -> None:
    for word in ("namespace", "Namespaces", "ns"):
        shown = ctl("explain", word)
        assert shown.code == 0
        assert "kind: Namespace\n" in shown.out
        assert "it exists as soon as it contains a resource" in shown.out
    assert "labels  <map" in ctl("explain", "namespace.metadata").out
    assert "did you mean" not in ctl("explain", "namespace.spec").err
