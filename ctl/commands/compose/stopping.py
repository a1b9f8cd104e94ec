"""`compose stop`, `start`, `restart` and `kill`."""

from __future__ import annotations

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

    Volumes keep their data, also anonymous ones and those of the image. A container's other files are not kept. The
    services stay stopped when their node restarts, and when you apply or update the project.

    \b
    cloudlessctl compose stop
    cloudlessctl compose stop -t 60 db
    """
    project = Project.of(app)
    project.use_file_names()
    _mind_proxy(app, project, names)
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
    guests.note_others(app, project, [each for each in services if each.workload.stopped_by], "starts")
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

    It does not apply changes of the file; `compose up` does. Volumes keep their data, and a container's other files
    are not kept.

    \b
    cloudlessctl compose restart web
    """
    project = Project.of(app)
    project.use_file_names()
    services = _existing(project, names)
    if alone := _stopped_for_restart(app, project, services, _grace_ms(grace_s)):
        _start(app, project, project.services(alone), control_pb2.StartWorkloadsRequest(), "restarted")
    if not (services := [each for each in services if each.name not in alone]):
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
    _mind_proxy(app, project, names)
    services = project.deployed() if orphans and not names else project.services(names)
    if number == _signal_number("KILL"):
        _stop(app, project, services, grace_ms=1, erase_data=erase_data)
        return
    running = [(each, replica) for each in services for replica in project.replicas(each) if runs(each, replica)]
    if not running:
        raise FailedPrecondition("no container is running", reason="ServiceNotRunning", remedy="see `compose ps -a`")
    for service, replica in running:
        extras = session_pb2.ExecOptions(signal=number)
        execute(app, replica, service.container, (), extras, interactive=False, tty=False)
        app.print(f"replica/{replica.id} was sent signal {number}")


def _mind_proxy(app: App, project: Project, names: Sequence[str]) -> None:
    if note := proxy.refuse_stop(project, names):
        app.note(note)


def runs(service: Service, replica: types_pb2.Replica) -> bool:
    states = {each.name: each.state for each in replica.status.containers}
    return states.get(service.container) == "running" and not replica.stopping


def stop_services(app: App, services: Sequence[Service], *, grace_ms: int = 0, erase_data: bool = False) -> None:
    """Returns once their replicas have ended. Raises CloudlessError."""
    if alone := guests.without_host(services):
        _stop_guests(app, alone, grace_ms)
        app.print_lines(f"{each.name} stopped in workload/{each.key[1]}" for each in alone)
    workloads = {each.key: each.workload for each in services if each not in alone}
    if not workloads:
        return
    request = control_pb2.StopWorkloadsRequest(
        namespace=app.namespace, names=[name for _, name in workloads], grace_ms=grace_ms, erase_data=erase_data
    )
    rpc.StopWorkloads(app.client, request)
    graces_ms = sum(grace_ms or each.spec.termination.grace_period_ms for each in workloads.values())
    waiting.stopped(app, workloads, timeout_ms=graces_ms + _STOP_MARGIN_MS, done=_report(app, "stopped"))


def _start(
    app: App, project: Project, services: Sequence[Service], request: control_pb2.StartWorkloadsRequest, word: str
) -> None:
    from cloudless.ctl.commands.compose import started

    before = {each.key[1]: each.workload.revision for each in services}
    request.MergeFrom(control_pb2.StartWorkloadsRequest(namespace=app.namespace, names=list(before)))
    request.containers.extend(guests.containers([each for each in services if each.workload.stopped_containers]))
    workloads = rpc.StartWorkloads(app.client, request).workloads
    for each in (each for each in workloads if each.stopped_by):
        what = f"workload/{each.metadata.name} is still stopped by {', '.join(each.stopped_by)}"
        raise FailedPrecondition(what, reason="WorkloadStopped", remedy="it starts when that has ended")
    started.wait(app, project, before, timeout_ms=_WAIT_MS)
    for each in workloads:
        name = each.metadata.name
        alone = ", ".join(one.name for one in guests.without_host(services) if one.key[1] == name)
        outcome = word if each.revision != before[name] else "unchanged"
        app.print(f"{alone} {outcome} in workload/{name}" if alone else f"workload/{name} {outcome}")


def _report(app: App, word: str) -> Callable[[Any], None]:
    return lambda workload: app.print(f"workload/{workload.metadata.name} {word}")


def _stop(app: App, project: Project, services: Sequence[Service], *, grace_ms: int, erase_data: bool) -> None:
    guests.note_others(app, project, [each for each in services if each not in guests.without_host(services)], "stops")
    stop_services(app, services, grace_ms=grace_ms, erase_data=erase_data)


def _stop_guests(app: App, services: Sequence[Service], grace_ms: int) -> None:
    longest_ms = grace_ms or max(each.workload.spec.termination.grace_period_ms for each in services)
    guests.stop(app, services, grace_ms=grace_ms, timeout_ms=longest_ms + _STOP_MARGIN_MS)


def _stopped_for_restart(app: App, project: Project, services: Sequence[Service], grace_ms: int) -> list[str]:
    """Stops the guests that can restart alone, and returns their names. One that has exited needs a new replica."""

    def is_alive(guest: Service) -> bool:
        own = [c for each in project.replicas(guest) for c in each.status.containers if c.name == guest.container]
        return bool(own) and all(each.state != "exited" for each in own)

    if alone := [each for each in guests.without_host(services) if is_alive(each)]:
        try:
            _stop_guests(app, alone, grace_ms)
        except FailedPrecondition as error:
            if error.reason not in ("FeatureMissing", "UpgradeNotFinished"):
                raise
            return []
    return [each.name for each in alone]


def _existing(project: Project, names: Sequence[str]) -> list[Service]:
    services = project.services(names)
    missing = [name for name in names if all(each.name != name for each in services)]
    if missing or not services:
        proxy.refuse_start(project, missing)
        what = f"the service {missing[0]!r}" if missing else "the project"
        raise NotFound(f"{what} is not deployed", reason="ServiceNotRunning", remedy="run `cloudlessctl compose up -d`")
    return services


def _with_related(project: Project, services: Iterable[Service], brings: Callable[[Any, Any], bool]) -> list[Service]:
    """`brings(one, other)`: whether the workload `other` is included with `one`."""
    deployed, found = project.deployed(), list(services)
    for one in found:  # the list grows
        keys = {each.key for each in found}
        found += [each for each in deployed if each.key not in keys and brings(one.workload, each.workload)]
    return found


def _depends_on(one: types_pb2.Workload, other: types_pb2.Workload) -> bool:
    return any(each.workload == other.metadata.name for each in one.spec.depends_on)


def _restarts(one: types_pb2.Workload, other: types_pb2.Workload) -> bool:
    return one.metadata.name in other.metadata.annotations.get(COMPOSE_RESTART_WITH, "").split()


def _grace_ms(seconds: int) -> int:
    return 0 if seconds < 0 else max(1, 1000 * seconds)


def _signal_number(text: str) -> int:
    """Linux's number, whatever system the CLI runs on."""
    name = text.upper().removeprefix("SIG")
    if name in _SIGNALS:
        return _SIGNALS.index(name) + 1
    if not (text.isascii() and text.isdecimal() and len(text) < 3 and 0 < int(text) <= 64):
        raise usage(f"{text[:40]!r} is not a signal", "use a name such as HUP or SIGTERM, or a number up to 64")
    return int(text)
