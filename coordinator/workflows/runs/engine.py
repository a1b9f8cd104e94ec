"""Defines `RunEngine`, through which handlers and controllers read and change runs on any coordinator, leader or
not."""

import random
import weakref
from collections.abc import Callable, Sequence
from functools import partial
from typing import cast

from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.core.records import WorkflowVersion, live_run
from cloudless.coordinator.workflows.runs import previous, starts
from cloudless.coordinator.workflows.runs.committer import Committer
from cloudless.coordinator.workflows.runs.decoding import version_of
from cloudless.coordinator.workflows.runs.effects import Publisher
from cloudless.coordinator.workflows.runs.index import RunIndex
from cloudless.coordinator.workflows.runs.polling import Polls
from cloudless.coordinator.workflows.runs.transaction import Observer, Outdated, Transaction
from cloudless.errors import Internal
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Run

OBSERVERS: Sequence[Observer] = (previous.observe,)


class RunEngine:
    """Reads live runs, and commits the decisions that change them. A `decide` function runs on the event loop, again
    after each conflict, and must have no other effect. It may read `index`, which matches `transaction.state`;
    `transaction.run` also shows the batch's earlier changes. `namespace` selects its queue and its share of the work
    pool."""

    def __init__(self, store: Store[State], *, member: str, rng: random.Random) -> None:
        self.store = store
        self.index = RunIndex(store)
        self.polls = Polls(self.index, partial(self.transact, linearizable=False))
        # `triggers.loop.catalog_of` extends `observers` and sets `publish`, before the first transaction.
        self.observers = list(OBSERVERS)
        self.publish: Publisher = _no_publisher
        self.committer = Committer(
            store, self.index, member=member, rng=rng, observers=self.observers, extend=self.polls.hand_over
        )

    async def run(self) -> None:
        """Keeps the run index current until cancelled, and then closes the committer."""
        try:
            await self.index.run()
        finally:
            self.committer.close()

    def live(self, namespace: str, run_id: int) -> tuple[WorkflowVersion, Run] | None:
        """Returns a live run and its version as this coordinator has applied them, or None."""
        state = self.store.snapshot.state
        found = live_run(state, namespace, run_id)
        return None if found is None else (version_of(state, found), self.index.cache.decode(found))

    async def transact[T](
        self, decide: Callable[[Transaction], T], *, namespace: str = "", linearizable: bool = True
    ) -> T:
        """Returns what `decide` returned once its changes are committed, and raises what it raised. If it changes
        nothing, `linearizable` repeats it on a state that has caught up with the leader."""
        outcome = await self.committer.commit(decide, namespace=namespace)
        if linearizable and not outcome.written:
            await self.store.read_barrier()
            outcome = await self.committer.commit(decide, namespace=namespace)
        return cast(T, outcome.result())

    async def transact_on[L, T](
        self, lookup: Callable[[View], L], decide: Callable[[Transaction, L], T], *, namespace: str = ""
    ) -> T:
        """Runs `lookup` on the on-disk tables, and then commits a decision on its result as `transact` does. `decide`
        must call `transaction.guard`."""
        caught_up = False
        while True:
            read_index = self.store.snapshot.index
            found = await self.store.tables.read(lookup)
            outcome = await self.committer.commit(
                lambda transaction: decide(transaction, found),  # noqa: B023
                namespace=namespace,
                read_index=read_index,
            )
            if outcome.written or (caught_up and not isinstance(outcome.error, Outdated)):
                return cast(T, outcome.result())
            await self.store.read_barrier()
            caught_up = True

    async def send(self, namespace: str, run_id: int, event: events.Event) -> Run:
        return await self.transact(lambda transaction: transaction.send(namespace, run_id, event), namespace=namespace)

    async def start(self, request: starts.StartRequest) -> tuple[int, Run | None]:
        """Starts a run. Returns its id, and the run unless an earlier request with the same key has started it."""
        if not request.key:
            run = await self.transact(
                lambda transaction: starts.start(transaction, request), namespace=request.namespace
            )
            return run.id, run
        return await self.transact_on(
            lambda view: starts.run_with_key(view, request),
            lambda transaction, found: starts.start_once(transaction, request, found),
            namespace=request.namespace,
        )


def _no_publisher(*_: object) -> None:
    """Raises `Internal`, as the placeholder for an engine that cannot publish messages."""
    raise Internal("messages need a TriggerLoop on this engine")


_ENGINES: weakref.WeakKeyDictionary[object, RunEngine] = weakref.WeakKeyDictionary()


def engine_of(backend: Backend) -> RunEngine:
    """Returns this coordinator's engine, which runs as one of the subsystem's loops."""
    if backend.hub not in _ENGINES:
        _ENGINES[backend.hub] = RunEngine(backend.store, member=backend.config.id, rng=random.SystemRandom())
    return _ENGINES[backend.hub]
