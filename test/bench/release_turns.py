"""The rows of `bench_release` that use a version's internals, and therefore run in its own Python.

Each imports that version's benchmark, which an older commit may lack. It yields once when it is ready, and then the
figures of each turn. The process measures a turn for each line on standard input, and prints its figures as JSON.
"""

from __future__ import annotations

import asyncio
import contextlib
import http.server
import itertools
import json
import logging
import os
import resource
import shlex
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import structlog
import uvloop

from cloudless import contexts

Turns = Iterator[dict[tuple[str, str], float]]


def cpu_s(pid: int) -> float:
    """Reads the clock that clock_getcpuclockid(3) names. Each version keeps its tools of benchmarks elsewhere."""
    return time.clock_gettime(~pid << 3 | 2)


def placement(directory: Path, _side: int, nodes: int) -> Turns:
    bench = import_module("bench_placement")
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    state, usage, _ = bench.fabric(nodes, 50)
    placed, moments = bench.placed, []

    async def timed(*arguments: object) -> None:
        await placed(*arguments)
        moments.append(time.process_time())

    bench.placed = timed
    yield {}
    while True:
        found = uvloop.run(bench.measure(Path(tempfile.mkdtemp(dir=directory)), state, usage, bench.RUNS))
        yield {
            (f"placement on {nodes:,} nodes", "ms"): found["decision"]["p50_ms"],
            ("  CPU per placement and write", "ms"): 1000 * (moments[-1] - moments[-bench.RUNS]) / (bench.RUNS - 1),
        }


def traces(directory: Path, _side: int, _size: int) -> Turns:
    bench, data = import_module("bench_traces"), directory / "coordinator"
    with bench.running_collector(keep=False) as collector, bench.start(data, collector.endpoint) as process:
        try:
            yield {}
            while True:
                turns = uvloop.run(bench.measure(process, data, 2, 1.0))
                cpu_us = {state: 1e6 * each.server_s / each.writes for state, each in turns.items()}
                yield {
                    ("writes with tracing", "/s"): turns["on"].all_per_s(),
                    ("  CPU per write", "us"): cpu_us["on"],
                    ("  that, against no tracing", "x"): cpu_us["on"] / cpu_us["off"],
                    ("  the same for every trace", "x"): cpu_us["every trace"] / cpu_us["off"],
                }
        finally:
            process.terminate()


def fan_out(_directory: Path, _side: int, items: int) -> Turns:
    bench = import_module("bench_fan_out")
    with asyncio.Runner() as runner:
        yield {}
        while True:
            before_s = time.process_time()
            seconds, coordinator_s, peak_mib, _ = bench.turn(runner, items)
            yield {
                (f"fan-out of {items:,} items", "s"): seconds,
                ("  CPU of the coordinator", "s"): coordinator_s,
                ("  CPU of the worker", "s"): time.process_time() - before_s,
                ("  peak memory of the coordinator", "MiB"): peak_mib,
            }


def ingress(directory: Path, side: int, _size: int) -> Turns:
    bench = import_module("bench_ingress")
    peers, port, target, pinned = bench.peers, bench.free_port(), bench.free_port(), directory / "haproxy"
    argv = [*peers.ON_PROXY_CORE, bench.processes.program("haproxy").path]
    pinned.write_text(f'#!/bin/sh\nexec {shlex.join(argv)} "$@"\n')
    pinned.chmod(0o755)
    settings = {"ingress-listen": f"127.0.0.1:{port}", "ingress-program": str(pinned)}
    plan = bench.AgentPlan("vps", 1, runtimes=("process",), settings=settings, labels={bench.INGRESS_LABEL: "true"})

    def turn(number: int, host: str) -> dict[tuple[str, str], float]:
        here, figures = Path(tempfile.mkdtemp(dir=directory)), {}
        with bench.running_fabric(here, tag=f"clrel{side}", agents=[plan], with_containerd=False) as fabric:
            service = bench.manifest(
                "Service", "web", {"backends": [{"addresses": [host]}], "ports": [{"port": target}]}
            )
            bench.applied_ms(fabric, port, [service, bench.ingress("all", ["first.test"])], "first.test")
            agent, coordinator = fabric.pid("agent-vps"), fabric.pid("coordinator")

            def apply(what: str, documents: list[str], last_host: str) -> None:
                def used_s() -> float:
                    return cpu_s(agent) + cpu_s(coordinator) + sum(os.times()[2:4])  # cloudlessctl is a child

                before_s = used_s()
                figures[f"apply of {what}", "s"] = bench.applied_ms(fabric, port, documents, last_host) / 1000
                figures[f"  CPU for {what}", "s"] = used_s() - before_s

            names = bench.hosts(2 * number)
            apply("1,000 routes", [bench.ingress("all", names)], names[-1])
            proxy = bench.processes.running(bench.memory.find(here / "agents/vps/ingress"))[-1]
            load = peers.load(port, names[len(names) // 2], proxy, agent, seconds=2 * bench.SECONDS)
            assert not load.failed, load
            figures["requests through an ingress", "/s"] = load.per_second
            figures["  CPU per request", "us"] = 1e6 / load.per_cpu_second
            names = bench.hosts(2 * number + 1)
            apply("1,000 ingresses", [bench.ingress(f"app{at}", [name]) for at, name in enumerate(names)], names[-1])
        return figures

    with bench.Underlay(()) as underlay, peers.replica(directory, f"{underlay.gateway}:{target}"):
        yield {}
        for number in itertools.count():
            yield turn(number, underlay.gateway)


@contextlib.contextmanager
def _coordinator_of_agents(directory: Path) -> Iterator[object]:
    bench = import_module("bench_agents")
    bench.OUT.parent.mkdir(parents=True, exist_ok=True)  # `kill` keeps the log there
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    coordinator = bench.Coordinator(Path(tempfile.mkdtemp(dir=directory)), {"network-replicas": bench.REPLICAS})
    try:
        yield coordinator
    finally:
        coordinator.kill()


def join(directory: Path, _side: int, agents: int) -> Turns:
    bench = import_module("bench_agents")
    yield {}
    while True:
        with _coordinator_of_agents(directory) as coordinator:
            row = uvloop.run(bench.join(coordinator, agents))
        yield {
            (f"{agents:,} agents join", "s"): row["ready_s"],
            ("  CPU of the coordinator", "s"): row["cpu_s"],
            ("  its memory", "MiB"): row["rss_mib"],
            ("  its traffic", "MiB"): row["wire_mib"],
        }


def reconnect(directory: Path, _side: int, agents: int) -> Turns:
    bench = import_module("bench_agents")

    async def turn() -> dict[tuple[str, str], float]:
        listening, admin = coordinator.listening, contexts.load(coordinator.data / "admin.yaml").get().credentials()
        fabric = bench.Bench(coordinator.process.pid, listening["api"], listening["metrics"], admin)
        try:
            await fabric.connect(await fabric.enrol(listening["enroll"], agents))
            await fabric.until_ready(120)
            await fabric.replica_on_each(keep=True)
            coordinator.kill()
            await fabric.until(lambda: all(agent.lost for agent in fabric.agents), 60)
            returning = asyncio.gather(*map(fabric.reconnect, range(agents)))
            await asyncio.to_thread(coordinator.start)
            began, start_s = time.perf_counter(), cpu_s(coordinator.process.pid)
            await returning
            return {
                (f"{agents:,} agents reconnect", "s"): time.perf_counter() - began,
                ("  CPU of the coordinator", "s"): cpu_s(coordinator.process.pid) - start_s,
                ("  CPU for its start", "s"): start_s,
            }
        finally:
            for agent in fabric.agents:
                agent.close()

    yield {}
    while True:
        with _coordinator_of_agents(directory) as coordinator:
            figures = uvloop.run(turn())
        yield figures


def idle_writes(directory: Path, side: int, seconds: int) -> Turns:
    """A turn covers the time since the one before, so both versions are measured over the same period."""
    bench = import_module("bench_monitoring")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), bench.Receiver) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with bench.idle_fabric(directory / "idle", side, f"http://127.0.0.1:{server.server_port}") as fabric:
            pids = {"idle node": fabric.pid("agent-n1"), "its coordinator": fabric.pid("coordinator")}
            figures: dict[tuple[str, str], float] = {}
            yield {}
            while True:
                began, before = time.monotonic(), {what: bench.written_kib(pid) for what, pid in pids.items()}
                yield figures
                time.sleep(max(0, began + seconds - time.monotonic()))
                hours = (time.monotonic() - began) / 3600
                for what, pid in pids.items():
                    figures[f"{what}, disk writes per hour", "KiB"] = (bench.written_kib(pid) - before[what]) / hours


def main() -> None:
    name, directory, side, size = sys.argv[1:]
    with contextlib.closing(globals()[name](Path(directory), int(side), int(size))) as turns:
        for _ in sys.stdin:
            with contextlib.redirect_stdout(sys.stderr):
                figures = next(turns)
            print(json.dumps(list(figures.items())), flush=True)


if __name__ == "__main__":
    main()
