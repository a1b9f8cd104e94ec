"""Implements `logs`, which prints the logs of one or more replicas."""

import contextlib
import sys
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.api.v1.replica_log_pb2 import ReadLogsRequest
from cloudless.client._calls.resuming import RECONNECT_ATTEMPTS_MAX, log_may_return, reconnect_delay_ms
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import ago_ms, time_ms, usage
from cloudless.ctl.cli import options, run_options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.logs import merge, search
from cloudless.ctl.commands.logs.resume import OverlapFilter
from cloudless.ctl.commands.logs.targets import Target, target_of
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.replica import last_lines, lookup
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.ctl.terminal import terminal
from cloudless.errors import CloudlessError, NotFound

if TYPE_CHECKING:
    from cloudless.api.v1 import ingress_pb2

REPLICAS_MAX: Final = 100  # logs that are followed or read at once
_LOST: Final = ("NodeNotConnected", "ChannelNotOpened", "ReplicaNotFound")  # the coordinators may have last lines
_LAST_LINES_MAX: Final = 5
_ESTABLISHED_MS: Final = 2_000  # a stream that lasted this long counts as opened, even without output
_OVERLAP_MS: Final = 10_000  # overlap to reread after a reconnect, for clock skew


@command("logs")
def logs(
    app: App,
    *,
    what: Annotated[
        str,
        typer.Argument(
            metavar="REPLICA | workload/NAME | app/NAME | ingress/NAME | run/ID | batch/NAME",
            autocompletion=options.names_of("replica"),
        ),
    ] = "",
    step: run_options.Step = "",
    selector: options.Selector = "",
    container: options.Container = "",
    all_containers: Annotated[bool, typer.Option("--all-containers", help="All containers of each replica.")] = False,
    all_replicas: Annotated[
        bool, typer.Option("--all-replicas", help="All replicas of the replica's workload; implied by workload/NAME.")
    ] = False,
    follow: Annotated[bool, typer.Option("-f", "--follow", help="Stream new lines.")] = False,
    tail: Annotated[
        int, typer.Option("--tail", metavar="LINES", min=-1, show_default=False, help="Only the last LINES lines.")
    ] = -1,
    since: Annotated[
        str, typer.Option("--since", metavar="TIME", help="Only lines newer than this, such as 5m or 2026-01-31T18:00.")
    ] = "",
    until: Annotated[str, typer.Option("--until", metavar="TIME", help="Only lines older than this.")] = "",
    grep: Annotated[str, typer.Option("--grep", metavar="TEXT", help="Only lines with this text, ignoring case.")] = "",
    previous: Annotated[bool, typer.Option("-p", "--previous", help="Logs of the container's previous run.")] = False,
    timestamps: Annotated[bool, typer.Option("--timestamps", help="Prefix each line with its timestamp.")] = False,
    prefix: Annotated[
        bool | None,
        typer.Option(
            "--prefix/--no-prefix", help="Prefix each line with its replica.  [default: for several replicas]"
        ),
    ] = None,
    attempt: Annotated[int, options.number("--attempt", "Attempt of a step.  [default: the last one]", max=2**30)] = 0,
    token: run_options.Token = 0,
    format: Annotated[str, options.output("text", "json")] = "text",
) -> int:
    """Print the logs of replicas, of the job steps of a workflow run, or of a running item of a batch.

    For a workload, the lines of all replicas are merged by timestamp, according to each node's clock, and prefixed with
    the replica's name. Unreachable replicas are listed at the end and cause a nonzero exit status. With -f, the stream
    resumes through another coordinator if one fails.

    A node keeps the log of a terminated replica for a limited time. Use the full replica ID to read it. After
    `cloudlessctl log-archive enable`, the output also has the lines of deleted replicas and lost nodes.

    For an app, with --grep, --until or -o json, and with the log archive, --tail counts the lines of all replicas
    together, and -f also follows new replicas.

    For an ingress, it prints the access log of every ingress node.

    For a run without STEP, it prints the logs of all its job steps; with -f, until the run has finished.

    For a batch, STEP is the input of a running item, whose standard output and error it prints; with -f, until the item
    ends. Without it, it takes the only running item, or lists them.

    \b
    cloudlessctl logs workload/web -f --since 10m
    cloudlessctl logs app/shop --since 12h --until 6h --grep timeout --timestamps
    cloudlessctl logs web-x7k2p --previous --tail 50
    cloudlessctl logs ingress/photos --tail 20
    cloudlessctl logs run/12 load --attempt 1
    cloudlessctl logs batch/map-8ef7166ef3 videos/a.mov -f
    """
    searched = bool(until or grep or format == "json")
    is_batch = what.lower().startswith(("batch/", "batches/"))
    if is_batch or (what.partition("/")[0].lower() in kinds.RUN.names and "/" in what):
        from cloudless.ctl.commands.logs import items
        from cloudless.ctl.commands.logs.steps import StepLogs
        from cloudless.ctl.resources.run.calls import id_of

        of_replicas = selector or all_containers or all_replicas or since or previous or timestamps or until or grep
        if is_batch:
            if of_replicas or container or attempt or token or tail == 0 or (format == "json" and (step or follow)):
                remedy = "it takes -f and --tail from 1, or -o json for the list of running items"
                raise usage("this option is not for the output of a batch", remedy)
            return items.show(app, what.partition("/")[2], step, follow=follow, tail=tail, as_json=format == "json")
        if of_replicas or searched or tail == 0:
            remedy = "it takes -f, -c, --attempt, --token, --prefix, and --tail from 1"
            raise usage("this option is for the logs of replicas, not of a run", remedy)
        reader = StepLogs(app, id_of(what), container=container, follow=follow, tail=tail, prefix=prefix)
        return reader.show(step, token=token, attempt=attempt)
    if step or attempt or token:
        remedy = "name one replica, workload/NAME, or run/ID"
        raise usage(f"unexpected argument {step!r}" if step else "--attempt and --token are for a run's steps", remedy)
    if bool(what) is bool(selector):
        raise usage("name a replica or workload/NAME, or select with -l")
    if previous and follow:
        raise usage("cannot follow the logs of a previous run: omit -f or -p")
    if container and all_containers:
        raise usage("-c and --all-containers are mutually exclusive")
    now_ms = app.clock.now_ms()
    since_ms, until_ms = ago_ms(since, "--since", now_ms=now_ms), time_ms(until, "--until", now_ms=now_ms)
    kind, slash, name = what.partition("/")

    def read(target: Target) -> int | None:
        """Prints the merged logs and returns the exit status, or None if a node is unreachable and nothing is
        archived."""
        request = target.request
        request.container = "" if all_containers else request.container
        request.since_time_ms, request.until_time_ms = since_ms and now_ms - since_ms, until_ms
        request.contains, request.follow = grep, follow
        if tail >= 0:
            request.tail_lines = min(tail, search.TAIL_LINES_MAX + 1)  # the coordinator names the limit
        shown = prefix if prefix is not None else target.several or None
        printer = search.Search(
            app, request, prefix=shown, timestamps=timestamps, as_json=format == "json", with_container=all_containers
        )
        status = printer.run()
        if printer.printed:
            return status
        if target.missing is not None:
            raise target.missing
        return None if printer.unreachable and not (required or since or tail == 0) else status

    required = searched or (bool(slash) and resources.find(kind).kind.name == "App")
    archived = not required and not previous and tail <= search.TAIL_LINES_MAX and search.has_archive(app)
    merged = (required or archived) and not previous
    target = target_of(app, what, container=container, all_replicas=all_replicas) if merged else None
    if required and target is None:
        raise usage("--grep, --until and -o json need a replica, workload/NAME or app/NAME, and none of them takes -p")
    # One replica's own log is preferred: it has the exact bytes.
    if target is not None and (required or not target.request.replica_id) and (status := read(target)) is not None:
        return status
    if slash and resources.find(kind).kind.name == "Ingress":
        if container or all_containers or all_replicas or previous:
            raise usage("this option is for the logs of replicas", "an ingress takes -f, --tail, --since and --prefix")
        request = control_pb2.LogsRequest(
            namespace=app.namespace, ingress=name, follow=follow, tail_lines=tail, since_ms=since_ms, timestamps=True
        )
        return _access_logs(app, resources.find(kind).get(app, name), request, prefix=prefix)
    found, single = _replicas(app, what, selector, all_replicas=all_replicas)
    sources = [(replica, name) for replica in found for name in _containers(app, replica, container, all_containers)]
    if len(sources) > REPLICAS_MAX:
        raise usage(f"{len(sources)} logs exceed the limit of {REPLICAS_MAX}", "select fewer replicas")
    several = len(sources) > 1
    readers = []
    for replica, name in sources:
        request = request_of(replica, container=name, follow=follow, tail=tail)
        request.since_ms, request.previous, request.timestamps = since_ms, previous, timestamps
        label = f"[{replica.id}{f' {name}' if all_containers or (container and several) else ''}] "
        shown = prefix if prefix is not None else several and (all_containers or not single)
        fallback = archived and target is None
        readers.append(LogReader(app, replica, request, prefix=label if shown else "", archived=fallback))
    if several:
        to = write_sanitized if sys.stdout.isatty() else write
        merge.together(readers, to, follow=follow, timestamps=timestamps)
    else:
        readers[0].run()
    if target is not None and not several and readers[0].error is not None and not readers[0].began:
        try:
            return read(target._replace(missing=readers[0].error)) or 0
        except CloudlessError as error:
            readers[0].error = error
    lost = [item for item in readers if item.error and item.error.reason in _LOST and not item.began]
    for unread in lost[:_LAST_LINES_MAX]:
        unread.print_last_lines()
    return failures(app, readers, single=single and not several)


def _access_logs(
    app: App, ingress: ingress_pb2.Ingress, request: control_pb2.LogsRequest, *, prefix: bool | None
) -> int:
    """Prints the merged access logs of the ingress's nodes, and returns the exit status."""
    nodes, readers = [entry.node for entry in ingress.status.nodes], []
    if not nodes:
        remedy = f"cloudlessctl describe ingress {request.ingress}"
        raise NotFound("the fabric has no ingress node", reason="NoIngressNode", remedy=remedy)
    for node in nodes:
        asked = control_pb2.LogsRequest(node_id=node)
        asked.MergeFrom(request)
        label = f"[{node}] " if (len(nodes) > 1 if prefix is None else prefix) else ""
        readers.append(LogReader(app, types_pb2.Replica(id=request.ingress, node_id=node), asked, prefix=label))
    merge.together(readers, write_sanitized if sys.stdout.isatty() else write, follow=request.follow, timestamps=True)
    return failures(app, readers, single=len(nodes) == 1, noun="nodes")


def request_of(replica: types_pb2.Replica, *, container: str, follow: bool, tail: int) -> control_pb2.LogsRequest:
    return control_pb2.LogsRequest(
        namespace=replica.namespace, replica_id=replica.id, container=container, follow=follow, tail_lines=tail
    )


def _replicas(app: App, what: str, selector: str, *, all_replicas: bool) -> tuple[list[types_pb2.Replica], bool]:
    """Returns the replicas, and whether a single one was named directly. An unknown replica is taken by its id, because
    its node may still have its log."""
    try:
        found, single = lookup.of(app, what, verb="logs", selector=selector)
    except NotFound:
        kind, slash, name = what.rpartition("/")
        if selector or (slash and resources.find(kind) is not REPLICA) or "-" not in name:
            raise
        return [types_pb2.Replica(id=name, namespace=app.namespace)], True
    if single and all_replicas:
        return lookup.of(app, f"workload/{found[0].workload}", verb="logs")
    return found, single


def _containers(app: App, replica: types_pb2.Replica, container: str, all_containers: bool) -> list[str]:
    """Returns the names of the containers to read. An empty name selects the replica's first container."""
    if not all_containers:
        return [container]
    names = [status.name for status in replica.status.containers]
    if not names and replica.workload:
        names = [spec.name for spec in WORKLOAD.get(app, replica.workload).spec.containers]
    return names or [""]


class LogReader:
    """Reads the log of one replica. `error` is set if it could not be read to the end. Notices go to `note`, or by
    default to stderr. `archived`: the log archive may stand in for a node that cannot serve the log."""

    def __init__(
        self,
        app: App,
        replica: types_pb2.Replica,
        request: control_pb2.LogsRequest,
        *,
        prefix: str = "",
        note: Callable[[str], None] | None = None,
        archived: bool = False,
    ) -> None:
        self._archived = archived
        self.replica = replica
        self.error: CloudlessError | None = None
        self.began = False  # whether any output has arrived
        self.prefix = prefix.encode()
        self._app = app
        self._request = request
        self._note = note or app.note
        self._stopped = False
        self._cancel: Callable[[], None] = lambda: None

    def stop(self) -> None:
        """Ends the reading, from another thread."""
        self._stopped = True
        self._cancel()

    def run(self) -> None:
        """Writes the log as it arrives. Errors of the call are stored in `error`, not raised."""
        rest = b""
        for data in self.chunks():
            if not self.prefix:
                write(data)
                continue
            *lines, rest = (rest + data).split(b"\n")
            write(b"".join(self.prefix + line + b"\n" for line in lines))
        if rest:
            write(self.prefix + rest + b"\n")

    def print_last_lines(self) -> None:
        """Prints what the coordinators keep of a log that cannot be read. `error` stays set."""
        request, found = self._request, []
        with contextlib.suppress(CloudlessError):
            found = last_lines.fetch(self._app, request.namespace, replica_id=request.replica_id)
        oldest_ms = request.since_ms and self._app.clock.now_ms() - request.since_ms
        for saved in found:
            if request.container in ("", saved.container) and saved.saved_at_ms >= oldest_ms and request.tail_lines:
                self._note(f"{last_lines.title(self._app, saved)}:")
                lines = saved.text.encode().split(b"\n")[-max(request.tail_lines, 0) :]
                data = b"".join(self.prefix + line + b"\n" for line in lines)
                (write_sanitized if sys.stdout.isatty() else write)(data)

    def chunks(self, *, stamped: bool = False) -> Iterator[bytes]:
        """Yields the replica's output; `stamped` forces timestamps. Stops at the end of the log, or sets `error` if
        reading fails."""
        if stamped:
            self._request.timestamps = True
        try:
            for data in self._data():
                self.began = self.began or bool(data)
                yield data
        except CloudlessError as error:
            self.error = error
            if self._archived and error.reason in _LOST and not self.began:
                with contextlib.suppress(CloudlessError):  # the node's error says more
                    yield from self._from_archive()

    def _from_archive(self) -> Iterator[bytes]:
        """Yields the log from the archive. Clears `error` if the archive has lines, and all of them are readable."""
        request, gaps = self._request, list[Any]()
        asked = ReadLogsRequest(
            namespace=request.namespace,
            workload=self.replica.workload,
            replica_id=request.replica_id,
            container=request.container or next((status.name for status in self.replica.status.containers), ""),
            since_time_ms=request.since_ms and self._app.clock.now_ms() - request.since_ms,
            tail_lines=request.tail_lines if 0 <= request.tail_lines <= search.TAIL_LINES_MAX else None,
        )
        messages, self._cancel = rpc.ReadLogs(self._app.client, asked)
        for message in messages:
            gaps += message.gaps
            if message.lines:
                self.began = True
                yield "".join(search.text_of(line, timestamps=request.timestamps) for line in message.lines).encode()
        if self.began:
            for gap in gaps:
                self._note(terminal.sanitize(f"warning: logs of {request.replica_id}: {gap.message}"))
            if not any(gap.incomplete for gap in gaps):
                self.error = None

    def _data(self) -> Iterator[bytes]:
        """Yields the replica's output. With --follow, a broken stream resumes at its last position, through another
        coordinator if there is one. If the node reports no positions, it resumes slightly earlier: a few lines may
        repeat, but none is lost."""
        app, request = self._app, self._request
        if not request.follow:
            yield from (message.data for message in self._open(request))
            return
        tail, position = OverlapFilter(timestamps=request.timestamps), 0
        heard_ms, failures = app.clock.monotonic_ms(), 0
        request.timestamps = True
        while True:
            began_ms = app.clock.monotonic_ms()
            try:
                for message in self._open(request):
                    heard_ms, failures = app.clock.monotonic_ms(), 0
                    position = message.position or position
                    if message.missed_bytes:
                        self._note(
                            f"warning: {message.missed_bytes} bytes of the log of {self.replica.id} are missing: they "
                            "were rotated away while the stream was interrupted"
                        )
                    yield tail.new(message.data)
                    if tail.repeats:
                        tail.repeats = False
                        self._note(f"note: the log of {self.replica.id} was interrupted; lines may repeat")
                yield tail.end()
                return
            except CloudlessError as error:
                established = tail.begun or app.clock.monotonic_ms() - began_ms >= _ESTABLISHED_MS
                failures += 1
                if not (established and log_may_return(error)) or failures > RECONNECT_ATTEMPTS_MAX:
                    raise
            if self._stopped:
                return
            if failures > 1:
                time.sleep(reconnect_delay_ms(failures) / 1000)
            request = control_pb2.LogsRequest()
            request.CopyFrom(self._request)
            request.tail_lines = -1
            if position:  # resume at the exact position
                request.since_ms, request.from_position = 0, position
                continue
            request.since_ms = app.clock.monotonic_ms() - heard_ms + (_OVERLAP_MS if tail.begun else 1)
            tail.resume()

    def _open(self, request: Any) -> Iterator[control_pb2.LogsResponse]:
        """Opens the log stream and keeps its cancel function, cancelling at once if already stopped."""
        messages, self._cancel = rpc.Logs(self._app.client, request)
        if self._stopped:
            self._cancel()
        return messages


def write(data: bytes) -> None:
    """Writes the bytes to standard output and flushes it."""
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()


def write_sanitized(lines: bytes) -> None:
    """Writes the lines to the output after sanitizing them for the terminal."""
    write(terminal.sanitize_lines(lines))


def failures(app: App, readers: list[LogReader], *, single: bool, noun: str = "replicas") -> int:
    """Reports each unreadable log with its node. Returns the exit status of the first failure, or 0."""
    failed = [(reader.replica, reader.error) for reader in readers if reader.error is not None]
    if not failed:
        return 0
    if single:
        raise failed[0][1]
    for replica, error in failed:
        where = f" on node {replica.node_id}" if replica.node_id else ""
        app.note(f"error: logs of {replica.id}{where}: {error.message}")
    first = failed[0][1]
    if first.remedy and len(failed) == len(readers):
        app.note(f"hint: {first.remedy}")
    else:
        app.note(f"hint: {len(readers) - len(failed)} of {len(readers)} {noun} were read; the output is incomplete")
    return first.exit_code
