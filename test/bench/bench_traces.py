"""Measures the cost of tracing on a coordinator under load, in writes per second.

One coordinator switches its tracing mode every two seconds, so other load affects all modes equally. `on` is the
default sampling once an endpoint is set (`TracingConfig`), and `every trace` keeps all traces. The verdict uses the
sums over all turns. `server` is the coordinator's CPU time per write, which is the better metric on a busy machine.

.venv/bin/python test/bench/bench_traces.py [--rounds 15] [--seconds 2]
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import uvloop

from cloudless import contexts
from cloudless.api.v1 import control_pb2
from cloudless.config import TracingConfig
from cloudless.coordinator import main as coordinator
from cloudless.observe import tracing
from cloudless.testing.bench import RESULTS, Report, cpu_s, sample
from cloudless.testing.fixtures.collector import running_collector
from cloudless.testing.load.grpc_calls import UnaryLoad, latencies_of

SERVICE = "/cloudless.api.v1.WorkloadService/"
IN_FLIGHT = 64
NAMES = 200
LOSS_MAX = 0.05
SWITCHED = "switched"
DEFAULT = TracingConfig()
STATES: dict[str, Callable[[], tracing.Sampler | None]] = {
    "off": lambda: None,
    "on": lambda: tracing.Sampler(DEFAULT.sample_ratio, DEFAULT.spans_per_s),
    "every trace": tracing.Sampler,
}


@dataclass
class Turns:
    """The turns of one tracing mode."""

    per_s: list[float] = field(default_factory=list)
    writes: int = 0
    seconds: float = 0.0
    server_s: float = 0.0

    def all_per_s(self) -> float:
        return self.writes / self.seconds


def serve(flags: list[str]) -> int:
    """The server process: a coordinator that reads its tracing mode from standard input."""

    def follow() -> None:
        for line in sys.stdin:
            tracing.switch(STATES[line.strip()]())
            print(SWITCHED, flush=True)

    threading.Thread(target=follow, daemon=True).start()
    return coordinator.run(flags, os.environ)


def start(directory: Path, endpoint: str) -> subprocess.Popen[str]:
    listeners = [f"--listen-{name}=127.0.0.1:0" for name in ("api", "enroll", "member")]
    flags = [f"--data-dir={directory}", "--metrics-listen=", f"--tracing-otlp-endpoint={endpoint}", *listeners]
    with (directory.parent / "coordinator.log").open("wb") as log:
        process = subprocess.Popen(
            [sys.executable, __file__, "--serve", *flags],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
            # Batches are sent ten times as often as by default, so that most spans are exported within their own turn.
            env={**os.environ, "OTEL_BSP_SCHEDULE_DELAY": "500"},
        )
    while not (directory / "listen.json").exists():
        if process.poll() is not None:
            raise SystemExit((directory.parent / "coordinator.log").read_text())
        time.sleep(0.02)
    return process


def switch(process: subprocess.Popen[str], state: str) -> None:
    assert process.stdin is not None
    assert process.stdout is not None
    print(state, file=process.stdin, flush=True)
    while process.stdout.readline().strip() != SWITCHED:  # it also prints the path of the first admin's context
        assert process.poll() is None, "the coordinator has ended"


def write(number: int) -> bytes:
    request = control_pb2.UpdateWorkloadRequest()
    request.metadata.name = f"w{number % NAMES}"
    request.metadata.labels["round"] = str(number)
    request.spec.containers.add(name="main", image="docker.io/library/web:1")
    return request.SerializeToString()


async def connect(data: Path) -> UnaryLoad:
    """Connects, and creates the workloads that the benchmark rewrites."""
    address = json.loads((data / "listen.json").read_text())["api"]
    credentials = contexts.load(data / "admin.yaml").get().credentials()
    request = control_pb2.ApplyWorkloadsRequest()
    for number in range(NAMES):
        manifest = request.workloads.add()
        manifest.metadata.name = f"w{number}"
        manifest.spec.containers.add(name="main", image="docker.io/library/web:1")
    seeding = await UnaryLoad.connect(address, credentials, SERVICE + "ApplyWorkloads")
    await seeding.call(request.SerializeToString())
    seeding.close()
    client = await UnaryLoad.connect(address, credentials, SERVICE + "UpdateWorkload")
    await client.call(write(0))
    return client


async def measure(process: subprocess.Popen[str], data: Path, rounds: int, seconds: float) -> dict[str, Turns]:
    client = await connect(data)
    await latencies_of(client, write, in_flight=IN_FLIGHT, seconds=seconds)
    turns = {state: Turns() for state in STATES}
    for number in range(rounds):
        for state in STATES if number % 2 else reversed(STATES):
            switch(process, state)
            server_s, began = cpu_s(process.pid), time.perf_counter()
            writes = len(await latencies_of(client, write, in_flight=IN_FLIGHT, seconds=seconds))
            took_s, turn = time.perf_counter() - began, turns[state]
            turn.per_s.append(writes / took_s)
            turn.writes += writes
            turn.seconds += took_s
            turn.server_s += cpu_s(process.pid) - server_s
    client.close()
    return turns


def report(turns: dict[str, Turns], spans: int) -> None:
    off = turns["off"]
    table = Report("traces", f"Writes, {IN_FLIGHT} in flight, with tracing on and off in turns ({spans:,} spans)")
    for state, each in turns.items():
        table.row(f"{state}: writes", sample(each.per_s, "/s"))
        server, base = (sample([one.server_s / one.writes * 1e6], "us") for one in (each, off))
        table.row(f"{state}: server, each write", server, base=base)
        lost = 1 - each.all_per_s() / off.all_per_s()
        if state == "on":
            bar = f"under {LOSS_MAX:.0%}"
            table.row("on: writes that it costs", sample([100 * lost], "%"), bar=bar, met=lost < LOSS_MAX)
    table.write()


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--rounds", type=int, default=15)
    parser.add_argument("--seconds", type=float, default=2.0, help="of each turn")
    options = parser.parse_args()
    RESULTS.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(prefix="traces-", dir=RESULTS))
    data = directory / "coordinator"
    try:
        with running_collector(keep=False) as collector:
            process = start(data, collector.endpoint)
            try:
                turns = uvloop.run(measure(process, data, options.rounds, options.seconds))
            finally:
                process.terminate()
                process.wait(20)
            report(turns, collector.count)
    finally:
        shutil.rmtree(directory)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--serve"]:
        sys.exit(serve(sys.argv[2:]))
    main()
