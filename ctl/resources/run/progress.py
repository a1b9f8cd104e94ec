"""Shows a run's progress on stderr: its graph, redrawn in place, on a terminal; elsewhere a line for each change."""

import contextlib
import itertools
import os
import sys
import threading
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.ctl.resources.run import calls, obstacles, status

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2

_DETAIL_CHARS: Final = 300
_OBSTACLES_PERIOD_S: Final = 5
_STATE_COLUMN: Final = 2


class ProgressView:
    """Shows a run's progress. A thread redraws it every second, because times advance and jobs get stuck while the run
    is unchanged."""

    def __init__(self, app: App) -> None:
        """Starts the background thread that refreshes the view."""
        self._app = app
        self._run: Any = None
        self._obstacles: list[str] = []
        self._lock = threading.Lock()
        self._closed = threading.Event()
        threading.Thread(target=self._tick, daemon=True).start()

    def show(self, run: run_pb2.WorkflowRun) -> None:
        """Keeps the run as the latest state, and draws it with its advice."""
        with self._lock:
            if not any(token.executor in ("job", "call") for token in run.tokens):
                self._obstacles = []
            self._run = run
            self._draw(self._advice(run))

    def close(self) -> None:
        """Signals the refresh thread to stop, and draws nothing."""
        with self._lock:
            self._closed.set()

    def _tick(self) -> None:
        """Redraws once a second until closed, and periodically refreshes the run's obstacles."""
        for second in itertools.count(1):
            if self._closed.wait(1):
                return
            if (run := self._run) is None:
                continue
            with contextlib.suppress(ValueError, OSError):  # the channel or the stream has closed meanwhile
                found = self._obstacles if second % _OBSTACLES_PERIOD_S else obstacles.of(self._app, run)
                with self._lock:
                    if self._run is run and not self._closed.is_set():
                        self._obstacles = found
                        self._draw(self._advice(run))

    def _advice(self, run: run_pb2.WorkflowRun) -> list[str]:
        """Returns the run's undelivered notices, hints and known obstacles."""
        undelivered = (f"could not deliver {text}" for text in status.undelivered(run))
        return [*undelivered, *status.hints(self._app, run), *self._obstacles]

    def _draw(self, hints: list[str]) -> None:
        raise NotImplementedError


class LineView(ProgressView):
    def __init__(self, app: App) -> None:
        self._steps: dict[str, str] = {}
        self._hints: list[str] = []
        self._queued = False
        super().__init__(app)

    def _draw(self, hints: list[str]) -> None:
        """Prints a line for each step that has changed, and for each new hint."""
        run = self._run
        if run.phase == "Queued" and not self._queued and obstacles.is_behind_others(self._app, run):
            self._queued = True
            self._app.note(f"run/{run.id} is queued: {run.workflow} limits its active runs")
        tokens, changed = status.tokens_by_step(run), []
        scopes = {step.scope for step in run.steps}  # each ends after its steps, though in the same millisecond
        for step in run.steps:
            detail = status.cut(status.detail(step, tokens.get(step.id), None), _DETAIL_CHARS)
            timed = step.started_ms and step.ended_ms and step.state in ("succeeded", "failed")
            line = f"{status.step_name(step.id)}: {step.state}" + (f" in {status.took(step, 0)}" if timed else "")
            line += f" ({detail})" if detail else ""
            if step.state != "pending" and self._steps.get(step.id) != line:
                changed.append(((step.ended_ms or sys.maxsize, bool(step.ended_ms) and step.id in scopes), line))
            self._steps[step.id] = line
        ordered = (line for _, line in sorted(changed, key=lambda change: change[0]))
        for line in (*ordered, *(f"hint: {hint}" for hint in hints if hint not in self._hints)):
            self._app.note(table.safe(line))
        self._hints = hints


class LiveView(ProgressView):
    def __init__(self, app: App) -> None:
        self._drawn: Sequence[Any] = ()
        self._shown: list[str] = []
        self._height = 0
        super().__init__(app)

    def _draw(self, hints: list[str]) -> None:
        """Redraws the run's graph in place on stderr, if it has changed."""
        from cloudless.ctl.resources.run import drawing

        app, run = self._app, self._run
        self._drawn = self._drawn or drawing.lines(calls.graph_of(app, run.namespace, run.workflow, run.version))
        size = os.get_terminal_size(sys.stderr.fileno())
        lines, height = frame(app, self._drawn, run, hints, columns=size.columns or 80, rows=size.lines or 24)
        if lines != self._shown:
            up = f"\x1b[{self._height}A" if self._height else ""
            sys.stderr.write(f"{up}\r\x1b[J" + "".join(f"{line}\n" for line in lines))
            sys.stderr.flush()
            self._shown, self._height = lines, height


def frame(
    app: App, drawn: Sequence[Any], run: run_pb2.WorkflowRun, hints: list[str], *, columns: int, rows: int
) -> tuple[list[str], int]:
    """Returns the lines of one frame, and their height. They must fit the screen, or the cursor cannot return to the
    first."""
    from cloudless.ctl.resources.run import drawing

    def height(lines: Sequence[str]) -> int:
        return sum(max(table.width(line) - 1, 0) // columns + 1 for line in lines)

    now_ms = app.clock.now_ms()
    hints = [table.safe(f"hint: {hint}") for hint in hints]  # not truncated: users copy them
    while hints and height(hints) > rows // 2:
        hints.pop()
    cells, room = drawing.of_run(drawn, run, now_ms), max(rows - height(hints) - 2, 0)
    if len(cells) > room:  # only the steps that need attention, without lines that would lead nowhere
        wanted = {step.id for step in run.steps if step.state in (*status.ACTIVE, "failed")}
        pairs = zip(drawn, cells, strict=True)
        cells = [
            [status.step_name(line.node.id), *row[1:]] for line, row in pairs if line.node and line.node.id in wanted
        ][:room]
    texts = [_fitted(line, columns) for line in table.layout((), cells, show_header=False)]
    if app.colour(sys.stderr):
        texts = [table.with_colour(text, row[_STATE_COLUMN]) for text, row in zip(texts, cells, strict=True)]
    summary = f"run/{run.id} {status.phase(run)} {status.took(run, now_ms)}: {status.tally(run)}"
    return [*texts, _fitted(summary, columns), *hints], len(texts) + 1 + height(hints)


def _fitted(line: str, columns: int) -> str:
    """Cuts the line, without an ellipsis, until it is narrower than the columns."""
    line = line[: columns - 1]
    while table.width(line) >= columns:
        line = line[:-1]
    return line


def on_stderr(app: App) -> ProgressView:
    """Returns the view that suits standard error: a live graph on a terminal, otherwise lines."""
    return LiveView(app) if sys.stderr.isatty() and app.environment.get("TERM") != "dumb" else LineView(app)
