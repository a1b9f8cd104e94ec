"""The rows of `bench_release`. Each starts one version, and yields a function that measures one turn on it.

The loads are those of the benchmark of the same name.
"""

from __future__ import annotations

import itertools
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import bench_failover
import bench_grpc_writes
import bench_replacement
import bench_storage
import bench_workflows
import uvloop

from cloudless import contexts
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.testing.bench import cpu_s, sample
from cloudless.testing.fabric import running_fabric
from cloudless.testing.storage.storage_fabric import storage_fabric

Figures = dict[tuple[str, str], float]  # by name and unit
Turn = Callable[[], Figures]

SUBNET_PREFIX = "10.228"
WRITES_S = 2.0
IDLE_S = 10.0
REPLACEMENT_NODES = 3
TURNS = Path(__file__).resolve().with_name("release_turns.py")


@dataclass(frozen=True)
class Side:
    """One of the two versions."""

    number: int
    programs: Path
    benchmarks: Path
    directory: Path
    size: int

    @property
    def python(self) -> str:
        return str(self.programs / "python")

    @property
    def tag(self) -> str:
        return f"clrel{self.number}"

    def default_settings(self) -> dict[str, str]:
        """Test fabrics wait longer for a silent node than the product does."""
        code = "from cloudless.config import SessionConfig; print(SessionConfig().silence_misses_min)"
        return {"session-silence-misses-min": subprocess.check_output([self.python, "-c", code], text=True).strip()}

    def fabric(self, *, coordinators: int = 1, nodes: int = 0) -> AbstractContextManager[LocalFabric]:
        return running_fabric(
            self.directory,
            tag=self.tag,
            agents=[AgentPlan(f"n{at}", 10 * self.number + at) for at in range(1, nodes + 1)],
            subnet_prefix=SUBNET_PREFIX,
            with_containerd=nodes > 0,
            coordinators=coordinators,
            coordinator_settings=self.default_settings(),
            programs=self.programs,
        )


def _pids(fabric: LocalFabric) -> list[int]:
    return [process.pid for process in fabric.started().values()]


def _cpu_ms(pids: Sequence[int]) -> float:
    return 1000 * sum(map(cpu_s, pids))


def _resident_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20


def _start_replicas(fabric: LocalFabric, count: int) -> None:
    archive = fabric.directory / "box.tar"
    build_image(archive, bench_replacement.IMAGE, cmd=["/bin/sh"])
    fabric.ctl("image", "import", str(archive))
    manifest = bench_replacement.MANIFEST.format(replicas=count, image=bench_replacement.IMAGE)
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "90s", stdin=manifest)


@contextmanager
def failover(side: Side) -> Iterator[Turn]:
    def turn() -> Figures:
        with closing(bench_failover.Ours(fabric)) as writer:
            return {("leader killed, to the next write", "ms"): 1000 * writer.killed()}

    with side.fabric(coordinators=3) as fabric:
        yield turn


@contextmanager
def replacement(side: Side) -> Iterator[Turn]:
    def turn() -> Figures:
        seconds = bench_replacement.replacement_s(fabric, next(nodes), REPLACEMENT_NODES)
        time.sleep(bench_replacement.REST_S / 2)  # the other side's turn is the other half
        return {("node frozen, to a ready replacement", "s"): seconds}

    with side.fabric(nodes=REPLACEMENT_NODES) as fabric:
        _start_replicas(fabric, REPLACEMENT_NODES)
        nodes = iter(fabric.ready_nodes())
        yield turn


@contextmanager
def in_own_python(name: str, side: Side) -> Iterator[Turn]:
    """Runs the row of this name in `release_turns`, with the version's own benchmarks."""

    def turn() -> Figures:
        print(file=process.stdin, flush=True)
        return {(what, unit): value for (what, unit), value in json.loads(process.stdout.readline())}

    argv = [side.python, "-P", TURNS, name, side.directory, str(side.number), str(side.size)]
    environment, pipe = {**os.environ, "PYTHONPATH": str(side.benchmarks)}, subprocess.PIPE
    with subprocess.Popen(argv, env=environment, stdin=pipe, stdout=pipe, text=True) as process:
        try:
            turn()  # the first answer says that it is ready
            yield turn
        except BaseException:
            process.send_signal(signal.SIGINT)  # it may be in a turn that never ends
            raise


@contextmanager
def storage(side: Side) -> Iterator[Turn]:
    def turn() -> Figures:
        figures: Figures = {}
        for load in bench_storage.LOADS[:2]:
            amount, unit = (load.count * load.size / 1e6, "MB/s") if load.size > 1 << 20 else (load.count, "/s")
            bodies = {f"object-{next(numbers)}": os.urandom(load.size) for _ in range(load.count)}
            for method in ("PUT", "GET"):
                before = _cpu_ms(pids)
                seconds = uvloop.run(bench_storage.timed(endpoint, method, bodies, load.connections))
                time.sleep(0.3 if method == "PUT" else 0)  # a third copy may still be on its way
                figures[f"S3 {method} of {load.name}", unit] = amount / seconds
                figures[f"  CPU per {method} of {load.name}", "ms"] = (_cpu_ms(pids) - before) / load.count
        return figures

    with storage_fabric(
        side.directory,
        tag=side.tag,
        subnet_prefix=SUBNET_PREFIX,
        coordinators=3,
        coordinator_settings=side.default_settings(),
        programs=side.programs,
    ) as fabric:
        fabric.client().create_bucket(Bucket=bench_storage.BUCKET)
        endpoint = bench_storage.Endpoint(fabric.http_url, fabric.key.id, fabric.key.secret)
        pids, numbers = [*_pids(fabric.local), *map(fabric.storage_pid, fabric.plans)], itertools.count()
        yield turn


@contextmanager
def workflows(side: Side) -> Iterator[Turn]:
    def turn() -> Figures:
        done = load.turn(3, 32)
        return {
            ("runs of three worker steps", "/s"): len(done.latencies) / done.seconds,
            ("  p99 of a run", "ms"): 1000 * sample(done.latencies).p99,
            ("  CPU per run", "ms"): 1000 * done.server_cpu_s / len(done.latencies),
        }

    with (
        side.fabric(coordinators=3) as fabric,
        bench_workflows.load(side.python, "cloudless", str(fabric.context_file), _pids(fabric)) as load,
    ):
        yield turn


@contextmanager
def grpc_writes(side: Side) -> Iterator[Turn]:
    def turn() -> Figures:
        _, path, request, *_ = bench_grpc_writes.PLAN[0]
        leader = fabric.leader()
        address, pid = fabric.address(leader), fabric.pid(fabric.coordinator_process(leader))
        before, of_leader = _cpu_ms(_pids(fabric)), _cpu_ms([pid])
        row = uvloop.run(bench_grpc_writes.load([address], credentials, path, request, pid, (1, 64, WRITES_S)))
        leader_share = (_cpu_ms([pid]) - of_leader) / (_cpu_ms(_pids(fabric)) - before)
        return {
            ("writes, three members, 64 in flight", "/s"): row["writes_per_s"],
            ("  CPU per write", "us"): 1000 * row["server_ms"] / leader_share,
            ("  CPU per write, at the leader", "us"): 1000 * row["server_ms"],
        }

    with side.fabric(coordinators=3) as fabric:
        credentials = contexts.load(fabric.context_file).get().credentials()
        uvloop.run(bench_grpc_writes.seed(fabric.address(fabric.leader()), credentials))
        yield turn


@contextmanager
def idle(side: Side) -> Iterator[Turn]:
    def turn() -> Figures:
        before = cpu_s(pid)
        time.sleep(IDLE_S)
        return {
            ("idle agent, CPU", "%"): 100 * (cpu_s(pid) - before) / IDLE_S,
            ("idle agent, memory", "MiB"): _resident_mib(pid),
            ("idle coordinator, memory", "MiB"): _resident_mib(fabric.pid("coordinator")),
        }

    with side.fabric(nodes=1) as fabric:
        _start_replicas(fabric, 1)
        pid = fabric.pid("agent-n1")
        yield turn


@dataclass(frozen=True)
class Row:
    start: Callable[[Side], AbstractContextManager[Turn]]
    turns: int
    warm_up_turns: int = 1
    settle_s: float = 0
    size: int = 0  # nodes, items, agents or seconds; 0 if the row has no size
    turn_timeout_s: int = 180


ROWS = {
    "failover": Row(failover, 11, warm_up_turns=0),
    "replacement": Row(replacement, REPLACEMENT_NODES, warm_up_turns=0, settle_s=bench_replacement.STABLE_S),
    "placement": Row(partial(in_own_python, "placement"), 5, size=5_000),
    "storage": Row(storage, 5),
    "workflows": Row(workflows, 5),
    "grpc_writes": Row(grpc_writes, 11),
    "idle": Row(idle, 2, warm_up_turns=0, settle_s=15),  # an agent returns its start-up memory after 10 s
}
# These take minutes each, so they run only when they are named.
LONG_ROWS = {
    "traces": Row(partial(in_own_python, "traces"), 9),
    "fan_out": Row(partial(in_own_python, "fan_out"), 3, warm_up_turns=0, size=10_000, turn_timeout_s=600),
    "ingress": Row(partial(in_own_python, "ingress"), 5, warm_up_turns=0),
    "join": Row(partial(in_own_python, "join"), 1, warm_up_turns=0, size=10_000, turn_timeout_s=1500),
    "reconnect": Row(partial(in_own_python, "reconnect"), 1, warm_up_turns=0, size=5_000, turn_timeout_s=1500),
    "idle_writes": Row(partial(in_own_python, "idle_writes"), 1, settle_s=60, size=660, turn_timeout_s=4000),
}
