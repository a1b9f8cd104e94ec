"""Benchmarks one coordinator with thousands of agents, over real gRPC streams with mutual TLS on loopback.

The coordinator runs in its own process with default settings. The agents (`testing.load.agents`) share another process.
Each has a real certificate and connection, joins the overlay, follows the service catalog, and reconnects with a real
agent's backoff. For each number of agents, it reports:

- the time until all are ready, and the time to place one replica on each node;
- the coordinator's idle CPU (of one core) and resident memory, and the bytes per node and second;
- the slowest heartbeat response, and the P50 and P99 of concurrent gRPC writes;
- the nodes that were wrongly marked unreachable.

The largest number is then held for `--hold` seconds. After a third of that, the coordinator is killed and restarted.

.venv/bin/python test/bench/bench_agents.py [--agents 5000] [--sizes 1000,5000,10000] [--hold 300]

With `--join`, each size only joins a new fabric, and is compared with the size before it.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import random
import resource
import shutil
import signal
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import Any

import grpc.aio
import uvloop

from cloudless import contexts
from cloudless.agent.session.client import CONNECT_TIMEOUT_S, RETRY_DELAY_S_MAX, RETRY_DELAY_S_MIN
from cloudless.api.v1 import control_pb2, control_pb2_grpc, types_pb2
from cloudless.identity.channel import channel_options, open_channel
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr
from cloudless.identity.keys import key_pem, new_private_key
from cloudless.identity.spiffe import NODE, SpiffeId
from cloudless.testing.bench import cpu_s, start_coordinator
from cloudless.testing.load.agents import LoadAgent, Network
from cloudless.testing.load.grpc_calls import UnaryLoad, latencies_of

OUT = Path(__file__).parents[2] / "build" / "bench" / "agents.json"
AT_ONCE = 64
ENROL_AT_ONCE = 8  # the enrolment listener admits few concurrent calls
RSS_MIB_MAX = 2048  # half of a small server with 4 GiB
SPARE_FILES = 500  # beside one connection for each agent
WRITES_PER_S = 100
REPLICAS = "10.128.0.0/10"  # the default network has subnets for 8,192 nodes
Row = dict[str, Any]


def rss_mib(pid: int) -> float:
    line = next(row for row in Path(f"/proc/{pid}/status").read_text().splitlines() if row.startswith("VmRSS"))
    return int(line.split()[1]) / 1024


def busy_share() -> tuple[int, int]:
    """The busy ticks and the total ticks of all cores so far."""
    fields = [int(word) for word in Path("/proc/stat").read_text().splitlines()[0].split()[1:9]]
    return sum(fields) - fields[3] - fields[4], sum(fields)


async def scraped(address: str) -> list[tuple[str, float]]:
    """Fetches the coordinator's metric samples in a thread, because the agents share this event loop."""

    def read() -> list[str]:
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=120) as answer:
            return answer.read().decode().splitlines()

    lines = await asyncio.to_thread(read)
    return [(row.rpartition(" ")[0], float(row.rpartition(" ")[2])) for row in lines if not row.startswith("#")]


async def lateness(address: str) -> list[tuple[float, float]]:
    """A histogram of the coordinator's event loop lag, in ms."""
    return [
        (float(name.partition('le="')[2].partition('"')[0]) * 1000, count)
        for name, count in await scraped(address)
        if name.startswith("cloudless_event_loop_lateness_seconds_bucket")
    ]


def longest_turn_ms(before: list[tuple[float, float]], after: list[tuple[float, float]]) -> float:
    grown = [(bound, new - old) for (bound, new), (_, old) in zip(after, before, strict=True)]
    return next((bound for bound, count in grown if count >= grown[-1][1]), 0.0)


async def unreachable_so_far(address: str) -> int:
    wanted = 'cloudless_node_transitions_total{state="Unreachable"}'
    return round(sum(value for name, value in await scraped(address) if name == wanted))


def device() -> types_pb2.DeviceInfo:
    made = types_pb2.DeviceInfo(
        device_class=types_pb2.DEVICE_CLASS_SERVER, arch="amd64", os="linux", kernel="6.1", agent_version="bench"
    )
    made.capacity.cpu_millis, made.capacity.memory_bytes = 4000, 8 * 2**30
    made.runtimes.add(name="containerd", version="1", available=True)
    for name in ("seccomp", "cgroups", "overlayfs", "user_namespaces"):
        made.features.add(name=name, available=True)
    return made


class Coordinator:
    """The coordinator's process, which keeps its API port across a restart."""

    def __init__(self, directory: Path, settings: dict[str, str]) -> None:
        self.directory, self.settings = directory, settings
        self.start()

    def start(self) -> None:
        self.process, self.data = start_coordinator(self.directory, metrics="127.0.0.1:0", settings=self.settings)
        self.listening = json.loads((self.data / "listen.json").read_text())
        self.settings["listen-api"] = self.listening["api"]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        (self.data / "listen.json").unlink()
        shutil.copy(self.directory / "coordinator.log", OUT.with_name("agents-before-restart.log"))


class Bench:
    """One coordinator, and the agents that were connected to it so far."""

    def __init__(self, pid: int, address: str, metrics: str, admin: Credentials) -> None:
        self.pid = pid
        self.metrics = metrics
        self.address = address
        self.admin = admin
        self.agents: list[LoadAgent] = []
        self.credentials: dict[str, Credentials] = {}
        self.changed = asyncio.Event()

    async def enrol(self, enroll: str, count: int) -> list[Credentials]:
        """Credentials for this many new nodes. They share one key, because key generation is not being measured."""
        async with open_channel(self.address, self.admin) as channel:
            request = control_pb2.CreateTokenRequest(node_pattern="load-*", max_uses=count, region="eu", zone="rack")
            made = await control_pb2_grpc.TokenServiceStub(channel).CreateToken(request)
        key = new_private_key()
        domain = self.admin.trust_domain
        bundle = self.admin.bundle_pem
        turns = asyncio.Semaphore(ENROL_AT_ONCE)
        tls = grpc.ssl_channel_credentials(bundle)
        async with grpc.aio.secure_channel(enroll, tls, options=channel_options(domain)) as channel:
            stub = control_pb2_grpc.EnrollmentServiceStub(channel)

            async def one(name: str) -> Credentials:
                csr = make_csr(key, SpiffeId(domain, NODE, name))
                async with turns:
                    answer = await stub.Enroll(
                        control_pb2.EnrollRequest(token=made.jwt, node_name=name, csr_der=csr), timeout=60
                    )
                return Credentials.from_pem(
                    key_pem=key_pem(key), chain_pem=answer.certificate_chain_pem.encode(), bundle_pem=bundle
                )

            first = len(self.agents)
            return list(await asyncio.gather(*(one(f"load-{first + n:05d}") for n in range(count))))

    async def connect(self, credentials: list[Credentials]) -> None:
        turns = asyncio.Semaphore(AT_ONCE)
        info = device()

        async def one(mine: Credentials) -> LoadAgent:
            name = mine.spiffe_id.name
            self.credentials[name] = mine
            network = Network(f"198.18.{len(self.credentials) // 250}.{len(self.credentials) % 250 + 1}")
            async with turns:
                agent = await LoadAgent.connect(
                    name, self.address, mine, info, on_word=self.changed.set, network=network
                )
                while not (agent.connected or agent.lost):
                    await asyncio.sleep(0.05)
                return agent

        self.agents += await asyncio.gather(*(one(mine) for mine in credentials))
        await self.until(lambda: all(agent.network.subnet or agent.lost for agent in self.agents), 300)

    async def reconnect(self, number: int) -> None:
        """Reconnects one agent as `agent.session.client` does. All agents start at the same time."""
        before, rng, failures = self.agents[number], random.Random(number), 1
        while True:
            agent = None
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT_S):
                    agent = await LoadAgent.connect(
                        before.name, self.address, self.credentials[before.name], device(), after=before
                    )
                    while not (agent.connected or agent.lost):
                        await asyncio.sleep(0.5)
            except (OSError, TimeoutError):
                pass
            if agent is not None and agent.connected:
                self.agents[number] = agent
                return
            if agent is not None:
                agent.close()
            failures += 1
            await asyncio.sleep(min(RETRY_DELAY_S_MIN * 2**failures, RETRY_DELAY_S_MAX) * rng.uniform(0.5, 1))

    async def status(self) -> Any:
        async with open_channel(self.address, self.admin) as channel:
            stub = control_pb2_grpc.ClusterServiceStub(channel)
            return await stub.GetStatus(control_pb2.GetStatusRequest(), wait_for_ready=True)

    async def hold(self, coordinator: Coordinator, seconds: float) -> Row:
        """Keeps a replica on each node while the coordinator is killed and restarted."""
        await self.replica_on_each(keep=True)
        began, unreachable = time.perf_counter(), await unreachable_so_far(self.metrics)
        await asyncio.sleep(seconds / 3)
        lost = await unreachable_so_far(self.metrics) - unreachable
        ended = sum(bool(agent.lost) for agent in self.agents)
        killed = time.perf_counter()
        coordinator.kill()
        await self.until(lambda: all(agent.lost for agent in self.agents), 60)
        returning = asyncio.gather(*map(self.reconnect, range(len(self.agents))))
        await asyncio.to_thread(coordinator.start)
        self.pid, self.metrics = coordinator.process.pid, coordinator.listening["metrics"]
        started = time.perf_counter()
        await asyncio.wait_for(returning, 300)
        back = time.perf_counter()
        await asyncio.sleep(max(began + seconds - time.perf_counter() - 10, 10))
        rest, status = await self.at_rest(10), await self.status()
        return {
            "held_s": round(time.perf_counter() - began),
            "start_s": round(started - killed, 1),
            "all_back_s": round(back - started, 1),
            **rest,
            "heartbeat_interval_ms": status.heartbeat_interval_ms,
            "nodes_ready": status.nodes_ready,
            "replicas_ready": status.replicas_ready,
            "false_loss": lost + await unreachable_so_far(self.metrics),
            "sessions_ended": ended + sum(bool(agent.lost) for agent in self.agents),
        }

    async def until(self, condition: Any, seconds: float) -> None:
        async with asyncio.timeout(seconds):
            while not condition():
                self.changed.clear()
                await self.changed.wait()
                await asyncio.sleep(0.05)

    async def states(self) -> dict[str, int]:
        """How many nodes are in each state."""
        counts: dict[str, int] = {}
        async with open_channel(self.address, self.admin) as channel:
            stub = control_pb2_grpc.NodeServiceStub(channel)
            token = ""
            while True:
                request = control_pb2.ListNodesRequest(options=control_pb2.ListOptions(page_size=500, page_token=token))
                page = await stub.ListNodes(request, wait_for_ready=True)
                for view in page.nodes:
                    word = types_pb2.NodeState.Name(view.node.state).removeprefix("NODE_STATE_").lower()
                    counts[word] = counts.get(word, 0) + 1
                token = page.next_page_token
                if not token:
                    return counts

    async def until_ready(self, seconds: float) -> None:
        async with asyncio.timeout(seconds):
            while (await self.states()).get("ready", 0) < len(self.agents):
                await asyncio.sleep(0.25)

    def wire_bytes(self) -> int:
        return sum(agent.wire_bytes() for agent in self.agents if not agent.lost)

    async def at_rest(self, seconds: float) -> Row:
        for agent in self.agents:
            agent.slowest_ack_s = 0.0
        late, (busy, ticks) = await lateness(self.metrics), busy_share()
        cpu, wire, began = cpu_s(self.pid), self.wire_bytes(), time.perf_counter()
        await asyncio.sleep(seconds)
        took = time.perf_counter() - began
        used, (busy_after, ticks_after) = (cpu_s(self.pid) - cpu) / took, busy_share()
        slowest = sorted(agent.slowest_ack_s for agent in self.agents)
        return {
            "cpu_percent": round(used * 100, 1),
            "machine_busy_percent": round((busy_after - busy) / (ticks_after - ticks) * 100),
            "turn_max_ms": longest_turn_ms(late, await lateness(self.metrics)),
            "rss_mib": round(rss_mib(self.pid)),
            "bytes_per_node_s": round((self.wire_bytes() - wire) / took / len(self.agents)),
            "ack_p50_ms": round(slowest[len(slowest) // 2] * 1000, 1),
            "ack_max_ms": round(slowest[-1] * 1000, 1),
        }

    async def writes(self, seconds: float) -> Row:
        """Writes every 10 ms, one at a time, in the background."""
        path = "/cloudless.api.v1.WorkloadService/ApplyWorkloads"
        client = await UnaryLoad.connect(self.address, self.admin, path)

        def request(number: int) -> bytes:
            message = control_pb2.ApplyWorkloadsRequest()
            workload = message.workloads.add()
            workload.metadata.name = "meanwhile"
            workload.metadata.labels["round"] = str(number)
            workload.spec.containers.add(name="main", image="docker.io/library/web:1")
            return message.SerializeToString()

        try:
            await client.call(request(0))
            latencies = []
            end = time.perf_counter() + seconds
            while time.perf_counter() < end:
                latencies += await latencies_of(client, request, in_flight=1, seconds=0.0001)
                await asyncio.sleep(1 / WRITES_PER_S)
        finally:
            client.close()
        ordered = sorted(latencies)
        return {
            "write_p50_ms": round(ordered[len(ordered) // 2] * 1000, 2),
            "write_p99_ms": round(ordered[int(len(ordered) * 0.99)] * 1000, 2),
        }

    async def replica_on_each(self, *, keep: bool = False) -> float:
        """Returns the seconds from requesting one replica per node until all are reported ready."""
        name = "kept" if keep else f"everywhere-{len(self.agents)}"
        message = control_pb2.CreateWorkloadRequest()
        message.metadata.name = name
        message.spec.replicas = len(self.agents)
        container = message.spec.containers.add(name="main", image="docker.io/library/web:1")
        container.resources.requests.cpu_millis = 100
        message.spec.placement.spread.add(topology_key="node", max_skew=1)
        async with open_channel(self.address, self.admin) as channel:
            stub = control_pb2_grpc.WorkloadServiceStub(channel)
            began = time.perf_counter()
            await stub.CreateWorkload(message, wait_for_ready=True)
            while True:
                view = (await stub.GetWorkload(control_pb2.GetWorkloadRequest(name=name))).workload
                if view.status.ready >= len(self.agents):
                    took = time.perf_counter() - began
                    if not keep:
                        await stub.DeleteWorkload(control_pb2.DeleteWorkloadRequest(name=name))
                    return took
                await asyncio.sleep(0.1)


async def measure(
    coordinator: Coordinator, sizes: list[int], seconds: float, *, asked: int, hold_s: float
) -> list[Row]:
    process, data, listening = coordinator.process, coordinator.data, coordinator.listening
    address = listening["metrics"]
    bench = Bench(process.pid, listening["api"], address, contexts.load(data / "admin.yaml").get().credentials())
    rows: list[Row] = []
    print(
        f"{'agents':>7}{'enrol/s':>9}{'ready s':>9}{'CPU %':>8}{'RSS MiB':>9}{'KiB/node':>10}{'B/node/s':>10}"
        f"{'ack p50':>9}{'max ms':>8}{'in all':>8}{'write p50':>11}{'p99 ms':>8}{'replica each s':>16}"
        f"{'turn ms':>9}{'in all':>8}{'false loss':>12}"
    )
    empty_mib = rss_mib(process.pid)
    try:
        for size in sizes:
            more = size - len(bench.agents)
            late, unreachable = await lateness(address), await unreachable_so_far(address)
            began = time.perf_counter()
            credentials = await bench.enrol(listening["enroll"], more)
            enrolled = time.perf_counter()
            await bench.connect(credentials)
            await bench.until_ready(120)
            ready = time.perf_counter()
            rest = await bench.at_rest(seconds)
            busy = await bench.writes(seconds)
            placed = await bench.replica_on_each()
            states = await bench.states()
            gone = len(bench.agents) - states.get("ready", 0)
            lost = max(gone, await unreachable_so_far(address) - unreachable)
            slowest = max(agent.slowest_ack_s for agent in bench.agents)
            row: Row = {
                "agents": size,
                "enrol_per_s": round(more / (enrolled - began)),
                "ready_s": round(ready - enrolled, 1),
                **rest,
                **busy,
                "kib_per_node": round((rest["rss_mib"] - empty_mib) * 1024 / size, 1),
                "replica_each_s": round(placed, 1),
                "ack_max_in_all_ms": round(slowest * 1000, 1),
                "turn_max_in_all_ms": longest_turn_ms(late, await lateness(address)),
                "heartbeat_interval_ms": (await bench.status()).heartbeat_interval_ms,
                "false_loss": lost,
                "sessions_ended": sum(bool(agent.lost) for agent in bench.agents),
            }
            rows.append(row)
            print(
                f"{size:>7,}{row['enrol_per_s']:>9,}{row['ready_s']:>9.1f}{row['cpu_percent']:>8.1f}"
                f"{row['rss_mib']:>9,}{row['kib_per_node']:>10.1f}{row['bytes_per_node_s']:>10,}{row['ack_p50_ms']:>9.1f}"
                f"{row['ack_max_ms']:>8.1f}{row['ack_max_in_all_ms']:>8.0f}"
                f"{row['write_p50_ms']:>11.2f}{row['write_p99_ms']:>8.1f}{row['replica_each_s']:>16.1f}"
                f"{row['turn_max_ms']:>9.0f}{row['turn_max_in_all_ms']:>8.0f}{lost:>12}",
                flush=True,
            )
            if broken := held_against(row):
                print(f"it breaks at {size:,}: {broken}; the machine was {row['machine_busy_percent']} % busy at rest")
                if size >= asked:
                    break
        if hold_s:
            held = rows[-1]["through_restart"] = await bench.hold(coordinator, hold_s)
            print("through a restart:", ", ".join(f"{name} {value}" for name, value in held.items()))
    except (grpc.aio.AioRpcError, TimeoutError) as error:
        said = error.details() if isinstance(error, grpc.aio.AioRpcError) else "not all were ready in time"
        print(f"it breaks at {size:,}: {said}")
    finally:
        for agent in bench.agents:
            agent.close()
    return rows


async def join(coordinator: Coordinator, size: int) -> Row:
    """What it takes until all agents of a new fabric are ready and have their subnets."""
    pid, listening = coordinator.process.pid, coordinator.listening
    admin = contexts.load(coordinator.data / "admin.yaml").get().credentials()
    bench = Bench(pid, listening["api"], listening["metrics"], admin)
    credentials = await bench.enrol(listening["enroll"], size)
    began, cpu = time.perf_counter(), cpu_s(pid)
    try:
        await bench.connect(credentials)
        await bench.until_ready(120)
        return {
            "agents": size,
            "ready_s": time.perf_counter() - began,
            "cpu_s": cpu_s(pid) - cpu,
            "rss_mib": rss_mib(pid),
            "wire_mib": bench.wire_bytes() / 2**20,
            "whole_maps": sum(bool(agent.network.map_digest) for agent in bench.agents),
            "false_loss": await unreachable_so_far(bench.metrics),
            "sessions_ended": sum(bool(agent.lost) for agent in bench.agents),
        }
    finally:
        for agent in bench.agents:
            agent.close()


def compare_joins(directory: Path, sizes: list[int]) -> None:
    rows: list[Row] = []
    for size in sizes:
        with tempfile.TemporaryDirectory(dir=directory) as scratch:
            coordinator = Coordinator(Path(scratch), {"network-replicas": REPLICAS})
            try:
                row = uvloop.run(join(coordinator, size))
            finally:
                coordinator.kill()
        for name, value in row.items():
            ratio = f"{value / rows[-1][name]:8.2f} x" if rows and rows[-1][name] else ""
            print(f"{name:<16}{value:>10,.1f}{ratio}", flush=True)
        rows.append(row)
    OUT.with_name("agents-join.json").write_text(json.dumps(rows, indent=2) + "\n")


def held_against(row: Row) -> str:
    """The targets that were missed; empty if all were met."""
    found = []
    if row["false_loss"]:
        found.append(f"{row['false_loss']} times a node was called unreachable though its agent ran")
    if row["sessions_ended"]:
        found.append(f"{row['sessions_ended']} sessions ended")
    if (held := row.get("through_restart")) and (held["false_loss"] or held["sessions_ended"]):
        found.append(f"after the restart {held['false_loss']} false losses, {held['sessions_ended']} ended sessions")
    if row["ack_max_in_all_ms"] > row["heartbeat_interval_ms"]:
        found.append(f"a heartbeat was answered after {row['ack_max_in_all_ms']:.0f} ms")
    if row["rss_mib"] > RSS_MIB_MAX:
        found.append(f"{row['rss_mib']:,} MiB")
    return ", ".join(found)


def verdict(rows: list[Row], asked: int) -> str:
    """One line that says whether the coordinator sustained this many agents."""
    row = next((row for row in rows if row["agents"] == asked), None)
    against = "it broke before" if row is None else held_against(row)
    bar = f"{asked:,} agents: no false loss, heartbeats answered within their interval, under {RSS_MIB_MAX:,} MiB"
    return f"{bar}: {f'NOT met ({against})' if against else 'met'}"


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--agents", type=int, default=5000)
    parser.add_argument("--sizes", help="numbers of agents, with commas, instead of what follows from --agents")
    parser.add_argument("--seconds", type=float, default=10.0, help="per measurement")
    parser.add_argument("--heartbeat", help="a fixed interval instead of the adaptive one, such as 1s")
    parser.add_argument("--hold", type=float, default=300.0, help="seconds to hold the largest number; 0: no restart")
    parser.add_argument("--directory", type=Path, default=OUT.parent)
    parser.add_argument("--join", action="store_true", help="only compare how the sizes join")
    options = parser.parse_args()
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    for folder in (options.directory, OUT.parent):
        folder.mkdir(parents=True, exist_ok=True)
    sizes = sorted({size for size in (100, 1000) if size < options.agents} | {options.agents})
    if options.sizes:
        sizes = sorted(int(size) for size in options.sizes.split(","))
    if hard < (needed := sizes[-1] + SPARE_FILES):
        raise SystemExit(f"{sizes[-1]:,} agents need {needed:,} open files, but `ulimit -Hn` is {hard:,}")
    if options.join:
        compare_joins(options.directory, sizes)
        return
    directory = Path(tempfile.mkdtemp(prefix="agents-", dir=options.directory))
    fixed = {"session-heartbeat-interval": options.heartbeat, "session-heartbeat-rate-max": "0"}
    coordinator = Coordinator(directory, {"network-replicas": REPLICAS, **(fixed if options.heartbeat else {})})
    try:
        rows = uvloop.run(measure(coordinator, sizes, options.seconds, asked=options.agents, hold_s=options.hold))
    finally:
        coordinator.process.send_signal(signal.SIGTERM)
        coordinator.process.wait(60)
        shutil.copy(directory / "coordinator.log", OUT.with_name("agents.log"))
        shutil.rmtree(directory)
    bar = verdict(rows, max(size for size in sizes if size <= options.agents))
    print(bar)
    OUT.write_text(json.dumps({"agents": rows, "verdict": bar}, indent=2) + "\n")
    print(f"written to {OUT}")


if __name__ == "__main__":
    main()
