"""From a container's counters to a query: the agent's sampler, the collector and the file, on a stepped clock."""

from __future__ import annotations

import contextlib
import sqlite3
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from cloudless.agent.channels import usage_samples
from cloudless.agent.runtime_api import ContainerStats
from cloudless.api.v1 import session_pb2
from cloudless.api.v1 import usage_pb2 as pb
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.coordinator.usage import collector, copies, history, query, tiers
from cloudless.coordinator.usage.attribution import Attribution
from cloudless.coordinator.usage.history import UsageHistory
from cloudless.core.model import NodeUsage, VolumeAttachment
from cloudless.core.service import Service, ServicePort, ServiceSpec
from cloudless.core.spec import Metadata
from cloudless.core.syntax import labels
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.host.traffic import Traffic
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.resources.volume.model import PersistentVolume, VolumeStatus
from cloudless.testing.fakes.fabric_model import Fabric, service

MIB = 2**20
START_MS = 1_699_999_200_000  # a full hour


class Node:
    """Each replica uses 100m, 64 MiB and 1000 B/s; the node 500m."""

    def __init__(self, world, name):
        self.world, self.connected, self.skew_ms, self.failure = world, True, 0, None
        self.started_ms = START_MS - 3_600_000
        self.samples = usage_samples.UsageSamples(
            self,
            self,
            running=lambda: {
                each.id: SimpleNamespace(spec=world.fabric.state.spec_of(each))
                for each in world.fabric.state.replicas_on(name)
            },
            node=lambda: NodeUsage(cpu_millis=500, memory_bytes=900 * MIB, storage_bytes=5000 * MIB),
            traffic=lambda: Traffic(world.ms * 2, world.ms * 3),
            routed=self.routed,
            boottime_ms=self.monotonic_ms,
        )

    def now_ms(self):
        return self.world.ms + self.skew_ms

    def monotonic_ms(self):
        return self.world.ms

    async def routed(self):
        return {}

    async def stats(self, replica_id, container):
        if self.failure:
            raise self.failure
        ran_ms = self.world.ms - self.started_ms
        return ContainerStats(ran_ms * 100, 64 * MIB, 1, Traffic(ran_ms, ran_ms))


class World:
    """Two nodes with one replica of the app's workload each. It is also the coordinators' clock and hub."""

    def __init__(self, directory):
        self.directory, self.ms, self.fabric, self.sent = directory, START_MS, Fabric(), 0
        self.nodes = {name: Node(self, name) for name in ("n1", "n2")}
        self.histories = {}
        for name in self.nodes:
            self.fabric.join(name)
        self.fabric.apply(PutWorkload(Metadata("web", "default", labels={labels.APP: "shop"}), service(replicas=2)))
        self.fabric.settle()

    def now_ms(self):
        return self.ms

    monotonic_ms = now_ms

    def usages(self):
        return {name: NodeUsage(sampled=True) for name, node in self.nodes.items() if node.connected}

    async def open_channel(self, node_id, request):
        samples = self.nodes[node_id].samples.held(request.usage_samples)

        async def receive():
            sample = next(samples, None)
            self.sent += sample is not None
            return session_pb2.ChannelRequest(usage_sample=sample)

        return contextlib.nullcontext(SimpleNamespace(receive=receive))

    def coordinator(self, name="c1", *others):
        (self.directory / name).mkdir(exist_ok=True)
        kept = self.histories[name] = UsageHistory(self.directory / name, bytes_max=64 * MIB)

        def fetch(other, request):
            return copies.parts(self.histories[other], start_minute=request.start_ms // 60_000)

        return collector.UsageCollector(kept, self, lambda: self.fabric.state, self, others=lambda: others, fetch=fetch)

    async def minutes(self, count, *collectors):
        for _ in range(count):
            self.ms += 60_000
            for node in self.nodes.values():
                await node.samples.measure()
            for each in collectors:
                await each.collect()

    async def read(self, kind, field="memory_bytes", *, minutes=60, at="c1"):
        end = self.ms // 60_000
        asked = query.Query(kind=kind, start_minute=end - minutes, end_minute=end, points=1000)
        found = await self.histories[at].run(partial(query.read, query=asked))
        return {
            series.name: [getattr(point, field) if point.HasField(field) else None for point in series.points]
            for series in found.series
        }


@pytest.fixture
async def world(tmp_path, monkeypatch):
    monkeypatch.setattr(collector, "_NODES_PER_S", 10**9)
    made = World(tmp_path)
    for node in made.nodes.values():
        await node.samples.measure()
    yield made
    for each in made.histories.values():
        await each.close()


async def test_replicas_add_up_to_workloads_and_apps_and_each_sample_is_sent_once(world):
    c1 = world.coordinator()
    for _ in range(3):
        await world.minutes(1)
        world.ms += 3000
        await c1.collect()
        world.ms -= 3000
    assert await world.read("node", "cpu_millis") == {"n1": [500] * 3, "n2": [500] * 3}
    assert await world.read("node", "sent_bytes_per_s") == {"n1": [3000] * 3, "n2": [3000] * 3}
    assert list((await world.read("replica", "cpu_millis")).values()) == [[100] * 3] * 2
    assert await world.read("workload") == {"web": [128 * MIB] * 3}
    assert await world.read("app", "received_bytes_per_s") == {"shop": [2000] * 3}
    assert await world.read("app", "disk_bytes") == {"shop": [None] * 3}
    assert world.sent <= 2 * 5


async def test_a_node_that_was_offline_and_has_a_wrong_clock_fills_its_gap(world):
    c1, n2 = world.coordinator(), world.nodes["n2"]
    await world.minutes(2, c1)
    n2.connected, n2.skew_ms = False, -400 * 86_400_000
    await world.minutes(8, c1)
    assert await world.read("app") == {"shop": [128 * MIB] * 2 + [64 * MIB] * 8}
    n2.connected = True
    await c1.collect()
    assert await world.read("app") == {"shop": [128 * MIB] * 10}
    rolled_up = await world.histories["c1"].run(partial(tiers.rows_at, step=60, minute=START_MS // 60_000))
    (app,) = (dict(zip(tiers.COLUMNS, values, strict=True)) for series, values in rolled_up if series.kind == "app")
    assert (app["minutes"], app["memory_bytes"]) == (10, 128 * MIB)


async def test_a_coordinator_that_crashed_fetches_what_it_had_not_committed_and_counts_nothing_twice(world):
    c1 = world.coordinator()
    await world.minutes(3, c1)
    await world.histories["c1"].commit()
    written = world.histories["c1"].path.read_bytes()
    await world.minutes(4, c1)
    assert world.histories["c1"].path.read_bytes() == written
    await world.histories["c1"].close()
    world.histories["c1"].path.write_bytes(written)
    await world.minutes(2)
    await world.coordinator().collect()
    assert await world.read("app") == {"shop": [128 * MIB] * 9}


async def test_a_coordinator_that_was_down_copies_what_a_dead_node_cannot_send(world):
    c1, c2 = world.coordinator("c1", "c2"), world.coordinator("c2", "c1")
    await world.minutes(2, c1, c2)
    await world.minutes(5, c1)
    world.nodes["n2"].connected = False
    await world.minutes(1, c1, c2)
    await c1.copy()
    await c2.copy()
    expected = {"shop": [128 * MIB] * 7 + [64 * MIB]}
    assert await world.read("app", at="c2") == await world.read("app") == expected


async def test_a_deleted_workload_keeps_its_history_and_its_last_minute(world):
    c1 = world.coordinator()
    await world.minutes(1, c1)
    await world.minutes(1)
    for replica in world.fabric.replicas("web"):
        world.fabric.state = world.fabric.state.without_replica(replica.id)
    await world.minutes(1, c1)
    assert await world.read("app") == {"shop": [128 * MIB] * 2}


async def test_counters_that_restart_or_cannot_be_read_cause_no_spike(world):
    c1, node = world.coordinator(), world.nodes["n1"]
    node.started_ms = world.ms + 30_000
    await world.minutes(1, c1)
    for failure in (Unavailable("no answer"), FailedPrecondition("not adopted yet")):
        node.failure, node.started_ms = failure, START_MS - 10**9
        await world.minutes(1, c1)
        node.failure = None
        await world.minutes(2, c1)
    (replica,) = world.fabric.state.replicas_on("n1")
    assert (await world.read("replica", "cpu_millis"))[replica.id] == [50, None, 100, None, 100]


async def test_an_agent_holds_a_bounded_number_of_samples(world, monkeypatch):
    everything = pb.UsageSamplesOpen(within_ms=10**9)
    await world.minutes(400)
    assert len(list(world.nodes["n1"].samples.held(everything))) == 360
    monkeypatch.setattr(usage_samples, "BYTES_MAX", 1000)
    await world.minutes(1)
    assert 0 < len(list(world.nodes["n1"].samples.held(everything))) < 20


async def test_a_damaged_file_is_set_aside_and_the_agents_refill_the_new_one(world):
    c1 = world.coordinator()
    world.histories["c1"].path.write_bytes(b"not a database" * 1000)
    with capture_logs() as logs, pytest.raises(Unavailable, match="cannot use the usage history"):
        await world.minutes(1, c1)
    assert "usage_history.damaged" in [each["event"] for each in logs]
    await world.minutes(1, c1)
    assert await world.read("app") == {"shop": [128 * MIB] * 2}
    assert (world.directory / "c1/usage.db.damaged").exists()


async def test_changes_that_a_full_disk_rolled_back_are_fetched_again(world):
    def fail(db):
        raise sqlite3.OperationalError("database or disk is full")

    c1 = world.coordinator()
    await world.minutes(5, c1)
    with pytest.raises(Unavailable):
        await world.histories["c1"].run(fail)
    await world.minutes(1, c1)
    assert await world.read("app") == {"shop": [128 * MIB] * 6}


@pytest.mark.slow
async def test_a_nearly_full_disk_stops_the_growth_and_a_lower_limit_shrinks_the_file(world, monkeypatch):
    c1, kept = world.coordinator(), world.histories["c1"]
    await world.minutes(300)
    await c1.collect()
    await kept.commit()
    size_bytes = kept.path.stat().st_size
    monkeypatch.setattr(history, "_ROOM_BYTES_MIN", 0)
    monkeypatch.setattr(history.shutil, "disk_usage", lambda path: SimpleNamespace(free=2**20, total=2**40))
    for _ in range(20):
        await world.minutes(10)
        await c1.collect()
        await kept.commit()
    assert size_bytes <= kept.path.stat().st_size <= size_bytes * 1.25
    assert len((await world.read("app"))["shop"]) == 60
    kept.bytes_max = size_bytes * 2 // 3
    await world.minutes(1, c1)
    await kept.commit()
    assert kept.path.stat().st_size <= kept.bytes_max


def attributed(state, node_id, sample, field):
    sums = {}
    for series, values in Attribution(state, node_id, lambda replica_id: None).of(sample):
        if value := getattr(values, field):
            sums[series.name] = sums.get(series.name, 0) + value
    return sums


def with_record(state, record):
    table = SimpleNamespace(kind="other", record_type=type(record), record=type(record))
    key = (record.metadata.namespace, record.metadata.name)
    return state.with_table(table, state.table(type(record)).set(key, record), epoch=1)


async def test_a_node_reports_only_on_its_own_replicas_and_a_shared_volume_counts_once(world):
    volume = PersistentVolume(Metadata("data", "default"), status=VolumeStatus(used_bytes=7))
    state = with_record(world.fabric.state, volume)
    first, second = world.fabric.replicas("web")
    sample = pb.UsageSample(
        replicas=[pb.MeasuredUsage(replica_id=r, memory_bytes=5) for r in (first.id, second.id, "x")]
    )
    assert attributed(state, first.node_id, sample, "memory_bytes") == {first.id: 5, "web": 5, "shop": 5}
    for replica in (first, second):
        state = state.with_replica(replace(replica, node_id="n1", volumes=(VolumeAttachment("v", "data"),)))
    assert attributed(state, "n1", sample, "disk_bytes") == {first.id: 7, second.id: 7, "web": 7, "shop": 7}


async def test_requests_count_for_their_replica_and_only_from_an_ingress_node(world):
    spec = ServiceSpec(workload="web", ports=(ServicePort("http", 80),))
    state = with_record(world.fabric.state, Service(Metadata("web", "default"), spec))
    replica = world.fabric.replicas("web")[0]
    state = state.with_replica(replace(replica, status=replace(replica.status, address="10.1.0.2")))
    sample = pb.UsageSample()
    for name, endpoint, count in (("web", "10.1.0.2:8080", 60), ("web", "", 120), ("gone", "", 1000)):
        sample.requests.add(namespace="default", service=name, endpoint=endpoint, requests_per_h=count)
    assert attributed(state, "n1", sample, "requests_per_h") == {}
    state = state.with_node(replace(state.nodes["n1"], labels={INGRESS_LABEL: "true"}))
    assert attributed(state, "n1", sample, "requests_per_h") == {replica.id: 60, "web": 180, "shop": 180, "n1": 1180}
