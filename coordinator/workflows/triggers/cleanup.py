"""Removes the records of a deleted workflow, and those for steps and datasets that a new version no longer has."""

from __future__ import annotations

from cloudless.coordinator.workflows.core.records import current_version
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import records
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.catalog import Catalog, is_needed


def decide(transaction: Transaction, catalog: Catalog, subject: Subject) -> int | None:
    current = current_version(transaction.state, subject.namespace, subject.name)
    for names in catalog.workflow(subject.namespace, subject.name).records.values():
        for name in names:
            if transaction.full:
                return transaction.now_ms
            if (parsed := records.parse(name)) is not None and not is_needed(current, parsed):
                transaction.record(subject.namespace, name)  # a version that is unknown here may have written it again
                transaction.put_record(subject.namespace, name, "")
    return None
