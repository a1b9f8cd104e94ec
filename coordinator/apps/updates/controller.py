"""Connects the planner of updates to the generic reconcile loop, and gets it the answers of the nodes."""

import asyncio
import random
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from cloudless.coordinator.apps.core.history import TABLE
from cloudless.coordinator.apps.updates import starting
from cloudless.coordinator.apps.updates.draft import Draft
from cloudless.coordinator.apps.updates.images import Images
from cloudless.coordinator.apps.updates.plan import ACTOR, Answer, Question, just_abandoned, plan, question_of
from cloudless.coordinator.controllers.runner import ReconcileLoop
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.workloads.core.reconcile import Plan
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.model import Role, WorkloadRecord
from cloudless.core.remembered import remembered
from cloudless.errors import CloudlessError
from cloudless.resources.app.model import App
from cloudless.resources.app.updates import AppUpdate

_CHECKS_MAX: Final = 4  # at a time
_RECONNECT_S: Final = 5.0  # after an election, until the leader knows which nodes are connected
_POLL_MS: Final = 30_000  # for the changes that mark no app, such as free space in another namespace


class UpdateLoop(ReconcileLoop[State, Key]):
    """Runs the updates of apps and their schedules. Answers are kept in memory; a new leader asks again."""

    def __init__(
        self, store: Store[State], images: Images, return_grace_ms: Callable[[], int], *, rng: random.Random
    ) -> None:
        super().__init__(
            store,
            name="app-updates",
            dirty=lambda batch: dirty_apps(batch.changes, batch.state),
            all_keys=lambda state: sorted(state.table(App)),
            reconcile=self._plan,
            rng=rng,
            actor=ACTOR,
        )
        self._images = images
        self._return_grace_ms = return_grace_ms
        self._checks = asyncio.Semaphore(_CHECKS_MAX)
        self._asked: dict[Key, tuple[Question, asyncio.Task[None]]] = {}
        self._answers: dict[Key, Answer] = {}
        self._returned: deque[tuple[Key, int]] = deque(maxlen=1024)  # updates whose tags were pointed back

    def begin_term(self) -> None:
        """Forgets the questions to nodes and their answers, and begins the leader's term."""
        self._asked, self._answers = {}, {}
        super().begin_term()

    def _plan(self, state: State, key: Key, now_ms: int, _seed: int) -> Plan:
        """Plans an app's next update entry, and starts in the background any request to nodes that it needs."""
        app, deadlines = state.table(App).get(key), Deadlines(now_ms, self._store.clock_stability)
        if app is None or (app.update is None and app.spec.updates is None):
            self._forget(key)
            return Plan()
        index = self._store.snapshot.index
        draft = Draft(state, app, index=index, deadlines=deadlines, return_grace_ms=self._return_grace_ms())
        if (update := just_abandoned(draft, now_ms)) is not None and (key, update.id) not in self._returned:
            self._returned.append((key, update.id))
            self.spawn(self._return_tags(draft.namespace, starting.members(draft), update))
        question = question_of(draft)
        if key in self._asked and self._asked[key][0] != question:
            self._forget(key)
        if question is not None and key not in self._asked:
            asking = Draft(state, app, index=draft.index, deadlines=deadlines)
            self._asked[key] = question, self.spawn(self._ask(key, question, asking))
        plan(draft, self._answers.get(key), leading_since_ms=now_ms - self.led_ms())
        if draft.stored.running is not None:
            deadlines.passed(now_ms + _POLL_MS)
        entry = draft.entry()
        return Plan(() if entry is None else (entry,), deadlines.earliest_ms)

    def _forget(self, key: Key) -> None:
        """Drops the app's answer, and cancels the task that asks for one."""
        self._answers.pop(key, None)
        if key in self._asked:
            self._asked.pop(key)[1].cancel()

    async def _ask(self, key: Key, question: Question, draft: Draft) -> None:
        """Pulls or checks the app's images through the nodes, stores the answer, and marks the app."""
        await asyncio.sleep(max(0.0, _RECONNECT_S - self.led_ms() / 1000))
        try:
            self._answers[key] = await (self._pull(draft) if question.update_id else self._check(draft))
        except Exception as error:  # without an answer, the update or the schedule would wait until the next election
            self.on_bug(error)
            self._answers[key] = Answer(problems={"the images": "internal error; see the leader's log"})
        self.mark(key)

    async def _pull(self, draft: Draft) -> Answer:
        """Has the nodes pull the update's new images, and returns their problems as the answer."""
        digests = {image.reference: image.after for image in draft.update.images}
        return Answer(problems=await self._images.pull(draft.namespace, starting.members(draft), digests))

    async def _return_tags(self, namespace: str, records: Sequence[WorkloadRecord], update: AppUpdate) -> None:
        """Points the nodes' tags back at the earlier images, or a later deployment would find the new ones in their
        caches."""
        await asyncio.sleep(max(0.0, _RECONNECT_S - self.led_ms() / 1000))
        digests = {image.reference: image.before for image in update.images if image.before}
        await self._images.return_tags(namespace, records, digests)

    async def _check(self, draft: Draft) -> Answer:
        """Looks for new images for a scheduled update, with the rights of an operator, who can set the schedule."""
        found = starting.Found({}, {})
        try:
            async with self._checks:
                records = starting.members(draft)
                found = await self._images.resolve(draft.namespace, records, actor=ACTOR, role=Role.OPERATOR)
                if not draft.policy.report_only:
                    await self._images.refuse_erasure(starting.interrupted(draft, found))
        except CloudlessError as error:
            return Answer(*found, refusal=error.message)
        return Answer(*found)


def dirty_apps(changes: Iterable[Change], state: State) -> list[Key]:
    """Returns the apps to reconcile after these changes. Running updates are few, so any related change marks them."""
    running = _updating(state.table(App))
    found: set[Key] = set()
    for change in changes:
        if change.kind == TABLE.kind:
            found.add((change.namespace, change.key))
        elif running and change.kind in ("workload", "replica", "volume", "volumesnapshot", "node"):
            found.update(key for key in running if change.kind == "node" or change.namespace == key[0])
    return sorted(found)


@remembered
def _updating(apps: Map[Key, App]) -> list[Key]:
    return [key for key, app in apps.items() if app.update is not None and app.update.running is not None]
