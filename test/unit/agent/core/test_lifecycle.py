"""Init containers, hooks, health checks and the messages of a kill for memory, in the agent's core."""

from __future__ import annotations

from dataclasses import replace

import pytest

from cloudless.agent.core import health_checks, pressure, probes, replica
from cloudless.agent.core import model as m
from cloudless.agent.core.status import status_of
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.rules import defaults
from cloudless.core.spec import (
    Container,
    ExecProbe,
    HealthCheck,
    Hook,
    ResourceAmounts,
    Resources,
    RestartPolicy,
    RestartPolicyKind,
    Termination,
    WorkloadSpec,
)
from cloudless.testing.fakes.replica_world import Harness

MAIN = Container("main", "i")
S = 1_000
READINESS = probes.ProbeKind.READINESS


def started(*containers: Container, **fields) -> Harness:
    h = Harness(Assignment("r", "w", "d", 1, defaults.spec_of(WorkloadSpec(containers=containers, **fields))))
    until_idle(h)
    return h


def until_idle(h: Harness) -> None:
    """Answers everything but checks, without letting time pass."""
    while found := [n for n, e in enumerate(h.pending) if not isinstance(e, m.RunProbe | m.RunPreStop)]:
        h.answer(found[0], fail=False, happens=True)


def exits(h: Harness, name: str, code: int, *, oom: bool = False) -> None:
    h.world.exit(name, code, oom=oom, wall_ms=h.now_ms)
    h.post(m.MarkedDirty())
    until_idle(h)


def wake(h: Harness) -> None:
    h.now_ms = replica.wake_at_ms(h.state)
    h.post(m.TimerFired())


def hook(word: str) -> Hook:
    return Hook(exec=ExecProbe((word,)))


def test_the_status_counts_init_containers_and_lists_them_last():
    h = started(MAIN, init_containers=(Container("one", "i"), Container("two", "i")))
    exits(h, "one", 0)
    status = status_of(h.state)
    assert (status.phase, status.reason) == (ReplicaPhase.STARTING, "Init:1/2")
    assert [(c.name, c.state, c.reason, c.ready) for c in status.containers] == [
        ("main", "waiting", "Initializing", False),
        ("one", "exited", "Completed", False),
        ("two", "running", "", False),
    ]


@pytest.mark.parametrize(
    ("policy", "phase", "reason"),
    [
        (RestartPolicy(RestartPolicyKind.ALWAYS), ReplicaPhase.STARTING, "Restarting"),
        (RestartPolicy(RestartPolicyKind.NEVER), ReplicaPhase.FAILED, "Error"),
    ],
)
def test_a_failed_init_container_follows_the_restart_policy(policy, phase, reason):
    h = started(MAIN, init_containers=(Container("one", "i"),), restart_policy=policy)
    exits(h, "one", 3)
    assert (h.state.phase, status_of(h.state).reason) == (phase, reason)
    assert "main" not in h.world.runs


def test_an_init_container_is_not_repeated_when_the_journal_was_lost():
    h = started(MAIN, init_containers=(Container("one", "i"), Container("side", "i", sidecar=True)))
    exits(h, "one", 0)
    h.facts = ()
    h.boot()
    h.settle()
    assert (h.state.phase, h.world.runs) == (ReplicaPhase.READY, {"one": [0], "side": [0], "main": [0]})


def test_a_sidecar_gets_what_is_left_of_the_grace_period():
    side = Container("side", "i", sidecar=True)
    h = started(MAIN, init_containers=(side,), termination=Termination(grace_period_ms=30 * S))
    h.post(m.Unassigned("Gone"))
    assert h.pending == [m.StopContainer("main", 30 * S, "Gone")]
    h.now_ms += 20 * S
    h.answer(0, fail=False, happens=True)
    h.answer(0, fail=False, happens=True)
    assert h.pending == [m.StopContainer("side", 10 * S, "Gone")]


def test_post_start_hooks_run_in_order_and_a_restarted_agent_continues():
    h = started(replace(MAIN, post_start=(hook("one"), Hook(sleep_ms=5 * S), hook("two"))))
    assert [e.probe.exec.command for e in h.pending] == [("one",)]
    h.answer(0, fail=False, happens=True)
    h.boot()
    until_idle(h)
    assert (h.pending, h.state.phase) == ([], ReplicaPhase.STARTING)
    wake(h)
    assert [e.probe.exec.command for e in h.pending] == [("two",)]
    h.answer(0, fail=False, happens=True)
    assert h.state.phase is ReplicaPhase.READY


def test_a_failed_post_start_hook_restarts_the_container():
    h = started(replace(MAIN, post_start=(hook("one"),)))
    h.answer(0, fail=False, happens=True, ok=False)
    until_idle(h)
    assert "PostStartHookFailed (exit code 143): no" in status_of(h.state).message
    h.settle()
    assert (h.state.phase, h.world.runs) == (ReplicaPhase.READY, {"main": [0, 1]})


def test_pre_stop_hooks_of_a_container_run_in_order_within_the_grace_period():
    h = started(replace(MAIN, pre_stop=(hook("one"), Hook(sleep_ms=4 * S), hook("two"))))
    h.post(m.Unassigned("Gone"))
    h.answer(0, fail=False, happens=True, ok=False)
    assert h.pending == []
    wake(h)
    assert [(e.probe.exec.command, e.probe.timeout_ms) for e in h.pending] == [(("two",), 6 * S)]
    h.answer(0, fail=False, happens=True)
    assert h.pending == [m.StopContainer("main", 6 * S, "Gone")]


def checked(check: HealthCheck, results: str) -> list[tuple[int, bool | None]]:
    """When each check begins, in seconds, and the health after it. Each takes one second."""
    container = replace(MAIN, health_check=replace(check, command=("x",)))
    state, seen = probes.begin(container, now_ms=0), []
    for result in results:
        at_ms = probes.wake_at_ms(state)
        state, _ = probes.take_due(state, now_ms=at_ms)
        end_ms = at_ms + S
        state = probes.record(state, container, READINESS, ok=result == "+", detail="", now_ms=end_ms, age_ms=end_ms)
        assert probes.failed(state) is None
        seen.append((at_ms // S, state.readiness.passing))
    return seen


@pytest.mark.parametrize(
    ("check", "results", "expected"),
    [
        (HealthCheck(), "+---+", [(30, True), (61, True), (92, True), (123, False), (154, True)]),
        (HealthCheck(start_period_ms=300 * S, retries=1), "-+-", [(5, None), (11, True), (42, False)]),
        # the second check begins in the start period and ends after it
        (HealthCheck(start_period_ms=11_500, retries=1), "---", [(5, None), (11, None), (42, False)]),
        (HealthCheck(interval_ms=2 * S, start_interval_ms=9 * S, retries=2), "--", [(2, None), (5, False)]),
    ],
)
def test_a_health_check_follows_dockers_schedule(check, results, expected):
    assert checked(check, results) == expected


def test_an_unhealthy_container_is_reported_and_keeps_running():
    h = started(replace(MAIN, health_check=HealthCheck(("x",), retries=1)))
    wake(h)
    h.answer(0, fail=False, happens=True, ok=False)
    status = status_of(h.state)
    assert (status.phase, status.reason, status.containers[0].reason) == (
        ReplicaPhase.RUNNING,
        "Unhealthy",
        "Unhealthy",
    )
    assert h.pending == []


def test_a_healthy_container_stays_ready_across_a_restart_of_the_agent():
    h = started(replace(MAIN, health_check=HealthCheck(("x",))))
    h.settle()
    h.boot()
    until_idle(h)
    assert h.state.phase is ReplicaPhase.READY


@pytest.mark.parametrize(
    ("config", "stated", "command"),
    [
        ({}, (), None),
        ({"Healthcheck": {"Test": ["NONE"]}}, (), None),
        ({"Healthcheck": {"Test": ["NONE"]}}, ("own",), ("own",)),
        ({"Healthcheck": {"Test": ["CMD", "a", "b"]}}, (), ("a", "b")),
        ({"Healthcheck": {"Test": ["CMD-SHELL", "a b"]}}, (), ("/bin/sh", "-c", "a b")),
        ({"Healthcheck": {"Test": ["CMD-SHELL", "a"]}, "Shell": ["bash", "-ec"]}, (), ("bash", "-ec", "a")),
        ({"Healthcheck": {"Test": ["CMD", 1], "Interval": "x"}}, (), None),
        ({"Healthcheck": []}, (), None),
    ],
)
def test_the_command_of_a_health_check(config, stated, command):
    found = health_checks.effective(HealthCheck(stated), health_checks.of_image(config))
    assert (found and found.command) == command


def test_each_field_comes_from_the_manifest_then_the_image_then_docker():
    image = health_checks.of_image({"Healthcheck": {"Test": ["CMD", "a"], "Interval": 10**9, "Retries": 7}})
    assert health_checks.effective(HealthCheck(retries=2), image) == HealthCheck(("a",), S, 30 * S, 0, 5 * S, 2)
    assert health_checks.effective(None, image) is None


@pytest.mark.parametrize(
    ("resources", "ending"),
    [
        (Resources(), "128Mi, the default of twice its request; set resources.limits.memory or resources.unlimited"),
        (Resources(limits=ResourceAmounts(memory_bytes=2**27)), "its memory limit of 128Mi"),
        (Resources(unlimited=True), "killed first; reserve what it needs with resources.requests.memory"),
    ],
)
def test_oom_kill_message_names_the_limit(resources, ending):
    h = started(replace(MAIN, resources=resources), restart_policy=RestartPolicy(RestartPolicyKind.NEVER))
    exits(h, "main", 137, oom=True)
    assert status_of(h.state).message.endswith(ending)


def test_a_replica_without_a_memory_limit_is_evicted_first():
    limited = pressure.Candidate("limited", False, 0, used_bytes=9, requested_bytes=1, since_ms=9)
    unlimited = pressure.Candidate("unlimited", False, 100, used_bytes=1, requested_bytes=9, since_ms=1, unlimited=True)
    assert pressure.victim([limited, unlimited]) is unlimited
