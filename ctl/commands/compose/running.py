"""Implements `compose run`, which runs one command in a copy of a service."""

import secrets
import shlex
import time
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.api.v1 import session_pb2
from cloudless.core.spec import Metadata, WorkloadSpec, WorkloadType
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.core.translated.compose_names import label_value
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose import executing as flags
from cloudless.ctl.commands.compose import one_off, run_mounts, started, up
from cloudless.ctl.commands.compose.front_end import Terminal
from cloudless.ctl.commands.compose.project import Project, chosen_workloads
from cloudless.ctl.commands.exec import EXIT_CODES, User, execute
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.deploy import NOTHING, compose_apps
from cloudless.deploy.projects import only
from cloudless.deploy.sequence import Options
from cloudless.errors import CloudlessError, FailedPrecondition

if TYPE_CHECKING:
    from cloudless.manifest import Parsed
    from cloudless.manifest.documents import Manifest

_TIMEOUT_MS: Final = 30 * 60_000


@command("run", cls=flags.ProgramCommand, may_be_empty=("program", "entrypoint"))
def run(
    app: App,
    *,
    name: flags.ServiceName,
    program: Annotated[tuple[str, ...], typer.Argument(metavar="[COMMAND...]")] = (),
    remove: Annotated[bool, typer.Option("--rm", help="With -d: delete it when it ends, not a day later.")] = False,
    detach: flags.Detach = False,
    entrypoint: Annotated[str | None, typer.Option(metavar="COMMAND", help="Replace the entrypoint.")] = None,
    env: flags.Variables = (),
    no_deps: Annotated[bool, typer.Option("--no-deps", help="Do not start the services that it depends on.")] = False,
    no_tty: flags.NoTty = False,
    user: User = "",
    workdir: flags.Workdir = "",
    volumes: Annotated[
        tuple[str, ...],
        typer.Option(
            "-v", "--volume", metavar="SOURCE:TARGET[:ro]", help="Mount a volume or a local path; repeatable."
        ),
    ] = (),
    build: Annotated[bool, typer.Option("--build/--no-build", help="Build the services with `build:`.")] = True,
    quiet_pull: Annotated[bool, typer.Option("--quiet-pull", hidden=True)] = False,
    interactive: flags.Interactive = True,
    tty: flags.Tty = False,
) -> int:
    """Run one command in a new container of a service, and exit with its status.

    The container has the service's image, volumes, variables and networks. It publishes no port, and the service's
    name does not lead to it. The services that it depends on are started first. Without -d, it is deleted afterwards,
    also if this command is killed.

    The files of a local path in -v are copied to the container first. New and changed ones are copied back afterwards.

    \b
    cloudlessctl compose run --rm web python manage.py migrate
    cloudlessctl compose run --rm -T db psql -h db -U postgres < dump.sql
    cloudlessctl compose run --rm -v ./backup:/backup web tar cf /backup/uploads.tar /srv/uploads
    """
    project = Project.of(app)
    project.require([name])
    program = tuple(flags.without_separator(program))
    if entrypoint is None and program and project.model.services[name].get("entrypoint") in ("", []):
        entrypoint = ""
    given = one_off.Overrides(
        entrypoint=_words(entrypoint, has_program=bool(program)),
        program=program,
        env=flags.variables(app, env),
        user=user,
        working_dir=workdir,
    )
    service = _deploy(app, project, name, with_dependencies=not no_deps, build=build)
    mounts = run_mounts.parse(app, project, volumes)
    has_local = any(mount.local for mount in mounts)
    if detach and has_local:
        raise usage("with -d, nothing would copy the files of a local path back", "leave out -d, or name a volume")
    spec = run_mounts.mounted(one_off.spec_of(service.spec, given, keep=not remove), mounts)

    def named() -> Metadata:
        """Returns the job's metadata, with a new random name."""
        return one_off.metadata_of(service.metadata, app=project.key[1], suffix=secrets.token_hex(3))

    if detach:
        one_off.create(app, metadata := named(), spec)
        app.print(_started(app, project, metadata).id)
        return 0
    terminal = flags.has_terminal() and not no_tty
    with one_off.leased(app, metadata := named(), one_off.attached(app, spec)):
        if (replica := _started(app, project, metadata, unless=EXIT_CODES.__contains__)) is not None:
            own = spec.containers[0]
            extras = session_pb2.ExecOptions(entrypoint=not own.command)
            words = (*own.command, *own.args)
            copies = run_mounts.LocalCopies(app, mounts, replica_id=replica.id, container=own.name)
            copies.send()
            code = execute(app, replica, own.name, words, extras, interactive=interactive, tty=terminal)
            copied = copies.fetch()
            return code or copied
    if has_local:
        raise usage("the image has no /bin/sh, so it cannot wait for the files of a local path", "name a volume in -v")
    app.note("note: the image has no /bin/sh, so the command gets no stdin, and its stderr goes to stdout")
    return _run_with_logs(app, project, named(), spec)


def _words(entrypoint: str | None, *, has_program: bool) -> list[str] | None:
    """Splits `--entrypoint` into words, or returns None if it is not given. Raises if nothing is left to run."""
    try:
        words = None if entrypoint is None else shlex.split(entrypoint)
    except ValueError as error:
        raise usage(f"--entrypoint: {error}") from None
    if words == [] and not has_program:
        raise usage("an empty --entrypoint needs a command", "give it after the service's name")
    return words


def _deploy(app: App, project: Project, name: str, *, with_dependencies: bool, build: bool) -> Manifest:
    """Applies and starts what the service needs, but not the service. Returns its manifest."""
    read = project.render([name], consequence=NOTHING)
    (own,) = chosen_workloads(read, [name], with_dependencies=False)
    needed = chosen_workloads(read, [name], with_dependencies=with_dependencies)
    deployed = {service.key[1] for service in project.deployed()}
    options = Options(settings=project.settings, cause="compose run", whole_project=True)
    front_end = Terminal(app, _TIMEOUT_MS, builds=build, offers_import=True)
    read = front_end.prepare(up.restricted(read, needed, deployed=deployed), options)
    service = next(manifest for manifest in read.manifests if manifest.metadata.name == own)
    if (host := compose_apps.service_of(service)) != label_value(name):
        what = f"the service {name!r} shares the network of {host}, so it cannot run alone"
        raise usage(what, f"use `cloudlessctl compose exec {name}`")
    applied = _without(read, host) if own in deployed else _with_placeholder(read, service)
    front_end.deployment(applied, replace(options, start=sorted(needed - {own}))).run().checked()
    started.wait(app, project, needed - {own}, timeout_ms=_TIMEOUT_MS)
    depends_on = tuple(need for need in service.spec.depends_on if need.workload in needed)
    return replace(service, spec=replace(service.spec, depends_on=depends_on))


def _without(read: Parsed, service: str) -> Parsed:
    """Returns the resources without those of the service and of the services that share its replica."""
    workloads = {manifest.metadata.name for manifest in read.manifests if compose_apps.service_of(manifest) == service}
    names = {compose_apps.service_of(item) for item in read.services if item.spec.workload in workloads}
    kept = [doc for doc in read.documents if doc.metadata.labels.get(COMPOSE_SERVICE) not in names]
    return only(read, kept)


def _with_placeholder(read: Parsed, service: Manifest) -> Parsed:
    """Returns the resources with the service scaled to zero replicas and its ports unpublished.

    A service that is not deployed still needs its Service, which defines its networks.
    """
    idle = replace(service.spec, type=WorkloadType.SERVICE, replicas=0, completion=None, depends_on=())

    def unpublished(spec: Any) -> Any:
        """Returns the spec without node ports, and without the ports that exist only on nodes."""
        ports = (replace(port, node_port=0, auto_node_port=False, node_address="") for port in spec.ports)
        return replace(spec, ports=tuple(port for port in ports if not port.node_only))

    return replace(
        read,
        manifests=tuple(replace(item, spec=idle) if item is service else item for item in read.manifests),
        services=tuple(
            replace(item, spec=unpublished(item.spec)) if item.spec.workload == service.metadata.name else item
            for item in read.services
        ),
    )


def _started(app: App, project: Project, job: Metadata, *, unless: Callable[[str], bool] = lambda reason: False) -> Any:
    """Waits for the job's replica to start and returns it, or None if it cannot start for a reason of `unless`."""
    try:
        started.wait(app, project, [job.name], timeout_ms=_TIMEOUT_MS, warn=False)
    except CloudlessError as error:
        containers = [container for replica in _replicas(app, job) for container in replica.status.containers]
        if any(unless(container.reason) for container in containers):
            return None
        if not any(container.started_at_ms for container in containers):
            why = next((container.message for container in containers if container.message), "")
            error.message += f": {why}" if why and why not in error.message else ""
            error.remedy = "the command has not run"
            raise
    for replica in _replicas(app, job):
        return replica
    raise FailedPrecondition(f"workload/{job.name} has lost its replica", reason="ReplicaNotFound")


def _replicas(app: App, job: Metadata) -> list[Any]:
    """Lists the job's replicas that are not stopping."""
    return [
        replica for replica in list_replicas(app, namespace=job.namespace, workload=job.name) if not replica.stopping
    ]


def _run_with_logs(app: App, project: Project, job: Metadata, spec: WorkloadSpec) -> int:
    """Runs the command as the job's first process, streams its log, and returns its exit code."""
    from cloudless.ctl.commands.logs.command import LogReader, request_of

    with one_off.leased(app, job, spec):
        replica = _started(app, project, job)
        reader = LogReader(app, replica, request_of(replica, container="", follow=True, tail=-1))
        reader.run()
        if reader.error is not None:
            raise reader.error
        while replica := next((item for item in _replicas(app, job) if item.id == replica.id), None):
            if (container := replica.status.containers[0]).state == "exited":
                return int(container.exit_code)
            time.sleep(started.POLL_S)
    raise FailedPrecondition("the command's container was lost before it had ended", reason="ExecInterrupted")
