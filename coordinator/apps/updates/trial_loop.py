"""Connects `trial` to the generic reconcile loop, and has an app return from a failed revision."""

import asyncio
import random
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, Protocol

from cloudless.coordinator.apps.core.history import TABLE, find_app
from cloudless.coordinator.apps.updates import visitors, way_back
from cloudless.coordinator.apps.updates.draft import TEXT_MAX, Draft
from cloudless.coordinator.apps.updates.health import Unhealthy
from cloudless.coordinator.apps.updates.plan import ACTOR
from cloudless.coordinator.apps.updates.state import JudgeAppRevision
from cloudless.coordinator.apps.updates.trial import Trial, is_overtaken, last_verdict
from cloudless.coordinator.controllers.runner import ReconcileLoop
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.store.store import Batch, Store
from cloudless.coordinator.workloads.core.reconcile import Plan
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.model import Replica
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import APP
from cloudless.errors import CloudlessError
from cloudless.resources.app.model import FAILED, App

_POLL_MS: Final = 1_000  # so that replicas' reports, which are frequent, need not mark apps
_FAILED_POLL_MS: Final = 10_000
_RETURN_AGAIN_S: Final = 60.0


class Returns(Protocol):
    async def unvisited(self, replicas: Sequence[Replica]) -> Collection[str]:
        """Returns the ids of those replicas that are known to have accepted no connection."""

    async def from_revision(self, verdict: JudgeAppRevision, assess: Callable[[Draft], way_back.WayBack]) -> None:
        """Stores the verdict together with the app's earlier resources. Raises CloudlessError."""


class TrialLoop(ReconcileLoop[State, Key]):
    """Judges revisions, and begins the way back from one that has failed."""

    def __init__(
        self, store: Store[State], returns: Returns, return_grace_ms: Callable[[], int], *, rng: random.Random
    ) -> None:
        super().__init__(
            store,
            name="app-revisions",
            dirty=self._dirty,
            all_keys=lambda state: sorted(state.table(App)),
            reconcile=self._plan,
            rng=rng,
            actor=ACTOR,
        )
        self._returns = returns
        self._return_grace_ms = return_grace_ms
        self._trials: dict[Key, Trial] = {}
        self._returning: set[tuple[Key, int]] = set()

    def begin_term(self) -> None:
        """Forgets the trials and the returns in progress, and begins the leader's term."""
        self._trials, self._returning = {}, set()
        super().begin_term()

    def _dirty(self, batch: Batch[State]) -> list[Key]:
        """Returns the apps that have changed, and those on trial in which a container has ended."""
        found = [(change.namespace, change.key) for change in batch.changes if change.kind == TABLE.kind]
        for change in batch.changes if self._trials else ():
            replica = batch.state.replicas.get(change.key) if change.kind == "replica" else None
            if replica is not None and (replica.status.restart_count or replica.finished):
                record = batch.state.workloads.get((replica.namespace, replica.workload))
                key = replica.namespace, record.metadata.labels.get(APP, "") if record else ""
                found += [key] if key in self._trials else []
        return found

    def _draft(self, state: State, app: App, now_ms: int) -> Draft:
        deadlines, index = Deadlines(now_ms, self._store.clock_stability), self._store.snapshot.index
        return Draft(state, app, index=index, deadlines=deadlines, return_grace_ms=self._return_grace_ms())

    def _plan(self, state: State, key: Key, now_ms: int, _seed: int) -> Plan:
        """Plans the verdict on an app's watched revision, or starts the way back from it."""
        app, trial = state.table(App).get(key), self._trials.pop(key, None)
        if app is None or not app.current.watched:
            return Plan()
        revision, draft = app.current, self._draft(state, app, now_ms)
        if draft.stored.running is not None and not way_back.is_of_update(draft):
            return Plan()
        due_ms = now_ms + (_FAILED_POLL_MS if revision.outcome == FAILED else _POLL_MS)
        if is_overtaken(draft):
            return Plan(tuple(last_verdict(state, app)), due_ms)
        if trial is None or trial.number != revision.number:
            trial = Trial(revision.number, now_ms=now_ms)
        self._trials[key], verdict = trial, trial.verdict(draft, leading_since_ms=now_ms - self.led_ms())
        may_return = revision.may_return and app.history[:-1] and not trial.is_intended
        if verdict is not None and verdict.outcome == FAILED and may_return:
            if (key, verdict.number) not in self._returning:
                self._returning.add((key, verdict.number))
                self.spawn(self._return(key, verdict, trial.failure, is_news=revision.outcome != FAILED))
            return Plan((), due_ms)
        is_news = verdict is not None and verdict.outcome != revision.outcome
        return Plan((verdict,) if verdict is not None and is_news else (), due_ms)

    async def _return(self, key: Key, verdict: JudgeAppRevision, failure: Unhealthy | None, *, is_news: bool) -> None:
        """Begins the way back. If that is refused, it records why, and waits before the next attempt."""
        try:
            await self._begin(key, verdict, failure)
        except CloudlessError as error:
            if error.reason in (DECIDED_BEFORE, "RevisionMismatch"):  # the next verdict decides again
                return
            text = f"{verdict.failure}; the app could not return: {error.message[:TEXT_MAX]}"
            if is_news:
                with suppress(CloudlessError):  # the next verdict tries again
                    await self._store.propose(replace(verdict, failure=text), actor=ACTOR, term=self.term)
            await asyncio.sleep(_RETURN_AGAIN_S)
        finally:
            self._returning.discard((key, verdict.number))

    async def _begin(self, key: Key, verdict: JudgeAppRevision, failure: Unhealthy | None) -> None:
        def present() -> Draft:
            state = self._store.snapshot.state
            return self._draft(state, find_app(state, *key), self._store.now_ms())

        draft = present()
        unvisited = await self._returns.unvisited(visitors.to_ask(draft)) if way_back.points(draft) else ()
        assess = partial(way_back.assess, cause=verdict.failure, failure=failure, unvisited=unvisited)
        if not way_back.is_of_update(draft := present()):
            await self._returns.from_revision(verdict, assess)
        elif draft.app.current.number == verdict.number:
            way_back.from_update(draft, assess(draft))
            if (entry := draft.entry()) is not None:
                await self._store.propose(entry, actor=ACTOR, term=self.term)
