"""Implements `exec`, which runs a program in a replica and relays its input, output, terminal and exit code."""

import queue
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, session_pb2
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import Command, command
from cloudless.ctl.cli.typer_internals import Context
from cloudless.ctl.cli.words import with_separator
from cloudless.ctl.resources.replica import lookup
from cloudless.ctl.terminal import terminal
from cloudless.errors import FailedPrecondition, InvalidArgument

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

User = Annotated[str, typer.Option("-u", "--user", metavar="USER[:GROUP]", help="Run as this user, by name or number.")]
_QUEUE_MAX: Final = 64
# A shell's exit statuses for a missing or non-executable program, for scripts that check only the status.
EXIT_CODES: Final = {"CommandNotFound": 127, "CommandNotExecutable": 126}


class ExecCommand(Command):
    """Passes the words after the program's name to the program, even if `--` is omitted."""

    def parse_args(self, ctx: Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, with_separator(args, valued=self.valued_flags))


@command("exec", cls=ExecCommand, may_be_empty=("program",))
def exec_(
    app: App,
    *,
    what: Annotated[str, typer.Argument(metavar="REPLICA | workload/NAME", autocompletion=options.names_of("replica"))],
    program: Annotated[tuple[str, ...], typer.Argument(metavar="-- COMMAND...")],
    container: options.Container = "",
    interactive: Annotated[bool, typer.Option("-i", "--stdin", help="Pass stdin to the program.")] = False,
    tty: Annotated[bool, typer.Option("-t", "--tty", help="Allocate a terminal.")] = False,
    user: User = "",
) -> int:
    """Run a program in a replica.

    Exits with the program's status: 127 if it is not found, 126 if it is not executable. For a workload, the first
    ready replica is used. Ctrl-C interrupts the remote program; a second Ctrl-C exits cloudlessctl.

    \b
    cloudlessctl exec workload/web -- ls -l /data
    cloudlessctl exec -it web-x7k2p -- sh
    cloudlessctl exec -u www-data workload/web -- php occ status
    """
    if program and program[0] == "--":
        program = program[1:]
    replica = lookup.one(app, what, verb="exec")
    if tty and not sys.stdin.isatty():
        app.note("warning: stdin is not a terminal, so no TTY is allocated; omit -t")
        tty = False
    extras = session_pb2.ExecOptions(user=user)
    return execute(app, replica, container, program, extras, interactive=interactive, tty=tty)


def execute(
    app: App,
    replica: types_pb2.Replica,
    container: str,
    program: Sequence[str],
    extras: session_pb2.ExecOptions,
    *,
    interactive: bool,
    tty: bool,
) -> int:
    """Runs a program in a replica, relays its streams, and returns its exit status.

    `extras` is an ExecOptions without a command. It is not sent if it is empty, so that an outdated agent can run
    the program.
    """
    is_plain = not extras.ByteSize()
    extras.command.extend(program)
    columns, rows = terminal.size()
    start = control_pb2.ExecStart(
        namespace=replica.namespace,
        replica_id=replica.id,
        container=container,
        command=program if is_plain else (),
        options=None if is_plain else extras,
        tty=tty,
        stdin=interactive,
        size=session_pb2.TerminalSize(columns=columns, rows=rows) if tty else None,
    )
    session = _Session(start)
    with ExitStack() as stack:
        stack.callback(session.stop)
        if tty:
            stack.enter_context(terminal.raw(sys.stdin.fileno()))
            stack.enter_context(terminal.on_resize(session.resize))
        else:
            stack.enter_context(terminal.on_signals(session.signal))
        messages, _ = rpc.Exec(app.client, session.requests())
        if interactive:
            threading.Thread(target=session.read_stdin, daemon=True).start()
        try:
            return _output(messages)
        except InvalidArgument as error:
            code = EXIT_CODES.get(error.reason)
            if code is None:
                raise
            app.note_error(error)
            return code


def _output(messages: Iterator[control_pb2.ExecResponse]) -> int:
    """Writes the program's output to stdout and stderr, and returns its exit code."""
    for message in messages:
        kind = message.WhichOneof("message")
        if kind == "stdout":
            sys.stdout.buffer.write(message.stdout)
            sys.stdout.buffer.flush()
        elif kind == "stderr":
            sys.stderr.buffer.write(message.stderr)
            sys.stderr.buffer.flush()
        elif kind == "exit_code":
            return int(message.exit_code)
    raise FailedPrecondition(
        "the stream ended without the program's exit code",
        reason="ExecInterrupted",
        remedy="the replica stopped or its node disconnected; check `cloudlessctl get replicas`",
    )


class _Session:
    """Implements a bounded, ordered queue of messages to the program. If the program does not read, reading of stdin
    pauses."""

    def __init__(self, start: control_pb2.ExecStart) -> None:
        self._queue: queue.Queue[Any] = queue.Queue(_QUEUE_MAX)
        self._stopped = threading.Event()
        self._start = start

    def stop(self) -> None:
        self._stopped.set()

    def requests(self) -> Iterator[control_pb2.ExecRequest]:
        """Yields the start message and then the queued ones until stopped. gRPC consumes them on a thread of its
        own."""
        yield control_pb2.ExecRequest(start=self._start)
        while not self._stopped.is_set():
            with suppress(queue.Empty):
                yield self._queue.get(timeout=0.2)

    def _put(self, request: control_pb2.ExecRequest) -> None:
        """Queues the request, waiting for space unless the session stops."""
        while not self._stopped.is_set():
            with suppress(queue.Full):
                self._queue.put(request, timeout=0.2)
                return

    def resize(self, columns: int, rows: int) -> None:
        """Queues the terminal's new size. A signal handler calls it, so it never blocks: a full queue drops the
        size."""
        request = control_pb2.ExecRequest(resize=session_pb2.TerminalSize(columns=columns, rows=rows))
        if not self._queue.full():
            self._queue.put_nowait(request)

    def signal(self, number: int) -> bool:
        """Queues a signal for the program, and returns False if the queue is full. A signal handler calls it."""
        if self._queue.full():
            return False
        self._queue.put_nowait(control_pb2.ExecRequest(signal=number))
        return True

    def read_stdin(self) -> None:
        """Forwards standard input to the remote program, and then signals its end."""
        for data in terminal.chunks(sys.stdin.fileno(), self._stopped.is_set):
            self._put(control_pb2.ExecRequest(stdin=data))
        self._put(control_pb2.ExecRequest(stdin_closed=True))
