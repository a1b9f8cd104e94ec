"""Implements `compose top` and `compose stats`, with Docker Compose's columns."""

import json
import sys
import time
from collections.abc import Iterator, Sequence
from typing import Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose import Services
from cloudless.ctl.commands.compose.listing import Format
from cloudless.ctl.commands.compose.project import Project, Service
from cloudless.ctl.output import table
from cloudless.ctl.resources.cells import rough_bytes

_INTERVAL_S: Final = 0.5  # a measurement takes as long again
_CLEAR: Final = "\x1b[H\x1b[2J"
_DAY_MS: Final = 24 * 3_600_000
_STATS: Final = {
    "Name": "NAME",
    "CPUPerc": "CPU %",
    "MemUsage": "MEM USAGE / LIMIT",
    "MemPerc": "MEM %",
    "NetIO": "NET I/O",
    "PIDs": "PIDS",
}


@command("top")
def top(app: App, *, names: Services = ()) -> int:
    """List the processes of the running services. The ids are those on each replica's node.

    \b
    cloudlessctl compose top web
    """
    code = 0
    for service in Project.of(app).services(names):
        request = control_pb2.ListProcessesRequest(namespace=service.key[0], workload=service.key[1])
        answer = rpc.ListProcesses(app.client, request)
        for container in (item for item in answer.containers if item.container == service.container):
            app.print(container.replica_id)
            rows = [_process_row(process, now_ms=app.clock.now_ms()) for process in container.processes]
            table.show(app, ("UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD"), rows)
            app.print("")
        code = _report_unreached(app, answer.unreached) or code
    return code


def _process_row(process: Any, *, now_ms: int) -> list[str]:
    """Returns the columns of `ps -ef`."""
    age_ms, cpu_s = max(1, now_ms - process.started_at_ms), process.cpu_ms // 1000
    return [
        str(process.uid or "root"),
        str(process.pid),
        str(process.parent_pid),
        str(min(99, 100 * process.cpu_ms // age_ms)),
        time.strftime("%H:%M" if age_ms < _DAY_MS else "%b%d", time.localtime(process.started_at_ms / 1000)),
        process.terminal.removeprefix("/dev/") or "?",
        f"{cpu_s // 3600:02}:{cpu_s // 60 % 60:02}:{cpu_s % 60:02}",
        table.safe(process.command),
    ]


@command("stats")
def stats(
    app: App,
    *,
    names: Services = (),
    once: Annotated[bool, typer.Option("--no-stream", help="Print one measurement, and exit.")] = False,
    no_trunc: Annotated[bool, typer.Option("--no-trunc", hidden=True)] = False,
    format: Format = "table",
) -> int:
    """Show what the running services use, every second. 100 % of CPU is one core. JSON has one object per line.

    \b
    cloudlessctl compose stats --no-stream
    """
    services = Project.of(app).services(names)
    while True:
        rows, code = list[dict[str, str]](), 0
        for service, answer in _measured(app, services):
            own = (usage for usage in answer.containers if usage.container == service.container and not usage.error)
            rows += (_stats_row(service, usage) for usage in own)
            code = _report_unreached(app, answer.unreached) or code
        if format == "json":
            app.print_lines(json.dumps(row, sort_keys=True) for row in rows)
        else:
            if not once and sys.stdout.isatty():
                sys.stdout.write(_CLEAR)
            table.show(app, tuple(_STATS.values()), [[row[key] for key in _STATS] for row in rows])
        if once:
            return code
        sys.stdout.flush()
        time.sleep(_INTERVAL_S)


def _measured(app: App, services: Sequence[Service]) -> Iterator[tuple[Service, Any]]:
    """Yields each service with the usage of its workload. All are measured at once."""
    from cloudless.ctl.client.client import gather

    def measure(service: Service) -> Any:
        request = control_pb2.GetUsageRequest(workload=service.key[1])
        request.options.namespace = service.key[0]
        return lambda: rpc.GetUsage(app.client, request)

    for service, answer in zip(services, gather(map(measure, services)), strict=True):
        if isinstance(answer, Exception):
            raise answer
        yield service, answer


def _stats_row(service: Service, usage: Any) -> dict[str, str]:
    spec = next(container for container in service.workload.spec.containers if container.name == service.container)
    limit_bytes = spec.resources.limits.memory_bytes
    return {
        "Name": usage.replica_id,
        "Service": service.name,
        "CPUPerc": f"{usage.cpu_millis / 10:.2f}%",
        "MemUsage": f"{rough_bytes(usage.memory_bytes)} / {rough_bytes(limit_bytes) if limit_bytes else '--'}",
        "MemPerc": f"{100 * usage.memory_bytes / limit_bytes:.2f}%" if limit_bytes else "--",
        "NetIO": f"{rough_bytes(usage.received_bytes)} / {rough_bytes(usage.sent_bytes)}",
        "PIDs": str(usage.pids),
    }


def _report_unreached(app: App, nodes: Sequence[Any]) -> int:
    """Prints why nodes did not answer, and returns the exit status."""
    for node in nodes:
        app.note(f"error: node/{node.node_id}: {node.message}")
    return int(bool(nodes))
