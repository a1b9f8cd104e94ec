"""Defines the screen that streams replica logs."""

import re
import threading
from collections import deque
from typing import TYPE_CHECKING, ClassVar, Final

from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.screen import Screen
from textual.widgets import Footer, Log, Static

from cloudless.ctl.commands.dashboard.details import error_lines
from cloudless.ctl.commands.logs.command import LogReader, request_of
from cloudless.ctl.output import table

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2
    from cloudless.ctl.commands.dashboard.program import Dashboard

LINES_KEPT: Final = 5_000
LINES_FIRST: Final = 500  # per replica
REPLICAS_MAX: Final = 10
_ESCAPE: Final = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)?|.)?")


def clean(line: bytes) -> str:
    """Strips all terminal control sequences from a line, including colours."""
    return table.safe(_ESCAPE.sub("", line.decode(errors="replace").expandtabs()))


class LogScreen(Screen[None]):
    """Follows the logs of some replicas until the screen is closed. It scrolls automatically unless the user has
    scrolled up."""

    app: Dashboard
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("q,escape", "app.leave", "Back"),
        Binding("j", "scroll(1)", show=False),
        Binding("k", "scroll(-1)", show=False),
        Binding("g", "scroll(-1_000_000)", "Top", show=False),
        Binding("G", "scroll(1_000_000)", "End"),
        Binding("question_mark", "app.help", "Help", key_display="?"),
    ]
    DEFAULT_CSS = "LogScreen Log { overflow: auto; scrollbar-size: 1 1; }"

    shows_nodes = False

    def __init__(self, title: str, replicas: list[types_pb2.Replica]) -> None:
        super().__init__()
        more = f" (the first {REPLICAS_MAX} of {len(replicas)})" if len(replicas) > REPLICAS_MAX else ""
        self._title = f"Logs of {title}{more}"
        self._replicas = replicas[:REPLICAS_MAX]
        self._readers: list[LogReader] = []
        self._arrived: deque[str] = deque(maxlen=LINES_KEPT)

    def compose(self) -> ComposeResult:
        yield Static(f"{self._title}: nothing yet", markup=False, classes="title")
        yield Log(max_lines=LINES_KEPT)
        yield Footer(compact=True, show_command_palette=False)

    def on_mount(self) -> None:
        """Starts a thread for each replica that follows its log."""
        for replica in self._replicas:
            request = request_of(replica, container="", follow=True, tail=LINES_FIRST)
            reader = LogReader(self.app.ctl, replica, request, note=self._arrived.append)
            prefix = f"[{replica.id}] " if len(self._replicas) > 1 else ""
            self._readers.append(reader)
            threading.Thread(target=self._read, args=(reader, prefix), daemon=True).start()

    def on_unmount(self) -> None:
        """Stops all log readers when the screen closes."""
        for reader in self._readers:
            reader.stop()

    def tick(self) -> None:
        """Shows all lines that arrived since the last tick."""
        lines = [self._arrived.popleft() for _ in range(len(self._arrived))]
        if lines:
            self.query_one(".title", Static).update(self._title)
            self.query_one(Log).write_lines(lines)

    def action_scroll(self, by: int) -> None:
        self.query_one(Log).scroll_relative(y=by, animate=False)

    def _read(self, reader: LogReader, prefix: str) -> None:
        """Queues a replica's log lines for the next tick, until the log ends."""
        rest = b""
        for data in reader.chunks():
            *lines, rest = (rest + data).split(b"\n")
            self._arrived.extend(prefix + clean(line) for line in lines)
        if rest:
            self._arrived.append(prefix + clean(rest))
        if reader.error is not None:
            self._arrived.extend(prefix + line for line in error_lines(reader.error))
        else:
            self._arrived.append(f"{prefix}-- end of log")
