"""The ways to deploy the project's files. Each uses only what a user has."""

from __future__ import annotations

import asyncio
import json
import shutil
from collections.abc import Callable, Mapping
from typing import Any, Final

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import app_pb2
from cloudless.console.local import serving
from cloudless.testing.changes.project import DIRECTORIES, OLD, Form, Project, Result
from cloudless.testing.changes.source import APP
from cloudless.testing.console_client import console_client, pasted
from cloudless.testing.network.git_servers import Repository

EntryPoint = Callable[..., Result]  # those in WAITING also take flags
POLL_S: Final = 20


def apply(project: Project, *flags: str) -> Result:
    return project.ctl("apply", "-f", str(project.file), "--wait", project.timeout, *flags)


def compose_up(project: Project, *flags: str) -> Result:
    return project.compose(
        "up", "-d", "--remove-orphans", "--wait", f"--wait-timeout={project.stage.patience_s}", *flags
    )


def app_apply(project: Project, *flags: str) -> Result:
    """It adopts what `apply` has created from the same files."""
    return project.ctl("app", "apply", APP, "-f", str(project.file), "--take-over", "--wait", project.timeout, *flags)


def python_client(project: Project) -> Result:
    app = APP if own(project) is not apply and project.chance.random() < 0.5 else ""
    return project.call(f"Client.apply(app={app!r})", lambda: project.client.apply(project.file, app=app))


def console(project: Project) -> Result:
    app, files = project.app(), dict[str, str | None](project.tracked())
    if app and project.form is not Form.MANIFESTS:  # its editor keeps a revision's file until the user removes it
        files = {**{f"{directory}/{name}": None for directory in DIRECTORIES for name in OLD}, **files}
    if app and project.form is Form.MANIFESTS:  # its editor shows the file under the revision's name for it
        request = app_pb2.GetAppContentRequest(namespace=project.stage.namespace, name=APP, number=app.current.number)
        (name,) = project.client.call(request, app_pb2.GetAppContentResponse).content.source.files
        files = {name: files[project.file.name]}
    return paste(project, files, name=APP, revision=app.current.number if app else 0)


def git(project: Project) -> Result:
    if project.repository is None:
        project.repository = Repository(project.directory / "git")
        project.git_url = project.stack.enter_context(project.stage.serve_git(project.repository))
    files = project.tracked()
    for name in DIRECTORIES:  # so that the commit also has the deletions
        shutil.rmtree(project.repository.clone / name, ignore_errors=True)
    project.repository.push("Change the project", files)
    if is_followed(project):
        return project.ctl("app", "sync", APP, project.timeout)
    return project.ctl("app", "follow", APP, project.git_url, f"--interval={POLL_S}s", project.timeout)


ALL: Final = (apply, compose_up, app_apply, python_client, console, git)
WAITING: Final = (apply, compose_up, app_apply)  # their success claims that the services are available


def own(project: Project) -> EntryPoint:
    """The command that the manual gives for this project."""
    if project.form is Form.MANIFESTS:
        return app_apply
    return apply if project.form is Form.PLAIN and project.app() is None else compose_up


def any_of(project: Project) -> EntryPoint:
    if own(project) is apply and project.chance.random() < 0.8:  # the others make it an app
        return project.chance.choice((apply, python_client))
    return project.chance.choice(
        [each for each in ALL if each is not (compose_up if project.form is Form.MANIFESTS else app_apply)]
    )


def is_followed(project: Project) -> bool:
    return (app := project.app()) is not None and app.spec.git is not None


def paste(project: Project, files: Mapping[str, str | None], **fields: Any) -> Result:
    """Sends files to the console's server, as its page does."""
    stage = project.stage

    async def post() -> Any:
        context = contexts.load(stage.context_file).get()
        host = stage.console_host(context, namespace=stage.namespace, clock=SystemClock(), timeout_ms=30_000)
        async with serving(host) as origin, console_client(origin) as page:
            await page.log_in(key=host.new_key())
            async with page.request("POST", "/console/manifests:apply", json=pasted(None, files, **fields)) as answer:
                return await answer.json()

    body = asyncio.run(post())
    errors = [
        *(each["error"] for each in (body, *body.get("resources", ())) if "error" in each),
        *body.get("problems", ()),
    ]
    return project.report("the console", Result(not errors, f"error: {errors}" if errors else json.dumps(body)))
