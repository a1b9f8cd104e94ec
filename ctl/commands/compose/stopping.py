"""Implements `compose stop`, `start`, `restart` and `kill`."""

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, session_pb2
from cloudless.core.syntax.labels import COMPOSE_RESTART_WITH
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose import Services, guests, proxy
from cloudless.ctl.commands.compose.project import Project, Service
from cloudless.ctl.resources.workload import wait as waiting
from cloudless.errors import FailedPrecondition, NotFound

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

_GRACE: Final = "Seconds until SIGKILL.  [default: stop_grace_period]"
Grace = Annotated[int, typer.Option("-t", "--timeout", metavar="N", min=-1, max=3600, show_default=False, help=_GRACE)]
_SIGNALS: Final = (
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2", "PIPE", "ALRM", "TERM",
    "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG", "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH",
)  # fmt: skip
_WAIT_MS: Final = 30 * 60_000
_STOP_MARGIN_MS: Final = 120_000  # beyond the grace periods


@command("stop")
def stop(app: App, *, names: Services = (), grace_s: Grace = -1, erase_data: options.EraseData = False) -> None:
    """Stop services, dependents first, until `compose start` or `compose up`.

    The containers keep their files. The services stay stopped when their node restarts, and when you apply or update
    the project.

    \b
    cloudlessctl compose stop
    cloudlessctl compose stop -t 60 db
    """
    project = Project.of(app)
    project.use_file_names()
    _check_proxy_stop(app, project, names)
    _stop(app, project, project.services(names), grace_ms=_grace_ms(grace_s), erase_data=erase_data)


@command("start")
def start(app: App, *, names: Services = ()) -> None:
    """Start stopped and exited services, after those that they depend on.

    It does not apply changes of the file; `compose up` does.

    \b
    cloudlessctl compose start web
    """
    project = Project.of(app)
    project.use_file_names()
    services = _with_related(project, _existing(project, names), _depends_on)
    guests.note_others(app, project, [service for service in services if service.workload.stopped_by], "starts")
    _start(app, project, services, control_pb2.StartWorkloadsRequest(rerun=True), "started")


@command("restart")
def restart(
    app: App,
    *,
    names: Services = (),
    grace_s: Grace = -1,
    no_deps: Annotated[bool, typer.Option("--no-deps", help="Not the dependents that have `restart: true`.")] = False,
    erase_data: options.EraseData = False,
) -> None:
    """Stop services and start them again, also stopped and exited ones.

    It does not apply changes of the file; `compose up` does. The containers keep their files.

    \b
    cloudlessctl compose restart web
    """
    project = Project.of(app)
    project.use_file_names()
    services = _existing(project, names)
    if alone := _stopped_for_restart(app, project, services, _grace_ms(grace_s)):
        _start(app, project, project.services(alone), control_pb2.StartWorkloadsRequest(), "restarted")
    if not (services := [service for service in services if service.name not in alone]):
        return
    guests.note_others(app, project, services, "restarts")
    services = services if no_deps else _with_related(project, services, _restarts)
    request = control_pb2.StartWorkloadsRequest(restart=True, grace_ms=_grace_ms(grace_s), erase_data=erase_data)
    _start(app, project, services, request, "restarted")


@command("kill")
def kill(
    app: App,
    *,
    names: Services = (),
    signal_name: Annotated[str, typer.Option("-s", "--signal", metavar="SIGNAL", help="A name or number.")] = "SIGKILL",
    orphans: Annotated[bool, typer.Option("--remove-orphans", help="Also services that left the file.")] = False,
    erase_data: options.EraseData = False,
) -> None:
    """Stop services without a grace period, or send them a signal.

    If another signal than SIGKILL ends a container, its restart policy applies.

    \b
    cloudlessctl compose kill
    cloudlessctl compose kill -s HUP proxy
    """
    from cloudless.ctl.commands.exec import execute

    number, project = _signal_number(signal_name), Project.of(app)
    project.use_file_names()
    _check_proxy_stop(app, project, names)
    services = project.deployed() if orphans and not names else project.services(names)
    if number == _signal_number("KILL"):
        _stop(app, project, services, grace_ms=1, erase_data=erase_data)
        return
    running = [
        (service, replica) for service in services for replica in project.replicas(service) if runs(service, replica)
    ]
    if not running:
        raise FailedPrecondition("no container is running", reason="ServiceNotRunning", remedy="see `compose ps -a`")
    for service, replica in running:
        extras = session_pb2.ExecOptions(signal=number)
        execute(app, replica, service.container, (), extras, interactive=False, tty=False)
        app.print(f"replica/{replica.id} was sent signal {number}")


def _check_proxy_stop(app: App, project: Project, names: Sequence[str]) -> None:
    """Applies `proxy.refuse_stop` to the named services, and prints the note that it returns."""
    if note := proxy.refuse_stop(project, names):
        app.note(note)


def runs(service: Service, replica: types_pb2.Replica) -> bool:
    """Returns whether the service's container is running in a replica that is not stopping."""
    states = {container.name: container.state for container in replica.status.containers}
    return states.get(service.container) == "running" and not replica.stopping


def stop_services(
    app: App, services: Sequence[Service], *, grace_ms: int = 0, erase_data: bool = False, before_deletion: bool = False
) -> None:
    """Stops the services, and waits until their replicas have ended. With `before_deletion`, the coordinator refuses
    what it would refuse to delete. Raises CloudlessError."""
    if alone := guests.without_host(services):
        _stop_guests(app, alone, grace_ms)
        app.print_lines(f"{guest.name} stopped in workload/{guest.key[1]}" for guest in alone)
    workloads = {service.key: service.workload for service in services if service not in alone}
    if not workloads:
        return
    request = control_pb2.StopWorkloadsRequest(
        namespace=app.namespace, names=[name for _, name in workloads], grace_ms=grace_ms, erase_data=erase_data
    )
    request.before_deletion = before_deletion
    rpc.StopWorkloads(app.client, request)
    graces_ms = sum(grace_ms or workload.spec.termination.grace_period_ms for workload in workloads.values())
    waiting.stopped(app, workloads, timeout_ms=graces_ms + _STOP_MARGIN_MS, done=_report(app, "stopped"))


def _start(
    app: App, project: Project, services: Sequence[Service], request: control_pb2.StartWorkloadsRequest, word: str
) -> None:
    """Starts or restarts the services with `request`, waits for them, and prints `word` for each that changed."""
    from cloudless.ctl.commands.compose import started

    before = {service.key[1]: service.workload.revision for service in services}
    request.MergeFrom(control_pb2.StartWorkloadsRequest(namespace=app.namespace, names=list(before)))
    request.containers.extend(
        guests.containers([service for service in services if service.workload.stopped_containers])
    )
    workloads = rpc.StartWorkloads(app.client, request).workloads
    for stopped in (workload for workload in workloads if workload.stopped_by):
        what = f"workload/{stopped.metadata.name} is still stopped by {', '.join(stopped.stopped_by)}"
        raise FailedPrecondition(what, reason="WorkloadStopped", remedy="it starts when that has ended")
    started.wait(app, project, before, timeout_ms=_WAIT_MS)
    for workload in workloads:
        name = workload.metadata.name
        alone = ", ".join(guest.name for guest in guests.without_host(services) if guest.key[1] == name)
        outcome = word if workload.revision != before[name] else "unchanged"
        app.print(f"{alone} {outcome} in workload/{name}" if alone else f"workload/{name} {outcome}")


def _report(app: App, word: str) -> Callable[[Any], None]:
    """Returns a callback that prints a workload's name, followed by `word`."""
    return lambda workload: app.print(f"workload/{workload.metadata.name} {word}")


def _stop(app: App, project: Project, services: Sequence[Service], *, grace_ms: int, erase_data: bool) -> None:
    """Notes which other services stop along with these, and then stops the services."""
    guests.note_others(
        app, project, [service for service in services if service not in guests.without_host(services)], "stops"
    )
    stop_services(app, services, grace_ms=grace_ms, erase_data=erase_data)


def _stop_guests(app: App, services: Sequence[Service], grace_ms: int) -> None:
    """Stops the guests' containers, and waits up to their longest grace period plus a margin."""
    longest_ms = grace_ms or max(service.workload.spec.termination.grace_period_ms for service in services)
    guests.stop(app, services, grace_ms=grace_ms, timeout_ms=longest_ms + _STOP_MARGIN_MS)


def _stopped_for_restart(app: App, project: Project, services: Sequence[Service], grace_ms: int) -> list[str]:
    """Stops the guests that can restart alone, and returns their names. One that has exited needs a new replica."""

    def is_alive(guest: Service) -> bool:
        """Returns whether the guest has containers and none of them has exited."""
        own = [
            container
            for replica in project.replicas(guest)
            for container in replica.status.containers
            if container.name == guest.container
        ]
        return bool(own) and all(container.state != "exited" for container in own)

    if alone := [guest for guest in guests.without_host(services) if is_alive(guest)]:
        try:
            _stop_guests(app, alone, grace_ms)
        except FailedPrecondition as error:
            if error.reason != "FeatureMissing":
                raise
            return []
    return [guest.name for guest in alone]


def _existing(project: Project, names: Sequence[str]) -> list[Service]:
    """Returns the named services. Raises if one is not deployed, or if the project has none."""
    services = project.services(names)
    missing = [name for name in names if all(service.name != name for service in services)]
    if missing or not services:
        proxy.refuse_start(project, missing)
        what = f"the service {missing[0]!r}" if missing else "the project"
        raise NotFound(f"{what} is not deployed", reason="ServiceNotRunning", remedy="run `cloudlessctl compose up -d`")
    return services


def _with_related(project: Project, services: Iterable[Service], brings: Callable[[Any, Any], bool]) -> list[Service]:
    """Returns the services and, transitively, each deployed `other` for which `brings(one, other)` is true."""
    deployed, found = project.deployed(), list(services)
    for member in found:  # the list grows
        keys = {service.key for service in found}
        found += [
            service for service in deployed if service.key not in keys and brings(member.workload, service.workload)
        ]
    return found


def _depends_on(one: types_pb2.Workload, other: types_pb2.Workload) -> bool:
    return any(need.workload == other.metadata.name for need in one.spec.depends_on)


def _restarts(one: types_pb2.Workload, other: types_pb2.Workload) -> bool:
    """Returns whether the workload `other` restarts together with `one`."""
    return one.metadata.name in other.metadata.annotations.get(COMPOSE_RESTART_WITH, "").split()


def _grace_ms(seconds: int) -> int:
    """Converts seconds to at least 1 ms, or returns 0 for a negative value."""
    return 0 if seconds < 0 else max(1, 1000 * seconds)


def _signal_number(text: str) -> int:
    """Returns Linux's number for a signal name or number, whatever system the CLI runs on."""
    name = text.upper().removeprefix("SIG")
    if name in _SIGNALS:
        return _SIGNALS.index(name) + 1
    if not (text.isascii() and text.isdecimal() and len(text) < 3 and 0 < int(text) <= 64):
        raise usage(f"{text[:40]!r} is not a signal", "use a name such as HUP or SIGTERM, or a number up to 64")
    return int(text)
