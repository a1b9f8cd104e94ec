"""Workflows in the simulator: a few seeds, the mutants, and loops without end."""

import asyncio

import pytest

from cloudless.coordinator.workflows.runs import committer, scheduler
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.errors import InvalidArgument
from cloudless.resources.workflow import model as m
from cloudless.testing.sim_workflow.fabric import NAMESPACE
from cloudless.testing.sim_workflow.mutants import MUTANTS, hunt
from cloudless.testing.sim_workflow.profile import Profile
from cloudless.testing.sim_workflow.scenario import run_seed
from cloudless.testing.soak import variations
from cloudless.testing.waiting import eventually
from cloudless.testing.workflow import bpmn
from cloudless.testing.workflow.manifests import spec_of
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.tokens.variables import timestamp

CALM = Profile(faults=(), stalls=0.0, short_turns=True)


@pytest.mark.parametrize("seed", variations(range(3)))
def test_no_run_is_lost_or_stuck_and_no_step_completes_twice(seed):
    outcome = run_seed(seed)
    assert outcome.violation == ""
    assert dict(outcome.counts)["steps"] > 0


def test_bpmn_processes_run_under_faults_and_a_seed_gives_the_same_run():
    profile = Profile(bpmn=True, fault_phase_s=15.0, fault_pause_s=2.0)
    outcome = run_seed(1, profile=profile)
    assert outcome.violation == ""
    assert dict(outcome.counts)["runs of BPMN processes"] > 0
    assert run_seed(1, profile=profile) == outcome


def test_each_kind_of_bpmn_event_occurs_under_faults(monkeypatch):
    monkeypatch.setattr(bpmn, "generate", lambda *_, **__: bpmn.with_every_event())  # random ones rarely catch a signal
    outcome = run_seed(1, profile=Profile(bpmn=True, fault_phase_s=15.0, start_pause_s=1.0))
    assert outcome.violation == ""
    assert {"event subprocesses", "escalations caught", "signals caught", "compensations"} <= set(dict(outcome.counts))


def test_runs_are_migrated_and_fan_outs_resumed_under_faults():
    missing = {"runs migrated", "fan-outs resumed"}
    for seed in (*range(15, 30), *range(15)):  # few seeds resume a fan-out, and 15 does
        outcome = run_seed(seed, profile=Profile(fault_phase_s=15.0, unreliable=0.6))
        assert outcome.violation == ""
        if not (missing := missing - {name for name, count in outcome.counts if count}):
            break
    assert not missing


def test_pools_sensors_and_dataset_starts_work_under_faults():
    outcome = run_seed(0, profile=Profile(pipelines=True, fault_phase_s=25.0, stalls=0.0, start_pause_s=10.0))
    assert outcome.violation == ""
    assert all(dict(outcome.counts)[each] for each in ("waits for a pool", "sensors not ready", "runs by dataset"))
    assert dict(outcome.counts)["runs by partition"]


def test_files_large_outputs_and_intervals_reach_their_job_under_faults():
    outcome = run_seed(0, profile=Profile(dataflow=True, fault_phase_s=25.0, stalls=0.0, start_pause_s=10.0))
    assert outcome.violation == ""
    assert dict(outcome.counts)["merges"]


def test_a_dag_runs_each_interval_once_and_within_its_limits_under_faults():
    outcome = run_seed(0, profile=Profile(dags=True, fault_phase_s=20.0, stalls=0.0, start_pause_s=10.0))
    assert outcome.violation == ""
    assert all(dict(outcome.counts)[each] for each in ("intervals", "waits for a limit"))


def test_attempts_that_wake_beside_their_replacements_give_one_result_under_faults():
    outcome = run_seed(1, profile=Profile(sleepers=0.7, fault_phase_s=12.0, start_pause_s=1.0))
    assert outcome.violation == ""
    assert dict(outcome.counts)["attempts that woke"]


def test_a_job_that_starts_early_runs_only_its_own_attempt_under_faults():
    outcome = run_seed(0, profile=Profile(early_starts=True, fault_phase_s=15.0, start_pause_s=10.0))
    assert outcome.violation == ""
    assert dict(outcome.counts)["early jobs seen"]


def test_only_greedy_and_quota_limited_namespaces_are_refused():
    outcome = run_seed(0, profile=Profile(neighbours=True, fault_phase_s=15.0, stalls=0.0, start_pause_s=4.0))
    assert outcome.violation == ""
    assert {"starts refused: TooManyRuns", "starts refused: QuotaExceeded"} <= set(dict(outcome.counts))


@pytest.mark.parametrize("mutant", variations(MUTANTS, gate=2), ids=lambda mutant: mutant.name.replace(" ", "-"))
def test_a_known_bug_is_caught(mutant):
    assert mutant.found in hunt(mutant, seeds_max=30).violation


def workflow(*steps, **fields):
    return m.WorkflowSpec(steps=steps, **fields)


ENDLESS = {
    "cycle": workflow(m.WorkflowStep("a", set_json='{"x":1}', next=("a",))),
    "timer": workflow(m.WorkflowStep("a", wait=m.WaitStep(until="2000-01-01T00:00:00Z"), next=("a",))),
    "recursion": workflow(m.WorkflowStep("a", call=m.CallStep("endless"), for_each=m.StepForEach("2"))),
    "messages": workflow(m.WorkflowStep("a", publish=m.PublishStep("ping")), start_on=(m.WorkflowStart("ping"),)),
}


async def start(fabric, name):
    return (await fabric.call(lambda engine: engine.start(StartRequest(NAMESPACE, name))))[0]


@pytest.mark.parametrize("name", ENDLESS)
def test_loops_without_end_delay_neither_another_run_nor_their_cancellation(name, monkeypatch):
    # A few loops then fill the scheduler's slots and each entry.
    monkeypatch.setattr(scheduler, "IN_FLIGHT_MAX", 4)
    monkeypatch.setattr(committer, "TRANSACTIONS_MAX", 1)

    async def script(fabric):
        await fabric.deploy("endless", ENDLESS[name])
        await fabric.deploy("child", workflow(m.WorkflowStep("a", wait=m.WaitStep(after="10ms"))))
        await fabric.deploy("other", workflow(m.WorkflowStep("a", call=m.CallStep("child"))))
        loops = await asyncio.gather(*(start(fabric, "endless") for _ in range(60 if name == "timer" else 12)))
        async with asyncio.timeout(10):
            other = await start(fabric, "other")
            await eventually(lambda: fabric.ledger.runs[other].phase, lambda phase: phase == "Succeeded", poll_s=0.05)
            for host, run_id in zip(fabric.coordinators, () if name == "messages" else loops, strict=False):
                cancel = lambda: host.engine.send(NAMESPACE, run_id, events.Cancel())  # noqa: B023, E731
                await fabric.world.loop.ask(host.process, cancel, timeout_s=10)
        assert any(run.phase == "Running" or not run.expires_ms for run in fabric.ledger.runs.values())

    assert run_seed(0, profile=CALM, script=script).violation == ""


def test_a_run_that_is_interrupted_by_its_own_calls_stops_growing_and_says_why(monkeypatch):
    monkeypatch.setattr(limits, "TOKENS_MAX", 20)
    ping, again = m.PublishStep("ping", "k"), m.StepInterrupt(message="ping", key="k", next="b", keep_running=True)
    wait, call = m.WaitStep(after="5s"), m.CallStep("child")
    steps = m.WorkflowStep("a", call=call, interrupts=(again,), next=("b",)), m.WorkflowStep("b", call=call)

    async def script(fabric):
        await fabric.deploy("child", workflow(m.WorkflowStep("a", publish=ping), m.WorkflowStep("b", wait=wait)))
        await fabric.deploy("parent", workflow(*steps))
        run = await start(fabric, "parent")
        await asyncio.sleep(30)
        assert {each.phase for each in fabric.ledger.runs.values()} == {"Succeeded"}
        assert 10 < len(fabric.ledger.runs) < 25
        found = {each.description for each in fabric.ledger.state.events if each.type == "workflow.run_skipped"}
        assert found == {f"run {run} did not take message ping: TooManyTokens"}

    assert run_seed(0, profile=Profile(coordinators=1, faults=(), stalls=0.0), script=script).violation == ""


def test_the_retries_of_a_wait_are_not_reported():
    async def script(fabric):
        await fabric.deploy("w", spec_of("a, wait: {message: m}, timeout: 1s, retry: {maxRetries: 2, delay: 1s}"))
        await start(fabric, "w")
        await asyncio.sleep(20)
        found = [each.type for each in fabric.ledger.state.events if each.type.startswith("workflow.run_")]
        assert found == ["workflow.run_started", "workflow.run_waiting", "workflow.run_failed"]

    assert run_seed(0, profile=Profile(coordinators=1, faults=(), stalls=0.0), script=script).violation == ""


def test_a_flood_of_timers_does_not_delay_those_of_another_namespace(monkeypatch):
    monkeypatch.setattr(scheduler, "IN_FLIGHT_MAX", 4)

    async def script(fabric):
        due = timestamp(await fabric.call(lambda engine: asyncio.sleep(0, engine.store.now_ms() + 5000)))
        for namespace in (NAMESPACE, "other"):
            await fabric.deploy("timer", workflow(m.WorkflowStep("a", wait=m.WaitStep(until=due))), namespace=namespace)

        async def start_all(engine):
            await asyncio.gather(*(engine.start(StartRequest(NAMESPACE, "timer")) for _ in range(200)))
            await engine.start(StartRequest("other", "timer"))

        await fabric.call(start_all)
        await asyncio.sleep(20)
        ended = [each.namespace for each in fabric.ledger.state.events if each.type == "workflow.run_succeeded"]
        assert (len(ended), ended.index("other") < 10) == (201, True)

    assert run_seed(0, profile=Profile(coordinators=1, faults=(), stalls=0.0), script=script).violation == ""


def test_an_entry_that_is_refused_for_its_size_fails_no_other_request(monkeypatch):
    monkeypatch.setattr("cloudless.coordinator.raft.proposals.ENTRY_BYTES_MAX", 2**19)

    async def both(engine):
        def write(size):
            return engine.transact(lambda transaction: transaction.put_record("", f"test/{size}", "x" * size))

        return await asyncio.gather(write(2**20), write(1), return_exceptions=True)

    async def script(fabric):
        await fabric.deploy("endless", ENDLESS["cycle"])
        large, small = await fabric.call(both)
        assert (type(large), small) == (InvalidArgument, None)

    assert run_seed(0, profile=Profile(coordinators=1, stalls=0.0), script=script).violation == ""


def test_long_paused_runs_rest_between_their_turns(monkeypatch):
    monkeypatch.setattr(limits, "MOVES_PER_ADVANCE", 5)
    monkeypatch.setattr(scheduler, "LONG_RUN_STEPS", 10)
    taken = []

    async def script(fabric):
        await fabric.deploy("endless", ENDLESS["cycle"])
        loops = await asyncio.gather(*(start(fabric, "endless") for _ in range(6)))
        await asyncio.sleep(3)
        engine = fabric.coordinators[0].engine
        taken.append([engine.live(NAMESPACE, each)[1].header.steps for each in loops])

    for factor in (0, scheduler.REST_FACTOR):
        monkeypatch.setattr(scheduler, "REST_FACTOR", factor)
        assert run_seed(0, profile=CALM, script=script).violation == ""
    without, rested = taken
    assert sum(rested) < sum(without) / 3
    assert min(rested) > scheduler.LONG_RUN_STEPS, "each still gets turns"
