"""The cost of the audit log to writes. Target: at most 15 % of the throughput.

Two coordinators take turns under the same load: `UpdateWorkload`, the cheapest write, through gRPC and mTLS. One is the
product; the other has the audit interceptor removed, for which the product has no setting. Checkpoints are signed every
second, so that their cost is included. `server ms` is CPU time per write in all threads, including the work that is
finished after a turn. Rows are medians, and the cost is the median over pairs of neighbouring turns.

    .venv/bin/python test/bench/bench_audit.py [--seconds 1.5] [--turns 7]
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import json
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import uvloop

from cloudless import contexts
from cloudless.api.v1 import control_pb2
from cloudless.testing.bench import cpu_s
from cloudless.testing.load.grpc_calls import UnaryLoad, latencies_of

COST_MAX = 0.15
IN_FLIGHT = 64
NAMES = 200
SETTLE_S = 1.2  # for the last checkpoint of a turn
SERVICE = "/cloudless.api.v1.WorkloadService/"
OUT = Path(__file__).parents[2] / "build" / "bench" / "audit.json"

SERVE = "import sys; from cloudless.coordinator.main import main; sys.exit(main())"
UNAUDITED = (
    "from cloudless.coordinator.rpc.interceptors.audit import Auditing; "
    "Auditing.__call__ = Auditing.authorized = lambda self, signature, proceed: proceed; "
)


def fill(message: Any, number: int) -> Any:
    message.metadata.name = f"w{number % NAMES}"
    message.metadata.labels["round"] = str(number)
    message.spec.containers.add(name="main", image="docker.io/library/web:1")
    return message


def start(data: Path, program: str, stack: ExitStack) -> int:
    listeners = [f"--listen-{name}=127.0.0.1:0" for name in ("api", "enroll", "member")]
    flags = [f"--data-dir={data}", *listeners, "--metrics-listen=", "--audit-checkpoint-interval=1s"]
    log = data.with_suffix(".log")
    with log.open("wb") as file:
        process = stack.enter_context(subprocess.Popen([sys.executable, "-c", program, *flags], stderr=file))
    stack.callback(process.kill)
    while not (data / "listen.json").exists():
        if process.poll() is not None:
            raise SystemExit(log.read_text())
        time.sleep(0.02)
    return process.pid


async def connect(data: Path) -> UnaryLoad:
    address = json.loads((data / "listen.json").read_text())["api"]
    credentials = contexts.load(data / "admin.yaml").get().credentials()
    request = control_pb2.ApplyWorkloadsRequest()
    for number in range(NAMES):
        fill(request.workloads.add(), number)
    seeding = await UnaryLoad.connect(address, credentials, SERVICE + "ApplyWorkloads")
    await seeding.call(request.SerializeToString())
    seeding.close()
    return await UnaryLoad.connect(address, credentials, SERVICE + "UpdateWorkload")


async def measure(directory: Path, pids: dict[str, int], seconds: float, turns: int) -> dict[str, list[Any]]:
    requests = [fill(control_pb2.UpdateWorkloadRequest(), n).SerializeToString() for n in range(NAMES * 20)]
    updates = itertools.cycle(requests)
    clients = {name: await connect(directory / name) for name in pids}
    rows: dict[str, list[Any]] = {name: [] for name in pids}
    for turn in range(turns):
        for name in sorted(pids, reverse=bool(turn % 2)):
            before, began = cpu_s(pids[name]), time.perf_counter()
            done = await latencies_of(clients[name], lambda _: next(updates), in_flight=IN_FLIGHT, seconds=seconds)
            rate = len(done) / (time.perf_counter() - began)
            await asyncio.sleep(SETTLE_S)
            rows[name].append({"writes_per_s": rate, "server_ms": (cpu_s(pids[name]) - before) / len(done) * 1000})
    for client in clients.values():
        client.close()
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=1.5)
    parser.add_argument("--turns", type=int, default=7)
    options = parser.parse_args()
    OUT.parent.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=OUT.parent)))
        programs = {"with": SERVE, "without": UNAUDITED + SERVE}
        pids = {name: start(directory / name, program, stack) for name, program in programs.items()}
        rows = uvloop.run(measure(directory, pids, options.seconds, options.turns))
    print(f"{'audit log':<12}{'writes/s':>10}{'server ms':>11}")
    for name, turns in rows.items():
        rate, cpu_ms = (statistics.median(turn[key] for turn in turns) for key in ("writes_per_s", "server_ms"))
        print(f"{name:<12}{rate:>10,.0f}{cpu_ms:>11.3f}")
    pairs = list(zip(rows["with"], rows["without"], strict=True))
    costs = [1 - audited["writes_per_s"] / plain["writes_per_s"] for audited, plain in pairs]
    cost = statistics.median(costs)
    cpu_cost = statistics.median(1 - plain["server_ms"] / audited["server_ms"] for audited, plain in pairs)
    verdict = "met" if cost <= COST_MAX else "missed"
    print(
        f"cost: {cost:.1%} of the throughput ({min(costs):.0%} to {max(costs):.0%}); target {COST_MAX:.0%}: {verdict}"
    )
    print(f"the audit log's share of the server's CPU time: {cpu_cost:.1%}")
    OUT.write_text(json.dumps({"cost": cost, "cpu_cost": cpu_cost, "turns": rows}, indent=2))


if __name__ == "__main__":
    main()
