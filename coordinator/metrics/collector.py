"""Collects fabric-wide metrics: nodes, their capacity and usage, and desired and ready replicas.

They are computed at scrape time from a snapshot, yielding to the event loop, so they cost nothing between scrapes and
block no requests. Only the leader exports them, so sums over all coordinators are correct.
"""

import asyncio
import heapq
import math
import shutil
from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping
from pathlib import Path
from typing import Final

from prometheus_client import REGISTRY, Gauge
from prometheus_client.metrics_core import GaugeMetricFamily
from prometheus_client.registry import Collector

from cloudless.coordinator.core.state import State
from cloudless.coordinator.metrics import bucket_snapshots, certificates, volume_snapshots
from cloudless.coordinator.sessions.connected_nodes import LiveNode
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.volumes.core.inventory import free_bytes
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES
from cloudless.coordinator.workloads.core.views import node_reserved, workload_status
from cloudless.core.model import Node, NodeState, ReplicaPhase, WorkloadPhase
from cloudless.core.policy import Policy
from cloudless.core.spec import ResourceAmounts
from cloudless.resources.volume.model import PersistentVolume, VolumePhase

# The most nodes, and workloads, with their own series. Above this, only nodes that are not ready and workloads that
# lack replicas get them.
NAMED_MAX: Final = 250
_PER_TURN: Final = 250

_GAUGES: Final[Mapping[str, tuple[str, tuple[str, ...]]]] = {
    "cloudless_nodes": ("Nodes by state.", ("state",)),
    "cloudless_nodes_cordoned": ("Nodes that are cordoned or draining.", ()),
    "cloudless_cpu_cores": (
        "CPU of all ready nodes: offered, reserved by replicas, and used by all processes.",
        ("amount",),
    ),
    "cloudless_memory_bytes": (
        "Memory of all ready nodes: offered, reserved by replicas, and used by all processes.",
        ("amount",),
    ),
    "cloudless_storage_bytes": ("Storage of all ready nodes: offered, reserved by replicas.", ("amount",)),
    "cloudless_workloads": ("Workloads by phase.", ("phase",)),
    "cloudless_replicas": ("Replicas by phase.", ("phase",)),
    "cloudless_volumes": ("Persistent volumes by phase.", ("phase",)),
    "cloudless_policies": ("Policies in force.", ()),
    # Per node and per workload
    "cloudless_node_info": (
        "Always 1; the labels describe the node.",
        ("node", "region", "zone", "device_class", "arch", "version"),
    ),
    "cloudless_node_ready": ("1 while the node is ready.", ("node",)),
    "cloudless_node_heartbeat_age_seconds": ("Time since the last heartbeat of the connected node.", ("node",)),
    "cloudless_node_rtt_seconds": ("Round-trip time between the connected node and its coordinator.", ("node",)),
    "cloudless_node_available_ratio": (
        "Fraction of time that the node is available, weighted towards recent history.",
        ("node",),
    ),
    "cloudless_node_battery_ratio": ("Battery charge of the device, if it has a battery.", ("node",)),
    "cloudless_node_cpu_cores": ("CPU: offered, reserved by replicas, and used by all processes.", ("node", "amount")),
    "cloudless_node_memory_bytes": (
        "Memory: offered, reserved by replicas, and used by all processes.",
        ("node", "amount"),
    ),
    "cloudless_workload_replicas_desired": ("Desired replicas of the service.", ("namespace", "workload")),
    "cloudless_workload_replicas_ready": ("Ready replicas of the service.", ("namespace", "workload")),
    "cloudless_volume_bytes": (
        "Persistent volume: its size, and its use as last reported.",
        ("namespace", "volume", "amount"),
    ),
    **volume_snapshots.GAUGES,
    **bucket_snapshots.GAUGES,
    **certificates.GAUGES,
}


DISK_FREE_BYTES: Final = Gauge("cloudless_raft_disk_free_bytes", "Free space of the log's file system.")
DISK_FREE_BYTES.set(math.nan)  # not measured yet, or no local log; 0 would mean a full disk


async def measure_disk(log_directory: Path) -> None:
    """Measures the free space for the log again: other processes can fill the disk while the log is idle."""
    try:
        DISK_FREE_BYTES.set((await asyncio.to_thread(shutil.disk_usage, log_directory)).free)
    except OSError:
        DISK_FREE_BYTES.set(math.nan)


class _Latest(Collector):
    """Holds the most recently collected metrics; empty on a follower."""

    families: Iterable[GaugeMetricFamily] = ()

    def describe(self) -> Iterable[GaugeMetricFamily]:
        return ()

    def collect(self) -> Iterable[GaugeMetricFamily]:
        return self.families


_latest = _Latest()
REGISTRY.register(_latest)


async def count(store: Store[State], live: Callable[[str], LiveNode | None]) -> None:
    """Recomputes the fabric-wide metrics. `live` returns the last report of a connected node."""
    families: Iterable[GaugeMetricFamily] = ()
    if store.leading:
        gauges = _Gauges()
        state = store.snapshot.state
        await _count_nodes(gauges, state, live)
        await _count_workloads(gauges, state)
        _count_volumes(gauges, state)
        for samples in (volume_snapshots.samples, bucket_snapshots.samples, certificates.samples):
            for name, value, labels in samples(state, now_ms=store.now_ms(), named_max=NAMED_MAX):
                gauges.put(name, value, *labels)
        gauges.put("cloudless_policies", len(state.table(Policy)))
        families = tuple(gauges.families.values())
    _latest.families = families if store.leading else ()


class _Gauges:
    def __init__(self) -> None:
        self.families = {name: GaugeMetricFamily(name, text, labels=labels) for name, (text, labels) in _GAUGES.items()}

    def put(self, name: str, value: float, *labels: str) -> None:
        self.families[name].add_metric(labels, value)


async def _count_nodes(gauges: _Gauges, state: State, live: Callable[[str], LiveNode | None]) -> None:
    """Sets the gauges of node counts and of offered, reserved and used resources."""
    states: Counter[NodeState | None] = Counter()
    offered = reserved = used = resources.NOTHING
    closed = 0
    named = _named(state.nodes)
    for number, node in enumerate(state.nodes.values(), 1):
        states[node.state] += 1
        closed += node.cordoned or node.draining
        report = live(node.id)
        holds, uses = node_reserved(state, node.id), _used(report)
        if node.state is NodeState.READY:
            offered = resources.plus(offered, node.device.capacity)
            reserved, used = resources.plus(reserved, holds), resources.plus(used, uses)
        if node.id in named:
            _add_node(gauges, node, report, {"offered": node.device.capacity, "reserved": holds, "used": uses})
        if number % _PER_TURN == 0:
            await asyncio.sleep(0)
    for node_state in NodeState:
        gauges.put("cloudless_nodes", states[node_state], node_state)
    gauges.put("cloudless_nodes_cordoned", closed)
    for amount, of in (("offered", offered), ("reserved", reserved), ("used", used)):
        gauges.put("cloudless_cpu_cores", of.cpu_millis / 1000, amount)
        gauges.put("cloudless_memory_bytes", of.memory_bytes, amount)
        if of is not used:  # nodes do not report the fabric's storage use separately from the owner's
            gauges.put("cloudless_storage_bytes", of.storage_bytes, amount)


def _named(nodes: Mapping[str, Node]) -> Container[str]:
    """Returns the ids of the nodes with their own series. Above `NAMED_MAX`, these are only the normally most reliable
    of the nodes that are not ready."""
    if len(nodes) <= NAMED_MAX:
        return nodes
    away = [node for node in nodes.values() if node.state is not NodeState.READY]
    return {node.id for node in heapq.nlargest(NAMED_MAX, away, key=_available_permille)}


def _available_permille(node: Node) -> int:
    return node.reliability.available_permille if node.reliability is not None else 0


def _used(report: LiveNode | None) -> ResourceAmounts:
    """Returns the CPU and memory that the node reports as used, or zeros without a report."""
    if report is None or report.usage is None:
        return resources.NOTHING
    return ResourceAmounts(cpu_millis=report.usage.cpu_millis, memory_bytes=report.usage.memory_bytes)


def _add_node(gauges: _Gauges, node: Node, report: LiveNode | None, of: Mapping[str, ResourceAmounts]) -> None:
    """Sets one node's gauges: its info, readiness, link and battery, and CPU and memory by amount."""
    device = node.device
    kind = str(device.device_class or "")
    gauges.put("cloudless_node_info", 1, node.id, node.region, node.zone, kind, device.arch, device.agent_version)
    gauges.put("cloudless_node_ready", node.state is NodeState.READY, node.id)
    if node.reliability is not None:
        gauges.put("cloudless_node_available_ratio", node.reliability.available_permille / 1000, node.id)
    if report is not None:
        gauges.put("cloudless_node_heartbeat_age_seconds", report.heartbeat_age_ms / 1000, node.id)
        if report.usage is not None:
            gauges.put("cloudless_node_rtt_seconds", report.usage.rtt_us / 1e6, node.id)
            if report.usage.battery_percent > 0:
                gauges.put("cloudless_node_battery_ratio", report.usage.battery_percent / 100, node.id)
    for amount, value in of.items():
        gauges.put("cloudless_node_cpu_cores", value.cpu_millis / 1000, node.id, amount)
        gauges.put("cloudless_node_memory_bytes", value.memory_bytes, node.id, amount)


def _count_volumes(gauges: _Gauges, state: State) -> None:
    """Adds the volume gauges. Only the `NAMED_MAX` fullest volumes get their own series."""
    volumes = state.table(PersistentVolume).values()
    phases = Counter(volume.status.phase for volume in volumes)
    for phase in VolumePhase:
        gauges.put("cloudless_volumes", phases[phase], phase)
    ready = (volume for volume in volumes if volume.status.phase is VolumePhase.READY)
    free = {
        node_id: free_bytes(state, state.nodes[node_id])
        for node_id in {volume.status.node_id for volume in volumes}
        if node_id in state.nodes
    }

    def size_of(volume: PersistentVolume) -> int:
        """Returns the volume's size. A thin one can take all that its node has left, unless the node reports a
        shortage."""
        status = volume.status
        return status.size_bytes + (free.get(status.node_id, 0) if status.thin and not status.message else 0)

    for volume in heapq.nlargest(NAMED_MAX, ready, key=lambda v: v.status.used_bytes / max(1, size_of(v))):
        labels = (volume.metadata.namespace, volume.metadata.name)
        gauges.put("cloudless_volume_bytes", size_of(volume), *labels, "size")
        gauges.put("cloudless_volume_bytes", volume.status.used_bytes, *labels, "used")


async def _count_workloads(gauges: _Gauges, state: State) -> None:
    """Sets the gauges of workloads and replicas by phase, and of desired and ready replicas."""
    phases: Counter[WorkloadPhase | None] = Counter()
    replicas: Counter[ReplicaPhase | None] = Counter()
    examined = named = 0
    for (namespace, name), record in state.workloads.items():
        status = workload_status(state, record)
        phases[status.phase] += 1
        has_series = len(state.workloads) <= NAMED_MAX or (status.ready < status.desired and named < NAMED_MAX)
        if has_series and record.spec.type not in RUN_TYPES:
            named += 1
            gauges.put("cloudless_workload_replicas_desired", status.desired, namespace, name)
            gauges.put("cloudless_workload_replicas_ready", status.ready, namespace, name)
        ids = state.replicas_by_workload.get((namespace, name), ())
        replicas.update(state.replicas[replica_id].status.phase for replica_id in ids)
        examined += 1 + len(ids)
        if examined >= _PER_TURN:
            examined = 0
            await asyncio.sleep(0)
    for phase in WorkloadPhase:
        gauges.put("cloudless_workloads", phases[phase], phase)
    for replica_phase in ReplicaPhase:
        gauges.put("cloudless_replicas", replicas[replica_phase], replica_phase)
