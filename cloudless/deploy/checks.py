"""Runs single rules of the planner, under their released names. Each raises Conflict, which ends with `consequence`. A
deployment runs all rules through `sequence`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial

from cloudless.changes import data, owners
from cloudless.changes.change import Change, Intent
from cloudless.changes.finding import Finding
from cloudless.deploy import Deployed, preview
from cloudless.deploy.leftovers import orphans_of
from cloudless.deploy.leftovers import superseded as superseded
from cloudless.manifest import Manifest, Parsed
from cloudless.resources.document import Document

_Rule = Callable[[Change], Iterable[Finding]]


def check_projects(
    deployed: Deployed,
    workloads: Sequence[Document],
    *,
    consequence: str,
    deleting: bool = False,
    take_over: bool = False,
    are_two_directories: Callable[[str, str], bool] = lambda _one, _other: False,
) -> None:
    """Raises Conflict for a document of any kind that has the name of another owner's resource."""
    intent = Intent(from_files=True, take_over=take_over, are_two_directories=are_two_directories)
    _run(partial(owners.conflicts, deleting=deleting), deployed, workloads, consequence, intent)


def check_kinds(deployed: Deployed, workloads: Sequence[Manifest], *, consequence: str, applying: bool = False) -> None:
    """Raises Conflict for a workload that is stored as another Kubernetes kind."""
    _run(owners.other_kinds, deployed, workloads, consequence, Intent(from_files=True))
    for note in preview.earlier_defaults(preview.Listed(deployed), workloads if applying else ()):
        deployed.note(note)


def check(deployed: Deployed, read: Parsed, *, consequence: str, orphans_stay: bool = True) -> None:
    """Reports the Compose services that would lose their data, and raises the planner's refusal."""
    orphans = orphans_of(deployed, read) if orphans_stay else []
    left = [("Workload", orphan.metadata.namespace, orphan.metadata.name) for orphan in orphans]
    _run(data.findings, deployed, read.documents, consequence, Intent(from_files=True, left_behind=left))


def _run(rule: _Rule, deployed: Deployed, documents: Sequence[Document], consequence: str, intent: Intent) -> None:
    """Runs one rule on the documents, raises its refusal, and shows its other findings."""
    before = preview.Listed(deployed)
    findings = list(rule(preview.change_of(before, documents, intent)))
    preview.refuse(before, findings, documents, consequence)
    for finding in findings:
        deployed.note(finding.line())
