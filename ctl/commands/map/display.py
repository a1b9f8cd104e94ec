"""Shows the state of `map`: a progress bar on a terminal, an occasional line elsewhere, and a summary."""

import signal
import sys
from collections import deque
from typing import Any, Final

from cloudless.batch import halting
from cloudless.batch.model import COLLECTING, MapResult, MapSummary, Observer
from cloudless.ctl.app import App
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.table import safe
from cloudless.ctl.terminal import questions
from cloudless.wording import counted, listed, span

LOG_EVERY_MS: Final = 30_000
FAILURES_SHOWN: Final = 20
_BAR_CHARS: Final = 16
_RATE_WINDOW_MS: Final = 60_000
_NODES_SHOWN: Final = 6
_SLOWEST_SHOWN: Final = 2
_INPUT_CHARS: Final = 24
_NAMED_AFTER_S: Final = 3.0
_SLOW_S: Final = 15.0


def _parts(summary: MapSummary) -> str:
    """Returns the number of items that each node has done, busiest first, as text."""
    parts = sorted(summary.by_node.items(), key=lambda pair: (-pair[1], pair[0]))
    shown = [f"{node} {count}" for node, count in parts[:_NODES_SHOWN]]
    if len(parts) > _NODES_SHOWN:
        shown.append(f"{len(parts) - _NODES_SHOWN} more")
    return ", ".join(shown)


def _slowest(summary: MapSummary) -> str:
    """Returns the slowest running items as text. A long input keeps its end, where the name of a file is."""
    named = []
    for item in summary.slowest[: min(_SLOWEST_SHOWN, summary.pending)]:
        if item.seconds >= _NAMED_AFTER_S:
            text = item.input if len(item.input) <= _INPUT_CHARS else "..." + item.input[3 - _INPUT_CHARS :]
            named.append(f"{safe(text)} ({item.node}, {span(round(item.seconds * 1000))})")
    return f"slowest: {', '.join(named)}" if named else ""


def status_line(summary: MapSummary, per_s: float, activity: str) -> str:
    """Returns the progress line. It omits the rate and the time left once no item waits for a slot, as they would
    mislead."""
    ended = summary.total - summary.pending
    filled = _BAR_CHARS * ended // max(summary.total, 1)
    words = [f"[{'#' * filled}{'.' * (_BAR_CHARS - filled)}] {ended}/{summary.total}"]
    if summary.failed:
        words.append(f"{len(summary.failed)} failed")
    if 0 < summary.pending <= len(summary.slowest):
        words.append(f"{summary.pending} running")
    elif per_s:
        rate = f"{per_s:.1f}/s" if per_s >= 0.5 else f"{per_s * 60:.1f}/min"
        words += [rate, f"{span(max(1000, round(summary.pending / per_s * 1000)))} left"]
    return "  ".join(filter(None, (*words, activity, _slowest(summary), _parts(summary))))


class Display(Observer):
    """Shows a batch's progress and outputs. With `keeps`, it collects the results for `data` instead of printing
    them."""

    def __init__(self, app: App, *, keeps: bool) -> None:
        self._app, self._keeps, self._progress = app, keeps, Progress(app)
        self._started_ms = self._logged_ms = app.clock.monotonic_ms()
        self._samples: deque[tuple[int, int]] = deque()  # the time, and the items that had ended
        self._kept: list[MapResult] = []
        self._alike: dict[str, list[str]] = {}  # the inputs of the failures that were shown, and of equal ones
        self._has_named_logs = self._must_interrupt = self._has_detached = False
        self.summary: MapSummary | None = None

    def note(self, text: str) -> None:
        """Clears the progress bar, and prints the note."""
        self._progress.clear()
        self._app.note(text)

    def confirm(self, question: str) -> bool | None:
        self._progress.clear()
        return questions.answer_at_terminal(self._app, question, is_cancelled=lambda: self._must_interrupt)

    def defer_interrupt(self, number: int) -> bool:
        """Takes a Ctrl-C if the batch has files to hand over, and returns whether it did. `activity` then raises the
        interrupt. The usual handler would end the program before large files are sent, and may leave gRPC unusable."""
        self._must_interrupt = number == signal.SIGINT and self.summary is not None and self.summary.needs_client
        return self._must_interrupt

    def activity(self, summary: MapSummary | None, text: str) -> None:
        """Updates the progress line, and raises the KeyboardInterrupt that `defer_interrupt` has postponed."""
        if self._must_interrupt:
            self._must_interrupt = False
            raise KeyboardInterrupt
        self.summary, now_ms = summary or self.summary, self._app.clock.monotonic_ms()
        if summary is not None:
            self._name_logs(summary)
        # Earlier results come faster than items run, so they must not count for the time that is left.
        per_s = 0.0 if summary is None or text == COLLECTING else self._rate(summary, now_ms)
        line = text if summary is None else status_line(summary, per_s, text)
        self._progress.show(line)
        if not self._progress.is_live and now_ms - self._logged_ms >= LOG_EVERY_MS:
            self._logged_ms = now_ms
            self._app.note(line)

    def _name_logs(self, summary: MapSummary) -> None:
        """Tells once how to see what a slow item does."""
        if self._has_named_logs or not summary.slowest or (item := summary.slowest[0]).seconds < _SLOW_S:
            return
        from cloudless.ctl.resources.run.calls import command

        self._has_named_logs = True
        is_one_word = item.input.isprintable() and 0 < len(item.input) <= 200 and not item.input.startswith("-")
        words = ("logs", f"batch/{summary.batch}", *([item.input] if is_one_word else []), "-f")
        self.note(f"note: `{command(self._app, self._app.namespace, *words)}` follows the output of the slowest item")

    def _rate(self, summary: MapSummary, now_ms: int) -> float:
        """Returns the items per second over the last minute, or since the last but two results if items take longer."""
        samples, ended = self._samples, summary.succeeded + len(summary.failed)
        if not samples or samples[-1][1] != ended:
            samples.append((now_ms, ended))
        while len(samples) > 3 and now_ms - samples[1][0] > _RATE_WINDOW_MS:
            samples.popleft()
        return (ended - samples[0][1]) * 1000 / max(now_ms - samples[0][0], 1)

    def result(self, result: MapResult) -> None:
        """Keeps the result for the final data output, or else prints its standard output. It shows a failure."""
        if self._keeps:
            self._kept.append(result)
        elif result.stdout:
            self._progress.clear()
            if sys.stdout.isatty():
                self._app.print(result.stdout.decode(errors="replace"), end="")
            else:
                sys.stdout.flush()
                sys.stdout.buffer.write(result.stdout)
                sys.stdout.buffer.flush()
        if result.error:
            self._show_failure(result)

    def _show_failure(self, failure: MapResult) -> None:
        """Prints a failure with its last lines, unless an equal one was printed."""
        if (signature := halting.signature_of(failure)) in self._alike:
            self._alike[signature].append(failure.input)
        elif len(self._alike) < FAILURES_SHOWN:
            self._alike[signature] = [failure.input]
            cause, separator, remedy = failure.error.partition("; ")
            where = f" on {failure.node}" if failure.node else ""
            self.note(f"failed: {failure.input}: {cause}{where}{separator}{remedy}")
            for line in failure.last_lines:
                self.note(f"    {line}")
            if failure.directory is not None:
                self.note(f"    its files: {failure.directory}")

    def clear(self) -> None:
        self._progress.clear()

    def report(self, summary: MapSummary) -> None:
        """Prints the failed items that were not shown, and the final summary."""
        for shown, *others in self._alike.values():
            if others:
                self.note(f"failed like {shown}: {listed(others, FAILURES_SHOWN)}")
        if (more := len(summary.failed) - sum(map(len, self._alike.values()))) > 0:
            self.note(f"{counted(more, 'more item')} failed; -o json lists all")
        took = span(max(1000, self._app.clock.monotonic_ms() - self._started_ms))
        words = [f"{summary.succeeded:,} of {counted(summary.total, 'item')} done in {took}"]
        if summary.by_node:
            words[0] += f" ({_parts(summary)})"
        if summary.earlier:
            words.append(f"{summary.earlier} had a result already")
        if summary.failed:
            words.append(f"{len(summary.failed)} failed")
        self.note(", ".join(words))
        if summary.halted and summary.pending:
            self.note(f"{summary.halted}, so {counted(summary.pending, 'item')} did not run or finish")
        if summary.hint:
            self.note(f"hint: {summary.hint}")

    def detached(self) -> None:
        """Tells the user, once, that the batch goes on, and how to collect or cancel it."""
        summary = self.summary
        if summary is not None and summary.is_submitted and not summary.halted and not self._has_detached:
            self._has_detached = True
            self.note(
                f"{summary.outlook}. The same command collects its results and sends what is "
                f"missing; `cloudlessctl map --cancel {summary.batch}` ends it."
            )

    def data(self, summary: MapSummary, *, keeps_order: bool = False) -> dict[str, Any]:
        """Returns the summary and the kept results as a dict for structured output."""
        counts = {"total": summary.total, "earlier": summary.earlier, "succeeded": summary.succeeded}
        counts |= {"failed": len(summary.failed), "pending": summary.pending}
        kept = sorted(self._kept, key=lambda result: result.number) if keeps_order else self._kept
        data = {"batch": summary.batch, **counts, "nodes": summary.by_node, "items": list(map(_plain, kept))}
        traffic = summary.traffic
        data["bytes"] = {
            "sentDirectly": traffic.sent_directly,
            "receivedDirectly": traffic.received_directly,
            "sentRelayed": traffic.sent_relayed,
            "receivedRelayed": traffic.received_relayed,
        }
        return data | ({"halted": summary.halted} if summary.halted else {})


def _plain(result: MapResult) -> dict[str, object]:
    """Returns an item's result as a dictionary for JSON, leaving out the optional fields that are empty."""
    fields: dict[str, Any] = {
        "directory": str(result.directory or ""),
        "stdout": result.stdout.decode(errors="replace"),
    }
    fields |= {"error": result.error, "code": result.code, "lastLines": list(result.last_lines)}
    return {"input": result.input, "node": result.node, "seconds": result.seconds} | {
        name: value for name, value in fields.items() if value
    }
