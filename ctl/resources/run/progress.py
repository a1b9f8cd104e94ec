"""Shows a run's progress on stderr: its graph, redrawn in place, on a terminal; elsewhere a line for each change."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Sequence
from typing import Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.ctl.resources.run import calls, status

_DETAIL_CHARS: Final = 300
_STATE_COLUMN: Final = 2


class Lines:
    def __init__(self, app: App) -> None:
        self._app = app
        self._steps: dict[str, str] = {}
        self._hints: list[str] = []
        self._queued = False

    def show(self, run: Any) -> None:
        if run.phase == "Queued" and not self._queued:
            self._app.note(f"run/{run.id} is queued behind other runs of {run.workflow}")
        self._queued = run.phase == "Queued"
        tokens, changed = status.tokens_by_step(run), []
        scopes = {step.scope for step in run.steps}  # each ends after its steps, though in the same millisecond
        for step in run.steps:
            detail = status.cut(status.detail(step, tokens.get(step.id), None), _DETAIL_CHARS)
            took = f" in {status.took(step, 0)}" if step.ended_ms and step.state in ("succeeded", "failed") else ""
            line = f"{step.id}: {step.state}{took}" + (f" ({detail})" if detail else "")
            if step.state != "pending" and self._steps.get(step.id) != line:
                changed.append(((step.ended_ms or sys.maxsize, bool(step.ended_ms) and step.id in scopes), line))
            self._steps[step.id] = line
        hints = status.hints(self._app, run)
        ordered = (line for _, line in sorted(changed, key=lambda each: each[0]))
        for line in (*ordered, *(f"hint: {each}" for each in hints if each not in self._hints)):
            self._app.note(table.safe(line))
        self._hints = hints

    def close(self) -> None:
        pass


class Live:
    """A thread redraws it every second, so that times advance while nothing happens."""

    def __init__(self, app: App) -> None:
        self._app = app
        self._run: Any = None
        self._drawn: Sequence[Any] = ()
        self._shown: list[str] = []
        self._height = 0
        self._lock = threading.Lock()
        self._closed = threading.Event()
        threading.Thread(target=self._tick, daemon=True).start()

    def show(self, run: Any) -> None:
        from cloudless.ctl.resources.run import drawing

        self._drawn = self._drawn or drawing.lines(calls.graph_of(self._app, run.namespace, run.workflow, run.version))
        self._run = run
        self._draw()

    def close(self) -> None:
        with self._lock:
            self._closed.set()

    def _tick(self) -> None:
        while not self._closed.wait(1):
            if self._run is not None:
                self._draw()

    def _draw(self) -> None:
        with self._lock:
            size = os.get_terminal_size(sys.stderr.fileno())
            columns, rows = size.columns or 80, size.lines or 24
            lines, height = frame(self._app, self._drawn, self._run, columns=columns, rows=rows)
            if lines != self._shown and not self._closed.is_set():
                up = f"\x1b[{self._height}A" if self._height else ""
                sys.stderr.write(f"{up}\r\x1b[J" + "".join(f"{line}\n" for line in lines))
                sys.stderr.flush()
                self._shown, self._height = lines, height


def frame(app: App, drawn: Sequence[Any], run: Any, *, columns: int, rows: int) -> tuple[list[str], int]:
    """The lines, and the rows that they take. They fit the screen, or the cursor could not go back to the first."""
    from cloudless.ctl.resources.run import drawing

    def height(lines: Sequence[str]) -> int:
        return sum(max(table.width(line) - 1, 0) // columns + 1 for line in lines)

    now_ms = app.clock.now_ms()
    hints = [table.safe(f"hint: {each}") for each in status.hints(app, run)]  # never cut: they are copied
    while hints and height(hints) > rows // 2:
        hints.pop()
    cells, room = drawing.of_run(drawn, run, now_ms), max(rows - height(hints) - 2, 0)
    if len(cells) > room:  # only the steps that need attention, without lines that would lead nowhere
        wanted = {step.id for step in run.steps if step.state in (*status.ACTIVE, "failed")}
        pairs = zip(drawn, cells, strict=True)
        cells = [[line.node.id, *row[1:]] for line, row in pairs if line.node and line.node.id in wanted][:room]
    texts = [_fitted(line, columns) for line in table.layout((), cells, show_header=False)]
    if app.colour(sys.stderr):
        texts = [table.with_colour(text, row[_STATE_COLUMN]) for text, row in zip(texts, cells, strict=True)]
    summary = f"run/{run.id} {status.phase(run)} {status.took(run, now_ms)}: {status.tally(run)}"
    return [*texts, _fitted(summary, columns), *hints], len(texts) + 1 + height(hints)


def _fitted(line: str, columns: int) -> str:
    line = line[: columns - 1]
    while table.width(line) >= columns:
        line = line[:-1]
    return line


def on_stderr(app: App) -> Lines | Live:
    return Live(app) if sys.stderr.isatty() and app.environment.get("TERM") != "dumb" else Lines(app)
