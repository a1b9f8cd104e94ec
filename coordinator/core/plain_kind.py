"""Provides the apply functions of a kind that is only stored. Their messages are replicated state and must not
change."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.errors import NotFound, ResourceExhausted


@dataclass(frozen=True, slots=True)
class PlainKind[R]:
    """Stores and deletes the records of one kind. They have `metadata`, `spec`, `revision`, `created_at_ms` and
    `updated_at_ms`. The reasons of its errors follow from its nouns: `ServiceAccountNotFound`,
    `TooManyServiceAccounts`."""

    table: Table[R]
    noun: str
    plural: str
    records_max: int = 1000  # every coordinator holds all records in memory
    limit_remedy: str = ""
    # Takes the stored record, if any, and the new record. Returns the record to store, or raises to reject it.
    prepare: Callable[[Transition, R | None, R], R] = lambda t, before, record: record

    def put(self, t: Transition, command: Any) -> ApplyResult:
        """Creates or replaces a record from a `command` that has `metadata`, `spec` and `expected_revision`."""
        metadata, spec, records = command.metadata, command.spec, t.state.table(self.table.record)
        before: Any = records.get((metadata.namespace, metadata.name))
        expect_revision(before, command.expected_revision, resource=f"{self.noun} {metadata.namespace}/{metadata.name}")
        if before is None and len(records) >= self.records_max:
            message = f"the limit of {self.records_max} {self.plural} is reached"
            raise ResourceExhausted(message, reason=f"TooMany{_camel_case(self.plural)}", remedy=self.limit_remedy)
        if before is not None and (before.metadata, before.spec) == (metadata, spec):
            return t.accepted("unchanged", revision=before.revision)
        record_type: Callable[..., R] = self.table.record
        created_at_ms = t.now_ms if before is None else before.created_at_ms
        record = record_type(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms)
        t.put(self.table, self.prepare(t, before, record))
        return t.accepted("created" if before is None else "updated")

    def delete(self, t: Transition, command: Any) -> ApplyResult:
        """Deletes the record that `command` names by `namespace` and `name`. Raises NotFound."""
        namespace, name = key = command.namespace, command.name
        if key not in t.state.table(self.table.record):
            raise NotFound(f"{self.noun} {namespace}/{name} does not exist", reason=f"{_camel_case(self.noun)}NotFound")
        t.remove(self.table, key)
        return t.accepted("deleted")


def _camel_case(words: str) -> str:
    return words.title().replace(" ", "")
