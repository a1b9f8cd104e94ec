"""Implements `compose ps` and `compose ls`, which list replicas and projects with Docker Compose's columns and JSON
keys."""

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Annotated, Any, Final, Literal

import typer

from cloudless.api.v1 import types_pb2
from cloudless.client._workload_status import is_sleeping
from cloudless.core.containers.container_stops import STOPPED_BY_USER
from cloudless.core.syntax.labels import COMPOSE_DIRECTORY, COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose import Services
from cloudless.ctl.commands.compose.project import Project, Service, ordered
from cloudless.ctl.output import table
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.replica.calls import unready_nodes
from cloudless.ctl.resources.replica.status import ENDED, replica_status
from cloudless.ctl.resources.service.published import PublishedPort, host_port, published_ports
from cloudless.ctl.resources.workload import status as verdicts

Format = Annotated[Literal["table", "json"], typer.Option("--format", "-o", help="Output format.")]
_PORTS_SHOWN: Final = 6
_STATES: Final = ("created", "running", "restarting", "removing", "exited", "paused", "dead", "sleeping")


@command("ps")
def ps(
    app: App,
    *,
    names: Services = (),
    every: Annotated[bool, typer.Option("-a", "--all", help="Also replicas that have exited.")] = False,
    quiet: Annotated[bool, typer.Option("-q", "--quiet", help="Only the replicas' names.")] = False,
    only_services: Annotated[bool, typer.Option("--services", help="Only the services' names.")] = False,
    states: Annotated[
        tuple[str, ...], typer.Option("--status", metavar="STATE", help="Only in this state; repeatable.")
    ] = (),
    filter: Annotated[str, typer.Option("--filter", metavar="status=STATE", help="The same as --status.")] = "",
    format: Format = "table",
) -> None:
    """List the project's replicas, also those of services that are no longer in the file.

    Unlike Docker, it lists replicas that have not started yet, with the reason. JSON has one object per line.

    \b
    cloudlessctl compose ps -a
    cloudlessctl compose ps --services --status running
    """
    states += (filter.removeprefix("status="),) if filter else ()
    if unknown := [state for state in states if state not in _STATES]:
        raise usage(f"{unknown[0]!r} is not a state", f"use {', '.join(_STATES)}")
    project = Project.of(app)
    services = project.services(names) if names else project.deployed()
    rows = [
        row
        for row in _rows(app, project, sorted(services, key=lambda service: service.name))
        if (row["State"] in states if states else every or row["State"] != "exited")
    ]
    if quiet or only_services:
        app.print_lines(dict.fromkeys(row["ID" if quiet else "Service"] for row in rows))
    elif format == "json":
        app.print_lines(json.dumps(row, sort_keys=True) for row in rows)
    else:
        keys = ("Name", "Image", "Service", "Node", "RunningFor", "Status", "Ports")
        header = ("NAME", "IMAGE", "SERVICE", "NODE", "CREATED", "STATUS", "PORTS")
        table.show(app, header, [[row[key] for key in keys] for row in rows])


@command("ls")
def ls(
    app: App,
    *,
    every: Annotated[bool, typer.Option("-a", "--all", help="Also projects in which nothing runs.")] = False,
    quiet: Annotated[bool, typer.Option("-q", "--quiet", help="Only the projects' names.")] = False,
    format: Format = "table",
) -> None:
    """List the Compose projects of the namespace, also those that `apply` deployed.

    \b
    cloudlessctl compose ls -a
    """
    listed = partial(app.fabric.listed, keys=[(app.namespace, "")], label=COMPOSE_PROJECT)
    apps = [record for record in listed("App") if record.history]
    origins = {record.metadata.labels[COMPOSE_PROJECT]: record.history[-1].origin for record in apps}
    states: dict[str, Counter[str]] = {name: Counter() for name in origins}
    for workload in (item for item in listed("Workload") if not item.deleting):
        name, status = workload.metadata.labels[COMPOSE_PROJECT], workload.status
        has_ended = workload.stopped_by or status.failed or verdicts.is_complete(workload) or not status.desired
        state = "running" if status.running or status.ready else "exited" if has_ended else "created"
        states.setdefault(name, Counter())["sleeping" if is_sleeping(workload) else state] += 1
        origins.setdefault(name, workload.metadata.annotations.get(COMPOSE_DIRECTORY, ""))
    rows = [
        (name, ", ".join(f"{state}({n})" for state, n in sorted(counts.items())) or "down", origins[name])
        for name, counts in sorted(states.items())
        if every or counts["running"] or counts["created"] or counts["sleeping"]
    ]
    if quiet:
        app.print_lines(name for name, _, _ in rows)
    elif format == "json":
        app.print(json.dumps([dict(zip(("Name", "Status", "Origin"), row, strict=True)) for row in rows]))
    else:
        table.show(app, ("NAME", "STATUS", "ORIGIN"), rows)


def _rows(app: App, project: Project, services: Sequence[Service]) -> Iterator[dict[str, Any]]:
    """Yields a row for each replica of the services, with the JSON keys of `docker compose ps`."""
    records = project.listed("Service")
    ports = [port for port in published_ports(app, records) if not port.problem]
    every = ordered(project.all_replicas())
    replicas = [
        (service, replica)
        for service in services
        for replica in [item for item in every if item.workload == service.key[1]] or _placeholder(service.workload)
    ]
    away = unready_nodes(app, {replica.node_id for _, replica in replicas})
    for service, replica in replicas:
        spec = next(item for item in service.workload.spec.containers if item.name == service.container)
        found = (item for item in replica.status.containers if item.name == service.container)
        container = next(found, types_pb2.ContainerStatus())
        own = {
            record.metadata.name for record in records if record.metadata.labels.get(COMPOSE_SERVICE) == service.name
        }
        published = [port for port in ports if port.service in own]
        state = _state(replica, container)
        is_probed = state == "running" and spec.HasField("readiness_probe")
        status = replica_status(replica, away)
        if is_sleeping(service.workload) and not (replica.finished and replica.node_id):
            state, status = "sleeping", "Sleeping"
        elif state == "paused":
            status = "Paused"
        elif state == "exited":
            has_exited = container.state and container.reason != STOPPED_BY_USER
            status, published = f"Exited ({container.exit_code})" if has_exited else "Stopped", []
        yield {
            "ID": replica.id,
            "Name": replica.id,
            "Project": project.name,
            "Service": service.name,
            "Image": spec.image.partition("@")[0],
            "Node": replica.node_id,
            "RunningFor": f"{age(replica.created_at_ms, app.clock.now_ms())} ago",
            "State": state,
            "Health": ("healthy" if container.ready else "starting") if is_probed else "",
            "ExitCode": container.exit_code,
            "Status": status,
            "Ports": ", ".join(list(dict.fromkeys(map(_describe_port, published)))[:_PORTS_SHOWN]),
            "Publishers": [
                {
                    "URL": port.address,
                    "TargetPort": _target_port_number(port),
                    "PublishedPort": port.port,
                    "Protocol": port.protocol.lower(),
                }
                for port in published
            ],
        }


def _placeholder(workload: types_pb2.Workload) -> list[Any]:
    """Returns a stand-in replica for a stopped workload, which has none, because Docker still lists its container."""
    stopped = types_pb2.Replica(id=workload.metadata.name, created_at_ms=workload.created_at_ms, finished=True)
    return [stopped] if workload.stopped_by else []


def _state(replica: types_pb2.Replica, container: types_pb2.ContainerStatus) -> str:
    """Returns Docker's name for the container's state."""
    if replica.stopping:
        return "removing"
    if container.state == "running":
        return "paused" if replica.paused else "running"
    if replica.finished or container.reason == STOPPED_BY_USER or field_word(replica.status, "phase") in ENDED:
        return "exited"
    return "restarting" if container.restart_count or container.retry_at_ms else "created"


def _describe_port(port: PublishedPort) -> str:
    """Formats the port as Docker does, `[ADDRESS:]PORT->TARGET/protocol`."""
    where = host_port(port.address, port.port) if port.address else port.port  # not every user may list nodes
    return f"{where}->{port.target_port}/{port.protocol.lower()}"


def _target_port_number(port: PublishedPort) -> int:
    return int(port.target_port) if port.target_port.isdecimal() else 0
