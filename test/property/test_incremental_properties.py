"""What is derived from the changes between states equals what a scan of the newest state finds."""

import random
from collections import Counter
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from cloudless.coordinator.access.core.quotas import usage
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import state as states
from cloudless.coordinator.workloads.core import views
from cloudless.coordinator.workloads.core.assignments import assignments_for, nodes_to_notify
from cloudless.coordinator.workloads.core.reconcile import replica_groups
from cloudless.coordinator.workloads.core.scheduler.affinity import affinity_terms
from cloudless.coordinator.workloads.core.scheduler.relations import relations_of
from cloudless.coordinator.workloads.core.steady_replicas import SteadyIndex
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.core.spec import Disruption, Placement, Rollout, SpreadConstraint
from cloudless.resources.quota.model import OF_REPLICAS
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service
from cloudless.testing.soak import repetitions

NODES = ("a", "b", "c", "d")


@contextmanager
def scanning(module):
    """The module looks at every replica."""
    with patch.object(module, "_index", SteadyIndex()), patch.object(module, "_is_steady", lambda *_: False):
        yield


class CheckedFabric(Fabric):
    def __init__(self, rng):
        super().__init__()
        self.rng = rng
        self.steady = 0

    def apply(self, command, **how):
        before = self.state
        applied = super().apply(command, **how)
        changed = {n for n in NODES if assignments_for(before, n) != assignments_for(self.state, n)}
        assert changed <= set(nodes_to_notify(before, self.state, applied.changes))
        if self.rng.random() < 0.5:  # else the next check follows several entries at once
            self.check()
        return applied

    def census(self, record):
        deadlines = replica_groups.Deadlines(self.now_ms, self.clock_stability)
        return replica_groups.group_replicas(self.state, record, deadlines), deadlines.earliest_ms

    def check(self):
        state, use = self.state, Counter()
        for record in state.workloads.values():
            (census, wake_at_ms), status = self.census(record), views.workload_status(state, record)
            with scanning(replica_groups), scanning(views):
                scanned, scanned_wake_at_ms = self.census(record)
                assert status == views.workload_status(state, record)
            assert (replace(census, own=None), wake_at_ms) == (replace(scanned, own=None), scanned_wake_at_ms)
            ignoring = {replica.id for replica in self.replicas(record.metadata.name) if self.rng.random() < 0.3}
            for of in (record, replace(record, generation=record.generation - 1)):
                counted = affinity_terms(state, of, relations_of(state), ignoring=ignoring, counted=census.own)
                assert counted == affinity_terms(state, of, relations_of(state), ignoring=ignoring)
            self.steady += sum(census.own.steady.values())
            use.update(usage.workload_use(state, record))
        assert usage.namespace_use(state, NAMESPACE, OF_REPLICAS) == use


def act(fabric, rng):
    name, node = rng.choice(("web", "db")), rng.choice(NODES)
    match rng.randrange(14):
        case 0 | 1:
            spec = service(
                replicas=rng.randrange(2, 7),
                cpu_millis=rng.choice((100, 100, 1500)),
                image=rng.choice(("web:1", "web:1", "web:2")),
                placement=Placement(spread=(SpreadConstraint("node", 1),)),
                rollout=Rollout(max_surge=1, min_ready_ms=rng.choice((0, 2_000, 100_000))),
                disruption=Disruption(rng.choice((1_000, 30_000))),
            )
            fabric.put(name, spec)
        case 2:
            fabric.apply(c.ScaleWorkload(NAMESPACE, name, rng.randrange(7)))
        case 3:
            fabric.apply(rng.choice((c.RestartWorkload, c.DeleteWorkload))(NAMESPACE, name))
        case 4 | 5:
            fabric.apply(c.ReportNode(node, rng.choice((NodeState.UNREACHABLE, NodeState.LOST)), "test"))
            fabric.now_ms += 10
            fabric.apply(c.ReportNode(rng.choice((node, *NODES)), NodeState.READY, "test"))
        case 6:
            draining = rng.random() < 0.4
            fabric.apply(c.UpdateNode(node, draining=draining, cordoned=draining))
        case 7:
            fabric.now_ms += rng.choice((1, 2_500, 60_000, -2_500))
        case 8:
            fabric.set_clock(rng.choice((-3_600_000, 3_600_000)))
        case 9:
            fabric.fails = lambda replica, generation=rng.randrange(4): replica.generation == generation  # noqa: B008
        case _:
            fabric.reconcile_dirty()
            fabric.agents_step()
    fabric.check()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(repetitions(40)))
def test_censuses_statuses_quotas_and_assignments_follow_every_change(seed, monkeypatch):
    monkeypatch.setattr(states, "_LINKS_MAX", 4 if seed % 4 == 3 else 8192)
    rng = random.Random(seed)
    fabric = CheckedFabric(rng)
    for name in NODES:
        fabric.join(name)
    fabric.put("web", service(replicas=5))
    fabric.settle()
    for _ in range(80):
        act(fabric, rng)
    assert fabric.steady, "no replica was ever steady, so nothing was compared"
