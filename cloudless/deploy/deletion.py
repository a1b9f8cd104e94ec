"""Checks a deletion by manifest before its first write."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.changes.finding import Reason
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.deploy.fabric import Fabric
from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from cloudless.manifest import Parsed

_REPLACED: Final = "compose.cloudless.dev/replaced"  # an annotation that no stored spec has


def check_manifests(fabric: Fabric, read: Parsed, *, consequence: str, erase_data: bool) -> None:
    """Raises CloudlessError if the manifests name another's resource, or their deletion erases protected data."""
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
    if not erase_data:
        keys = {manifest.key for manifest in read.manifests if COMPOSE_SERVICE in manifest.metadata.labels}
        refuse_erasure(fabric, keys, consequence=consequence)


def refuse_erasure(fabric: Fabric, keys: Collection[tuple[str, str]], *, consequence: str) -> None:
    """Raises FailedPrecondition if deleting these Compose services would erase data. A deletion has no dry run, so this
    tries an update that ends the same replicas."""
    refused = []
    for there in fabric.listed("Workload", keys, COMPOSE_SERVICE):
        if (there.metadata.namespace, there.metadata.name) in keys:
            request = control_pb2.ApplyWorkloadsRequest(dry_run=True)
            request.workloads.add(metadata=there.metadata, spec=there.spec).spec.replica_annotations[_REPLACED] = "true"
            outcomes = fabric.call(rpc.ApplyWorkloads, request).outcomes
            refused += [outcome for outcome in outcomes if outcome.error_reason == Reason.DATA_AT_STAKE]
    if refused:
        message = "; ".join(f"workload/{outcome.name}: {outcome.error_message}" for outcome in refused)
        raise FailedPrecondition(message + consequence, reason=refused[0].error_reason, remedy=refused[0].error_remedy)
