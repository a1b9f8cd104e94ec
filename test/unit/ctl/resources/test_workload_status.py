"""Status output and `wait` for jobs, crons and rollouts that succeed or fail."""

from __future__ import annotations

import threading
from typing import Any

import pytest

from cloudless.api.v1 import spec_pb2
from cloudless.api.v1 import types_pb2 as t
from cloudless.testing.ctl import Ctl, Outcome
from cloudless.testing.fake_control import NOW_MS, FakeControl

JOB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: migrate}
spec: {type: job, completions: 3, containers: [{name: main, image: x}]}
"""
WEB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {replicas: 2, containers: [{name: main, image: nginx}]}
"""
FAILED_RUN = "run 1 failed (BackoffLimitExceeded): 1 of 3 completed, 2 failed"


@pytest.fixture
def control(control: FakeControl) -> FakeControl:
    control.add_node("n1")
    return control


def put(control: FakeControl, workload: t.Workload) -> None:
    control.put("workload", f"{workload.metadata.namespace}/{workload.metadata.name}", workload)


def with_runs(kind: int, phase: int, run_phase: int | None, message: str = "", **run: Any) -> t.Workload:
    made = t.Workload(generation=1, created_at_ms=NOW_MS - 60_000, updated_at_ms=NOW_MS - 60_000)
    made.metadata.name, made.metadata.namespace = "migrate", "default"
    made.spec.type = kind
    made.spec.completion.completions = 3
    made.spec.completion.parallelism = 2
    made.spec.containers.add(name="main", image="x")
    if kind == spec_pb2.WORKLOAD_TYPE_CRON:
        made.spec.schedule.cron, made.spec.schedule.time_zone = "0 3 * * *", "Europe/Berlin"
    made.status.phase, made.status.message = phase, message
    if run_phase is not None:
        made.runs.add(number=1, generation=1, phase=run_phase, started_at_ms=NOW_MS - 50_000, **run)
    return made


J, C = spec_pb2.WORKLOAD_TYPE_JOB, spec_pb2.WORKLOAD_TYPE_CRON
FAILED = with_runs(J, t.WORKLOAD_PHASE_FAILED, t.RUN_PHASE_FAILED, FAILED_RUN, succeeded=1, failed=2)
DONE = with_runs(J, t.WORKLOAD_PHASE_AVAILABLE, t.RUN_PHASE_SUCCEEDED, "run 1 succeeded", succeeded=3)
GOING = with_runs(J, t.WORKLOAD_PHASE_PROGRESSING, t.RUN_PHASE_RUNNING, "run 1: 1 of 3 completed", succeeded=1)
DUE = with_runs(C, t.WORKLOAD_PHASE_AVAILABLE, None, "next run at 03:00")
LIMPING = with_runs(C, t.WORKLOAD_PHASE_DEGRADED, t.RUN_PHASE_FAILED, FAILED_RUN, succeeded=1)


@pytest.mark.parametrize(
    ("workload", "shown"),
    [
        (FAILED, "1/3 Failed -"),
        (DONE, "3/3 Complete -"),
        (GOING, "1/3 Running -"),
        (with_runs(J, t.WORKLOAD_PHASE_PENDING, None), "- Pending -"),
        (DUE, "- Scheduled -"),
        (LIMPING, "1/3 Scheduled,LastFailed -"),
    ],
)
def test_ready_column_of_a_job_counts_completions(
    ctl: Ctl, control: FakeControl, workload: t.Workload, shown: str
) -> None:
    put(control, workload)
    listed = ctl("get", "workloads").out.splitlines()
    assert listed[0].split() == ["NAME", "READY", "STATUS", "UPDATED", "AGE"]
    assert listed[1].split() == ["migrate", *shown.split(), "1m"]


def test_suspended_cron_is_shown_as_suspended(ctl: Ctl, control: FakeControl) -> None:
    held = t.Workload()
    held.CopyFrom(DUE)
    held.spec.schedule.suspend = True
    put(control, held)
    assert "Suspended" in ctl("get", "workloads").out
    described = ctl("describe", "workload", "migrate").out
    assert "Status:          Suspended\n" in described
    assert "Schedule:        0 3 * * * in Europe/Berlin, suspended\n" in described
    assert "Completions:     3 per run, 2 at a time\n" in described
    assert "Strategy:" not in described


@pytest.mark.parametrize(
    "words",
    [
        ["wait", "workload/migrate", "--for", "complete"],
        ["wait", "workload/migrate", "--for", "available"],
        ["rollout", "status", "migrate"],
    ],
)
def test_wait_returns_when_the_job_finishes(ctl: Ctl, control: FakeControl, words: list[str]) -> None:
    put(control, FAILED)
    failed = ctl(*words, "--timeout", "60s")
    assert (failed.code, failed.err.splitlines()[0]) == (1, f"error: workload/migrate failed: {FAILED_RUN}")
    assert "`cloudlessctl run migrate` tries it again" in failed.err
    put(control, DONE)
    assert ctl(*words, "--timeout", "60s").code == 0


def test_wait_continues_while_the_job_runs(ctl: Ctl, control: FakeControl) -> None:
    put(control, GOING)
    late = ctl("wait", "workload/migrate", "--for", "complete", "--timeout", "300ms")
    assert late.code == 6
    assert "workload/migrate: run 1: 1 of 3 completed" in late.err
    outcomes: list[Outcome] = []
    words = ("wait", "workload/migrate", "--for", "complete", "--timeout", "20s")
    waiting = threading.Thread(target=lambda: outcomes.append(ctl(*words)))
    waiting.start()
    put(control, DONE)
    waiting.join(60)
    assert [(o.code, o.out) for o in outcomes] == [(0, "workload/migrate is complete\n")]


def test_cron_is_always_available_and_completes_with_a_run(ctl: Ctl, control: FakeControl) -> None:
    put(control, LIMPING)
    assert ctl("wait", "workload/migrate", "--for", "available", "--timeout", "20s").code == 0
    assert ctl("wait", "workload/migrate", "--for", "complete", "--timeout", "20s").code == 1


def test_wait_for_complete_rejects_a_service(ctl: Ctl, control: FakeControl) -> None:
    assert ctl("apply", "-f", "-", stdin=WEB.encode()).code == 0
    refused = ctl("wait", "workload/web", "--for", "complete")
    assert refused.code == 2
    assert refused.err.splitlines()[0] == "error: workload/web is not a job or cron, so it never completes"


def rolling(control: FakeControl, phase: int, *, generation: int = 2, stable: int = 1, message: str = "") -> t.Workload:
    """`web`, with one of two replicas updated to its second generation."""
    made = t.Workload(generation=generation, created_at_ms=NOW_MS - 60_000, updated_at_ms=NOW_MS)
    made.metadata.name, made.metadata.namespace = "web", "default"
    made.spec.type, made.spec.replicas = spec_pb2.WORKLOAD_TYPE_SERVICE, 2
    made.spec.containers.add(name="main", image="nginx")
    made.status.phase = t.WORKLOAD_PHASE_PROGRESSING
    made.status.desired, made.status.ready, made.status.updated = 2, 2, 1
    progress = made.rollout
    progress.generation, progress.stable_generation = generation, stable
    progress.phase, progress.message = phase, message
    return made


WHY = "no new replica became available for 1m"


@pytest.mark.parametrize(
    "words",
    [["rollout", "status", "web"], ["wait", "workload/web", "--for", "available"], ["apply", "-f", "-", "--wait"]],
    ids=["status", "wait", "apply"],
)
@pytest.mark.parametrize(
    ("phase", "said"),
    [
        (t.ROLLOUT_PHASE_FAILED, f"the rollout of workload/web failed: {WHY}"),
        (t.ROLLOUT_PHASE_ROLLED_BACK, f"workload/web was rolled back: {WHY}"),
    ],
    ids=["failed", "rolled back"],
)
def test_wait_fails_immediately_for_a_failed_rollout(
    ctl: Ctl, control: FakeControl, words: list[str], phase: int, said: str
) -> None:
    assert ctl("apply", "-f", "-", stdin=WEB.encode()).code == 0
    failing = rolling(control, phase, message=WHY)
    failing.spec.CopyFrom(control.workloads["default", "web"].spec)
    put(control, failing)
    failed = ctl(*words, "--timeout", "60s", stdin=WEB.encode())
    assert failed.code == 1
    assert f"error: {said}" in failed.err.splitlines()
    assert "hint: " in failed.err


def test_wait_fails_for_a_rollback_during_the_wait(ctl: Ctl, control: FakeControl) -> None:
    put(control, rolling(control, t.ROLLOUT_PHASE_PROGRESSING))
    outcomes: list[Outcome] = []
    waiting = threading.Thread(target=lambda: outcomes.append(ctl("rollout", "status", "web", "--timeout", "20s")))
    waiting.start()
    with control.lock:
        assert control.lock.wait_for(lambda: any(name == "WatchWorkloads" for name, *_ in control.calls), 60)
    back = rolling(control, t.ROLLOUT_PHASE_ROLLED_BACK, generation=3, stable=3, message=WHY)
    back.status.phase = t.WORKLOAD_PHASE_AVAILABLE
    put(control, back)
    waiting.join(60)
    assert [o.code for o in outcomes] == [1]
    assert f"error: workload/web was rolled back: {WHY}" in outcomes[0].err


def test_earlier_rollback_is_reported_and_blocks_no_later_change(ctl: Ctl, control: FakeControl) -> None:
    back = rolling(control, t.ROLLOUT_PHASE_ROLLED_BACK, generation=3, stable=3, message=WHY)
    back.status.phase = t.WORKLOAD_PHASE_AVAILABLE
    put(control, back)
    assert ctl("wait", "workload/web", "--for", "available", "--timeout", "20s").code == 0
    shown = ctl("rollout", "status", "web")
    assert shown.code == 1
    assert shown.out == f"workload/web generation 3 is rolled back: 1 of 2 updated, 2 ready; {WHY}\n"
    assert ctl("rollout", "status", "web", "--no-wait").code == 0
    described = ctl("describe", "workload", "web").out
    assert f"Rollout:         RolledBack, generation 3\n                 {WHY}\n" in described


def test_wait_ignores_the_outcome_of_an_earlier_generation(ctl: Ctl, control: FakeControl) -> None:
    failed = rolling(control, t.ROLLOUT_PHASE_FAILED, message=WHY)
    failed.generation = 3
    put(control, failed)
    assert ctl("wait", "workload/web", "--for", "available", "--timeout", "300ms").code == 6


def test_rollout_status_returns_when_manual_action_is_needed(ctl: Ctl, control: FakeControl) -> None:
    put(control, rolling(control, t.ROLLOUT_PHASE_PROGRESSING))
    outcomes: list[Outcome] = []
    waiting = threading.Thread(target=lambda: outcomes.append(ctl("rollout", "status", "web", "--timeout", "20s")))
    waiting.start()
    with control.lock:
        assert control.lock.wait_for(lambda: any(name == "WatchWorkloads" for name, *_ in control.calls), 60)
    put(control, rolling(control, t.ROLLOUT_PHASE_AWAITING_PROMOTION, message="waits to be promoted"))
    waiting.join(60)
    assert [(o.code, o.err) for o in outcomes] == [(0, "")]
    assert "is waiting to be promoted: 1 of 2 updated, 2 ready" in outcomes[0].out


@pytest.mark.parametrize(
    ("phase", "command"), [(t.ROLLOUT_PHASE_AWAITING_PROMOTION, "promote"), (t.ROLLOUT_PHASE_PAUSED, "resume")]
)
def test_wait_timeout_names_the_command_that_continues_the_rollout(
    ctl: Ctl, control: FakeControl, phase: int, command: str
) -> None:
    held = rolling(control, phase, message="it waits")
    held.rollout.paused = command == "resume"
    put(control, held)
    late = ctl("wait", "workload/web", "--for", "available", "--timeout", "300ms")
    assert late.code == 6
    assert "workload/web: 2 of 2 ready, 1 of generation 2; it waits\n" in late.err
    assert late.err.endswith(f"hint: continue it with `cloudlessctl rollout {command} web`\n")


def test_wait_for_deleted_reports_a_workload_that_was_not_deleted(ctl: Ctl, control: FakeControl) -> None:
    assert ctl("apply", "-f", "-", stdin=WEB.encode()).code == 0
    late = ctl("wait", "workload/web", "--for", "deleted", "--timeout", "300ms")
    assert late.code == 6
    assert late.err.endswith("hint: it has not been deleted: run `cloudlessctl delete workload web`\n")


def test_a_workload_that_is_scaled_down_is_waited_for_until_the_surplus_stops(ctl: Ctl, control: FakeControl) -> None:
    fewer = rolling(control, t.ROLLOUT_PHASE_COMPLETE, stable=2)
    fewer.status.phase = t.WORKLOAD_PHASE_AVAILABLE
    fewer.status.desired = fewer.spec.replicas = 1
    put(control, fewer)
    assert ctl("wait", "workload/web", "--for", "available", "--timeout", "300ms").code == 6
    fewer.status.ready = 1
    put(control, fewer)
    assert ctl("wait", "workload/web", "--for", "available", "--timeout", "20s").code == 0
