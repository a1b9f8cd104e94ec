"""Verifies a revision of an app, without keeping anyone from applying the next one."""

from collections.abc import Collection, Iterable, Iterator
from typing import Final

from cloudless.coordinator.apps.core.history import rollback_target
from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.apps.updates import health, routes, volumes
from cloudless.coordinator.apps.updates.draft import TEXT_MAX, Draft
from cloudless.coordinator.apps.updates.preparing import may_treat_data_otherwise
from cloudless.coordinator.apps.updates.state import AdvancePreparation, JudgeAppRevision
from cloudless.coordinator.apps.updates.verdict import judge
from cloudless.coordinator.core.failing import DOWNLOADING, RESTARTING
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.generations import failure_of
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.coordinator.workloads.core.preparation import (
    NO_SNAPSHOT,
    PULLING,
    SNAPSHOTTING,
    WAITING,
    live_replicas,
    running_generation,
)
from cloudless.coordinator.workloads.core.records.resources import template_of
from cloudless.coordinator.workloads.core.records.rollouts import images_differ
from cloudless.coordinator.workloads.core.records.runs import is_unfinished
from cloudless.coordinator.workloads.core.stops import USER
from cloudless.core.model import Preparation, ReplicaPhase, RolloutPhase, WorkloadRecord, WorkloadRevision
from cloudless.core.replacing import replace
from cloudless.core.rules.image import references_of
from cloudless.core.spec import WorkloadType
from cloudless.errors import CloudlessError
from cloudless.resources.app.model import FAILED, HEALTHY, VERIFYING, App, AppRevision
from cloudless.resources.app.updates import SETTLE_MS, TIMEOUT_MS, AppUpdate, AppUpdateState, AppUpdateWorkload

_WAITS_FOR_USER: Final = (RolloutPhase.PAUSED, RolloutPhase.AWAITING_PROMOTION)


def on_trial(
    before: State, revision: AppRevision, records: list[WorkloadRecord], *, changing: Collection[str] = ()
) -> AppRevision:
    """Returns the revision with the workloads among `records` that its trial watches. One that was unhealthy before,
    and does not change, is left out. `changing`: those that will have a new generation, and have none yet."""

    def counts(record: WorkloadRecord) -> bool:
        """Returns whether the trial watches this workload."""
        if USER in record.stopped_by or record.spec.type is WorkloadType.CRON:
            return False
        old = before.workloads.get((record.metadata.namespace, record.metadata.name))
        if old is None or old.generation != record.generation or record.metadata.name in changing:
            return True
        return not failure_of(before, old) or is_suspect(old)

    def is_suspect(record: WorkloadRecord) -> bool:
        return record.metadata.name in revision.watched  # the revision before has not proved it either

    watched = tuple(record.metadata.name for record in records if counts(record))
    references = tuple(sorted({name for record in records for name in references_of(record.spec)}))
    return replace(revision, outcome=VERIFYING if watched else "", failure="", watched=watched, references=references)


def last_verdict(state: State, app: App) -> Iterator[JudgeAppRevision]:
    """Yields the verdict on a revision that is replaced or taken down before its trial has ended."""
    if app.current.outcome == VERIFYING:
        records = [
            record for record in workloads_of(state, app.metadata) if record.metadata.name in app.current.watched
        ]
        failures = ((record.metadata.name, _failure_as_applied(state, app, record)) for record in records)
        name, why = next((pair for pair in failures if pair[1]), ("", ""))
        failure = why and f"workload {name}: {why}"
        if not why and all(health.finding_of(state, record, "") is None for record in records):
            asked = state, app.metadata.namespace, app.current.watched_routes
            failure = routes.dead_end(*asked) or routes.outage(*asked)
        yield _judged(app, FAILED if failure else "", failure)


def can_return(before: State, app: App, records: Iterable[WorkloadRecord]) -> bool:
    """Returns whether the app has a revision that worked. If it was broken by itself, the next revision is an attempt
    at a fix, and stays."""
    try:
        target = rollback_target(app, before=app.current.number + 1)
    except CloudlessError:
        return False
    earlier = (before.workloads.get((record.metadata.namespace, record.metadata.name)) for record in records)
    return target.number != app.current.number or not any(old and failure_of(before, old) for old in earlier)


def first_starts(before: State, after: State, app: App, records: Iterable[WorkloadRecord]) -> list[AdvancePreparation]:
    """Returns the commands that make snapshots precede a new workload with a new image, as after `compose down` or a
    rename. `app` still has the previous revision. If it has none, its volumes know the earlier images, and the others
    wait for that snapshot."""
    namespace, previous = app.metadata.namespace, app.current
    created = [record for record in records if (namespace, record.metadata.name) not in before.workloads]
    if not (created and volumes.protected_volumes(after, app)):
        return []
    known = {*previous.references, *previous.images}
    is_known = [
        not app.history or (references_of(new.spec) <= known and not images_differ(previous.images, digests_of(new)))
        for new in created
    ]
    return [
        AdvancePreparation(
            namespace, record.metadata.name, 1, None, Preparation(step=WAITING if same else SNAPSHOTTING)
        )
        for record, same in zip(created, is_known, strict=True)
        if record.preparation is None or record.preparation.step == WAITING
        if not all(is_known) or any(other.preparation for other in workloads_of(after, app.metadata))
    ]


def edited_commands(before: State, records: Iterable[WorkloadRecord]) -> list[AdvancePreparation]:
    """Returns the commands that make snapshots precede new settings for which nothing stops, as of a migration."""
    commands = []
    for record in (record for record in records if record.preparation is None):
        old = before.workloads.get((record.metadata.namespace, record.metadata.name))
        if (
            old is not None
            and old.preparation is None
            and may_treat_data_otherwise(old.history[-1], record.history[-1])
        ):
            running = running_generation(before, old)
            pending = Preparation(step=PULLING, previous=running or old.generation, serves=bool(running))
            commands.append(
                AdvancePreparation(old.metadata.namespace, old.metadata.name, record.generation, None, pending)
            )
    return commands


def is_overtaken(draft: Draft) -> str:
    """Returns how a user has stopped, deleted or edited a workload since, or "". The fabric then leaves the app to
    them."""
    for name in draft.app.current.watched:
        record = draft.records.get(name)
        if record is None or USER in record.stopped_by:
            return f"workload {name} was {'stopped' if record else 'deleted'}"
        if _replaced(draft.app, record) and not _was_rolled_back(record):
            return f"workload {name} was changed"
    return ""


class Trial:
    """Holds the observations of one revision. They are kept in memory, because an election starts all times again."""

    def __init__(self, number: int, *, now_ms: int) -> None:
        self.number = number
        self.is_intended = False  # the last verdict is a failure that a user approved or caused, so nothing undoes it
        self.failure: health.Unhealthy | None = None  # of the last verdict
        self._seen = AppUpdate(phase_since_ms=now_ms)

    def verdict(self, draft: Draft, *, leading_since_ms: int) -> JudgeAppRevision | None:
        """Returns the revision's verdict, or None while it is open. The app must not be overtaken. `draft` is used
        up."""
        app, anew = draft.app, AppUpdate(phase_since_ms=draft.deadlines.now_ms)
        records, self.is_intended = [draft.records[name] for name in app.current.watched], False
        running = draft.stored.running  # an update knows which workloads kept running before it
        conditions = {workload.name: workload.condition for workload in running.workloads} if running else {}
        failure = self.failure = next(_known_failures(draft, records, at_once=running is not None), None)
        if failure is None and any(_is_delayed(draft.state, record) for record in records):
            self._seen = anew
            return None
        if failure is None:
            # A job may take as long as it needs, unless another workload waits for it.
            watched = [
                AppUpdateWorkload(record.metadata.name, conditions.get(record.metadata.name, ""))
                for record in records
                if not any(map(is_unfinished, record.runs))
            ]
            draft.stored = AppUpdateState((self._seen,))
            healthy, failure = judge(draft, watched, leading_since_ms=leading_since_ms)
            self._seen = draft.update
            if failure is None:
                return self._by_routes(draft) if healthy and len(watched) == len(records) else None
        self._seen, self.failure = anew, failure  # it may still recover
        return _judged(app, FAILED, f"workload {failure.workload}: {failure.message}")

    def _by_routes(self, draft: Draft) -> JudgeAppRevision | None:
        """Judges a revision whose workloads are healthy. A program may need long before it listens."""
        app, deadlines = draft.app, draft.deadlines
        asked = draft.state, app.metadata.namespace, app.current.watched_routes
        if cause := routes.dead_end(*asked):
            self.is_intended = True
            return _judged(app, FAILED, cause)
        if not (cause := routes.outage(*asked)):
            return _judged(app, HEALTHY)
        is_late = deadlines.passed(deadlines.since(self._seen.phase_since_ms) + (draft.policy.timeout_ms or TIMEOUT_MS))
        self.failure = health.Unhealthy("", cause)
        return _judged(app, FAILED, cause) if is_late else None


def _known_failures(draft: Draft, records: Iterable[WorkloadRecord], *, at_once: bool) -> Iterator[health.Unhealthy]:
    """Yields a finding for each workload that was rolled back, or whose preparation still fails after the settle
    time: a missing image or secret often follows its deployment."""
    deadlines, settle_ms = draft.deadlines, draft.policy.settle_ms or SETTLE_MS
    for record in records:
        pending = record.preparation
        if (applied := _replaced(draft.app, record)) is not None:
            yield health.Unhealthy(record.metadata.name, applied.failure or "was rolled back")
        elif pending and pending.reason:
            is_final = at_once or pending.reason == NO_SNAPSHOT
            if is_final or deadlines.passed(deadlines.since(pending.since_ms) + settle_ms):
                yield health.Unhealthy(record.metadata.name, pending.message)


def _is_delayed(state: State, record: WorkloadRecord) -> bool:
    """Returns whether the workload waits for a preparation, a user, a download or a node, so that time does not
    count."""
    if record.preparation is not None or (record.rollout is not None and record.rollout.phase in _WAITS_FOR_USER):
        return True
    replicas = state.replicas_of(record.metadata.namespace, record.metadata.name)
    is_held_up = any(
        replica.status.reason in DOWNLOADING or (replica.node_id and not state.is_ready(replica.node_id))
        for replica in replicas
    )
    return is_held_up and health.finding_of(state, record, "") is not None


def _replaced(app: App, record: WorkloadRecord) -> WorkloadRevision | None:
    """Returns the generation that the app's revision gave the workload, if it has another one by now."""
    applied = next((past for past in reversed(record.history) if past.created_at_ms <= app.current.created_at_ms), None)
    if applied is None:
        return None
    has_other_images = images_differ(applied.image_digests, digests_of(record))
    return applied if has_other_images or template_of(applied.spec) != template_of(record.spec) else None


def _was_rolled_back(record: WorkloadRecord) -> bool:
    return record.rollout is not None and record.rollout.phase is RolloutPhase.ROLLED_BACK


def _failure_as_applied(state: State, app: App, record: WorkloadRecord) -> str:
    """Returns why the workload failed with the spec that the revision applied, or an empty string."""
    applied = _replaced(app, record)
    return (failure_of(state, record) or _early_crash(state, record)) if applied is None else applied.failure


def _early_crash(state: State, record: WorkloadRecord) -> str:
    """Returns a message if a new replica has crashed and none is ready. A revision that is replaced gets no more
    attempts, so crashes count before they amount to a crash loop."""
    replicas = [replica for replica in live_replicas(state, record) if replica.generation == record.generation]
    if any(replica.status.phase is ReplicaPhase.READY for replica in replicas):
        return ""
    for replica in replicas:
        if any(container.reason == RESTARTING and container.last_exit_code for container in replica.status.containers):
            return f"{replica.id}: {replica.status.message or 'it crashed'}"
    return ""


def _judged(app: App, outcome: str, failure: str = "") -> JudgeAppRevision:
    """Returns the command that records this verdict on the app's current revision."""
    return JudgeAppRevision(app.metadata.namespace, app.metadata.name, app.current.number, outcome, failure[:TEXT_MAX])
