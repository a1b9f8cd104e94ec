"""Operations that change the project's files, and deploy them through any entry point."""

from __future__ import annotations

import re
import shutil
from dataclasses import replace
from typing import Any

from cloudless.api.v1 import control_pb2 as pb
from cloudless.testing.changes import entry_points
from cloudless.testing.changes.audiences import DOMAIN, SITE
from cloudless.testing.changes.entry_points import EntryPoint, is_followed
from cloudless.testing.changes.guarantees import Breach, deviations
from cloudless.testing.changes.operations.registry import is_app, is_compose, operation, works
from cloudless.testing.changes.project import NO_ANSWER, UNTRACKED, Project, Result
from cloudless.testing.changes.source import APP, MOUNTS, Source, manifest
from cloudless.testing.changes.stage import DB, ROWS, WEB, Reach

CONSENT = "--allow-wider"
_APPROVE = re.compile(r"app approve \S+ -n \S+ [0-9a-f]{7,}")
_WIDER = re.compile("although|undoes|opens? |admit")
_ATTEMPTS = 5
_DETACHES = "to continue without it, add --erase-data"
_NO_SNAPSHOT = re.compile("no copy can be kept|got no snapshot")
_MOVE = re.compile(r"volume move \S+ --to \w+")  # the remedy for volumes on two nodes


def deploy(project: Project, through: EntryPoint | None = None, **changes: Any) -> Result:
    """Deploys a source that works."""
    source = project.source = replace(project.source, **changes)
    through = through or entry_points.any_of(project)
    result = _send(project, source, through)
    if not result.ok and CONSENT in result.said:
        project.counts["refused deployment"] += 1
        through = entry_points.own(project)
        if project.chance.random() < 0.5:  # the user takes the new ways out of the files
            source = project.source = replace(source, reach=Reach.NOBODY, audience="nobody")
            result = _send(project, source, through)
        else:
            _consent(project)
            result = _send(project, source, through, CONSENT)
    elif not result.ok and (waiting := _APPROVE.search(result.said)) and _may_approve(project, result.said):
        project.counts["approved commit"] += 1
        project.audiences.may_not_answer |= NO_ANSWER in result.said
        result = project.ctl(*waiting[0].split(), project.timeout)
    if NO_ANSWER in result.said and not result.ok and through in entry_points.WAITING:
        project.audiences.may_not_answer = True
        project.ctl("domain", "add", APP, DOMAIN, "--no-wait", "--service", source.web)
        result = _send(project, source, through)
    if result.ok:
        project.asked.deployed = project.deployed = source
    if through in entry_points.WAITING and not project.asked.disturbed:
        if result.ok:
            _check_arrival(project)
        elif through is entry_points.own(project) and not _MOVE.search(result.said):
            raise Breach(f"Service: a sound project cannot be deployed: {result.said.splitlines()[-2:]}")
    return result


def _consent(project: Project) -> None:
    project.audiences.consent(project.source.audience, has_port=project.source.reach is Reach.EVERYBODY)


def _may_approve(project: Project, said: str) -> bool:
    """The user approves a commit that waits for its files or for a renamed service, and at times one that lets more
    clients in."""
    if _WIDER.search(said):
        if project.chance.random() < 0.5:
            return False
        _consent(project)
        return True
    return "volume settle" in said or "of the orphan" in said


def ask_for(project: Project, source: Source) -> dict[str, frozenset[str]]:
    """Notes the ways in that a deployment of these files asks for. Returns whom each may admit afterwards."""
    model = project.audiences
    project.reach = max(project.reach, source.reach)
    model.overruled = model.overruled if source.audience == model.overruled else ""
    granted = model.granted(source.audience, has_port=source.reach is Reach.EVERYBODY)
    model.allowed |= {way: model.allowed[way] | visitors for way, visitors in granted.items()}
    return granted


def _check_arrival(project: Project) -> None:
    """Of the file that only the user changes."""
    servers = [each for each in project.stage.containers() if each.role == WEB]
    if len(servers) == 1 and "/small" in project.mounts(servers[0]):
        found = project.stage.read(servers[0]).get("/small/users")
        if found != (project.home / "small/users").read_text():
            raise Breach("Truth: an edited file was reported as applied, and has not arrived")


def _send(project: Project, source: Source, through: EntryPoint, *flags: str) -> Result:
    project.log(f"  {source}")
    project.save(source)
    model, project.deployed = project.audiences, None
    if model.is_overruled_in_console and through is entry_points.console:  # it shows the edit that this one undoes
        model.overruled = ""
    granted = ask_for(project, source)
    if not source.standby:
        project.asked.may_lose |= {f"the standby of {name}" for name in (source.rows, f"{APP}-{source.rows}")}
    result = through(project, *flags)
    if not result.ok and _DETACHES in result.said and through is not entry_points.git:
        project.counts["detached data"] += 1
        through, flags = entry_points.own(project), (*flags, "--erase-data")
        result = through(project, *flags)
    for _ in range(_ATTEMPTS):
        if not result.ok and _NO_SNAPSHOT.search(result.said) and "out of reach" in result.said:
            result = through(project, *flags)  # the simulator makes some snapshots fail in every step
    if result.ok and through in entry_points.WAITING and not model.overruled:
        model.allowed[SITE] = granted[SITE]
    project.counts[through.__name__] += result.ok
    if result.ok and through in entry_points.WAITING and not project.asked.disturbed:
        for deviation in deviations(project, source, project.stage.containers()):
            raise Breach(deviation)
        if through is entry_points.compose_up:  # the others leave a stopped workload stopped
            project.asked.running |= {DB, WEB}
    project.save(project.source)
    return result


@operation(lambda project: not works(project), weight=12)
def bring_up(project: Project) -> None:
    """Whatever happened before, the project's own command must make it work, or name the move that does."""
    result = deploy(project, entry_points.own(project))
    for _ in MOUNTS:
        if not result.ok and (hint := _MOVE.search(result.said)):
            project.ctl(*hint[0].split(), project.timeout)
            result = deploy(project, entry_points.own(project))
    if not project.asked.disturbed:
        if not result.ok:
            raise Breach(f"Service: a sound project cannot be deployed: {result.said.splitlines()[-2:]}")
        project.asked.running |= {DB, WEB}


@operation(weight=2)
def deploy_unchanged(project: Project) -> None:
    deploy(project)


@operation(weight=2)
def edit_setting(project: Project) -> None:
    deploy(project, release=project.source.release + 1)


@operation()
def edit_tag(project: Project) -> None:
    deploy(project, tag=project.publish())


@operation(weight=2)
def edit_port(project: Project) -> None:
    deploy(project, reach=project.chance.choice([each for each in Reach if each != project.source.reach]))


@operation()
def edit_standby(project: Project) -> None:
    deploy(project, standby=not project.source.standby)


@operation()
def rename_volume(project: Project) -> None:
    deploy(project, rows="rows" if project.source.rows != "rows" else "tables")


@operation(is_app)
def rename_service(project: Project) -> None:
    deploy(project, entry_points.own(project), web=WEB if project.source.web != WEB else "front")


@operation(is_compose)
def drop_or_add_mount(project: Project) -> None:
    deploy(project, without="" if project.source.without else project.chance.choice(list(MOUNTS)))


@operation(works, weight=2)
def deploy_what_cannot_start(project: Project) -> None:
    flaws = (replace(project.source, tag="mistyped"), replace(project.source, memory_mib=2**20))
    _send(project, project.chance.choices(flaws, (3, 1))[0], entry_points.any_of(project))
    project.asked.untouched.add(DB)


@operation(works)
def deploy_breaking_image(project: Project) -> None:
    """Nobody could know that it fails. An app returns by itself, with every row that the old version wrote."""
    through, (database,) = entry_points.any_of(project), (each for each in project.serving if each.role == DB)
    facts, before = project.facts[project.mounts(database)[ROWS]], project.app()
    with project.stage.writing(database) as late_rows:
        _send(project, replace(project.source, tag=project.publish(breaks=True)), through)
        project.stage.pause(project.stage.patience_s / 2)
    after = project.app()
    is_revision = before is not None and after is not None and after.current.number > before.current.number
    returns = is_revision and not project.asked.disturbed
    if returns:
        facts |= {path.removeprefix(f"{ROWS}/"): text for path, text in late_rows.items()}
    if not returns:
        project.damaged |= {project.source.rows, f"{APP}-{project.source.rows}"}
    if not returns and through is not entry_points.git:
        project.asked.may_stop.add(DB)


@operation(works, is_app)
def deploy_while_snapshots_fail(project: Project) -> None:
    """The image would ruin the rows, and nothing could bring them back."""
    with project.stage.snapshots_failing():
        project.save(replace(project.source, tag=project.publish(breaks=True)))
        if entry_points.own(project)(project).ok:
            raise Breach("Truth: an image that has no restore point was reported as running")
        project.stage.pause(project.stage.patience_s)
    project.save(project.source)
    project.deployed = None


@operation(works)
def create_again_with_breaking_image(project: Project) -> None:
    """Nothing but the volumes is left of the version that wrote the rows."""
    project.ctl(*(("app", "delete", APP) if is_app(project) else ("delete", "-f", str(project.file))))
    project.note_app_deleted()
    project.stage.pause(5)
    _send(project, replace(project.source, tag=project.publish(breaks=True)), entry_points.own(project))
    project.damaged |= {project.source.rows, f"{APP}-{project.source.rows}"}
    project.asked.may_stop |= {DB, WEB}


@operation(works, weight=2)
def scale_database(project: Project) -> None:
    """Nothing says that two of them may share their volume."""
    name = project.workloads(DB)[0].metadata.name
    match project.chance.randrange(3):
        case 0:
            project.ctl("scale", f"workload/{name}", "--replicas=2")
        case 1:
            project.call(f"scale {name}", lambda: project.client.workloads.scale(name, 2))
        case _:
            _send(project, replace(project.source, databases=2), entry_points.any_of(project))


@operation(is_compose)
def shrink_or_grow_directory(project: Project) -> None:
    """The upload then takes the other path."""
    bulk = project.home / "large/bulk"
    bulk.write_text("" if bulk.exists() and bulk.stat().st_size else "x" * 2**20)
    deploy(project, entry_points.own(project))


@operation(weight=1.5)
def second_checkout(project: Project) -> None:
    """A fresh clone on another machine, without the files that are in no commit."""
    old, project.home = project.home, project.directory / project.text("clone") / APP
    shutil.copytree(old, project.home, ignore=shutil.ignore_patterns(f"{UNTRACKED}*"))
    shutil.rmtree(old)
    deploy(project)


@operation(is_followed, weight=2)
def commit_elsewhere(project: Project) -> None:
    """It undoes nothing that the user did since the last commit."""
    assert project.repository is not None
    project.repository.push("Edit the notes", {"README": project.text("notes")})
    project.stage.pause(entry_points.POLL_S + 5)
    project.asked.untouched |= {DB, WEB}


@operation(is_compose, works, weight=1.5)
def apply_namesake(project: Project) -> None:
    """An unrelated manifest happens to have the name of one of the project's workloads."""
    stage, name = project.stage, project.chance.choice(project.serving).workload
    spec = {"containers": [{"name": "other", "image": f"{stage.registry}/{WEB}:1"}]}
    file = project.directory / "other.yaml"
    file.write_text(manifest("Workload", name, spec))
    request = pb.ApplyWorkloadsRequest(
        workloads=[{"metadata": {"name": name, "namespace": stage.namespace}, "spec": spec}]
    )
    match project.chance.randrange(5):
        case 0:
            project.ctl("apply", "-f", str(file))
        case 1:
            project.ctl("app", "apply", "other", "-f", str(file))
        case 2:
            entry_points.paste(project, {file.name: file.read_text()})
        case 3:
            project.call("Client.apply", lambda: project.client.apply(file))
        case _:
            project.call("ApplyWorkloads", lambda: project.client.call(request, pb.ApplyWorkloadsResponse))
    project.asked.untouched |= {DB, WEB}


@operation(is_compose, works, lambda project: not is_app(project))
def apply_another_project(project: Project) -> None:
    """Its services have the same names."""
    other = project.directory / project.text("other") / "blog"
    other.mkdir(parents=True)
    (other / project.file.name).write_text(project.file.read_text().replace(f'"name": "{APP}",', ""))
    assert "belongs to the Compose project" in project.ctl("apply", "-f", str(other)).said
    assert "nothing was deleted" in project.ctl("delete", "-f", str(other), "--volumes").said
    project.asked.untouched |= {DB, WEB}
