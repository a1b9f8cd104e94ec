"""Implements `compose logs`, which prints the logs of services and follows them across replicas."""

import queue
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.client._workload_status import is_sleeping, is_stopped
from cloudless.ctl.app import App
from cloudless.ctl.arguments import ago_ms, time_ms, usage
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose import Index, Services
from cloudless.ctl.commands.compose.project import Project, Service, ordered
from cloudless.ctl.commands.logs import command as plain
from cloudless.ctl.commands.logs import merge
from cloudless.ctl.resources.workload import status as verdicts

NoPrefix = Annotated[bool, typer.Option("--no-log-prefix", help="Do not prefix lines with their service.")]
NoColor = Annotated[bool, typer.Option("--no-color", hidden=True)]  # logs have no colours of ours
_POLL_MS: Final = 500
_LAST_LINES_MS: Final = 2_000  # after the last exit


@command("logs")
def logs(
    app: App,
    *,
    names: Services = (),
    follow: Annotated[bool, typer.Option("-f", "--follow", help="Stream new lines, also of new replicas.")] = False,
    tail: Annotated[
        str, typer.Option("-n", "--tail", metavar="LINES", help="Only the last lines of each replica.")
    ] = "all",
    since: Annotated[
        str, typer.Option("--since", metavar="TIME", help="Only lines since 42m ago, or 2026-01-31T18:00:00Z.")
    ] = "",
    until: Annotated[str, typer.Option("--until", metavar="TIME", help="Only lines before this time.")] = "",
    timestamps: Annotated[bool, typer.Option("-t", "--timestamps", help="Prefix each line with its time.")] = False,
    index: Index = 0,
    no_prefix: NoPrefix = False,
    no_color: NoColor = False,
) -> int:
    """Print the logs of the project's services, merged by time.

    As in Compose, -n is the number of lines here; give a namespace before the command.

    \b
    cloudlessctl compose logs -f --tail 20
    cloudlessctl compose -n shop logs --since 1h db
    """
    if tail not in ("all", "-1") and not (tail.isascii() and tail.isdecimal() and len(tail) < 10):
        raise usage(f"--tail: {tail!r} is not a number of lines", "write a number or all; a namespace goes before logs")
    lines, project = -1 if tail == "all" else int(tail), Project.of(app)
    reader = ServiceLogs(app, project, project.services(names), prefix=not no_prefix, timestamps=timestamps)
    reader.since_ms, reader.index = ago_ms(since, "--since", now_ms=app.clock.now_ms()), index
    reader.until_ms = time_ms(until, "--until", now_ms=app.clock.now_ms())
    if not reader.services:
        app.note(f"note: no such service of the project {project.name!r} is deployed in namespace {app.namespace}")
    follow = follow and not all(is_stopped(service.workload) for service in reader.services)

    def is_over(*_: object) -> bool:
        return 0 < reader.until_ms <= app.clock.now_ms()

    return reader.follow(tail=lambda _: lines, is_over=is_over) if follow and not is_over() else reader.show(tail=lines)


class _Before:
    """Passes on the lines of a log, with their timestamps, up to a Unix time."""

    def __init__(self, reader: plain.LogReader, until_ms: int) -> None:
        self.prefix, self._reader = reader.prefix, reader
        self._end = datetime.fromtimestamp(until_ms / 1000, UTC).isoformat(timespec="milliseconds")[:23].encode()

    def chunks(self, *, stamped: bool = False) -> Iterator[bytes]:
        for stamp, line in merge.lines(self._reader, timestamps=True):
            if stamp > self._end:
                return
            yield line.removeprefix(self.prefix)


class ServiceLogs:
    """Prints the logs of a project's services. `show` and `follow` return the exit status."""

    def __init__(
        self, app: App, project: Project, services: Sequence[Service], *, prefix: bool, timestamps: bool
    ) -> None:
        self._app, self._project, self.services = app, project, services
        self._prefix, self._timestamps = prefix, timestamps
        self.since_ms = self.index = 0
        self.until_ms = 0  # Unix time; 0: no end
        self.exit_codes: dict[str, int] = {}  # of the services that have exited while followed, in that order
        self._write = plain.write_sanitized if sys.stdout.isatty() else plain.write

    def show(self, *, tail: int) -> int:
        """Prints the services' merged logs without following, and returns the status for failed reads."""
        found = list(self._containers(self._project.all_replicas()))
        removed = list(
            self._removed([service for service in self.services if all(service != logged for logged, _, _ in found)])
        )
        found += removed
        if len(found) > plain.REPLICAS_MAX:
            raise usage(f"{len(found)} logs exceed the limit of {plain.REPLICAS_MAX}", "name fewer services")
        readers = [self._reader(*entry, follow=False, tail=tail) for entry in found]
        merge.together(
            [self._bounded(reader) for reader in readers], self._write, follow=False, timestamps=self._timestamps
        )
        existing = len(readers) - len(removed)
        for reader in (item for item in readers[existing:] if item.error is not None):
            self._app.note(f"warning: the log of the stopped replica {reader.replica.id} is not available")
        return plain.failures(self._app, readers[:existing], single=False)

    def _bounded(self, reader: plain.LogReader) -> merge.Source:
        return _Before(reader, self.until_ms) if self.until_ms else reader

    def _removed(self, services: Sequence[Service]) -> Iterator[tuple[Service, int, types_pb2.Replica]]:
        """Yields the last replicas of stopped services. Only events name them; their nodes keep the logs for a
        while."""
        stopped = [service for service in services if service.workload.stopped_by]
        request = control_pb2.ListEventsRequest(namespace=self._app.namespace, type_prefix="replica.stopped")
        events = rpc.ListEvents(self._app.client, request).events if stopped else []
        ids = [event.resource.removeprefix("replica/") for event in sorted(events, key=lambda event: event.index)]
        for service in stopped:
            ordinal = r"-\d+" if service.workload.spec.HasField("ordinals") else ""
            own = [name for name in ids if re.fullmatch(rf"{service.key[1]}{ordinal}-\w+", name)]
            for number, id in enumerate(own[-max(1, service.workload.spec.replicas) :], start=1):
                if self.index in (0, number):
                    yield service, number, types_pb2.Replica(id=id, namespace=service.key[0])

    def follow(
        self, *, tail: Callable[[Any], int], is_over: Callable[[Sequence[Any], Sequence[Any]], bool] | None = None
    ) -> int:
        """Streams the logs until every service has exited or is stopped, or `is_over(workloads, replicas)`.

        `tail(replica)` applies to the replicas that run at the start.
        """
        clock, arrived = self._app.clock, queue.Queue[merge.Line | None](merge.LINES_HELD)
        readers: dict[tuple[str, str], plain.LogReader] = {}
        open_count, is_first, is_ending = 0, True, False
        while not is_ending:
            workloads, replicas = self._project.listed("Workload"), self._project.all_replicas()
            for service, number, replica in self._containers(replicas):
                if (replica.id, service.container) not in readers and open_count < plain.REPLICAS_MAX:
                    reader = self._reader(service, number, replica, follow=True, tail=tail(replica) if is_first else -1)
                    readers[replica.id, service.container] = reader
                    merge.read_aside(self._bounded(reader), self._timestamps, arrived.put)
                    open_count += 1
            exited = self._exited(workloads, replicas)
            self.exit_codes |= exited
            is_ending = bool(is_over and is_over(workloads, replicas)) or len(exited) == len(self.services)
            is_first, until_ms = False, clock.monotonic_ms() + (_LAST_LINES_MS if is_ending and exited else _POLL_MS)
            while (left_ms := until_ms - clock.monotonic_ms()) > 0 and (open_count or not is_ending):
                with suppress(queue.Empty):
                    if (line := arrived.get(timeout=left_ms / 1000)) is None:
                        open_count -= 1
                        continue
                    self._write(line[1])
                    if len(exited) == len(self.services):  # nothing more is written, so all of it is read
                        until_ms = clock.monotonic_ms() + _LAST_LINES_MS
        code = plain.failures(self._app, list(readers.values()), single=False)
        for opened in readers.values():
            opened.stop()
        return code

    def _containers(self, replicas: Sequence[types_pb2.Replica]) -> Iterator[tuple[Service, int, types_pb2.Replica]]:
        """Yields the service, number and replica of each container that has a log."""
        for service in self.services:
            own = ordered([replica for replica in replicas if replica.workload == service.key[1]])
            for number, replica in enumerate(own, start=1):
                ran = (
                    container.started_at_ms or container.restart_count
                    for container in replica.status.containers
                    if container.name == service.container
                )
                if self.index in (0, number) and any(ran):
                    yield service, number, replica

    def _exited(self, workloads: Sequence[types_pb2.Workload], replicas: Sequence[types_pb2.Replica]) -> dict[str, int]:
        """Returns the exit code of each service that has ended; a stopped or deleted one has 0."""
        found, by_name = {}, {workload.metadata.name: workload for workload in workloads if not workload.deleting}
        for service in self.services:
            workload = by_name.get(service.key[1])
            own = [replica for replica in replicas if replica.workload == service.key[1]]
            if (
                workload is None
                or is_stopped(workload)
                or (verdicts.is_available(workload) and not workload.status.desired and not is_sleeping(workload))
            ):
                if all(replica.finished for replica in own):
                    found[service.name] = 0
            elif verdicts.is_complete(workload) or (
                workload.status.failed and all(replica.finished for replica in own)
            ):
                codes = (
                    container.exit_code
                    for replica in own
                    for container in replica.status.containers
                    if container.name == service.container
                )
                found[service.name] = max(codes, default=0)
        return found

    def _reader(self, service: Service, number: int, replica: Any, *, follow: bool, tail: int) -> plain.LogReader:
        """Returns a reader of one replica's log, with archived lines and any aligned `service-N |` prefix."""
        request = plain.request_of(replica, container=service.container, follow=follow, tail=tail)
        request.since_ms = self.since_ms
        width = max(len(other.name) for other in self.services) + len("-1 ")
        prefix = f"{f'{service.name}-{number}':<{width}} | " if self._prefix else ""
        return plain.LogReader(self._app, replica, request, prefix=prefix, archived=True)
