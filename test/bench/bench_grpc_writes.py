"""Measures write throughput and latency through gRPC and mTLS, compared with gRPC, the store and the disk alone.

The coordinator runs in its own process, and this process is a low-overhead client. The rows are:

- `UpdateWorkload`: writes a small workload with new labels each time. With `, new spec`, its spec changes too.
- `CreateToken`: also signs a JWT. `ApplyWorkloads`: writes 100 workloads per call.
- `grpc.aio`: a server whose handler does nothing, which is the upper bound for that library.
- `store`: the same log and state machine in this process, without gRPC.
- `fdatasync`: a loop that writes and syncs as many frames as are in flight.
- `three members`: writes at the leader of three coordinators on loopback.
- `at all three`: the callers are spread over the members, so two of three writes are forwarded.
- `leader apart`: the leader has its own core, as on its own machine. Otherwise a power-saving scheduler sometimes puts
  all members on one core.
- `etcd Put`: three etcd members on the same disk, without TLS, as a reference for this machine.

`server ms` is the server's or leader's CPU time per write. A shared machine's speed changes within seconds, so the two
clusters alternate, and their rows are medians over all turns. The last lines show the range, and the ratios of adjacent
turns.

.venv/bin/python test/bench/bench_grpc_writes.py [--seconds 3] [--turns 5]
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import json
import logging
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import structlog
import uvloop

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.rules import defaults
from cloudless.core.spec import Container, Metadata, WorkloadSpec
from cloudless.dev.fabric import LocalFabric
from cloudless.identity import credentials as stored
from cloudless.identity.channel import SERVER_OPTIONS, ServerCertificate, server_credentials
from cloudless.identity.credentials import Credentials
from cloudless.identity.spiffe import COORDINATOR, USER
from cloudless.testing.bench import bind, cpu_s, start_coordinator
from cloudless.testing.fixtures.etcd import running_etcd
from cloudless.testing.identity import Fabric
from cloudless.testing.load.etcd import etcd_commits, etcd_leader
from cloudless.testing.load.grpc_calls import UnaryLoad, latencies_of

IN_FLIGHT = (1, 64)
BATCH = 100
NAMES = 200
FRAME_BYTES = 400
WRITES_PER_S = 5000  # with 64 writes in flight
SERIAL_P50_MS = 1.5  # with three members
THREE = "UpdateWorkload, three members"
ETCD = "etcd Put, three members"
OUT = Path(__file__).parents[2] / "build" / "bench" / "grpc_writes.json"

ROUNDS = itertools.count()  # shared by all measurements, because a write that changes nothing is cheaper

Write = Callable[[int], Awaitable[object]]
Request = Callable[[int], bytes]
Row = dict[str, Any]


def figures(latencies: list[float], writes: int, seconds: float) -> Row:
    ordered = sorted(latencies)
    return {
        "writes_per_s": round(writes / seconds),
        "p50_ms": round(ordered[len(ordered) // 2] * 1000, 3),
        "p99_ms": round(ordered[min(len(ordered) - 1, int(len(ordered) * 0.99))] * 1000, 3),
    }


async def drive(write: Write, in_flight: int, seconds: float, *, per_call: int = 1) -> Row:
    latencies: list[float] = []
    numbers = itertools.count()
    for number in range(20):
        await write(number)
    began = time.perf_counter()
    end = began + seconds

    async def caller() -> None:
        while (start := time.perf_counter()) < end:
            await write(next(numbers))
            latencies.append(time.perf_counter() - start)

    await asyncio.gather(*(caller() for _ in range(in_flight)))
    return figures(latencies, len(latencies) * per_call, time.perf_counter() - began)


def raw(directory: Path, in_flight: int, seconds: float) -> Row:
    path = directory / "raw"
    data = os.urandom(FRAME_BYTES * in_flight)
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    latencies: list[float] = []
    began = time.perf_counter()
    while (start := time.perf_counter()) - began < seconds:
        os.write(fd, data)
        os.fdatasync(fd)
        latencies.append(time.perf_counter() - start)
    os.close(fd)
    path.unlink()
    return figures(latencies, len(latencies) * in_flight, time.perf_counter() - began)


def fill(message: Any, number: int) -> Any:
    message.metadata.name = f"w{number % NAMES}"
    message.metadata.labels["round"] = str(next(ROUNDS))
    message.spec.containers.add(name="main", image="docker.io/library/web:1")
    return message


async def store_alone(directory: Path, in_flight: int, seconds: float) -> Row:
    store = await Store.open(directory / f"store-{in_flight}", machine=FabricMachine("bench"), clock=SystemClock())
    spec = WorkloadSpec(containers=(Container(name="main", image="docker.io/library/web:1"),))

    async def write(number: int) -> None:
        metadata, filled = defaults.apply(Metadata(f"w{number % NAMES}", labels={"round": str(number)}), spec)
        await store.propose(PutWorkload(metadata, filled), actor="user/bench")

    measured = await drive(write, in_flight, seconds)
    await store.close()
    return measured


async def load(
    addresses: Sequence[str],
    credentials: Credentials,
    path: str,
    request: Request,
    pid: int,
    options: tuple[int, int, float],
) -> Row:
    """Runs one client per address. The calls in flight are divided among the clients.

    `options` holds the writes per call, the number of calls in flight, and the duration in seconds.
    """
    per_call, in_flight, seconds = options
    clients = [await UnaryLoad.connect(address, credentials, path) for address in addresses]
    try:
        for number in range(20):
            await asyncio.gather(*(client.call(request(number)) for client in clients))
        before, began = cpu_s(pid), time.perf_counter()
        share = in_flight // len(clients)
        each = await asyncio.gather(*(latencies_of(c, request, in_flight=share, seconds=seconds) for c in clients))
        latencies = list(itertools.chain(*each))
        row = figures(latencies, len(latencies) * per_call, time.perf_counter() - began)
        return row | {"server_ms": round((cpu_s(pid) - before) / (len(latencies) * per_call) * 1000, 3)}
    finally:
        for client in clients:
            client.close()


# Built in advance, as for etcd in `bench_raft`, because the client shares the CPUs with the servers.
UPDATES = itertools.cycle(
    [fill(control_pb2.UpdateWorkloadRequest(), number).SerializeToString() for number in range(NAMES * 100)]
)


def update(number: int) -> bytes:
    return next(UPDATES)


def update_spec(number: int) -> bytes:
    request = fill(control_pb2.UpdateWorkloadRequest(), number)
    request.spec.containers[0].env.add(name="ROUND", value=f"{number}-{os.getpid()}-{time.perf_counter_ns()}")
    return request.SerializeToString()


def create_token(number: int) -> bytes:
    return control_pb2.CreateTokenRequest(node_pattern="n*").SerializeToString()


def batch(number: int) -> bytes:
    request = control_pb2.ApplyWorkloadsRequest()
    for offset in range(BATCH):
        fill(request.workloads.add(), number * BATCH + offset)
    return request.SerializeToString()


def nothing(number: int) -> bytes:
    return b""


API = "/cloudless.api.v1."
PLAN: tuple[tuple[str, str, Request, int, tuple[int, ...]], ...] = (
    ("UpdateWorkload", API + "WorkloadService/UpdateWorkload", update, 1, IN_FLIGHT),
    ("UpdateWorkload, new spec", API + "WorkloadService/UpdateWorkload", update_spec, 1, IN_FLIGHT),
    ("CreateToken", API + "TokenService/CreateToken", create_token, 1, IN_FLIGHT),
    (f"ApplyWorkloads of {BATCH}", API + "WorkloadService/ApplyWorkloads", batch, BATCH, (1, 4)),
    ("WhoAmI (no write)", API + "UserService/WhoAmI", nothing, 1, IN_FLIGHT),
)


async def seed(address: str, credentials: Credentials) -> None:
    """Creates the workloads that the benchmark rewrites."""
    request = control_pb2.ApplyWorkloadsRequest()
    for number in range(NAMES):
        fill(request.workloads.add(), number)
    client = await UnaryLoad.connect(address, credentials, API + "WorkloadService/ApplyWorkloads")
    await client.call(request.SerializeToString())
    client.close()


async def through_grpc(address: str, data: Path, pid: int, seconds: float) -> list[Row]:
    credentials = contexts.load(data / "admin.yaml").get().credentials()
    await seed(address, credentials)
    rows: list[Row] = []
    for name, path, request, per_call, in_flights in PLAN:
        for in_flight in in_flights:
            measured = await load([address], credentials, path, request, pid, (per_call, in_flight, seconds))
            rows.append({"name": name, "in_flight": in_flight, **measured})
    return rows


async def through_leader(fabric: LocalFabric, seconds: float) -> list[Row]:
    credentials = contexts.load(fabric.context_file).get().credentials()
    leader = fabric.leader()
    address, pid = fabric.address(leader), fabric.pid(fabric.coordinator_process(leader))
    await seed(address, credentials)
    name, path, request, per_call, in_flights = PLAN[0]
    rows = [
        {"name": f"{name}, three members", "in_flight": n}
        | await load([address], credentials, path, request, pid, (per_call, n, seconds))
        for n in in_flights
    ]
    cores = sorted(os.sched_getaffinity(0))
    if len(cores) > 1:
        others = [fabric.pid(fabric.coordinator_process(each)) for each in fabric.coordinators() if each != leader]
        bind(pid, cores[:1])
        for process in (*others, os.getpid()):
            bind(process, cores[1:])
        apart = await load([address], credentials, path, request, pid, (per_call, 1, seconds))
        rows.append({"name": f"{name}, leader apart", "in_flight": 1, **apart})
        for process in (pid, *others, os.getpid()):
            bind(process, cores)
    everywhere = [fabric.address(name) for name in fabric.coordinators()]
    spread = await load(everywhere, credentials, path, request, pid, (per_call, in_flights[-1], seconds))
    return [*rows, {"name": f"{name}, at all three", "in_flight": in_flights[-1], **spread}]


def three_members(directory: Path, seconds: float) -> list[Row]:
    fabric = LocalFabric(directory, tag="clgrpc")
    try:
        fabric.start_coordinators(3)
        return uvloop.run(through_leader(fabric, seconds))
    finally:
        fabric.stop_together([fabric.coordinator_process(name) for name in fabric.coordinators()])


def etcd_beside(directory: Path, seconds: float) -> list[Row]:
    directory.mkdir()
    with running_etcd(directory, members=3) as members:
        leader = etcd_leader([member.endpoint for member in members])
        measured = {n: etcd_commits(directory, n, max(seconds, 1), leader) for n in IN_FLIGHT}
    return [{"name": ETCD, "in_flight": n, "writes_per_s": row.pop("per_s"), **row} for n, row in measured.items()]


def by_turns(directory: Path, seconds: float, turns: int) -> list[Row]:
    """The median of each metric, and all `turns`. Each side is restarted for its turn, because even an idle etcd slows
    serial writes by 10 %."""
    measured = [
        three_members(directory / f"three-{turn}", seconds) + etcd_beside(directory / f"etcd-{turn}", seconds)
        for turn in range(turns)
    ]
    return [
        {key: statistics.median_low(row[key] for row in same) for key in same[0]} | {"turns": same}
        for same in zip(*measured, strict=True)
    ]


async def grpc_alone(address: str, credentials: Credentials, pid: int, seconds: float) -> list[Row]:
    return [
        {
            "name": "grpc.aio",
            "in_flight": n,
            **await load([address], credentials, "/t.T/T", update, pid, (1, n, seconds)),
        }
        for n in IN_FLIGHT
    ]


async def serve_nothing(directory: Path) -> None:
    """The server process of `grpc_alone`. It prints its address and serves until it is killed."""
    fabric = Fabric(directory / "ca")
    fabric.member(USER, "bench").save(directory / "user")
    answer = bytes(300)

    async def handler(request: bytes, context: Any) -> bytes:
        return answer

    server = grpc.aio.server(options=SERVER_OPTIONS)
    methods = {"T": grpc.unary_unary_rpc_method_handler(handler)}
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("t.T", methods),))
    certificate = ServerCertificate(fabric.member(COORDINATOR, "bench"))
    port = server.add_secure_port("127.0.0.1:0", server_credentials(certificate, require_client=True))
    await server.start()
    (directory / "address.new").write_text(f"127.0.0.1:{port}")
    (directory / "address.new").rename(directory / "address")
    await server.wait_for_termination()


def start_nothing(directory: Path) -> tuple[subprocess.Popen[bytes], str, Credentials]:
    directory.mkdir()
    process = subprocess.Popen([sys.executable, __file__, "--serve-nothing", str(directory)])
    while not (directory / "address").exists():
        if process.poll() is not None:
            raise SystemExit("the server that does nothing did not start")
        time.sleep(0.02)
    return process, (directory / "address").read_text(), stored.load(directory / "user")


def show(row: Row, store: Row | None, alone: Row | None) -> None:
    ratios = [f"{row['writes_per_s'] / limit['writes_per_s']:.3f}" if limit else "" for limit in (store, alone)]
    row["of_store"], row["of_grpc"] = (float(ratio) if ratio else None for ratio in ratios)
    server = f"{row['server_ms']:.3f}" if "server_ms" in row else ""
    print(
        f"{row['name']:<30}{row['in_flight']:>9}{row['writes_per_s']:>11,}{row['p50_ms']:>9.2f}{row['p99_ms']:>9.2f}"
        f"{server:>11}{ratios[0]:>10}{ratios[1]:>9}",
        flush=True,
    )


def measure(directory: Path, seconds: float, turns: int) -> list[Row]:
    rows: list[Row] = []
    print(f"{'':<30}{'in flight':>9}{'writes/s':>11}{'p50 ms':>9}{'p99 ms':>9}", end="")
    print(f"{'server ms':>11}{'of store':>10}{'of grpc':>9}")
    for n in IN_FLIGHT:
        rows.append({"name": "fdatasync", "in_flight": n, **raw(directory, n, seconds)})
        show(rows[-1], None, None)
    stores = {}
    for n in IN_FLIGHT:
        stores[n] = {"name": "store", "in_flight": n, **uvloop.run(store_alone(directory, n, seconds))}
        show(stores[n], None, None)
    process, address, credentials = start_nothing(directory / "nothing")
    try:
        alone = {row["in_flight"]: row for row in uvloop.run(grpc_alone(address, credentials, process.pid, seconds))}
    finally:
        process.kill()
        process.wait()
    for row in alone.values():
        show(row, None, None)
    process, data = start_coordinator(directory)
    try:
        address = json.loads((data / "listen.json").read_text())["api"]
        through = uvloop.run(through_grpc(address, data, process.pid, seconds))
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(20)
    through += by_turns(directory, seconds, turns)
    for row in through:
        show(row, stores.get(row["in_flight"]), alone.get(row["in_flight"]))
    judge(through)
    return [*rows, *stores.values(), *alone.values(), *through]


def judge(rows: list[Row]) -> None:
    """Compares the results with the requirements and with the machine's own limits."""
    first = PLAN[0][0]
    by_name = {(row["name"], row["in_flight"]): row for row in rows}
    for name in (first, THREE, ETCD):
        per_s = by_name[name, 64]["writes_per_s"]
        print(f"{name}: {WRITES_PER_S:,}/s at 64 in flight: {'met' if per_s >= WRITES_PER_S else 'NOT met'}")
    for name in (THREE, f"{first}, leader apart", ETCD):
        if row := by_name.get((name, 1)):
            met = row["p50_ms"] < SERIAL_P50_MS
            print(f"{name}: p50 under {SERIAL_P50_MS} ms, one by one: {'met' if met else 'NOT met'}")
    for in_flight, key, what in ((64, "writes_per_s", "writes/s at 64 in flight"), (1, "p50_ms", "ms, one by one")):
        ours, theirs = ([turn[key] for turn in by_name[name, in_flight]["turns"]] for name in (THREE, ETCD))
        ratios = sorted(one / other for one, other in zip(ours, theirs, strict=True))
        print(
            f"{THREE}: {min(ours):,} to {max(ours):,} {what}, etcd {min(theirs):,} to {max(theirs):,}: "
            f"{statistics.median(ratios):.2f} x etcd's ({ratios[0]:.2f} to {ratios[-1]:.2f})"
        )


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--seconds", type=float, default=3.0, help="per measurement")
    parser.add_argument("--turns", type=int, default=5, help="of three members and of etcd")
    parser.add_argument("--directory", type=Path, default=OUT.parent, help="on the disk that is to be measured")
    parser.add_argument("--serve-nothing", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.serve_nothing:
        uvloop.run(serve_nothing(options.serve_nothing))
        return
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    options.directory.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(prefix="grpc-", dir=options.directory))
    try:
        rows = measure(directory, options.seconds, options.turns)
    finally:
        shutil.rmtree(directory)
    OUT.write_text(json.dumps({"frame_bytes": FRAME_BYTES, "writes": rows}, indent=2) + "\n")
    print(f"written to {OUT}")


if __name__ == "__main__":
    main()
