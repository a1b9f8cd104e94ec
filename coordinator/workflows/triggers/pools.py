"""Implements pools: limits on the tasks that run at a time, shared by the workflows of a namespace.

Only a pool's size is stored. Its use is derived from the live tokens, so no slot can leak. Each grant rewrites the
size, so that of two leaders who saw the same free slot only one succeeds.

A task with `maxActive` or `maxActiveJobs` waits here too, without a pool in the one that has no name.
"""

import re
from collections import Counter
from collections.abc import Iterable
from functools import cached_property
from itertools import islice
from typing import Final

from cloudless.api.v1 import trigger_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import EngineRecord, current_version, live_run
from cloudless.coordinator.workflows.runs.decoding import graph_of, version_of
from cloudless.coordinator.workflows.runs.index import POOL_HOLDER, POOL_WAITER, RunIndex
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.records import GRANTED, POOL, Records
from cloudless.errors import InvalidArgument, ResourceExhausted
from cloudless.wording import span
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Run, Status, Token

POOLS_MAX: Final = 1000  # of one namespace
_REPORTED: Final = "pool-reported/"  # with the pool: when a long wait for it was last reported
_REPORT_PAUSE_MS: Final = 86_400_000


def size_of(state: State, namespace: str, name: str) -> int | None:
    """Returns a pool's number of slots, or None if it has no limit."""
    found = state.table(EngineRecord).get((namespace, POOL + name))
    return None if found is None else int(found.data)


def resize(transaction: Transaction, catalog: Catalog, namespace: str, name: str, slots: int | None) -> bool:
    """Sets a pool's size; None removes the limit. Returns whether that is a change. Running tasks keep their slots."""
    if not re.fullmatch(limits.POOL_NAME, name):
        cause = f"{name[:70]!r} is not the name of a pool"
        raise InvalidArgument(cause, reason="InvalidPool", remedy=limits.POOL_NAME_REMEDY)
    if not 0 <= (slots or 0) <= limits.POOL_SLOTS_MAX:
        raise InvalidArgument(f"a pool has 0 to {limits.POOL_SLOTS_MAX:,} slots", reason="InvalidPool")
    before, after = transaction.record(namespace, POOL + name), "" if slots is None else str(slots)
    if before == after:
        return False
    if not before and len(catalog.pools.get(namespace, ())) >= POOLS_MAX:
        cause = f"namespace {namespace} has {POOLS_MAX:,} pools"
        raise ResourceExhausted(cause, reason="TooManyPools", remedy="delete one")
    transaction.put_record(namespace, POOL + name, after)
    if transaction.record(namespace, _REPORTED + name):
        transaction.put_record(namespace, _REPORTED + name, "")
    return True


def decide(transaction: Transaction, catalog: Catalog, subject: Subject) -> int | None:
    """Grants slots in the order of arrival. A task that needs more than the pool has runs alone."""
    namespace, name = subject.namespace, subject.name
    size = transaction.record(namespace, POOL + name)
    used = used_slots(transaction.state, catalog.index, namespace, name) if size else 0
    wake_ms = None  # each change of a run that uses the pool also puts it on the agenda again
    limited = _Limits(transaction, catalog.index, namespace, name)
    for _, run_id, token_id in catalog.index.members((POOL_WAITER, namespace, name)):
        run = transaction.run(namespace, run_id)
        if run is None or (token := run.tokens.get(token_id)) is None or token.status is not Status.POOLED:
            continue
        slots = _slots(transaction.graph(run), token)
        if transaction.full:
            break
        if not limited.allow(run, token):
            continue
        if size and used + max(min(slots, int(size)), 1) > int(size):
            wake_ms = _report_wait(transaction, name, run, token)
            break
        transaction.send(namespace, run_id, events.Grant(token_id))
        limited.count(run, token)
        used += slots
    if size and transaction.writes:
        transaction.put_record(namespace, POOL + name, size)
    return wake_ms


class _Limits:
    """Counts the attempts that the limits of steps and runs are about, as one decision goes on."""

    def __init__(self, transaction: Transaction, index: RunIndex, namespace: str, name: str) -> None:
        self._transaction, self._index, self._bucket = transaction, index, (POOL_HOLDER, namespace, name)
        self._of_runs: dict[int, int] = {}

    @cached_property
    def _of_steps(self) -> Counter[tuple[str, str]]:
        """Counts the tokens in the index bucket by workflow and step."""
        found = Counter[tuple[str, str]]()
        for namespace, run_id, token_id in self._index.members(self._bucket):
            live = live_run(self._transaction.state, namespace, run_id)
            assert live is not None, "the index matches the state"
            found[live.workflow, self._index.cache.decode(live).tokens[token_id].node] += 1
        return found

    def allow(self, run: Run, token: Token) -> bool:
        """Returns whether the limits of its run and its step let the token begin an attempt."""
        nodes = self._transaction.graph(run).nodes
        if (pool := nodes[token.node].pool) is None:
            return True
        if pool.run_limit and run.id not in self._of_runs:
            busy = (
                nodes[other.node].pool
                for other in run.tokens.values()
                if other.status in (Status.QUEUED, Status.RUNNING)
            )
            self._of_runs[run.id] = sum(claim is not None and claim.run_limit > 0 for claim in busy)
        if pool.run_limit and self._of_runs[run.id] >= pool.run_limit:
            return False
        return not pool.step_limit or self._of_steps[run.header.origin.workflow, token.node] < pool.step_limit

    def count(self, run: Run, token: Token) -> None:
        """Counts a granted attempt against the limits of its run and its step."""
        transaction, origin = self._transaction, run.header.origin
        if (pool := transaction.graph(run).nodes[token.node].pool) is None:
            return
        if pool.run_limit:
            self._of_runs[run.id] += 1
        if pool.step_limit:
            self._of_steps[origin.workflow, token.node] += 1
            if (current := current_version(transaction.state, origin.namespace, origin.workflow)) is not None:
                records = Records(transaction, current)
                records.text(GRANTED)  # a leader that has not seen another one's grant must decide again
                records.put(GRANTED, "", run.id)


def _report_wait(transaction: Transaction, pool: str, run: Run, token: Token) -> int:
    """Emits an event if the task has waited for long. Returns when to look again."""
    origin, now_ms = run.header.origin, transaction.now_ms
    if (due_ms := token.attempt_ms + limits.POOL_WAIT_MS) > now_ms:
        return due_ms
    if (due_ms := int(transaction.record(origin.namespace, _REPORTED + pool) or 0) + _REPORT_PAUSE_MS) > now_ms:
        return due_ms
    if (current := current_version(transaction.state, origin.namespace, origin.workflow)) is not None:
        transaction.put_record(origin.namespace, _REPORTED + pool, str(now_ms))
        message = f"run {run.id} has waited {span(now_ms - token.attempt_ms)} for pool {pool} at step {token.node}"
        transaction.emit(current, "workflow.pool_exhausted", message, warning=True)
    return now_ms + _REPORT_PAUSE_MS


def long_waits(state: State, catalog: Catalog, now_ms: int) -> dict[tuple[str, str], list[pb.PoolWait]]:
    """Returns the long waits for pools, by namespace and workflow. Only the next task of each pool counts, so that one
    cause gives one problem."""
    found: dict[tuple[str, str], list[pb.PoolWait]] = {}
    for namespace, name in sorted((namespace, name) for namespace, names in catalog.pools.items() for name in names):
        for _, run_id, token_id in islice(catalog.index.members((POOL_WAITER, namespace, name)), 1):
            live = live_run(state, namespace, run_id)
            assert live is not None, "the index matches the state"
            run = catalog.index.cache.decode(live)
            if (since_ms := run.tokens[token_id].attempt_ms) + limits.POOL_WAIT_MS <= now_ms:
                wait = pb.PoolWait(pool=name, run=run_id, since_ms=since_ms)
                found.setdefault((namespace, run.header.origin.workflow), []).append(wait)
    return found


def _slots(graph: Graph, token: Token) -> int:
    """Returns how many pool slots the token's step takes, or 0 if it uses no pool."""
    pool = graph.nodes[token.node].pool
    return 0 if pool is None else pool.slots


def used_slots(state: State, index: RunIndex, namespace: str, name: str) -> int:
    used = 0
    for _, run_id, token_id in index.members((POOL_HOLDER, namespace, name)):
        live = live_run(state, namespace, run_id)
        assert live is not None, "the index matches the state"
        used += _slots(graph_of(version_of(state, live)), index.cache.decode(live).tokens[token_id])
    return used


def listed(state: State, catalog: Catalog, namespace: str) -> Iterable[pb.Pool]:
    """Yields the pools that have a size or a task."""
    index = catalog.index
    in_use = (
        bucket[2] for kind in (POOL_HOLDER, POOL_WAITER) for bucket in index.buckets(kind) if bucket[1] == namespace
    )
    for name in sorted({*catalog.pools.get(namespace, ()), *in_use} - {""}):
        yield pb.Pool(
            name=name,
            slots=size_of(state, namespace, name),
            used_slots=used_slots(state, index, namespace, name),
            waiting_tasks=len(index.members((POOL_WAITER, namespace, name))),
        )
