"""Operations on the files that the web server mounts."""

from __future__ import annotations

from cloudless.testing.changes import entry_points
from cloudless.testing.changes.guarantees import Breach
from cloudless.testing.changes.operations.edits import deploy
from cloudless.testing.changes.operations.registry import is_compose, operation, works
from cloudless.testing.changes.project import CONTESTED, DIRECTORIES, OLD, UNTRACKED, Project
from cloudless.testing.changes.stage import WEB


def _deploy_files(project: Project, changed: list[str]) -> None:
    """`changed` are names in each directory. Commits are frequent here, because nobody reads their output."""
    project.commit_locally()
    through = entry_points.git if project.chance.random() < 0.3 else entry_points.any_of(project)
    if deploy(project, through).ok:
        paths = [project.home / directory / name for directory in DIRECTORIES for name in changed]
        project.asked.through = through.__name__
        project.asked.files = {f"/{path.parent.name}/{path.name}": path.exists() and path.read_text() for path in paths}


@operation(is_compose, works, weight=3)
def edit_files(project: Project) -> None:
    edited = ["users", *project.chance.sample(CONTESTED, 3)]
    for name in (project.text(UNTRACKED[:-1]), *edited):
        for directory in DIRECTORIES:
            (project.home / directory / name).write_text(project.text("user"))
    _deploy_files(project, edited)


@operation(is_compose, works, lambda project: any((project.home / "small" / name).exists() for name in OLD), weight=2)
def delete_file(project: Project) -> None:
    """Git tracks it. At times the application has written to it, and then it is data."""
    name = next(name for name in OLD if (project.home / "small" / name).exists())
    web = next(container for container in project.serving if container.role == WEB)
    for directory in DIRECTORIES:
        volume = project.mounts(web).get(f"/{directory}")
        if (
            volume
            and not project.asked.disturbed
            and web in project.stage.containers()
            and project.chance.random() < 0.3
        ):
            project.facts[volume][name] = project.text("app")
            project.stage.write(web, {f"/{directory}/{name}": project.facts[volume][name]})
        (project.home / directory / name).unlink()
    _deploy_files(project, [name])


@operation(works, lambda project: any(project.differing().values()), weight=2)
def settle_file(project: Project) -> None:
    volume, names = project.chance.choice([found for found in project.differing().items() if found[1]])
    name, side = project.chance.choice(sorted(names)), project.chance.choice(("source", "volume"))
    if side == "source":
        project.facts[volume].pop(name, None)
    result = project.ctl("volume", "settle", volume, name, "--use", side, project.timeout)
    if result.ok and side == "volume" and not project.asked.disturbed:
        project.stage.pause(10)
        if name in project.differing()[volume]:
            raise Breach(f"Truth: {name} was reported as settled, and is still named")
    if side == "source":
        project.replaceable.add((volume, name))
