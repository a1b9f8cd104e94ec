"""Checks a deletion by manifest before its first write."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cloudless.deploy.fabric import Fabric

if TYPE_CHECKING:
    from cloudless.manifest import Parsed


def check_manifests(fabric: Fabric, read: Parsed, *, consequence: str) -> None:
    """Raises CloudlessError if the manifests name another's resource."""
    from cloudless.changes import owners
    from cloudless.changes.change import Intent
    from cloudless.deploy import preview

    for model in (project for project in read.projects if project.is_app):
        fabric.check_directory(model)
    before = preview.Listed(fabric)
    intent = Intent(from_files=True, are_two_directories=fabric.are_two_directories)
    change = preview.change_of(before, read.documents, intent)
    findings = [*owners.conflicts(change, deleting=True), *owners.other_kinds(change)]
    preview.refuse(before, findings, read.documents, consequence)
    for finding in findings:
        fabric.note(finding.line())
