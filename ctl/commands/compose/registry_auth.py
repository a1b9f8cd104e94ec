"""Offers the user's registry logins to a Compose project. None leaves this machine without a flag or a yes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cloudless.core.rules.image import qualified_name
from cloudless.core.secret import REGISTRY
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.core.syntax.registry_credentials import CONFIG
from cloudless.core.translated.registry_logins import registries_of, secret_name
from cloudless.ctl.app import App
from cloudless.ctl.commands.compose import docker_logins
from cloudless.ctl.commands.volume import sources
from cloudless.ctl.resources.replica.calls import list_workloads
from cloudless.ctl.resources.secret.resource import STUB
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources.secret.manifest import SecretManifest

if TYPE_CHECKING:
    from cloudless.manifest import Parsed


def offer(app: App, read: Parsed, *, agreed: bool | None, asks: bool = False) -> None:
    """Call before the workloads are written; the coordinator adds the secrets to them. `agreed` is the user's flag.
    Without it, `asks` allows a question on a terminal. Raises CloudlessError."""
    for (project, registry), images in _pulled(read).items() if agreed is not False else ():
        name = secret_name(project=project, registry=registry)
        if agreed or (_may_need_login(app, name, registry, images) and _agrees(app, registry, asks=asks)):
            _store(app, name, registry)


def _pulled(read: Parsed) -> dict[tuple[str, str], set[str]]:
    """The repositories for which the files name no credentials, by project and registry."""
    built, found = {each.image for each in read.builds}, dict[tuple[str, str], set[str]]()
    for each in read.manifests:
        if (project := each.metadata.labels.get(COMPOSE_PROJECT)) and not each.spec.image_pull_secrets:
            for name in (qualified_name(one.image) for one in each.spec.containers if one.image not in built):
                if (registry := name.partition("/")[0]) in registries_of(each.spec):
                    found.setdefault((project, registry), set()).add(name)
    return found


def _may_need_login(app: App, secret: str, registry: str, images: set[str]) -> bool:
    try:
        if not any(each.is_listed for each in docker_logins.find(app.environment, registry)):
            return False
    except FailedPrecondition:  # the user has not asked for these files
        return False
    working = (each for each in list_workloads(app, app.namespace) if each.image_digests or each.status.ready)
    if images <= {qualified_name(container.image) for each in working for container in each.spec.containers}:
        return False
    try:
        STUB.get(app, app.namespace, secret)
    except NotFound:
        return True
    return False


def _agrees(app: App, registry: str, *, asks: bool) -> bool:
    question = (
        f"Private images of {registry} need a login. Store yours in namespace {app.namespace}, whose operators can "
        "use it?"
    )
    if not (answer := sources.ask(question, ("no", "yes")) if asks else ""):
        app.note(f"note: your login for {registry} is not sent; if its images are private, add --with-registry-auth")
    return answer == "yes"


def _store(app: App, name: str, registry: str) -> None:
    configs = (each.read(app.environment) for each in docker_logins.find(app.environment, registry))
    if (config := next(filter(None, configs), None)) is None:
        app.note(f"warning: you have no login for {registry}; if its images are private, run `docker login {registry}`")
        return
    STUB.put(app, SecretManifest("your login", 0, Metadata(name, app.namespace), REGISTRY, {CONFIG: config}))
    app.note(f"note: secret/{name} has your login for {registry}; later deployments use it until you delete it")
