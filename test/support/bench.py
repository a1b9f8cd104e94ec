"""Supports the benchmarks with timing, result tables, and JSON output under `build/bench`."""

import contextlib
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

RESULTS = Path(__file__).resolve().parents[2] / "build" / "bench"
_TICKS = os.sysconf("SC_CLK_TCK")
_START_S = 30.0


@dataclass(frozen=True)
class Sample:
    """Holds the statistics of a repeated measurement, all in `unit`."""

    median: float
    minimum: float
    p99: float
    runs: int
    unit: str = "ms"


def sample(values: Sequence[float], unit: str = "ms") -> Sample:
    """Summarizes the values as their median, minimum, 99th percentile and count."""
    ordered = sorted(values)
    last = ordered[min(len(ordered) - 1, round(0.99 * (len(ordered) - 1)))]
    return Sample(statistics.median(ordered), ordered[0], last, len(ordered), unit)


def timed_ms(action: Callable[[], object], *, runs: int, warm: int = 1) -> Sample:
    """Measures the wall time of `action`, after `warm` runs that do not count."""
    for _ in range(warm):
        action()
    values = []
    for _ in range(runs):
        began = time.perf_counter()
        action()
        values.append((time.perf_counter() - began) * 1000)
    return sample(values)


class Report:
    """Collects the rows of one benchmark. A row with `base` shows the ratio to it; one with `bar` shows whether that is
    met."""

    def __init__(self, name: str, title: str) -> None:
        self.name = name
        self.title = title
        self._rows: list[dict[str, Any]] = []

    def row(self, what: str, value: Sample, *, base: Sample | None = None, bar: str = "", met: bool = True) -> None:
        """Adds a result row, with its ratio to the base and whether it met its target."""
        ratio = value.median / base.median if base is not None and base.median else None
        self._rows.append({"what": what, **asdict(value), "ratio": ratio, "bar": bar, "met": met if bar else None})

    def write(self) -> None:
        """Prints the table and stores the JSON."""
        print(f"{self.title}\n")
        print(f"  {'':<44}{'median':>12}{'min':>12}{'p99':>12}  {'ratio':>6}")
        for row in self._rows:
            ratio = f"{row['ratio']:.2f}" if row["ratio"] is not None else ""
            verdict = f"  {row['bar']}: {'met' if row['met'] else 'NOT met'}" if row["bar"] else ""
            figures = "".join(f"{row[key]:>8.1f} {row['unit']:<3}" for key in ("median", "minimum", "p99"))
            print(f"  {row['what']:<44}{figures}  {ratio:>6}{verdict}")
        print()
        RESULTS.mkdir(parents=True, exist_ok=True)
        (RESULTS / f"{self.name}.json").write_text(json.dumps({"title": self.title, "rows": self._rows}, indent=2))


def cpu_s(pid: int, *, children: bool = False) -> float:
    """Returns the CPU seconds that a process has used so far; with `children`, including those of the children it has
    reaped."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    # The clock that clock_getcpuclockid(3) names. An idle process uses only a few of /proc's 10 ms ticks.
    own_s = time.clock_gettime(~pid << 3 | 2)
    return own_s + (sum(map(int, fields[13:15])) / _TICKS if children else 0)


def bind(pid: int, cores: Iterable[int]) -> None:
    """Pins a process and its current threads to these cores."""
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread.name), cores)


def start_coordinator(
    directory: Path, *, metrics: str = "", settings: Mapping[str, str] | None = None
) -> tuple[subprocess.Popen[bytes], Path]:
    """Starts the coordinator of a new fabric on ephemeral ports, and returns its process and data directory once it
    listens. `metrics` is its metrics address; `settings` are keyed by flag name. Raises SystemExit with its log if it
    does not start."""
    data = directory / "coordinator"
    argv = [
        str(Path(sys.executable).parent / "cloudless-coordinator"),
        f"--data-dir={data}",
        "--listen-api=127.0.0.1:0",
        "--listen-enroll=127.0.0.1:0",
        "--listen-member=127.0.0.1:0",
        f"--metrics-listen={metrics}",
        *(f"--{name}={value}" for name, value in (settings or {}).items()),
    ]
    with (directory / "coordinator.log").open("wb") as log:
        process = subprocess.Popen(argv, stdout=log, stderr=log)
    deadline = time.monotonic() + _START_S
    while not (data / "listen.json").exists():
        if process.poll() is not None or time.monotonic() > deadline:
            process.kill()
            raise SystemExit((directory / "coordinator.log").read_text())
        time.sleep(0.02)
    return process, data
