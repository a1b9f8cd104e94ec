"""The work that a change causes does not grow with the fabric. Work is counted in Python calls, never in time."""

from unittest import mock

import pytest

from cloudless.coordinator.access.core.quotas.usage import namespace_use
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import link_index
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.fsm import machine
from cloudless.coordinator.fsm.log_entry import Entry, encode
from cloudless.coordinator.fsm.snapshot_builder import StateBuilder
from cloudless.coordinator.workloads.core.assignments import nodes_to_notify
from cloudless.coordinator.workloads.core.reconcile import plan_builder
from cloudless.coordinator.workloads.core.reconcile.workload import reconcile
from cloudless.coordinator.workloads.core.scheduler import Weights, columns, place, score
from cloudless.coordinator.workloads.core.scheduler.explanations.explain import NODE_IDS_BRIEF
from cloudless.coordinator.workloads.core.scheduler.table import Usages, table_of
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.core.model import Node, NodeReliability, NodeState, NodeUsage
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata, Placement, SpreadConstraint
from cloudless.core.syntax.labels import APP
from cloudless.resources.quota.model import OF_REPLICAS
from cloudless.testing.fakes.fabric_model import MIB, NAMESPACE, START_MS, device, service
from cloudless.testing.work import calls

USAGE = Usages()


class Coordinator:
    """The log and the reconciler, without the checks of `fabric_model`, which scan the state."""

    def __init__(self, nodes, *, cordoned=0):
        builder = StateBuilder()
        for n in range(nodes):
            builder.add_node(
                Node(f"n{n:04}", zone=f"z{n % 3}", cordoned=n < cordoned, state=NodeState.READY, device=device())
            )
        self.state, self.index, self.told = builder.finish("test.local"), 0, set()

    def apply(self, command):
        self.index += 1
        data = encode(Entry(SCHEMA, "", START_MS, "user/test", command))
        applied = machine.apply(self.state, data, index=self.index, term=1, strict=True)
        assert applied.result.accepted, applied.result
        self.told.update(nodes_to_notify(self.state, applied.state, applied.changes))
        self.state = applied.state

    def settle(self, name):
        known = {"now_ms": START_MS, "weights": Weights(), "usage": USAGE}
        while commands := reconcile(self.state, NAMESPACE, name, id_seed=self.index, **known).commands:
            self.apply(*commands)

    def put(self, name, replicas):
        spread = Placement(spread=(SpreadConstraint("zone", 1),))
        spec = service(replicas=replicas, cpu_millis=100, memory_bytes=MIB, placement=spread)
        self.apply(c.PutWorkload(Metadata(name, NAMESPACE), spec))

    def run(self, name, replicas):
        self.put(name, replicas)
        self.settle(name)

    def scale(self, name, replicas):
        """With all that users and quotas read afterwards."""
        self.apply(c.ScaleWorkload(NAMESPACE, name, replicas))
        self.settle(name)
        status = workload_status(self.state, self.state.workloads[NAMESPACE, name])
        assert (status.updated, status.pending) == (replicas, 0)


def one_more(*, nodes, others, own, then=lambda coordinator: None):
    """The calls that one more replica takes, beside `own` of its workload and 20 of each other workload."""
    coordinator = Coordinator(nodes)
    for number in range(others):
        coordinator.run(f"other-{number}", 20)
    coordinator.run("web", own)

    def step(replicas):
        coordinator.scale("web", replicas)
        then(coordinator)

    step(own + 1)  # fills the caches
    return calls(step, own + 2)


@pytest.mark.parametrize("larger", [{"nodes": 600}, {"others": 30}, {"own": 600}], ids=lambda each: next(iter(each)))
def test_one_placement_takes_as_much_work_in_a_larger_fabric(larger):
    small = {"nodes": 70, "others": 1, "own": 5}
    assert one_more(**small | larger) <= 1.2 * one_more(**small)


def test_a_quota_does_not_measure_the_other_workloads_again():
    def measure(coordinator):
        assert namespace_use(coordinator.state, NAMESPACE, OF_REPLICAS)["replicas"] == len(coordinator.state.replicas)

    small = {"nodes": 70, "own": 5, "then": measure}
    assert one_more(others=30, **small) <= 1.2 * one_more(others=1, **small)


def test_ten_times_the_replicas_take_ten_times_the_work(monkeypatch):
    monkeypatch.setattr(plan_builder, "ENTRIES_MAX", 20)  # many plans, as for a batch of thousands
    few, many = Coordinator(70), Coordinator(70)
    few.run("warm", 1)
    assert calls(many.run, "web", 1_000) <= 11 * calls(few.run, "web", 100)
    assert (len(many.state.replicas), len(many.state.pending)) == (1_000, 0)


def test_scaling_concerns_only_the_node_of_the_new_replica():
    coordinator = Coordinator(30)
    coordinator.run("web", 30)
    before, coordinator.told = coordinator.state, set()
    coordinator.scale("web", 31)
    (new,) = (replica for replica in coordinator.state.replicas.values() if replica.id not in before.replicas)
    assert len(before.replicas_by_node) > 1
    assert coordinator.told == {new.node_id}


def test_new_round_trips_are_scored_as_in_a_new_table():
    state = Coordinator(50).state
    first = {name: NodeUsage(rtt_us=7 + 997 * n, metered=n % 2 == 0) for n, name in enumerate(sorted(state.nodes))}
    second = {name: replace(usage, rtt_us=3 * usage.rtt_us) for name, usage in first.items()}
    second |= {"n0001": NodeUsage(rtt_us=5, power_source="battery"), "n0002": NodeUsage(metered=True)}
    table_of(state, {})
    expected = table_of(state, second).judged.tobytes()
    table_of(state, first)
    assert table_of(state, second).judged.tobytes() == expected


def test_each_replica_of_a_batch_keeps_its_own_score_and_every_reason():
    coordinator = Coordinator(40, cordoned=20)
    coordinator.put("web", 50)
    record = coordinator.state.workloads[NAMESPACE, "web"]
    decided = place(coordinator.state, record, 50, weights=Weights(), usage=USAGE, now_ms=START_MS)
    (plan,) = reconcile(
        coordinator.state, NAMESPACE, "web", now_ms=START_MS, weights=Weights(), usage=USAGE, id_seed=1
    ).commands
    coordinator.apply(plan)
    stored = [coordinator.state.replicas[each.replica_id].placement for each in plan.replicas]
    explained = plan_builder.EXPLAINED_MAX
    assert stored[:explained] == decided[:explained]
    for brief, full in zip(stored[explained:], decided[explained:], strict=True):
        (cordoned,) = full.rejections
        assert (len(full.candidates), cordoned.node_count) == (5, 20)
        shortened = replace(cordoned, node_ids=cordoned.node_ids[:NODE_IDS_BRIEF])
        assert brief == replace(full, candidates=full.candidates[:1], rejections=(shortened,))


def test_cached_reliability_matches_a_fresh_score_over_time():
    state = Coordinator(3).state
    for name, age_ms in (("n0000", 5 * score.HOUR_MS - 10), ("n0001", -20)):
        record = NodeReliability(900, 2_000, 1_000, START_MS - age_ms, START_MS - 3 * age_ms)
        state = state.with_node(replace(state.nodes[name], reliability=record))
    table = table_of(state, USAGE)
    for later_ms in (0, 9, 10, 29, 30, 9, score.HOUR_MS + 19, score.HOUR_MS + 20):
        now_ms = START_MS + later_ms
        expected = [score.reliability(node, now_ms=now_ms) for node in table.nodes]
        assert columns.reliability(table, now_ms=now_ms).tolist() == expected


def test_a_subnet_takes_as_much_work_in_a_larger_fabric():
    def work(nodes):
        coordinator = Coordinator(nodes)
        *others, last = (c.ReportNetwork(f"n{n:04}", "10.128.0.0/10") for n in range(nodes))
        for report in others:
            coordinator.apply(report)
        count = calls(coordinator.apply, last)
        assert len(coordinator.state.nodes[last.node_id].network.subnets) == 1
        return count

    # Both have 20 subnets in their last group of 256. A cached subnet saves some 60 calls; a scan adds 512 or more.
    assert work(532) - work(20) < 100


def test_a_change_of_labels_reads_the_links_only_of_an_owned_workload(monkeypatch):
    coordinator, spec = Coordinator(1), service(replicas=0)
    coordinator.apply(c.PutWorkload(Metadata("web", NAMESPACE), spec))
    reads = mock.Mock(wraps=link_index.links_of)
    monkeypatch.setattr(link_index, "links_of", reads)
    for labels, expected in (
        ({"a": "1"}, 0),
        ({APP: "shop"}, 1),
        ({APP: "shop", "a": "2"}, 1),
        ({}, 1),
        ({"a": "3"}, 0),
    ):
        reads.reset_mock()
        coordinator.apply(c.PutWorkload(Metadata("web", NAMESPACE, labels=labels), spec))
        assert reads.call_count == expected, labels
        coordinator.state.validate()  # compares the index with one that is built from scratch
