"""Records the last write of each dataset, and reports datasets that are older than their `freshness`."""

from collections.abc import Iterable
from typing import Any

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.workflows.core.records import current_version, successor
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.data import partitions
from cloudless.coordinator.workflows.triggers.declarations import declared
from cloudless.coordinator.workflows.triggers.records import (
    CHANGE,
    FAILURE,
    STALE,
    WATCHED,
    WRITE,
    Records,
    Write,
    data_of,
    decode,
)
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import Role, Run
from cloudless.workflow.engine.tokens import hooks
from cloudless.workflow.engine.tokens.draft import Advanced
from cloudless.workflow.engine.tokens.variables import timestamp
from cloudless.workflow.engine.values import json_values

NOTED = (Type.CHECKS_EVALUATED, Type.STEP_SUCCEEDED, Type.STEP_FAILED)


def observe(transaction: Transaction, graph: Graph, before: Run | None, advanced: Advanced) -> None:
    """Records the dataset writes, failures and changes of the steps that have just ended."""
    noted = [entry for entry in advanced.history if entry.type in NOTED and graph.nodes[entry.node].writes]
    run = advanced.run
    if not noted or (current := successor(transaction.state, transaction.runs[run.id].version)) is None:
        return
    checks: dict[int, dict[str, Any]] = {}
    writes: dict[tuple[str, str], Write | int | None] = {}
    for record in noted:
        detail = json_values.decode(record.detail or "{}")
        if record.type == Type.CHECKS_EVALUATED:
            checks[record.token] = detail
            continue
        good = record.type == Type.STEP_SUCCEEDED and "error" not in detail
        datasets = [name for name in graph.nodes[record.node].writes if name in declared(current).writers]
        for dataset in datasets if good else ():
            if (keys := partitions.stated(detail.get("output"), dataset)) is not None:
                partitions.announce(transaction, current, run.id, record, dataset, keys)
            elif _is_whole(detail, dataset):
                writes[CHANGE, dataset] = run.id
        if detail.get("role") == Role.BODY:
            continue  # each item is a write of its own, with its own checks
        earlier = None if before is None else before.value(record.token, hooks.CHECKS)
        results = checks.get(record.token) or json_values.decode(earlier or "{}")
        names = (tuple(results.get(result, ())) for result in ("passed", "warned", "failed"))
        write = Write(record.node, run.id, record.time_ms, run.header.origin.date_ms, *names)
        for dataset in datasets:
            writes |= {(WRITE, dataset): write, (FAILURE, dataset): None} if good else {(FAILURE, dataset): write}
    for (kind, dataset), value in writes.items():
        Records(transaction, current).put(kind, dataset, value)


def _is_whole(detail: dict[str, Any], dataset: str) -> bool:
    """Returns whether a step's success changes the whole dataset. One item of a fan-out does not, nor a fan-out that
    has written partitions."""
    if detail.get("role") == Role.BODY and isinstance(items := detail.get("output"), list):
        return all(partitions.stated(item, dataset) is None for item in items)
    return detail.get("role") != Role.ITEM


def last(state: State, kind: str, dataset: str, workflows: Iterable[Key]) -> tuple[Key, Write] | None:
    """Returns the latest WRITE or FAILURE of a dataset by any of the workflows, with that workflow, or None."""
    versions = (current_version(state, *key) for key in sorted(workflows))
    found = (
        ((version.namespace, version.name), data_of(state, version, kind, dataset)) for version in versions if version
    )
    return max(((key, decode(data, Write)) for key, data in found if data), key=lambda x: x[1].time_ms, default=None)


def decide_freshness(transaction: Transaction, catalog: Catalog, subject: Subject) -> int | None:
    """Marks datasets as stale or fresh again, and returns when to look next. Only writes in the same namespace count:
    another tenant must neither silence an alert nor show in one."""
    current, now_ms = current_version(transaction.state, subject.namespace, subject.name), transaction.now_ms
    if current is None:
        return None
    records, times = Records(transaction, current), []
    for dataset, age_ms in graph_of(current).definition.freshness.items():
        if transaction.full:
            return now_ms
        if not (since_ms := int(records.text(WATCHED, dataset) or 0)):
            records.put(WATCHED, dataset, since_ms := current.created_at_ms)
        writers = [key for key in catalog.datasets.get(dataset, ()) if key[0] == current.namespace]
        written = last(transaction.state, WRITE, dataset, writers)
        stale_ms = (since_ms if written is None else written[1].time_ms) + age_ms
        stale, was_stale = stale_ms <= now_ms, bool(records.text(STALE, dataset))
        if stale and not was_stale:
            records.put(STALE, dataset, stale_ms)
            why = "no write is recorded" if written is None else f"last written at {timestamp(written[1].time_ms)}"
            transaction.emit(current, "workflow.dataset_stale", f"{dataset} is stale: {why}", warning=True)
        elif was_stale and not stale:
            records.put(STALE, dataset, None)
            transaction.emit(current, "workflow.dataset_fresh", f"{dataset} is fresh again")
        if not stale:
            times.append(stale_ms)
    return min(times, default=None)
