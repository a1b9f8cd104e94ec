"""Status output and `wait` for jobs, crons and rollouts that succeed or fail."""

from __future__ import annotations

import threading

import pytest

from cloudless.api.v1 import spec_pb2
from cloudless.api.v1 import types_pb2 as t
from cloudless.ctl.resources.workload import status as verdicts
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl, Outcome
from cloudless.testing.waiting import until

JOB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: migrate}
spec: {type: job, completion: {completions: 3, parallelism: 2}, restartPolicy: {policy: Never, maxRetries: 1},
       containers: [{name: main, image: x}]}
"""
CRON = JOB.replace("type: job", "type: cron, schedule: {cron: '0 3 * * *', timeZone: Europe/Berlin}")
WEB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {replicas: 2, containers: [{name: main, image: nginx}]}
"""
FAILED_RUN = "run 1 failed (BackoffLimitExceeded): 1 of 3 completed, 2 failed"
SUCCEEDED, FAILED = t.REPLICA_PHASE_SUCCEEDED, t.REPLICA_PHASE_FAILED


@pytest.fixture
def control(control: Control) -> Control:
    control.add_node("n1")
    return control


def finish(control: Control, *phases: int) -> None:
    """Ends one running replica in each phase."""
    for phase in phases:
        running = (each for each in control.replicas.values() if each.status.phase == t.REPLICA_PHASE_READY)
        with control.replica(next(running).id) as status:
            status.phase = phase


@pytest.mark.parametrize(
    ("manifest", "phases", "shown"),
    [
        (JOB, [SUCCEEDED, FAILED, FAILED], "1/3 Failed -"),
        (JOB, [SUCCEEDED] * 3, "3/3 Complete -"),
        (JOB, [SUCCEEDED], "1/3 Running -"),
        (CRON, [], "- Scheduled -"),
        (CRON, [SUCCEEDED, FAILED, FAILED], "1/3 Scheduled,LastFailed -"),
    ],
    ids=["failed", "complete", "running", "scheduled", "last failed"],
)
def test_ready_column_of_a_job_counts_completions(
    ctl: Ctl, control: Control, manifest: str, phases: list[int], shown: str
) -> None:
    control.apply(manifest)
    if manifest == CRON and phases:
        assert ctl("run", "migrate").code == 0
    finish(control, *phases)
    listed = ctl("get", "workloads").out.splitlines()
    assert listed[0].split() == ["NAME", "READY", "STATUS", "UPDATED", "AGE"]
    assert listed[1].split() == ["migrate", *shown.split(), "0s"]


def test_a_job_is_pending_until_its_first_run_is_planned() -> None:
    job = t.Workload(spec={"type": spec_pb2.WORKLOAD_TYPE_JOB}, status={"phase": t.WORKLOAD_PHASE_PENDING})
    assert (verdicts.ready(job), verdicts.status(job)) == ("-", "Pending")


def test_suspended_cron_is_shown_as_suspended(ctl: Ctl, control: Control) -> None:
    control.apply(CRON.replace("Berlin", "Berlin, suspend: true"))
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
def test_wait_returns_when_the_job_finishes(ctl: Ctl, control: Control, words: list[str]) -> None:
    control.apply(JOB)
    finish(control, SUCCEEDED, FAILED, FAILED)
    failed = ctl(*words, "--timeout", "60s")
    assert (failed.code, failed.err.splitlines()[0]) == (1, f"error: workload/migrate failed: {FAILED_RUN}")
    assert "`cloudlessctl run migrate` tries it again" in failed.err
    assert ctl("run", "migrate").code == 0
    finish(control, *[SUCCEEDED] * 3)
    assert ctl(*words, "--timeout", "60s").code == 0


def test_wait_continues_while_the_job_runs(ctl: Ctl, control: Control) -> None:
    control.apply(JOB)
    finish(control, SUCCEEDED)
    late = ctl("wait", "workload/migrate", "--for", "complete", "--timeout", "300ms")
    assert late.code == 6
    assert "workload/migrate: run 1: 1 of 3 completed" in late.err
    outcomes: list[Outcome] = []
    words = ("wait", "workload/migrate", "--for", "complete", "--timeout", "20s")
    waiting = threading.Thread(target=lambda: outcomes.append(ctl(*words)))
    waiting.start()
    finish(control, SUCCEEDED, SUCCEEDED)
    waiting.join(60)
    assert [(o.code, o.out) for o in outcomes] == [(0, "workload/migrate is complete\n")]


def test_cron_is_always_available_and_completes_with_a_run(ctl: Ctl, control: Control) -> None:
    control.apply(CRON)
    assert ctl("run", "migrate").code == 0
    finish(control, SUCCEEDED, FAILED, FAILED)
    assert ctl("wait", "workload/migrate", "--for", "available", "--timeout", "20s").code == 0
    assert ctl("wait", "workload/migrate", "--for", "complete", "--timeout", "20s").code == 1


def test_wait_for_complete_rejects_a_service(ctl: Ctl, control: Control) -> None:
    assert ctl("apply", "-f", "-", stdin=WEB.encode()).code == 0
    refused = ctl("wait", "workload/web", "--for", "complete")
    assert refused.code == 2
    assert refused.err.splitlines()[0] == "error: workload/web is not a job or cron, so it never completes"


def rolling(control: Control, rollout: str = "autoRollback: false") -> str:
    """Updates `web`, whose first new replica does not become ready. Returns the new manifest."""
    first = WEB.replace("replicas: 2", f"replicas: 2, rollout: {{progressDeadline: 1m, {rollout}}}")
    control.apply(first)
    with control.node("n1") as agent:
        agent.starts_as = t.REPLICA_PHASE_STARTING
    control.apply(second := first.replace("nginx", "nginx:2"))
    return second


def make_the_new_replica_ready(control: Control) -> None:
    with control.replica("web-00002") as status:
        status.phase = t.REPLICA_PHASE_READY


CANARY = "strategy: Canary, canary: {steps: [{weight: 50, pause: manual}]}"
WHY = "no new replica became available for 1m"


@pytest.mark.parametrize(
    "words",
    [["rollout", "status", "web"], ["wait", "workload/web", "--for", "available"], ["apply", "-f", "-", "--wait"]],
    ids=["status", "wait", "apply"],
)
@pytest.mark.parametrize(
    ("phase", "said"),
    [
        (t.ROLLOUT_PHASE_FAILED, f"the rollout of workload/web failed: {WHY}; the previous version keeps serving"),
        (t.ROLLOUT_PHASE_ROLLED_BACK, f"workload/web was rolled back: rolled back to 1: {WHY}"),
    ],
    ids=["failed", "rolled back"],
)
def test_wait_fails_immediately_for_a_failed_rollout(
    ctl: Ctl, control: Control, words: list[str], phase: int, said: str
) -> None:
    back = phase == t.ROLLOUT_PHASE_ROLLED_BACK
    manifest = rolling(control, f"autoRollback: {str(back).lower()}")
    make_the_new_replica_ready(control)  # an old replica stops, so a rollback has one to start
    control.advance(10_000)  # the progress is recorded
    control.advance(60_001)
    assert control.workloads["default", "web"].rollout.phase == phase
    failed = ctl(
        *words, "--timeout", "60s", stdin=(manifest.replace("nginx:2", "nginx") if back else manifest).encode()
    )
    assert failed.code == 1
    assert f"error: {said}" in failed.err.splitlines()
    assert "hint: " in failed.err


def test_wait_fails_for_a_rollback_during_the_wait(ctl: Ctl, control: Control) -> None:
    rolling(control, "autoRollback: true")
    outcomes: list[Outcome] = []
    waiting = threading.Thread(target=lambda: outcomes.append(ctl("rollout", "status", "web", "--timeout", "20s")))
    waiting.start()
    until(lambda: "WatchWorkloads" in control.proxy.answered)
    control.advance(60_001)
    waiting.join(60)
    assert [o.code for o in outcomes] == [1]
    assert f"error: workload/web was rolled back: rolled back to 1: {WHY}" in outcomes[0].err


def test_earlier_rollback_is_reported_and_blocks_no_later_change(ctl: Ctl, control: Control) -> None:
    rolling(control, "autoRollback: true")
    control.advance(60_001)
    assert ctl("wait", "workload/web", "--for", "available", "--timeout", "20s").code == 0
    shown = ctl("rollout", "status", "web")
    assert shown.code == 1
    assert shown.out == f"workload/web generation 3 is rolled back: 2 of 2 updated, 2 ready; rolled back to 1: {WHY}\n"
    assert ctl("rollout", "status", "web", "--no-wait").code == 0
    described = ctl("describe", "workload", "web").out
    assert f"Rollout:         RolledBack, generation 3\n                 rolled back to 1: {WHY}\n" in described


def test_wait_ignores_the_outcome_of_an_earlier_generation(ctl: Ctl, control: Control) -> None:
    manifest = rolling(control)
    control.advance(60_001)
    failed = control.workloads["default", "web"]
    assert verdicts.failure(failed) is not None
    failed.generation += 1  # as between a write and its first reconcile
    assert verdicts.failure(failed) is None
    control.apply(manifest.replace("nginx:2", "nginx:3"))
    assert ctl("wait", "workload/web", "--for", "available", "--timeout", "300ms").code == 6


def test_rollout_status_returns_when_manual_action_is_needed(ctl: Ctl, control: Control) -> None:
    rolling(control, CANARY)
    outcomes: list[Outcome] = []
    waiting = threading.Thread(target=lambda: outcomes.append(ctl("rollout", "status", "web", "--timeout", "20s")))
    waiting.start()
    until(lambda: "WatchWorkloads" in control.proxy.answered)
    make_the_new_replica_ready(control)
    waiting.join(60)
    assert [(o.code, o.err) for o in outcomes] == [(0, "")]
    assert "is waiting to be promoted: 1 of 2 updated, 2 ready" in outcomes[0].out


@pytest.mark.parametrize("command", ["promote", "resume"])
def test_wait_timeout_names_the_command_that_continues_the_rollout(ctl: Ctl, control: Control, command: str) -> None:
    rolling(control, CANARY)
    make_the_new_replica_ready(control)
    if command == "resume":
        assert ctl("rollout", "pause", "web").code == 0
    why = control.workloads["default", "web"].rollout.message
    late = ctl("wait", "workload/web", "--for", "available", "--timeout", "300ms")
    assert late.code == 6
    assert f"workload/web: 2 of 2 ready, 1 of generation 2; {why}\n" in late.err
    assert late.err.endswith(f"hint: continue it with `cloudlessctl rollout {command} web`\n")


def test_wait_for_deleted_reports_a_workload_that_was_not_deleted(ctl: Ctl, control: Control) -> None:
    assert ctl("apply", "-f", "-", stdin=WEB.encode()).code == 0
    late = ctl("wait", "workload/web", "--for", "deleted", "--timeout", "300ms")
    assert late.code == 6
    assert late.err.endswith("hint: it has not been deleted: run `cloudlessctl delete workload web`\n")


def test_a_workload_that_is_scaled_down_is_waited_for_until_the_surplus_stops(ctl: Ctl, control: Control) -> None:
    control.apply(WEB)
    fewer = control.workloads["default", "web"]
    assert verdicts.is_available(fewer)
    fewer.status.desired = fewer.spec.replicas = 1  # as between a write and its first reconcile
    assert not verdicts.is_available(fewer)
    assert ctl("scale", "web", "--replicas", "1").code == 0
    assert ctl("wait", "workload/web", "--for", "available", "--timeout", "20s").code == 0
