"""Refuses a revision that would take something that runs out of service, if it is known not to start.

A workload's preparation keeps its replicas, but not the ports, routes and other workloads that change with it. A
caller can therefore wait for the images, by repeating its request.
"""

import asyncio
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final

from cloudless.api.v1 import app_pb2 as pb
from cloudless.changes.backends import services_of
from cloudless.changes.change import Change
from cloudless.changes.entrances import deselected, new_entrances
from cloudless.coordinator.apps.core.members import Name, workloads_of
from cloudless.coordinator.apps.definitions.resources import shown
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.staging import Stage
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.coordinator.workloads.core.preparation import (
    PULLING,
    has_other_images,
    is_running,
    running_generation,
    stops_first,
)
from cloudless.coordinator.workloads.core.records.rollouts import serving_revision
from cloudless.coordinator.workloads.core.start_obstacles import (
    UNPLACEABLE,
    Fetched,
    StartObstacle,
    pulling_nodes,
    start_obstacle,
)
from cloudless.coordinator.workloads.core.waking import is_asleep
from cloudless.coordinator.workloads.image_fetching import fetch_images, user_of
from cloudless.coordinator.workloads.image_resolution import resolve_images
from cloudless.core.model import WorkloadRecord
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import Metadata, all_containers
from cloudless.deploy.pulls import IMAGES_PENDING
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.git import WOULD_NOT_START

CANNOT_START: Final = "CannotStart"
_HELD_S: Final = 3.0  # a longer pull resumes in the preparation, unless the caller waits for it
_UNHELD_S: Final = 8.0  # with the lookups before and after, it stays within a client's deadline
_LOOKUP_S: Final = 5.0
_PULL_S: Final = 3600.0
_UNUSED_UNTIL_START: Final = ("ConfigMap", "Secret", "Volume")  # a new one of these affects no running replica
_ROUTES: Final = ("Service", "Ingress")
_NAMED_MAX: Final = 10


async def check_starts(
    stage: Stage, app: Metadata, changes: Mapping[Name, str], request: pb.ApplyAppRequest
) -> list[str]:
    """Checks that the changed workloads can start, pulls their images, and returns warnings. Raises FailedPrecondition:
    CannotStart, or ImagesPending if the request awaits its images, a node still pulls one, and the revision changes
    something that no preparation holds back."""
    before = {workload.metadata.name: workload for workload in workloads_of(stage.before, app)}
    after = {workload.metadata.name: workload for workload in workloads_of(stage.state, app)}
    _refuse_entrances(stage, app, before, after)
    removed = [workload for name, workload in before.items() if name not in after]
    ends_service = any(_serves(stage.before, workload) for workload in removed)
    reroutes = any(kind in _ROUTES and changed in ("updated", "deleted") for (kind, _), changed in changes.items())
    may_take_over = ends_service or (reroutes and any(_serves(stage.before, workload) for workload in before.values()))
    # A successor that is prepared waits for every other workload that the revision prepares.
    is_awaited = ends_service and any(workload.preparation for name, workload in after.items() if name not in before)

    def is_at_stake(name: str, record: WorkloadRecord) -> bool:
        """Returns whether this workload's failure to start could take something that runs out of service."""
        if name not in before:
            return may_take_over
        is_changed = record.generation != before[name].generation
        return is_changed and (_is_ahead(record) or (is_awaited and serving_revision(record) is not None))

    records = [record for name, record in after.items() if is_at_stake(name, record)]
    early = [
        *_at_once(
            changes, {*(name for name, workload in after.items() if workload.preparation), *(after.keys() - before)}
        ),
        *(f"uploads to {shown(('Volume', name))}" for name in request.uploaded_volumes),
    ]
    waits = request.await_images and bool(early)
    is_held = {
        name: not ends_service and (name in before or not _inherits_route(stage.change, app.namespace, name))
        for name in after
    }
    checks = [_Check(stage, record, is_held=is_held[record.metadata.name], waits=waits) for record in records]
    names = (record.metadata.name for record in records)
    answers = dict(zip(names, await asyncio.gather(*(check.answer() for check in checks)), strict=True))
    ended = {name: answer for name, answer in answers.items() if isinstance(answer, Fetched)}
    if waits and not any(answer.obstacle for answer in ended.values()):
        for name in (name for name in answers if name not in ended):
            progress = answers[name] or "its pull has begun"
            raise FailedPrecondition(f"workload/{name} waits for its image: {progress}", reason=IMAGES_PENDING)
    for check in checks:
        check.release()
    for name, answer in ended.items():
        if answer.obstacle is not None:
            earlier = [before[name]] if name in before else removed or before.values()
            runs = any(is_running(stage.before, workload) for workload in earlier)
            raise _cannot_start(app, name, answer.obstacle, runs=runs)
    causes = {name: ended[name].unanswered if name in ended else "its pull continues" for name in answers}
    for name, record in after.items():  # no refusal: its failure must not block changes to the rest of the app
        if name not in answers and record.preparation and record.preparation.step == PULLING and _is_ahead(record):
            causes[name] = record.preparation.message or "its pull continues"
    what = ", ".join(early[:_NAMED_MAX]) + (f" and {len(early) - _NAMED_MAX} more" if early[_NAMED_MAX:] else "")
    return [
        f"these changes take effect before workload/{name} has its image ({cause}), and stay if it gets none: {what}"
        for name, cause in causes.items()
        if cause and early
    ]


def _inherits_route(change: Change, namespace: str, name: str) -> bool:
    """Returns whether an ingress that existed before leads to this new workload, as after a rename beside an orphan."""
    workload = change.after(("Workload", namespace, name))
    links = [("Service", service.metadata.name) for service in services_of(change.result, workload)] if workload else []
    return any(
        change.before.get(ingress.key) for link in links for ingress in change.result.linked("Ingress", namespace, link)
    )


def _refuse_entrances(
    stage: Stage, app: Metadata, before: Mapping[str, WorkloadRecord], after: Mapping[str, WorkloadRecord]
) -> None:
    """Raises CannotStart if ports or routes change for a workload whose new version is known not to start. The previous
    version would get those that were meant for the new one, or lose its own to it."""
    change = stage.change
    names = {entrance.workload[2] for entrance in new_entrances(change)} | {
        old.metadata.name for _, old in deselected(change)
    }
    for name in sorted(names & before.keys() & after.keys()):
        pending, running = before[name].preparation, running_generation(stage.before, before[name])
        if not running or (running == after[name].generation and pending is None):
            continue
        obstacle = start_obstacle(stage.state, after[name], now_ms=stage.backend.store.now_ms())
        runs = is_running(stage.before, before[name])
        if obstacle is not None and (runs or obstacle.reason != UNPLACEABLE):  # its node may only be away
            raise _cannot_start(app, name, obstacle, runs=runs)


def _cannot_start(app: Metadata, name: str, obstacle: StartObstacle, *, runs: bool) -> FailedPrecondition:
    """Returns the error that the workload would not start, so that the app stays at its revision."""
    return FailedPrecondition(
        f"workload/{name} {WOULD_NOT_START}: {obstacle.message}; app {app.name} stays at its revision"
        + (", and the previous version still runs" if runs else ""),
        reason=CANNOT_START,
        remedy="correct it, or provide what is missing, and try again",
    )


def _serves(state: State, record: WorkloadRecord) -> bool:
    """Returns whether the workload runs or is asleep."""
    return bool(running_generation(state, record)) or is_asleep(record)


def _is_ahead(record: WorkloadRecord) -> bool:
    """Returns whether the newest generation has other images, or other users in them, than the one that serves."""
    if (serving := serving_revision(record)) is None:
        return False
    old, new = (
        [user_of(spec, container) for container in all_containers(spec)] for spec in (serving.spec, record.spec)
    )
    return has_other_images(serving, record.history[-1]) or not all(user in old for user in new)


def _at_once(changes: Mapping[Name, str], harmless: Collection[str]) -> Iterator[str]:
    """Yields the changes that can affect what runs as soon as they are written, except of `harmless` workloads."""
    for (kind, name), changed in changes.items():
        is_new = changed == "created" and kind not in _UNUSED_UNTIL_START
        if (is_new or changed in ("updated", "deleted")) and not (kind == "Workload" and name in harmless):
            yield f"{shown((kind, name))} {changed}"


class _Check:
    """Checks whether one workload can start. It is not held if the revision removes one that serves, as when a service
    is renamed."""

    def __init__(self, stage: Stage, record: WorkloadRecord, *, is_held: bool, waits: bool) -> None:
        self._stage, self._record, self._is_held, self._waits = stage, record, is_held, waits
        spec, namespace = record.spec, record.metadata.namespace
        secrets = [(namespace, secret.name) for secret in spec.image_pull_secrets]
        stored = [stage.before.table(SecretRecord).get(key) for key in secrets]
        self._has_new_secret = stored != [stage.state.table(SecretRecord).get(key) for key in secrets]
        # A call that differs in any of these must not get the result of another.
        self._key = (
            (namespace, record.metadata.name, stops_first(spec)),
            tuple(
                (container.image, container.module, container.image_pull_policy, user_of(spec, container))
                for container in all_containers(spec)
            ),
            tuple(sorted(digests_of(record).items())),
            (*secrets, *(secret and secret.secret.revision for secret in stored)),
            tuple(pulling_nodes(stage.state, record)),
        )

    async def answer(self) -> Fetched | str:
        """Waits briefly for the workload's images, and returns the result, or the progress if the pull continues."""
        stage, record = self._stage, self._record
        obstacle = None if self._is_held else start_obstacle(stage.state, record, now_ms=stage.backend.store.now_ms())
        if obstacle is not None:
            return Fetched(obstacle)
        if self._has_new_secret:
            return Fetched(unanswered="no node has its new pull secret yet")
        timeout_s = _HELD_S if self._is_held else _UNHELD_S
        answer = await stage.backend.pulls_ahead.wait(self._key, self._fetch, timeout_s=timeout_s)
        if isinstance(answer, Fetched) or self._is_held or self._waits or record.spec.image_pull_secrets:
            return answer
        # The image is large, or its registry is silent. This caller does not stay to learn which.
        namespace = record.metadata.namespace
        _, problems = await resolve_images(stage.backend, namespace, [record.spec], fresh=False, timeout_s=_LOOKUP_S)
        return (
            Fetched(StartObstacle("ImageNotResolved", "{}: {}".format(*min(problems.items())))) if problems else answer
        )

    def release(self) -> None:
        self._stage.backend.pulls_ahead.release(self._key)

    async def _fetch(self, tell: Callable[[str], None]) -> Fetched:
        """Pulls the workload's images on its nodes, and returns a timeout as a start obstacle."""
        try:
            async with asyncio.timeout(_PULL_S):
                return await fetch_images(self._stage.backend.hub, self._stage.state, self._record, tell)
        except TimeoutError:
            return Fetched(StartObstacle("ImagePullFailed", f"its pull took more than {_PULL_S / 60:.0f} minutes"))
