"""Connects `trial` to the generic reconcile loop, and has an app return from a failed commit."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from cloudless.coordinator.apps.core.history import TABLE
from cloudless.coordinator.apps.updates.draft import TEXT_MAX, Draft
from cloudless.coordinator.apps.updates.plan import ACTOR
from cloudless.coordinator.apps.updates.state import JudgeAppRevision
from cloudless.coordinator.apps.updates.trial import Trial, is_overtaken, last_verdict
from cloudless.coordinator.controllers.runner import ReconcileLoop
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.workloads.core.reconcile import Plan
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError
from cloudless.resources.app.model import FAILED, App

type ReturnFrom = Callable[[JudgeAppRevision], Awaitable[None]]

_POLL_MS: Final = 1_000  # so that replicas' reports, which are frequent, need not mark apps
_FAILED_POLL_MS: Final = 10_000
_RETURN_AGAIN_S: Final = 60.0


class TrialLoop(ReconcileLoop[State, Key]):
    """Judges applied revisions, and rolls back a failed commit. `return_from` stores the verdict together with the
    app's rollback, or raises CloudlessError."""

    def __init__(
        self, store: Store[State], return_from: ReturnFrom, return_grace_ms: Callable[[], int], *, rng: random.Random
    ) -> None:
        super().__init__(
            store,
            name="app-revisions",
            dirty=lambda batch: [
                (change.namespace, change.key) for change in batch.changes if change.kind == TABLE.kind
            ],
            all_keys=lambda state: sorted(state.table(App)),
            reconcile=self._plan,
            rng=rng,
            actor=ACTOR,
        )
        self._return_from = return_from
        self._return_grace_ms = return_grace_ms
        self._trials: dict[Key, Trial] = {}
        self._returning: set[tuple[Key, int]] = set()

    def begin_term(self) -> None:
        """Forgets the trials and the returns in progress, and begins the leader's term."""
        self._trials, self._returning = {}, set()
        super().begin_term()

    def _plan(self, state: State, key: Key, now_ms: int, _seed: int) -> Plan:
        """Plans the verdict on an app's watched revision, or starts the return from a failed commit."""
        app, trial = state.table(App).get(key), self._trials.pop(key, None)
        if app is None or not app.current.watched or (app.update is not None and app.update.running is not None):
            return Plan()
        revision = app.current
        due_ms = now_ms + (_FAILED_POLL_MS if revision.outcome == FAILED else _POLL_MS)
        deadlines = Deadlines(now_ms, self._store.clock_stability)
        draft = Draft(state, app, index=0, deadlines=deadlines, return_grace_ms=self._return_grace_ms())
        if is_overtaken(draft):
            return Plan(tuple(last_verdict(state, app)), due_ms)
        if trial is None or trial.number != revision.number:
            trial = Trial(revision.number, now_ms=now_ms)
        self._trials[key], verdict = trial, trial.verdict(draft, leading_since_ms=now_ms - self.led_ms())
        may_return = revision.unattended and app.history[:-1] and not trial.is_intended
        if verdict is not None and verdict.outcome == FAILED and may_return:
            if (key, verdict.number) not in self._returning:
                self._returning.add((key, verdict.number))
                self.spawn(self._return(key, verdict, is_news=revision.outcome != FAILED))
            return Plan((), due_ms)
        return Plan(() if verdict is None or verdict.outcome == revision.outcome else (verdict,), due_ms)

    async def _return(self, key: Key, verdict: JudgeAppRevision, *, is_news: bool) -> None:
        """Rolls the app back from a failed commit. If that fails, records the cause and waits before another
        attempt."""
        try:
            await self._return_from(verdict)
        except CloudlessError as error:
            failure = f"{verdict.failure}; the app could not return: {error.message[:TEXT_MAX]}"
            if is_news:
                with suppress(CloudlessError):  # the next verdict tries again
                    await self._store.propose(replace(verdict, failure=failure), actor=ACTOR, term=self.term)
            await asyncio.sleep(_RETURN_AGAIN_S)
        finally:
            self._returning.discard((key, verdict.number))
