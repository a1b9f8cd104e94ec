"""Collects written partitions for the workflows that start on them.

A step's success stores its keys as an OUTBOX record. The leader maps them for each consumer, which has an INCOMPLETE
record for each key of its own until that is READY. `dataset_starts` turns a READY record into a run. Each of these
moves is one transaction, so no key is lost or counts twice.
"""

from collections.abc import Iterator
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from cloudless.coordinator.workflows.core.records import EngineRecord, WorkflowVersion, current_version, record_name
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.declarations import declared
from cloudless.coordinator.workflows.triggers.records import (
    INCOMPLETE,
    OUTBOX,
    READY,
    Outbox,
    Partition,
    Records,
    encode,
)
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.history import HistoryRecord
from cloudless.workflow.engine.schedules import partition_mappers
from cloudless.workflow.engine.schedules.partition_mappers import KEY_CHARS_MAX, KEYS_MAX, Key, Mapper
from cloudless.workflow.engine.values import json_values

PENDING_MAX: Final = 5000  # incomplete partitions of a workflow, and ready ones
_SOURCES_MAX: Final = 20  # keys of one dataset that a partition lists without waiting for them
_KEY_COST: Final = 40  # of one mapper and key, in the unit of `Transaction.cost`


def stated(output: Any, dataset: str) -> Any:
    """Returns the entry for the dataset under `partitions` in a step's output, or None."""
    found = output.get("partitions") if isinstance(output, dict) else None
    return found.get(dataset) if isinstance(found, dict) else None


def announce(
    transaction: Transaction, current: WorkflowVersion, run: int, record: HistoryRecord, dataset: str, keys: Any
) -> None:
    """Stores the partitions that a step has written in the outbox, or warns if they are invalid. `keys` comes from
    `stated`: a list, or a map from each key to its time."""
    try:
        valid = msgspec.convert(keys, list[Key] | dict[Key, Key | None])
    except msgspec.ValidationError:
        valid = None
    if valid is None or len(valid) > KEYS_MAX:
        remedy = f"list at most {KEYS_MAX} texts of 1 to {KEY_CHARS_MAX} characters"
        _warn(transaction, current, f"the partitions of {dataset} from step {record.node} of run {run}: {remedy}")
    elif valid:
        times = valid if isinstance(valid, dict) else dict.fromkeys(valid)
        outbox = Outbox(dataset, tuple((key, time or "") for key, time in times.items()))
        Records(transaction, current).put(OUTBOX, f"{run}/{record.sequence}/{dataset}", outbox)


def oldest_first(transaction: Transaction, catalog: Catalog, current: WorkflowVersion, kind: str) -> list[str]:
    """Returns the items of a workflow's records of that kind, least recently written first."""

    def revision(item: str) -> tuple[int, str]:
        """Returns the sort key of a partition: its record's revision, then its name."""
        found = transaction.state.table(EngineRecord).get((current.namespace, record_name(current, kind, item)))
        return found.revision if found else 0, item

    return sorted(catalog.items(current, kind), key=revision)


def decide(transaction: Transaction, catalog: Catalog, subject: Subject) -> int | None:
    """Delivers a producer's outbox to its consumers. Returns the current time if work is left, or else None."""
    if (producer := current_version(transaction.state, subject.namespace, subject.name)) is None:
        return None
    records = Records(transaction, producer)
    for item in oldest_first(transaction, catalog, producer, OUTBOX):
        if (outbox := records.get(Outbox, OUTBOX, item)) is not None:
            rest = next(
                (remaining for remaining in _deliver(transaction, catalog, producer, outbox) if transaction.full), None
            )
            records.put(OUTBOX, item, rest)
        if transaction.full:
            return transaction.now_ms
    return None


def _deliver(transaction: Transaction, catalog: Catalog, producer: WorkflowVersion, outbox: Outbox) -> Iterator[Outbox]:
    """Delivers an outbox to each consumer, and yields the remainder after each piece of work."""
    for namespace, name in sorted(catalog.datasets.get(outbox.dataset, ())):
        if namespace != producer.namespace or name == producer.name or name < outbox.consumer:
            continue
        consumer = current_version(transaction.state, namespace, name)
        if consumer is not None and outbox.dataset in declared(consumer).mappers:
            begun = outbox if name == outbox.consumer else Outbox(outbox.dataset, outbox.keys, name)
            yield from _deliver_to(transaction, consumer, begun)


def _deliver_to(transaction: Transaction, consumer: WorkflowVersion, outbox: Outbox) -> Iterator[Outbox]:
    """Maps the outbox's keys to the consumer's partitions, and yields the position after each."""
    mapper, warned = partition_mappers.parse(declared(consumer).mappers[outbox.dataset]), False
    for position, source in enumerate(outbox.keys[outbox.key :], outbox.key):
        transaction.cost += _KEY_COST * mapper.size() ** 2
        try:
            keys, window = partition_mappers.apply(mapper, source[0])
            for at in range(outbox.target if position == outbox.key else 0, len(keys)):
                transaction.cost += _KEY_COST + len(window)
                _arrive(transaction, consumer, keys[at], outbox.dataset, source, window)
                yield replace(outbox, key=position, target=at + 1)
        except ValueError as error:
            if not warned:
                _warn(transaction, consumer, f"partition {source[0]!r} of {outbox.dataset}: {error}")
            warned = True
        yield replace(outbox, key=position + 1, target=0)


def _arrive(
    transaction: Transaction,
    consumer: WorkflowVersion,
    key: str,
    dataset: str,
    source: tuple[str, str],
    window: frozenset[str],
) -> None:
    """Adds a source key to a consumer's partition, which becomes READY once it is complete. It takes further keys until
    its run starts. Raises ValueError."""
    records, mapper = Records(transaction, consumer), partition_mappers.parse(declared(consumer).mappers[dataset])
    if window and source[0] not in window:
        raise ValueError(f"{key!r} does not wait for it, but for keys such as {min(window)!r}")
    ready, incomplete = (records.get(Partition, kind, key) for kind in (READY, INCOMPLETE))
    before = ready or incomplete or Partition()
    arrived = sorted({*before.sources.get(dataset, ()), source[0]})
    complete = {*before.complete, *([dataset] if mapper.is_complete(arrived, window) else ())}
    after = Partition(
        before.sources | {dataset: tuple(arrived if window else arrived[-_SOURCES_MAX:])},
        tuple(sorted(complete)),
        before.time or (source[1] if mapper == Mapper() else ""),
    )
    if json_values.size(encode(after)) > limits.BYTES_PER_ADVANCE:
        raise ValueError(f"the keys that {key!r} has collected exceed {limits.BYTES_PER_ADVANCE // 1024} KiB")
    due = ready or any(complete.issuperset(group) for group in graph_of(consumer).definition.start_partitions)
    records.put(READY if due else INCOMPLETE, key, after)
    if due and incomplete:
        records.put(INCOMPLETE, key, None)


def drop_excess(transaction: Transaction, catalog: Catalog, current: WorkflowVersion) -> None:
    """Drops the oldest incomplete or ready partitions beyond the limit, since one may never become complete, and a
    pause may never end."""
    records, names = Records(transaction, current), catalog.workflow(current.namespace, current.name).records
    for kind in (state for state in (INCOMPLETE, READY) if len(names.get(state, ())) > PENDING_MAX):
        excess = oldest_first(transaction, catalog, current, kind)[:-PENDING_MAX][:500]
        if dropped := [key for key in excess if records.text(kind, key)]:
            what = f"the {len(dropped)} oldest partitions, such as {dropped[0]!r}"
            _warn(transaction, current, f"{what}: more than {PENDING_MAX} are {kind}")
        for key in dropped:
            records.put(kind, key, None)


def input_of(key: str, partition: Partition) -> str:
    """Returns a run's JSON input with the partition's key, its sources and its time, if it has one."""
    time = {"partitionTime": partition.time} if partition.time else {}
    sources = {dataset: list(keys) for dataset, keys in partition.sources.items()}
    return json_values.encode({"partitionKey": key, "partitionSources": sources, **time})


def _warn(transaction: Transaction, current: WorkflowVersion, what: str) -> None:
    """Emits a `workflow.run_skipped` warning event."""
    transaction.emit(current, "workflow.run_skipped", f"no run for {what}", warning=True)
