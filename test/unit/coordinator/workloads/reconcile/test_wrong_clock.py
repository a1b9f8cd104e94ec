"""A coordinator boots with a wrong clock until NTP corrects it. Timestamps from that period neither stall nor hasten
reconciliation."""

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.fabric_time import ClockStability
from cloudless.coordinator.workloads.core.reconcile.cron import SURE_MS
from cloudless.core.model import Coordinator, NodeState, ReplicaPhase, ReplicaStatus, RolloutPhase, RunPhase
from cloudless.core.replacing import replace
from cloudless.core.spec import Canary, CanaryStep, Disruption, MissedRuns, Rollout, RolloutStrategy, Schedule
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service
from cloudless.testing.fakes.job_fabric import JobFabric, job

SECOND, MINUTE, HOUR = 1_000, 60_000, 3_600_000
WEB, WORK = (NAMESPACE, "web"), (NAMESPACE, "work")


@pytest.fixture(params=["seen", "not seen"])
def set_back(request):
    """Sets the clock back by hours, either while this coordinator runs or before it starts."""

    def jump(fabric, hours):
        fabric.set_clock(-hours * HOUR)
        if request.param == "not seen":
            fabric.clock_stability = ClockStability(fabric.now_ms)

    return jump


def with_nodes(fabric):
    for name in "abc":
        fabric.join(name)
    return fabric


def test_failed_replica_is_replaced_at_once_after_the_clock_is_set_back(set_back):
    fabric = with_nodes(Fabric())
    fabric.put("web", service())
    fabric.settle()
    (replica,) = fabric.ready("web")
    failed = c.ReportedReplica(replica.id, ReplicaStatus(phase=ReplicaPhase.FAILED, reason="Error"))
    fabric.apply(c.ReportReplicas(replica.node_id, (failed,)))
    set_back(fabric, 2)
    fabric.settle()
    assert [r.id for r in fabric.ready("web")] != [replica.id]
    assert len(fabric.ready("web")) == 1


def test_unreachable_replica_is_replaced_after_its_grace_when_the_clock_is_set_back(set_back):
    fabric = with_nodes(Fabric())
    fabric.put("web", service(disruption=Disruption(offline_grace_ms=30 * SECOND)))
    fabric.settle()
    (replica,) = fabric.ready("web")
    fabric.apply(c.ReportNode(replica.node_id, NodeState.UNREACHABLE, "silent"))
    set_back(fabric, 2)
    fabric.advance(30 * SECOND)
    assert len(fabric.ready("web")) == 1


def test_rollout_completes_after_the_clock_is_set_back(set_back):
    fabric = with_nodes(Fabric())
    rollout = Rollout(RolloutStrategy.ROLLING_UPDATE, max_surge=1, progress_deadline_ms=10 * MINUTE)
    fabric.put("web", service(replicas=3, rollout=rollout))
    fabric.settle()
    fabric.put("web", service(replicas=3, rollout=rollout, image="web:2"))
    fabric.reconcile_dirty()
    set_back(fabric, 2)
    fabric.advance(MINUTE)
    assert fabric.state.workloads[WEB].rollout.phase is RolloutPhase.COMPLETE
    assert [r.generation for r in fabric.ready("web")] == [2, 2, 2]


@pytest.mark.parametrize("jump_ms", [-3 * HOUR, 3 * HOUR])
def test_canary_pause_keeps_its_duration_across_a_clock_jump(jump_ms):
    fabric = with_nodes(Fabric())
    steps = Canary((CanaryStep(50, 20 * MINUTE),))
    rollout = Rollout(RolloutStrategy.CANARY, max_surge=1, progress_deadline_ms=10 * MINUTE, canary=steps)
    fabric.put("web", service(replicas=2, rollout=rollout))
    fabric.settle()
    fabric.put("web", service(replicas=2, rollout=rollout, image="web:2"))
    fabric.settle()
    assert fabric.state.workloads[WEB].rollout.phase is RolloutPhase.PAUSED
    fabric.set_clock(jump_ms)
    fabric.advance(19 * MINUTE)
    assert fabric.state.workloads[WEB].rollout.phase is RolloutPhase.PAUSED
    fabric.advance(2 * MINUTE)
    assert fabric.state.workloads[WEB].rollout.phase is RolloutPhase.COMPLETE


@pytest.mark.parametrize("jump_ms", [15 * MINUTE, 40 * MINUTE])
def test_canary_pause_does_not_restart_after_a_small_clock_jump(jump_ms):
    fabric = with_nodes(Fabric())
    fabric.advance(24 * HOUR)
    steps = Canary((CanaryStep(50, 2 * HOUR),))
    rollout = Rollout(RolloutStrategy.CANARY, max_surge=1, progress_deadline_ms=10 * MINUTE, canary=steps)
    fabric.put("web", service(replicas=2, rollout=rollout))
    fabric.settle()
    fabric.put("web", service(replicas=2, rollout=rollout, image="web:2"))
    fabric.settle()
    fabric.advance(HOUR)
    fabric.set_clock(jump_ms)
    fabric.advance(59 * MINUTE)
    assert fabric.state.workloads[WEB].rollout.phase is RolloutPhase.PAUSED
    fabric.advance(2 * MINUTE)
    assert fabric.state.workloads[WEB].rollout.phase is RolloutPhase.COMPLETE


@pytest.mark.parametrize("jump_ms", [-3 * HOUR, 3 * HOUR])
def test_job_deadline_ignores_a_clock_jump(jump_ms):
    fabric = with_nodes(JobFabric())
    fabric.lasts_ms = lambda replica: 10 * HOUR
    fabric.put("work", job(deadline_ms=HOUR))
    fabric.settle()
    fabric.advance(MINUTE)
    fabric.set_clock(jump_ms)
    fabric.advance(58 * MINUTE)
    assert fabric.story("work") == [(1, "Running")]
    fabric.advance(MINUTE)
    assert fabric.story("work") == [(1, "DeadlineExceeded")]


def anew(fabric):
    """Switches to a leader that has seen no clock jump."""
    fabric.clock_stability = ClockStability(fabric.now_ms)
    fabric.dirty |= set(fabric.state.workloads)
    fabric.settle()


@pytest.mark.parametrize("jump_ms", [-3 * HOUR, 3 * HOUR, 400_000 * HOUR])
def test_job_deadline_survives_a_clock_jump_and_a_leader_change(jump_ms):
    fabric = with_nodes(JobFabric())
    fabric.lasts_ms = lambda replica: 10**6 * HOUR
    fabric.put("work", job(deadline_ms=HOUR))
    fabric.settle()
    fabric.advance(MINUTE)
    fabric.set_clock(jump_ms)
    fabric.advance(SURE_MS)
    anew(fabric)
    fabric.advance(59 * MINUTE - SURE_MS - 1)
    assert fabric.story("work") == [(1, "Running")]
    fabric.advance(1)
    assert fabric.story("work") == [(1, "DeadlineExceeded")]


def test_job_deadline_restarts_once_the_corrected_clock_is_trusted():
    fabric = with_nodes(JobFabric())
    fabric.lasts_ms = lambda replica: 10 * HOUR
    fabric.put("work", job(deadline_ms=HOUR))
    fabric.settle()
    fabric.now_ms -= 48 * HOUR  # while there is no leader
    anew(fabric)
    fabric.advance(SURE_MS)
    anew(fabric)
    fabric.advance(HOUR - 1)
    assert fabric.story("work") == [(1, "Running")]
    fabric.advance(1)
    assert fabric.story("work") == [(1, "DeadlineExceeded")]


def test_a_clock_that_is_behind_for_a_while_ends_no_job_early():
    """A coordinator whose clock is behind, and has seen no jump, leads for a while. Then the first one leads again."""
    fabric = with_nodes(JobFabric())
    fabric.lasts_ms = lambda replica: 10**6 * HOUR
    fabric.put("work", job(deadline_ms=HOUR))
    fabric.settle()
    fabric.now_ms -= 48 * HOUR
    anew(fabric)
    fabric.advance(SURE_MS - 1)
    fabric.now_ms += 48 * HOUR
    anew(fabric)
    fabric.advance(HOUR - SURE_MS)
    assert fabric.story("work") == [(1, "Running")]
    fabric.advance(1)
    assert fabric.story("work") == [(1, "DeadlineExceeded")]


@pytest.mark.parametrize("jump_ms", [-48 * HOUR, 400_000 * HOUR])
def test_job_ttl_survives_a_clock_jump_and_a_leader_change(jump_ms):
    fabric = with_nodes(JobFabric())
    fabric.put("work", job(ttl_ms=HOUR))
    fabric.settle()
    fabric.advance(SECOND)
    assert fabric.story("work") == [(1, "Succeeded")]
    events = [event.type for event in fabric.state.events]
    fabric.set_clock(jump_ms)
    fabric.advance(SURE_MS)
    anew(fabric)
    assert [event.type for event in fabric.state.events] == events, "the success is reported once"
    fabric.advance(HOUR - SURE_MS - 1)
    assert WORK in fabric.state.workloads
    fabric.advance(1)
    assert WORK not in fabric.state.workloads


def test_run_times_are_not_corrected_while_an_older_coordinator_is_a_member():
    fabric = with_nodes(JobFabric())
    fabric.lasts_ms = lambda replica: 10 * HOUR
    fabric.put("work", job(deadline_ms=HOUR))
    fabric.settle()
    old = Coordinator("c9", schema=schemas.CORRECTED_TIMES_SCHEMA - 1)
    fabric.state = fabric.state.with_coordinator(old)
    fabric.set_clock(-3 * HOUR)
    fabric.advance(SURE_MS)
    (run,) = fabric.runs()
    assert run.started_at_ms > fabric.now_ms
    mended = c.ApplyPlan(*WORK, planned_at_index=len(fabric.log), runs=(replace(run, started_at_ms=fabric.now_ms),))
    assert fabric.apply(mended).result.reason == "RunsChanged"
    fabric.state = fabric.state.with_coordinator(replace(old, schema=schemas.SCHEMA))
    fabric.dirty.add(WORK)
    fabric.settle()
    (run,) = fabric.runs()
    assert run.started_at_ms <= fabric.now_ms


# -- crons ------------------------------------------------------------------------------------------------


def cron_decided_ahead():
    """A cron that is due every minute, and has run once on a clock that is two days ahead."""
    fabric = with_nodes(JobFabric())
    fabric.put("work", job(schedule=Schedule("* * * * *", missed=MissedRuns.RUN_ALL, history=100)))
    fabric.settle()
    fabric.advance(MINUTE)
    assert fabric.state.workloads[WORK].last_run == 1
    return fabric


def test_cron_resumes_once_the_corrected_clock_is_trusted(set_back):
    fabric = cron_decided_ahead()
    set_back(fabric, 48)
    fabric.advance(SURE_MS - 1)
    assert fabric.state.workloads[WORK].last_run == 1, "the corrected clock is not trusted yet"
    fabric.advance(5 * MINUTE + 1)
    first, *others = fabric.runs()
    assert [run.phase for run in others] == [RunPhase.SUCCEEDED] * 5
    assert all(run.scheduled_at_ms < first.scheduled_at_ms - 47 * HOUR for run in others)


def test_a_clock_that_is_behind_for_a_while_repeats_no_runs():
    fabric = cron_decided_ahead()
    fabric.set_clock(-48 * HOUR)
    fabric.advance(5 * MINUTE)
    fabric.set_clock(48 * HOUR)
    fabric.advance(SECOND)
    dues = [run.scheduled_at_ms for run in fabric.runs()]
    assert len(dues) == len(set(dues)) == 6  # the first run, plus one for each of the five elapsed minutes
