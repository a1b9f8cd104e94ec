"""Operations that protect, move and restore volumes."""

from __future__ import annotations

from dataclasses import replace

from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.testing.changes.guarantees import Breach
from cloudless.testing.changes.operations.registry import has_volumes, operation, works
from cloudless.testing.changes.project import Project, Result


def _any_volume(project: Project) -> PersistentVolume:
    return project.chance.choice(list(project.volumes().values()))


def _must(project: Project, *words: str) -> Result:
    """A command that only a fault may make fail. The simulator makes some tasks fail in every step."""
    result = project.ctl(*words)
    has_fault = project.asked.disturbed or "Simulated: " in result.said
    if not result.ok and works(project) and not has_fault:
        raise Breach(f"Service: `{' '.join(words[:2])}` failed without a fault: {result.said.splitlines()[-2:]}")
    return result


@operation(has_volumes, weight=1.5)
def schedule_snapshots(project: Project) -> None:
    if (volume := _any_volume(project)).spec.snapshots is None:
        editor = """sed -i -E 's/^spec:( [{][}])?$/spec:\\n  snapshots: {schedule: "17 3 * * *"}/'"""
        project.ctl("edit", "volume", volume.metadata.name, EDITOR=editor)


@operation(has_volumes)
def add_standby(project: Project) -> None:
    """To a volume whose source never has one."""
    for volume in (each for name, each in project.volumes().items() if name.endswith("named")):
        wanted = replace(volume, spec=replace(volume.spec, standby=StandbyPolicy()))
        project.call("PutVolume", lambda: project.client.resources(PersistentVolume).put(wanted))  # noqa: B023


@operation(works, weight=1.5)
def snapshot(project: Project) -> None:
    volume, name = _any_volume(project).metadata.name, project.text("snapshot")
    if (
        _must(project, "volume", "snapshot", volume, "--name", name, project.timeout).ok
        and volume not in project.damaged
    ):
        project.snapshots[name] = volume, dict(project.facts[volume])


@operation(lambda project: bool(project.snapshots), weight=3)
def restore(project: Project) -> None:
    name, (volume, facts) = project.chance.choice(list(project.snapshots.items()))
    words = ("volume", "restore", volume, name, project.timeout)
    if project.chance.random() < 0.3:
        if project.ctl(*words).ok:
            raise Breach("Data: a restore needed no confirmation")
    elif _must(project, *words, "--yes").ok:
        project.facts[volume] = dict(facts)
    elif project.asked.disturbed:  # it may still finish
        project.facts[volume] = dict(sorted(facts.items() & project.facts[volume].items()))


@operation(has_volumes)
def move(project: Project) -> None:
    volume = _any_volume(project)
    name, target = volume.metadata.name, next(each for each in project.stage.nodes if each != volume.status.node_id)
    result = _must(project, "volume", "move", name, "--to", target, project.timeout)
    if result.ok and project.volumes()[name].status.node_id != target:
        raise Breach(f"Truth: volume {name} was reported as moved, and is not on {target}")


@operation(has_volumes, weight=1.5)
def drain(project: Project) -> None:
    node = _any_volume(project).status.node_id or project.stage.nodes[0]
    result = _must(project, "drain", node, project.timeout)
    left = [name for name, each in project.volumes().items() if each.status.node_id == node and name not in result.said]
    assert project.ctl("uncordon", node).ok
    if result.ok and left:
        raise Breach(f"Truth: node {node} was reported as drained, and still has {left}")
