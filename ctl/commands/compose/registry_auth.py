"""Offers the user's registry logins to a Compose project. None leaves this machine without a flag or a yes."""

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
    """Stores the user's registry logins as secrets, if the user agrees. Raises CloudlessError.

    Call it before the workloads are written; the coordinator adds the secrets to them. `agreed` is the user's flag.
    Without it, `asks` allows a question on a terminal.
    """
    for (project, registry), images in _pulled(read).items() if agreed is not False else ():
        name = secret_name(project=project, registry=registry)
        if agreed or (_may_need_login(app, name, registry, images) and _agrees(app, registry, asks=asks)):
            _store_login(app, name, registry)


def _pulled(read: Parsed) -> dict[tuple[str, str], set[str]]:
    """Returns the repositories for which the files name no credentials, by project and registry."""
    built, found = {build.image for build in read.builds}, dict[tuple[str, str], set[str]]()
    for manifest in read.manifests:
        if (project := manifest.metadata.labels.get(COMPOSE_PROJECT)) and not manifest.spec.image_pull_secrets:
            for name in (
                qualified_name(container.image)
                for container in manifest.spec.containers
                if container.image not in built
            ):
                if (registry := name.partition("/")[0]) in registries_of(manifest.spec):
                    found.setdefault((project, registry), set()).add(name)
    return found


def _may_need_login(app: App, secret: str, registry: str, images: set[str]) -> bool:
    """Returns whether the user has a login, no secret holds it yet, and some image is not known to work without it."""
    try:
        if not any(login.is_listed for login in docker_logins.find(app.environment, registry)):
            return False
    except FailedPrecondition:  # the user has not asked for these files
        return False
    working = (
        workload for workload in list_workloads(app, app.namespace) if workload.image_digests or workload.status.ready
    )
    if images <= {qualified_name(container.image) for workload in working for container in workload.spec.containers}:
        return False
    try:
        STUB.get(app, app.namespace, secret)
    except NotFound:
        return True
    return False


def _agrees(app: App, registry: str, *, asks: bool) -> bool:
    """Returns whether the user agrees to store the login. Without an answer, prints a note."""
    question = (
        f"Private images of {registry} need a login. Store yours in namespace {app.namespace}, whose operators can "
        "use it?"
    )
    if not (answer := sources.ask(question, ("no", "yes")) if asks else ""):
        app.note(f"note: your login for {registry} is not sent; if its images are private, add --with-registry-auth")
    return answer == "yes"


def _store_login(app: App, name: str, registry: str) -> None:
    """Stores the user's local registry login as a secret, or warns that there is none."""
    configs = (login.read(app.environment) for login in docker_logins.find(app.environment, registry))
    if (config := next(filter(None, configs), None)) is None:
        app.note(f"warning: you have no login for {registry}; if its images are private, run `docker login {registry}`")
        return
    STUB.put(app, SecretManifest("your login", 0, Metadata(name, app.namespace), REGISTRY, {CONFIG: config}))
    app.note(f"note: secret/{name} has your login for {registry}; later deployments use it until you delete it")
