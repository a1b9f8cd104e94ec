"""Checks the four guarantees after a step, from what runs, what the volumes hold and who can connect."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from cloudless.api.v1 import control_pb2 as pb
from cloudless.core.model import RolloutPhase, WorkloadPhase
from cloudless.core.sleep import SLEEP
from cloudless.errors import NotFound
from cloudless.resources.volume.transfer import PAUSED, TransferPhase
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeSnapshot
from cloudless.testing.changes import visits
from cloudless.testing.changes.audiences import EVERYBODY, PORT
from cloudless.testing.changes.project import CONTESTED, UNTRACKED, Project
from cloudless.testing.changes.source import Source
from cloudless.testing.changes.stage import DB, ROWS, WEB, Container, Facts, Reach

_LOOK_S: Final = 3.0
_CALM_LOOKS: Final = 3
_SOURCES: Final = ("shop-small", "shop-large")
_MOVING: Final = (TransferPhase.COPYING, *PAUSED)


class Breach(AssertionError):
    """Its message begins with the guarantee: Data, Reach, Service or Truth."""


@dataclass(frozen=True)
class Observation:
    containers: list[Container]
    reach: Reach
    protections: dict[str, str]  # each volume, schedule, standby and user's snapshot, with its volume
    ready: dict[str, int]  # replicas by workload, as its status claims
    reports_failure: bool  # of a rollout
    is_moving: bool  # a volume is, so its replicas may stop at any moment

    def of(self, role: str) -> list[Container]:
        return [each for each in self.containers if each.role == role]


def observe(project: Project) -> Observation:
    """Wakes what sleeps, as a request does."""
    workloads, protections = project.workloads(), {}
    if asleep := [each.metadata.name for each in workloads if each.status.phase is WorkloadPhase.SLEEPING]:
        request = pb.StartWorkloadsRequest(namespace=project.stage.namespace, names=asleep, reason=SLEEP)
        project.client.call(request, pb.StartWorkloadsResponse)
    volumes = project.volumes()
    for name, volume in volumes.items():
        protections[f"volume {name}"] = name
        if volume.spec.snapshots and volume.spec.snapshots.schedule:
            protections[f"the schedule of {name}"] = name
        if volume.status.standby and volume.status.standby.copy:
            protections[f"the standby of {name}"] = name
    for each in _snapshots(project) if project.snapshots else ():
        if each.metadata.name in project.snapshots:
            protections[f"snapshot {each.metadata.name}"] = each.spec.volume
    ready = {each.metadata.name: each.status.ready for each in workloads}
    failed = any(each.rollout and each.rollout.phase is RolloutPhase.FAILED for each in workloads)
    moving = any(each.status.transfer and each.status.transfer.phase in _MOVING for each in volumes.values())
    return Observation(project.stage.containers(), project.stage.reach(), protections, ready, failed, moving)


def check(project: Project, before: Observation) -> Observation:
    """Waits until the fabric is calm, checks it, and has the application write more. Raises Breach."""
    now = _settled(project, before)
    for container in now.of(DB):
        if _recover_rows(project, container):
            now = _settled(project, now)
    for container in now.containers:
        found = project.stage.read(container)
        for path, volume in project.mounts(container).items():
            if lost := _lost(project.facts[volume], found, path):
                raise Breach(f"Data: volume {volume} has lost or changed {lost}")
            _write(project, container, path, volume, found)
    if project.asked.deployed and len(now.ready) == len(now.containers) == 2:  # no orphan has an older port
        project.reach = project.asked.deployed.reach
        if project.reach is not Reach.EVERYBODY:
            project.audiences.allowed[PORT] = frozenset()
    project.serving = now.containers
    return now


def _settled(project: Project, before: Observation) -> Observation:
    stage, calm, last = project.stage, 0, None
    end_s = stage.now_s() + 3 * stage.patience_s
    while True:
        now = observe(project)
        stage.check()
        if now.reach > project.reach:
            raise Breach(f"Reach: the port is open to {now.reach.name}, and the user asked for {project.reach.name}")
        _check_port(now.reach, project.audiences.allowed[PORT])
        _check_writers(project, now)
        calm, last = calm + 1 if now == last and not now.is_moving else 1, now
        if calm >= _CALM_LOOKS or stage.now_s() > end_s:
            breach = next(_breaches(project, before, now), "")
            if not breach:
                return now
            if stage.now_s() > end_s or breach.startswith("Reach"):
                project.ctl("get", "apps,workloads,replicas,volumes", "-o", "wide")
                raise Breach(breach)
        stage.pause(_LOOK_S)


def check_reach(project: Project, by_port: frozenset[str]) -> None:
    """For the middle of a step. `by_port`: whom the published port may admit. Raises Breach."""
    _check_port(project.stage.reach(), by_port)
    for breach in visits.breaches(project, web_serves=False):
        if breach.startswith("Reach"):
            raise Breach(breach)


def _check_port(reach: Reach, allowed: frozenset[str]) -> None:
    if reach is Reach.EVERYBODY and allowed != EVERYBODY:
        raise Breach("Reach: the published port leads around a restriction, and the user has not agreed")


def _check_writers(project: Project, now: Observation) -> None:
    for role in (role for role in (DB, WEB) if len(now.of(role)) > 1):
        with suppress(NotFound):  # one has just ended
            mounted = Counter(volume for container in now.of(role) for volume in project.mounts(container).values())
            # Several web servers may read the files of their source.
            if shared := [name for name, count in mounted.items() if count > 1 and not name.startswith(_SOURCES)]:
                raise Breach(f"Data: two containers of {role} write volume {shared[0]}")


def _of_files(project: Project, web: Container) -> Iterator[str]:
    """Each file that the step has deployed is as in the source, or is named. No other one of them is named."""
    asked, found, differing = project.asked, project.stage.read(web), project.differing()
    for directory, volume in project.mounts(web).items():
        for path in (path for path in asked.files if path.startswith(f"{directory}/")):
            is_named = path.rpartition("/")[2] in differing.get(volume, ())
            if found.get(path, False) != asked.files[path] and not is_named:
                yield f"Truth: {path} differs from the source that {asked.through} has deployed, and is not named"
            elif is_named and found.get(path, False) == asked.files[path]:
                yield f"Truth: {path} is as in the source, and is named as different"
            elif is_named and asked.through == "git" and asked.files[path] and _is_healthy(project):
                yield f"Truth: the edit of {path} has not arrived, and the commit is Healthy"


def _is_healthy(project: Project) -> bool:
    return (app := project.app()) is not None and app.current.outcome == "Healthy"


def _breaches(project: Project, before: Observation, now: Observation) -> Iterator[str]:
    asked = project.asked
    for item, volume in before.protections.items():
        if item not in now.protections and item not in asked.may_lose and volume not in asked.may_delete:
            yield f"Data: {item} is gone"
    if project.seed_runs and project.stage.one_shot_runs() > project.seed_runs:
        yield "Data: a service that had finished has run again"
    for role in (DB, WEB):
        if before.of(role) and not now.of(role) and role not in asked.may_stop:
            yield f"Service: {role} worked, and no longer does"
        if (
            role in asked.untouched
            and not (asked.disturbed or project.source.sleeps)
            and before.of(role) != now.of(role)
        ):
            yield f"Service: {role} was {before.of(role)}, and is {now.of(role)}"
        if role in asked.stopped and now.of(role):
            yield f"Truth: {role} was reported as stopped, and runs"
        if role in asked.running and not now.of(role):
            yield f"Truth: {role} was reported as running, and does not"
    for name, ready in now.ready.items():
        if ready > sum(each.workload == name for each in now.containers):
            yield f"Truth: the status of workload {name} counts a replica that does not serve"
    if asked.deployed and not now.reports_failure:  # an entry point that does not wait leaves that to the status
        yield from deviations(project, asked.deployed, now.containers)
        if len(now.ready) == 2 and now.of(WEB) and now.reach != asked.deployed.reach:
            yield f"Truth: the port is open to {now.reach.name} after a deployment for {asked.deployed.reach.name}"
        if asked.files and len(now.ready) == 2 and len(now.of(WEB)) == 1:
            yield from _of_files(project, now.of(WEB)[0])
    yield from visits.breaches(project, web_serves=len(now.of(WEB)) == 1 and len(now.ready) <= 2)


def deviations(project: Project, source: Source, containers: list[Container]) -> Iterator[str]:
    """Of the services that run, from a source that was reported as applied. Orphans may run beside them."""
    for role in (DB, WEB):
        found = [each for each in containers if each.role == role]
        if found and not any(
            each.release == str(source.release) and (role == WEB or project.tags[each.version] == source.tag)
            for each in found
        ):
            yield f"Truth: {source} was reported as applied, and {found} runs"


def _lost(facts: Facts, found: Facts, path: str) -> list[str]:
    return [name for name, text in facts.items() if found.get(f"{path}/{name}") != text]


def _write(project: Project, container: Container, path: str, volume: str, found: Facts) -> None:
    facts, contested = project.facts[volume], project.chance.choice(CONTESTED)
    facts |= {name.rpartition("/")[2]: text for name, text in found.items() if name.startswith(f"{path}/{UNTRACKED}")}
    is_deleted = f"{path}/{contested}" in found and project.chance.random() < 0.3
    new = {project.text("file"): project.text("app"), contested: None if is_deleted else project.text("app")}
    project.stage.write(container, {f"{path}/{name}": text for name, text in new.items()})
    facts |= new
    for name in (name for owner, name in project.replaceable if owner == volume):  # a later start may replace it
        facts.pop(name, None)
    # The user may add a file where none of theirs was, and a large upload leaves no record.
    if is_deleted and (path == "/large" or (path == "/small" and contested not in CONTESTED[:2])):
        facts.pop(contested, None)


def _recover_rows(project: Project, container: Container) -> bool:
    """After an image has damaged the rows, a snapshot must bring all of them back. Returns whether one was restored."""
    volume = project.mounts(container)[ROWS]
    if volume not in project.damaged:
        return False
    project.damaged.remove(volume)
    if not _lost(project.facts[volume], project.stage.read(container), ROWS):
        return False
    project.asked.untouched.clear()
    before = observe(project)
    for snapshot in sorted(_snapshots(project), key=lambda each: -each.created_at_ms):
        if snapshot.spec.volume == volume:
            words = ("volume", "restore", volume, snapshot.metadata.name, "--yes", project.timeout)
            any(project.ctl(*words).ok for _ in range(3))
            if not _lost(project.facts[volume], project.stage.read(_settled(project, before).of(DB)[0]), ROWS):
                project.counts["rows recovered"] += 1
                return True
    raise Breach(f"Data: another image has damaged volume {volume}, and no snapshot has its rows")


def _snapshots(project: Project) -> list[VolumeSnapshot]:
    listed = project.client.resources(VolumeSnapshot).list()
    return [each for each in listed if each.status.phase is SnapshotPhase.READY and not each.deleting]
