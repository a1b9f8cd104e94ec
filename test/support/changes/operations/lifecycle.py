"""Operations on what is deployed: updates, rollbacks, stops and deletions."""

from __future__ import annotations

from dataclasses import replace

from cloudless.testing.changes.guarantees import Breach
from cloudless.testing.changes.operations.registry import is_app, is_compose, operation, works
from cloudless.testing.changes.project import Project
from cloudless.testing.changes.source import APP
from cloudless.testing.changes.stage import DB, WEB, Reach


@operation(is_app, works, weight=3)
def update(project: Project) -> None:
    """The tag moves, often to an image that breaks. A user or the schedule follows it."""
    stage, chance = project.stage, project.chance
    db = next(each for each in project.serving if each.role == DB)
    breaks, restores, tag = chance.random() < 0.6, chance.random() < 0.7, project.tags[db.version]
    project.publish(tag, breaks=breaks)
    policy = ("app", "update-policy", APP)
    project.ctl(*policy, "--restore-data" if restores else "--no-restore-data")
    if breaks and not restores and project.asked.disturbed:  # its node may be unable to say that it had no client
        project.damaged |= {name for name in project.volumes() if name.endswith(("rows", "tables"))}
    if chance.random() < 0.3:
        project.ctl(*policy, "--schedule=* * * * *")
        stage.pause(65)
        project.ctl(*policy, "--schedule=off")
        project.counts["scheduled update"] += 1
    elif (result := project.ctl("app", "update", APP, f"--timeout={3 * stage.patience_s}s")).ok:
        found = [each.version for each in stage.containers() if each.role == DB]
        if "up to date" not in result.said and not project.asked.disturbed and (breaks or db.version in found):
            raise Breach(f"Truth: the update was reported as done, and versions {found} run")
    if breaks:
        project.publish(tag)  # its publisher replaces it


@operation(is_app, lambda project: project.has_failed, weight=10)
def roll_back_after_failure(project: Project) -> None:
    """Users roll back far more often then."""
    roll_back(project)


@operation(is_app, weight=2)
def roll_back(project: Project) -> None:
    project.has_failed, project.deployed = False, None
    if "--allow-wider" not in project.ctl(*(words := ("app", "rollback", APP, project.timeout))).said:
        return
    flag = project.chance.choice(("--keep-closed", "--allow-wider"))
    project.counts[f"rollback {flag}"] += 1
    if flag == "--allow-wider":
        project.reach = Reach.EVERYBODY
        project.audiences.consent("anyone", has_port=True)  # the earlier revision may have either way
    project.ctl(*words, flag)


@operation(works)
def roll_back_workload(project: Project) -> None:
    project.ctl("rollout", "undo", f"workload/{project.chance.choice(project.serving).workload}")


@operation(works)
def restart(project: Project) -> None:
    name = project.chance.choice(project.serving).workload
    project.call(f"restart {name}", lambda: project.client.workloads.restart(name))


@operation(works)
def mistype_tag_by_hand(project: Project) -> None:
    """With `edit`, or with the plain API."""
    (workload,) = project.workloads(DB)
    if project.chance.random() < 0.5:
        project.ctl("edit", "workload", workload.metadata.name, EDITOR=f"sed -i s,/{DB}:,/{DB}:x,")
    else:
        (container,) = workload.spec.containers
        spec = replace(workload.spec, containers=(replace(container, image=f"{container.image}x"),))
        project.call("UpdateWorkload", lambda: project.client.workloads.put(replace(workload, spec=spec)))
    project.asked.untouched.add(DB)


@operation(works)
def stop(project: Project) -> None:
    if is_compose(project) and is_app(project):
        roles, result = (
            ({DB}, project.compose("stop", DB))
            if project.chance.random() < 0.5
            else ({DB, WEB}, project.compose("stop"))
        )
    else:
        roles, result = {DB}, project.ctl("scale", f"workload/{project.workloads(DB)[0].metadata.name}", "--replicas=0")
    project.asked.may_stop |= roles
    if result.ok:
        project.asked.stopped.add(DB)


@operation(works, weight=0.5)
def delete_workload(project: Project) -> None:
    project.asked.may_stop.add(DB)
    if project.ctl("delete", "workload", project.workloads(DB)[0].metadata.name, "--wait", project.timeout).ok:
        project.asked.stopped.add(DB)


@operation(works)
def delete(project: Project) -> None:
    flags = ["--volumes"] * (project.chance.random() < 0.3)
    commands: list[tuple[str, ...]] = []
    commands += [("delete", "-f", str(project.file), "--wait", project.timeout)] * is_compose(project)
    commands += [("app", "delete", APP)] * is_app(project)
    commands += [("compose", "-f", str(project.file), "down")] * (is_app(project) and is_compose(project))
    volumes = project.volumes()
    result = project.ctl(*project.chance.choice(commands or [("delete", "workloads", "--all")]), *flags)
    project.asked.may_stop |= {DB, WEB}
    project.note_app_deleted()
    if flags:  # the data that the restricted hosts have served is gone
        project.audiences.guards.clear()
    if result.ok:
        project.asked.stopped.add(DB)
    for name in volumes if flags else ():
        if f"volume/{name} deleted" in result.said.replace("volume ", f"volume/{APP}-"):
            project.asked.may_delete.add(name)
            project.facts.pop(name, None)
            project.snapshots = {key: each for key, each in project.snapshots.items() if each[0] != name}


@operation(weight=1.5)
def prune(project: Project) -> None:
    project.ctl("image", "prune", "--unused-for=0s")
