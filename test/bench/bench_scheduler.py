"""Measures the scheduler's latency and throughput by node count and fill level, compared with the reference scheduler.

Only the decision is timed, without log or network. It places one replica of a typical service, which has a zone spread,
a preferred region and a toleration. It includes updating the columns: between two decisions, one replica is committed
and sixteen nodes send a heartbeat. "95 % full" refers to CPU, so that few nodes have capacity.
"""

from __future__ import annotations

import gc
import random
import time
import tracemalloc
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace

from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.snapshot_builder import StateBuilder
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.scheduler import Weights, table
from cloudless.coordinator.workloads.core.scheduler.explanations.suggestions import would_fit_if
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.coordinator.workloads.core.scheduler.preemption import victims
from cloudless.core.model import (
    DeviceClass,
    Node,
    NodeReliability,
    NodeState,
    NodeUsage,
    PlacementDecision,
    Replica,
    ReplicaPhase,
    ReplicaStatus,
    Taint,
    WorkloadRecord,
    WorkloadRevision,
)
from cloudless.core.spec import (
    Metadata,
    Placement,
    ResourceAmounts,
    SpreadConstraint,
    TaintEffect,
    Toleration,
    WorkloadSpec,
)
from cloudless.testing.bench import Report, Sample, sample
from cloudless.testing.fakes.fabric_model import MIB, START_MS, device, service
from cloudless.testing.scheduler.plain_scheduler import PlainBoard

SIZES = (100, 1_000, 5_000, 20_000, 100_000)
FILLS = (0, 50, 95)
RUNS = {100: 200, 1_000: 200, 5_000: 200, 20_000: 60, 100_000: 30}
PLAIN_RUNS = {100: 20, 1_000: 9, 5_000: 3}  # with more nodes, each run takes seconds
BATCH = 200  # replicas per plan
HEARTBEATS = 16
FILLING = 100  # workloads that the nodes run already

GPU = Taint("gpu", "", TaintEffect.NO_SCHEDULE)
CLASSES = (DeviceClass.SERVER, DeviceClass.VPS, DeviceClass.DESKTOP, DeviceClass.LAPTOP, DeviceClass.PHONE)
TYPICAL = service(
    replicas=3,
    cpu_millis=250,
    memory_bytes=128 * MIB,
    placement=Placement(
        regions=("r1",),
        spread=(SpreadConstraint("zone", 1),),
        tolerations=(Toleration("battery", "Exists"),),
    ),
)
PLAIN_ASK = service(replicas=10_000, cpu_millis=250, memory_bytes=128 * MIB)


def record_of(name: str, spec: WorkloadSpec) -> WorkloadRecord:
    return WorkloadRecord(Metadata(name, "default", {"app": name}), spec, 1, history=(WorkloadRevision(1, spec),))


def a_node(rng: random.Random, number: int) -> Node:
    kind = rng.choice(CLASSES)
    info = replace(device(), device_class=kind, power_source="battery" if kind is DeviceClass.PHONE else "mains")
    return Node(
        f"n{number:06}",
        region=f"r{number % 3}",
        zone=f"z{number % 10}",
        labels={"rack": f"k{number % 100}"},
        taints=(GPU,) if rng.random() < 0.05 else (),
        cordoned=rng.random() < 0.01,
        state=NodeState.READY if rng.random() < 0.97 else NodeState.UNREACHABLE,
        state_since_ms=START_MS - rng.randrange(10**9),
        device=info,
        reliability=NodeReliability(
            rng.randrange(800, 1001), rng.randrange(3000), 0, START_MS - 10**7, START_MS - 10**9
        )
        if rng.random() < 0.5
        else None,
    )


def fabric(nodes: int, fill: int) -> tuple[State, dict[str, NodeUsage], random.Random]:
    rng = random.Random(nodes + fill)
    builder = StateBuilder()
    usage = {}
    sizes: Counter[int] = Counter()
    for number in range(nodes):
        node = a_node(rng, number)
        builder.add_node(node)
        usage[node.id] = NodeUsage(rtt_us=rng.randrange(500, 90_000), battery_percent=80)
        for half in range(2) if fill else ():
            full = rng.random() < fill / 100
            held = ResourceAmounts(2000 if full else rng.randrange(1500), 1024 * MIB if full else 256 * MIB)
            workload = rng.randrange(FILLING)
            sizes[workload] += 1
            builder.add_replica(
                Replica(
                    f"f-{number}-{half}",
                    f"filling-{workload}",
                    "default",
                    1,
                    node.id,
                    status=ReplicaStatus(ReplicaPhase.READY),
                    fragment=held,
                )
            )
    for number in range(FILLING):
        builder.add_workload(record_of(f"filling-{number}", replace(service(replicas=sizes[number]), priority=20)))
    return builder.finish("bench"), usage, rng


def committed(state: State, record: WorkloadRecord, decision: PlacementDecision, name: str) -> State:
    if not decision.node_id:
        return state
    return state.with_replica(
        Replica(
            name,
            record.metadata.name,
            "default",
            1,
            decision.node_id,
            status=ReplicaStatus(ReplicaPhase.ASSIGNED),
            fragment=resources.fragment_of(record.spec),
        )
    )


def decisions(
    make: Callable[..., Planner | PlainBoard], state: State, usage: dict[str, NodeUsage], rng: random.Random, runs: int
) -> Iterator[float]:
    """Yields the duration of each decision in milliseconds. Every third decision is for a new workload."""
    ids = sorted(usage)
    for run in range(runs):
        record = record_of(f"web-{run // 3}", TYPICAL)
        state = state.with_workload(record)
        for node_id in rng.sample(ids, HEARTBEATS):
            usage[node_id] = NodeUsage(rtt_us=rng.randrange(500, 90_000), battery_percent=80)
        began = time.perf_counter()
        decision = make(state, record, weights=Weights(), usage=usage, now_ms=START_MS + run * 1000).place()
        yield (time.perf_counter() - began) * 1000
        state = committed(state, record, decision, f"w-{run}")


def p95(values: list[float]) -> float:
    return sorted(values)[round(0.95 * (len(values) - 1))]


def batch(state: State, usage: dict[str, NodeUsage], spec: WorkloadSpec, count: int) -> float:
    """Returns the placements per second within one plan."""
    record = record_of("batch", spec)
    state = state.with_workload(record)
    began = time.perf_counter()
    board = Planner(state, record, weights=Weights(), usage=usage, now_ms=START_MS)
    for _ in range(count):
        board.place()
    return count / (time.perf_counter() - began)


def plans(state: State, usage: dict[str, NodeUsage], spec: WorkloadSpec, count: int) -> tuple[float, int]:
    """Placements per second in committed batches, as the reconciler plans them, and the number of replicas that
    fitted."""
    record = record_of("many", spec)
    state = state.with_workload(record)
    spent, placed = 0.0, 0
    for first in range(0, count, BATCH):
        began = time.perf_counter()
        board = Planner(state, record, weights=Weights(), usage=usage, now_ms=START_MS)
        found = [board.place() for _ in range(BATCH)]
        spent += time.perf_counter() - began
        for number, decision in enumerate(found, first):
            placed += bool(decision.node_id)
            state = committed(state, record, decision, f"m-{number}")
    return count / spent, placed


def bytes_per_node(nodes: int) -> float:
    state, usage, _ = fabric(nodes, 50)
    tracemalloc.start()
    before, _ = tracemalloc.get_traced_memory()
    kept = table.table_of(state, usage)
    Planner(state, record_of("web", TYPICAL), weights=Weights(), usage=usage, now_ms=START_MS)
    after, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    return (after - before) / len(kept)


def one(value: float, unit: str) -> Sample:
    return sample([value], unit)


def latency(report: Report, nodes: int, fill: int) -> None:
    state, usage, rng = fabric(nodes, fill)
    gc.collect()
    gc.freeze()
    values = list(decisions(Planner, state, usage, rng, RUNS[nodes] + 3))[3:]
    found = sample(values)
    bar, met = "", True
    if nodes == 5_000:
        bar = f"P50 under 2 ms, P95 ({p95(values):.1f}) under 5 ms"
        met = found.median < 2 and p95(values) < 5
    elif nodes == 100_000:
        bar, met = f"P95 ({p95(values):.1f}) under 50 ms", p95(values) < 50
    base = None
    if nodes in PLAIN_RUNS and fill == 50:
        base = sample(list(decisions(PlainBoard, state, usage, rng, PLAIN_RUNS[nodes])))
        report.row(f"{nodes:>7,} nodes, {fill:>2} % full, plain", base)
    report.row(f"{nodes:>7,} nodes, {fill:>2} % full", found, base=base, bar=bar, met=met)
    report.row(f"{'':>7} batch of {BATCH}", one(batch(state, usage, TYPICAL, BATCH), "/s"))
    gc.unfreeze()


def main() -> None:
    report = Report(
        "scheduler", "one placement decision, by nodes and how full they are; the ratio is to the plain one"
    )
    for nodes in SIZES:
        for fill in FILLS:
            latency(report, nodes, fill)
    for what, spec in (("packed", PLAIN_ASK), ("spread over zones", replace(TYPICAL, replicas=10_000))):
        state, usage, _ = fabric(5_000, 0)
        rate, placed = plans(state, usage, spec, 10_000)
        report.row(f"10,000 onto 5,000, {what}: {placed:,} fit", one(rate, "/s"))
    state, usage, _ = fabric(5_000, 95)
    big = record_of("big", replace(service(cpu_millis=3900), priority=50))
    known = {"weights": Weights(), "usage": usage, "now_ms": START_MS}
    for what, action in (("preemption", victims), ("what would help", would_fit_if)):
        times = []
        for _ in range(5):
            began = time.perf_counter()
            action(state, big, **known)
            times.append((time.perf_counter() - began) * 1000)
        report.row(f"  5,000 nodes, 95 % full: {what}", sample(times))
    for nodes in (5_000, 20_000):
        report.row(f"{nodes:>7,} nodes: memory of columns, per node", one(bytes_per_node(nodes), "B"))
    report.write()


if __name__ == "__main__":
    main()
