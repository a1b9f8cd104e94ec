"""Scales, restarts and waits for workloads."""

from __future__ import annotations

import warnings
from typing import Any

from cloudless.client import _workload_status as status
from cloudless.client._calls.rpcs import call
from cloudless.client._calls.steps import Feed, Steps, time_limit
from cloudless.client._collection import REPLICA, Collection
from cloudless.core.model import Replica, Workload
from cloudless.errors import DeadlineExceeded, InvalidArgument, NotFound


def change(
    workloads: Collection[Workload], method: str, name: str, namespace: str | None, **fields: object
) -> Steps[Workload]:
    """Calls the RPC `method`, which changes one workload, and returns the workload."""
    response = yield call(method, namespace=workloads.namespace_of(namespace), name=name, **fields)
    return workloads.decode(response.workload)


def wait(
    workloads: Collection[Workload], name: str, namespace: str | None, until: str, timeout_s: float
) -> Steps[Workload]:
    """Watches the workload until it is available or complete and returns it; raises on failure."""
    condition = {"available": status.is_available, "complete": status.is_complete}.get(until)
    if condition is None:
        raise InvalidArgument(f"cannot wait until {until!r}", remedy="use 'available' or 'complete'")
    feed = workloads.feed(namespace, False, "", time_limit(timeout_s), name=_required(name))
    latest: Any = None
    warned = ""
    generation = 0  # when the waiting began
    try:
        while True:
            message = yield from feed.next()
            if message is None:
                latest = None
            elif message.HasField("workload"):
                latest, generation = message.workload, generation or message.workload.generation
                # While a generation is prepared, the warning is that of the previous one.
                if latest.warning not in ("", warned) and not latest.HasField("preparation"):
                    warned = latest.warning
                    warnings.warn(f"workload/{name}: {warned}", stacklevel=1)
                if failure := status.failure(latest, since_generation=generation, of_runs=until == "complete"):
                    raise failure
                if condition(latest):
                    return workloads.decode(latest)
                if until == "complete" and not status.can_complete(latest):
                    raise InvalidArgument(f"workload/{name} never completes", remedy="wait until it is 'available'")
            elif message.deleted_name == name or (message.synced and latest is None):
                raise NotFound(f"workload/{name} does not exist")
    except DeadlineExceeded:
        state = f": {latest.status.ready} of {latest.status.desired} ready" if latest else ""
        detail = f"; {latest.status.message}" if latest and latest.status.message else ""
        raise DeadlineExceeded(
            f"workload/{name} is not {until} after {timeout_s:g} s{state}{detail}",
            reason="NotAvailable",
            remedy=f"`cloudlessctl describe workload {name}` shows details; the coordinator keeps trying",
        ) from None


def wait_deleted(workloads: Collection[Workload], name: str, namespace: str | None, timeout_s: float) -> Steps[None]:
    """Watches until the workload and all of its replicas are gone, or raises DeadlineExceeded."""
    left_ms = time_limit(timeout_s)
    replicas = Collection(REPLICA, Replica, workloads.namespace)
    try:
        yield from _until_empty(workloads.feed(namespace, False, "", left_ms, name=_required(name)), "workload")
        yield from _until_empty(replicas.feed(namespace, False, "", left_ms, workload=name), "replica")
    except DeadlineExceeded:
        raise DeadlineExceeded(
            f"workload/{name} is not gone after {timeout_s:g} s",
            reason="NotGone",
            remedy="check that it was deleted; an unreachable node removes its replicas when it reconnects",
        ) from None


def _until_empty(feed: Feed, field: str) -> Steps[None]:
    """Follows the feed until it is synced and no resource in it is left."""
    present: set[str] = set()
    synced = False
    while present or not synced:
        message = yield from feed.next()
        if message is None:
            present, synced = set(), False
        elif message.synced:
            synced = True
        elif message.HasField(field):
            present.add(message.replica.id if field == "replica" else message.workload.metadata.name)
        else:
            present.discard(message.deleted_id if field == "replica" else message.deleted_name)


def _required(name: str) -> str:
    """Returns the name, or raises InvalidArgument if it is empty: such a watch would match every workload."""
    if not name:
        raise InvalidArgument("the workload's name is empty")
    return name
