"""The console in Chromium, on a fabric of 5,000 nodes and 10,000 replicas that keeps changing (`console_load`).

A list is shown when its table has all its rows, counted from the request for the page. Filtering, sorting and scrolling
are timed inside the page, until the frame after the one that shows the result. The heap is read after a collection.

    .venv/bin/python test/bench/bench_console.py [--watch SECONDS]
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from console_load import NODES, REPLICAS, WORKLOADS
from playwright.sync_api import CDPSession, Page

from cloudless.testing.bench import Report, sample
from cloudless.testing.browser.console_browser import Logins, Visits, chromium

LISTS = {"workloads": WORKLOADS, "nodes": NODES, "replicas": REPLICAS}
FILTERS = {"nodes": ("n0012", "laptop", "z3"), "replicas": ("app-12", "app-4", "r0007")}
SCRIPT_KB_MAX = 300
RESPONSE_MS_MAX = 200  # what Chromium's Interaction to Next Paint calls good
HEAP_GROWTH_MAX = 1.25
HEAP_SAMPLES = 8

ROWS = "(Number(document.querySelector('table')?.getAttribute('aria-rowcount')) - 1)"
SCRIPT_BYTES = """performance.getEntriesByType("resource")
  .filter((entry) => entry.name.endsWith(".js")).reduce((sum, entry) => sum + entry.encodedBodySize, 0)"""
TIMED = """async (argument) => {
  const frame = () => new Promise(requestAnimationFrame);
  const table = () => document.querySelector("table");
  const began = performance.now();
  %s
  while (!done()) await frame();
  await frame();
  return performance.now() - began;
}"""
FILTER = (
    TIMED
    % f"""const input = document.querySelector("input[type=search]"), before = {ROWS};
  Object.getOwnPropertyDescriptor(HTMLInputElement.prototype, "value").set.call(input, argument);
  input.dispatchEvent(new Event("input", {{bubbles: true}}));
  const done = () => Math.abs({ROWS} - before) > before / 2;"""
)
SORT = (
    TIMED
    % """const first = () => table().querySelector(".row-link").textContent, before = first();
  table().querySelector("th button").click();
  const done = () => first() !== before;"""
)
SCROLL = (
    TIMED
    % """scrollTo(0, argument * (document.documentElement.scrollHeight - innerHeight));
  const done = () => document.elementFromPoint(innerWidth / 2, innerHeight / 2).closest("tr[aria-rowindex]");"""
)
WATCH_TASKS = """window.longTasks = [];
  new PerformanceObserver((list) => longTasks.push(...list.getEntries().map((task) => task.duration)))
    .observe({type: "longtask"})"""


@contextmanager
def large_fabric() -> Iterator[Path]:
    """The admin's contexts file."""
    with tempfile.TemporaryDirectory(prefix="bench-console-") as directory:
        argv = [sys.executable, str(Path(__file__).with_name("console_load.py")), directory]
        with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout is not None
            if not (path := process.stdout.readline().strip()):
                raise SystemExit("the coordinator did not start")
            yield Path(path)


def load_s(page: Page, name: str) -> float:
    began = time.perf_counter()
    page.goto(f"/{name}")
    page.wait_for_function(f"() => {ROWS} >= {LISTS[name] * 0.99}")  # a few replicas are being replaced
    return time.perf_counter() - began


def interact(page: Page, name: str, report: Report) -> None:
    timings = {
        "filter": [page.evaluate(FILTER, text) for word in FILTERS[name] * 2 for text in (word, "")],
        "sort": [page.evaluate(SORT) for _ in range(6)],
        "scroll": [page.evaluate(SCROLL, step * 0.37 % 1) for step in range(1, 21)],
    }
    for what, values in timings.items():
        found = sample(values)
        report.row(f"{name}: {what}", found, bar=f"under {RESPONSE_MS_MAX} ms", met=found.median < RESPONSE_MS_MAX)


def memory(session: CDPSession) -> tuple[float, int]:
    """The heap in MB, and the DOM nodes, detached ones included."""
    session.send("HeapProfiler.collectGarbage")
    return session.send("Runtime.getHeapUsage")["usedSize"] / 1e6, session.send("Memory.getDOMCounters")["nodes"]


def watch(page: Page, seconds: float, report: Report) -> None:
    session = page.context.new_cdp_session(page)
    received: list[int] = []
    session.on("Network.webSocketFrameReceived", lambda event: received.append(changes_in(event)))
    session.send("Network.enable")
    series, tasks = [], []
    page.evaluate(WATCH_TASKS)
    began = time.perf_counter()
    for number in range(HEAP_SAMPLES):
        page.evaluate(SCROLL, number / HEAP_SAMPLES)
        page.evaluate("longTasks.length = 0")  # the collection is not the page's work
        page.wait_for_timeout(seconds * 1000 / HEAP_SAMPLES)
        tasks += page.evaluate("longTasks")
        series.append(memory(session))
    heaps = [heap for heap, _ in series]
    print("heap in MB over time:", *(f"{heap:.1f}" for heap in heaps))
    report.row("changes that the page received", sample([sum(received) / (time.perf_counter() - began)], "/s"))
    report.row("time in tasks of over 50 ms", sample([sum(tasks) / seconds / 10], "%"))
    first = sample(heaps[: HEAP_SAMPLES // 2], "MB")
    second = sample(heaps[HEAP_SAMPLES // 2 :], "MB")
    report.row(f"heap in the first {seconds / 2:.0f} s", first)
    bounded = second.median < first.median * HEAP_GROWTH_MAX
    report.row(f"heap in the next {seconds / 2:.0f} s", second, base=first, bar="bounded", met=bounded)
    report.row("DOM nodes", sample([nodes for _, nodes in series], ""))


def changes_in(event: dict[str, dict[str, str]]) -> int:
    return event["response"]["payloadData"].count('"synced"')


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--watch", type=float, default=40, metavar="SECONDS", help="how long to watch the memory")
    options = parser.parse_args()
    report = Report("console", f"The console with {NODES:,} nodes and {REPLICAS:,} replicas of {WORKLOADS} workloads")
    with ExitStack() as stack:
        context_file = stack.enter_context(large_fabric())
        visits = Visits(stack.enter_context(chromium()))
        page = Logins(stack).page(visits, context_file, "/")
        page.locator("tbody tr").first.wait_for()
        page.wait_for_function("() => !document.querySelector('[aria-busy=true]')")
        report.row("overview: shown", sample([page.evaluate("performance.now()") / 1000], "s"))
        script = sample([page.evaluate(SCRIPT_BYTES) / 1000], "KB")
        met = 0 < script.median < SCRIPT_KB_MAX
        report.row("overview: compressed script", script, bar=f"under {SCRIPT_KB_MAX} KB", met=met)
        for name in LISTS:
            report.row(f"{name}: shown", sample([load_s(page, name)], "s"))
            if name in FILTERS:
                interact(page, name, report)
        watch(page, options.watch, report)
        if visits.problems:
            raise SystemExit("\n".join(visits.problems))
    report.write()


if __name__ == "__main__":
    main()
