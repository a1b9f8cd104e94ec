"""Defines the Textual application: its screens, refresh timer and background threads."""

import queue
import threading
from collections.abc import Callable
from typing import Any, ClassVar, Final

from textual.app import App as Terminal
from textual.binding import Binding, BindingType

from cloudless.ctl.app import App
from cloudless.ctl.commands.dashboard.cache import ResourceCache
from cloudless.ctl.commands.dashboard.dialogs import MessageDialog
from cloudless.ctl.commands.dashboard.feeds import Feeds
from cloudless.ctl.commands.dashboard.overview import Overview
from cloudless.ctl.resources import Resource

TICK_S: Final = 0.25
TICK_SHARE: Final = 10  # with much to show, ticks take at most about 1/10 of the time
REST_MS_MAX: Final = 1_000


HELP: Final = """\
Lists
  1 2 3 4  nodes, workloads,
           replicas, events; or Tab
  :        a list by name: :wl, :no
           :q quits
  /        only lines with these
           words; !word: without
  0        all namespaces, or yours
  j k g G  move, as the arrows do
  Enter    details
  q Esc    back; in a list q quits

Workloads and replicas
  l  logs
  s  scale (prompts)
  r  restart (confirms)

Nodes
  c  cordon
  u  uncordon
  r  drain (confirms)
"""


class Dashboard(Terminal[None]):
    """Implements the dashboard's Textual application. `first` is the initial list; an empty `namespace` shows all."""

    ENABLE_COMMAND_PALETTE = False
    TITLE = "cloudlessctl dashboard"
    BINDINGS: ClassVar[list[BindingType]] = [Binding("ctrl+c", "quit", show=False, priority=True)]
    CSS = """
    #outage { display: none; background: $warning; color: $text; text-style: bold; padding: 0 1; height: auto;
              max-height: 3; }
    .-stale #outage { display: block; }
    .-stale Listing { color: $text-muted; }
    .title { background: $primary; color: $text; text-style: bold; padding: 0 1; height: 1; }
    Input { background: $surface; }
    """

    def __init__(self, ctl: App, *, first: Resource, namespace: str) -> None:
        super().__init__()
        self.ctl = ctl
        self.cache = ResourceCache()
        self.feeds = Feeds(ctl.client, self.cache, ctl.clock, on_fault=self.fail)
        self.namespace = namespace
        self.crash: Exception | None = None  # an unexpected exception, for the caller to report
        self._first = first
        self._done: queue.SimpleQueue[Callable[[], None]] = queue.SimpleQueue()
        self._rests_until_ms = 0

    def on_mount(self) -> None:
        """Starts the feeds, shows the overview, and starts the refresh timer."""
        self.feeds.start()
        self.push_screen(Overview(self._first, self.namespace))
        self.set_interval(TICK_S, self.tick)

    def on_unmount(self) -> None:
        self.feeds.stop()

    def tick(self) -> None:
        """Makes all screen updates, except those caused by keys."""
        if not self.is_running:
            return
        while not self._done.empty():
            self._done.get()()
        began_ms = self.ctl.clock.monotonic_ms()
        if began_ms < self._rests_until_ms:
            return
        screens: list[Any] = [screen for screen in self.screen_stack if hasattr(screen, "tick")]
        if screens and screens[-1].is_mounted:
            if screens[-1].shows_nodes and not self.feeds.shows_nodes:
                self.feeds.hurry()
            self.feeds.shows_nodes = screens[-1].shows_nodes
            screens[-1].tick()
        ended_ms = self.ctl.clock.monotonic_ms()
        self._rests_until_ms = ended_ms + min((ended_ms - began_ms) * TICK_SHARE, REST_MS_MAX)

    def background[T](self, work: Callable[[], T], then: Callable[[T], None]) -> None:
        """Runs `work` in a daemon thread, then calls `then` with its result on the UI thread."""

        def run() -> None:
            """Runs `work` and queues `then` with its result, or fails the dashboard on an exception."""
            try:
                result = work()
            except Exception as error:  # a bug: `work` returns API errors as results
                self.fail(error)
                return
            self._done.put(lambda: then(result))

        threading.Thread(target=run, daemon=True).start()

    def fail(self, error: Exception) -> None:
        """Exits the program with an exception from another thread."""
        self._done.put(lambda: self._handle_exception(error))

    def action_help(self) -> None:
        self.push_screen(MessageDialog(HELP))

    def action_leave(self) -> None:
        self.pop_screen()

    def _handle_exception(self, error: Exception) -> None:
        """Records the first exception as the crash, and passes it to Textual's handler."""
        self.crash = self.crash or error
        super()._handle_exception(error)

    def _fatal_error(self) -> None:
        """Exits without the traceback and local variables that Textual would print."""
        self._close_messages_no_wait()
