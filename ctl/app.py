"""Holds the state of one invocation: settings, output streams, the selected context and its API client."""

import contextlib
import os
import sys
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TextIO

from cloudless.aio.clock import Clock, SystemClock
from cloudless.ctl.terminal.terminal import sanitize
from cloudless.errors import CloudlessError, InvalidArgument

if TYPE_CHECKING:
    import grpc

    from cloudless.changes.finding import Finding
    from cloudless.contexts import Context, Contexts
    from cloudless.ctl.client.client import Client
    from cloudless.ctl.client.tracing import Trace
    from cloudless.deploy.fabric import Fabric
    from cloudless.identity.credentials import Credentials

REQUEST_TIMEOUT_MS: Final = 30_000
COMPLETION_VARIABLE: Final = "_CLOUDLESSCTL_COMPLETE"

ChannelFactory = Callable[[str], "grpc.Channel"]  # (address of a coordinator)


class Settings:
    """Holds the settings. A flag overrides the environment, which overrides the contexts file."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.environment = environment
        self.flags: dict[str, Any] = {}

    def update(self, flags: Mapping[str, Any]) -> None:
        """Records the flags that are set. Called for the outer command first, so the inner one wins."""
        self.flags.update({name: value for name, value in flags.items() if value is not None})

    def text(self, flag: str, variable: str) -> str:
        """Returns the flag's value, or else the environment variable's, or an empty string."""
        return str(self.flags.get(flag) or self.environment.get(variable, ""))

    @property
    def verbose(self) -> bool:
        return bool(self.flags.get("verbose"))

    @property
    def debug(self) -> bool:
        return bool(self.flags.get("debug") or self.environment.get("CLOUDLESS_DEBUG"))

    def check(self) -> None:
        """Validates the global settings before any command runs. Raises InvalidArgument."""
        if self.text("request_timeout", "CLOUDLESS_REQUEST_TIMEOUT"):
            _ = self.request_timeout_ms

    @property
    def request_timeout_ms(self) -> int:
        """Returns the request timeout from the flag or CLOUDLESS_REQUEST_TIMEOUT, or else the default."""
        from cloudless.ctl.arguments import duration_ms

        text = self.text("request_timeout", "CLOUDLESS_REQUEST_TIMEOUT")
        return duration_ms(text, "--request-timeout") if text else REQUEST_TIMEOUT_MS


class App:
    """Represents one run of the program. `open_channel` replaces the channel to a coordinator's address, for tests."""

    def __init__(
        self,
        *,
        environment: Mapping[str, str] | None = None,
        open_channel: ChannelFactory | None = None,
        clock: Clock | None = None,
    ) -> None:
        self.settings = Settings(os.environ if environment is None else environment)
        self.clock: Clock = clock or SystemClock()
        self._open_channel = open_channel
        self.command = "cloudlessctl"  # with the names of the subcommands, once they are known
        self.rotated: Credentials | None = None  # new credentials obtained after a CA rotation
        self.learnt: tuple[str, ...] = ()  # the coordinators' addresses, if they differ from the context's
        self.expects: Callable[[Finding], bool] = lambda finding: False  # findings that the command itself asks for
        self.reword: Callable[[str], str] = lambda text: text  # applied to all that `print` and `note` write
        self._noted: set[str] = set()

    def print(self, text: str = "", *, end: str = "\n") -> None:
        """Writes to stdout. Control characters are escaped on a terminal, and passed unchanged otherwise."""
        shown, text = sys.stdout.isatty(), self.reword(text)
        sys.stdout.write((sanitize(text) if shown else text) + end)
        if end != "\n" or shown:
            sys.stdout.flush()

    def print_lines(self, lines: Iterable[str]) -> None:
        for line in lines:
            self.print(line)

    def flush_lines(self) -> None:
        """Makes stdout line-buffered even in a pipe, for commands that stream."""
        reconfigure = getattr(sys.stdout, "reconfigure", None)
        if reconfigure is not None:
            reconfigure(line_buffering=True)

    def note(self, text: str) -> None:
        """Writes a message for the user to stderr."""
        sys.stderr.write(sanitize(self.reword(text)) + "\n")
        sys.stderr.flush()

    def note_once(self, text: str, *, covers: Iterable[str] = ()) -> None:
        """Writes a message to stderr unless it was written before. `covers` are the messages that it merges."""
        if text not in self._noted:
            self._noted.update((text, *covers))
            self.note(text)

    def note_finding(self, finding: Finding) -> None:
        """Writes a finding of the planner to stderr, once."""
        if not self.expects(finding):
            self.note_once(self.reword(finding.line()))

    def note_error(self, error: CloudlessError, message: str = "") -> int:
        """Writes an error, or `message` in its place, and its hint to stderr. Returns its exit status."""
        self.note(f"error: {message or error.message or error.reason}")
        if error.remedy:
            from cloudless.ctl import aliases

            self.note(f"hint: {aliases.respelt(error.remedy)}")
        return error.exit_code

    @property
    def environment(self) -> Mapping[str, str]:
        return self.settings.environment

    def colour(self, stream: TextIO) -> bool:
        """Returns whether to colour: on a terminal, unless NO_COLOR is set (https://no-color.org)."""
        return stream.isatty() and not self.environment.get("NO_COLOR") and self.environment.get("TERM") != "dumb"

    @property
    def config_path(self) -> Path:
        """Returns the path of the contexts file: that of the flag, or else the default one."""
        from cloudless import contexts

        flag = self.settings.flags.get("config_file")
        return Path(flag).expanduser() if flag else contexts.default_path(self.environment)

    @cached_property
    def contexts(self) -> Contexts:
        """Loads the contexts file, and prints its warning if it has one."""
        from cloudless import contexts

        loaded = contexts.load(self.config_path)
        if loaded.warning:
            self.note(f"warning: {loaded.warning}")
        return loaded

    @cached_property
    def context(self) -> Context:
        """Returns the context that the flags, the environment or the contexts file select."""
        from cloudless import contexts

        return contexts.select(
            lambda: self.contexts,
            self.environment,
            name=self.settings.text("context", "CLOUDLESS_CONTEXT"),
            token_file=str(self.settings.flags.get("token_file") or ""),
        )

    @property
    def namespace(self) -> str:
        """Returns the namespace from the flag or the environment, else the context's."""
        return self.settings.text("namespace", "CLOUDLESS_NAMESPACE") or self.context.namespace

    @property
    def explicit_namespace(self) -> str:
        """Returns the value of the namespace flag, or "". Only the flag can conflict with a manifest's namespace."""
        return str(self.settings.flags.get("namespace") or "")

    @contextlib.contextmanager
    def in_namespace(self, namespace: str) -> Iterator[None]:
        """Uses this namespace within the block, as if the flag named it."""
        before = self.settings.flags
        self.settings.flags = before | {"namespace": namespace}
        try:
            yield
        finally:
            self.settings.flags = before

    @cached_property
    def client(self) -> Client:
        """Returns an API client for the context's coordinators; raises InvalidArgument if it has none."""
        context = self.context
        if not context.coordinators:
            raise InvalidArgument(
                f"context {context.name!r} lists no coordinators",
                reason="BadContext",
                remedy="import a complete context with `cloudlessctl config import FILE`",
            )
        # CLOUDLESS_API may name a relay, in which case the coordinators' own addresses are unreachable.
        client = self.client_at(context.coordinators, on_learnt=None if context.name == "environment" else self._learn)
        client.note_wait = None if self.completes else self.note
        return client

    @property
    def fabric(self) -> Fabric:
        """Returns the view of the fabric that `cloudless.deploy` works with."""
        from cloudless.deploy.fabric import Fabric

        return Fabric(send=self.client.send, show=self.note, namespace=self.namespace, program="cloudlessctl")

    @property
    def stale(self) -> bool:
        """Returns whether stale reads from any coordinator are allowed."""
        return bool(self.settings.flags.get("stale"))

    def _learn(self, addresses: tuple[str, ...]) -> None:
        """Stores the coordinator addresses that the client has learned."""
        self.learnt = addresses

    def _rotated(self, credentials: Credentials) -> None:
        """Stores the credentials that the client obtained in a rotation."""
        self.rotated = credentials

    def client_at(
        self,
        addresses: Sequence[str],
        *,
        timeout_ms: int | None = None,
        on_learnt: Callable[[tuple[str, ...]], None] | None = None,
    ) -> Client:
        """Returns a client for these coordinators, using the selected context. The caller closes it."""
        from cloudless.ctl.client.client import Client
        from cloudless.identity.channel import LINEARIZABLE, STALE

        return Client(
            addresses,
            credentials=None if self._open_channel else self.context.credentials(),
            open_channel=self._open_channel,
            clock=self.clock,
            timeout_ms=self.settings.request_timeout_ms if timeout_ms is None else timeout_ms,
            trace=self.note if self.settings.verbose else None,
            new_request_id=lambda: str(uuid.uuid4()),
            consistency=STALE if self.stale else LINEARIZABLE,
            on_learnt=on_learnt,
            on_rotated=self._rotated,
            on_finding=self.note_finding,
            traceparent=self.trace.traceparent if self.trace else None,
        )

    @cached_property
    def trace(self) -> Trace | None:
        """Returns the trace of this invocation, started on first use."""
        from cloudless.ctl.client import tracing

        if self.completes:
            return None
        trace = tracing.begin(self.command, self.environment, warn=self.note, verbose=self.settings.verbose)
        if trace is not None and self.settings.verbose:
            self.note(f"# trace {trace.id or 'is not sampled'}")
        return trace

    @property
    def has_called(self) -> bool:
        """Returns whether this invocation has used its API client."""
        return "client" in self.__dict__

    @property
    def completes(self) -> bool:
        """Returns whether this is a shell completion request, which must have no side effects."""
        return bool(self.environment.get(COMPLETION_VARIABLE))

    def close(self, exit_code: int = 0) -> None:
        """Closes the API client if it was used, and ends the trace with the exit code."""
        if self.has_called:
            self.client.close()
        if (trace := self.__dict__.get("trace")) is not None:
            trace.end(exit_code)
