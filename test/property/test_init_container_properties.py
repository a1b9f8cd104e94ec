"""Init containers and sidecars against a runtime that fails at random, with agent crashes, holds and reboots."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.agent.core import model as m
from cloudless.agent.runtime_api import ContainerState
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.spec import (
    Container,
    ExecProbe,
    Hook,
    Probe,
    RestartPolicy,
    RestartPolicyKind,
    WorkloadSpec,
    all_containers,
)
from cloudless.testing.fakes.replica_world import Harness

EXEC = ExecProbe(("true",))
KINDS = (
    Container(image="i"),
    Container(image="i", sidecar=True),
    Container(image="i", sidecar=True, startup_probe=Probe(exec=EXEC, period_ms=1_000, failure_threshold=2)),
    Container(
        image="i", sidecar=True, post_start=(Hook(exec=EXEC), Hook(sleep_ms=500)), pre_stop=(Hook(sleep_ms=500),)
    ),
)
ACTIONS = ["answer"] * 6 + ["progress"] * 4 + "fail half probe exit exit0 crash time boot hold release".split()  # noqa: SIM905


class Checked(Harness):
    """Checks the order at the moment at which the runtime starts or stops a container."""

    def __init__(self, assignment: Assignment) -> None:
        self.order = all_containers(assignment.spec)
        self.once = {each.name for each in assignment.spec.init_containers if not each.sidecar}
        self.completed: set[str] = set()  # since the last reboot, as `started`
        self.started: set[str] = set()
        super().__init__(assignment)

    def running(self) -> set[str]:
        return {name for name, view in self.world.containers.items() if view.state is ContainerState.RUNNING}

    def exit(self, name: str, code: int) -> None:
        if name in self.running() and name in self.once and code == 0:
            self.completed.add(name)
        self.world.exit(name, code, wall_ms=self.now_ms)
        self.post(m.MarkedDirty())

    def reboot(self, *, loses_records: bool) -> None:
        for name in self.running():
            self.world.exit(name, 255, wall_ms=self.now_ms)
        if loses_records:
            self.world.lose_records(self.facts)
        self.completed, self.started = set(), set()
        self.boot(rebooted=True)
        self.answer(0, fail=False, happens=True)  # the first look, after which the agent no longer knows of the reboot

    def answer(self, index: int, *, fail: bool, happens: bool, ok: bool = True) -> None:
        effect, names = self.pending[index], [each.name for each in self.order]
        if isinstance(effect, m.StartContainer) and self.world.exists and (happens or not fail):
            earlier = self.assignment.spec.init_containers[: names.index(effect.container)]
            assert {each.name for each in earlier if not each.sidecar} <= self.completed
            assert {each.name for each in earlier} <= self.started
            assert effect.container not in self.completed, "an init container ran again without a reboot"
            self.started.add(effect.container)
        if isinstance(effect, m.StopContainer) and effect.cause == "ScaledDown" and effect.container.startswith("i"):
            assert not self.running() & set(names[names.index(effect.container) + 1 :]), "a sidecar stops too early"
        super().answer(index, fail=fail, happens=happens, ok=ok)

    def progress(self) -> None:
        self.settle()
        for name in self.running() & self.once:
            self.exit(name, 0)
        self.settle()


@pytest.mark.slow
@settings(max_examples=300, deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large])
@given(
    kinds=st.lists(st.sampled_from(KINDS), min_size=1, max_size=3),
    policy=st.sampled_from(RestartPolicyKind),
    actions=st.lists(st.tuples(st.sampled_from(ACTIONS), st.integers(0, 5)), max_size=40),
)
def test_containers_start_in_order_and_sidecars_stop_last(kinds, policy, actions) -> None:
    spec = WorkloadSpec(
        init_containers=tuple(replace(kind, name=f"i{number}") for number, kind in enumerate(kinds)),
        containers=(Container("a", "i"), Container("b", "i")),
        restart_policy=RestartPolicy(policy),
    )
    h = Checked(Assignment("r", "w", "d", 1, spec))
    for action, number in actions:
        running = sorted(h.running())
        match action:
            case "answer" | "fail" | "half" | "probe" if h.pending:
                fails = action in ("fail", "half")
                h.answer(number % len(h.pending), fail=fails, happens=action == "half", ok=action != "probe")
            case "progress":
                h.progress()
            case "exit" | "exit0" if running:
                h.exit(running[number % len(running)], int(action == "exit"))
            case "crash":
                h.boot()
            case "boot":
                h.reboot(loses_records=bool(number % 2))
            case "time":
                h.now_ms += 10**number
                h.post(m.TimerFired())
            case "hold":
                h.post(m.Held("OwnerTerms", ""))
            case "release":
                h.post(m.Released())
    h.post(m.Released())
    for _ in range(len(kinds) + 2):
        h.progress()
    if policy is RestartPolicyKind.ALWAYS:
        assert h.state.phase is ReplicaPhase.READY
        assert h.running() == {each.name for each in h.order} - h.once
    elif len(actions) % 2:
        for name in ("a", "b"):
            h.exit(name, 0)
        h.settle()
        may_fail = policy is RestartPolicyKind.NEVER
        assert h.state.phase is ReplicaPhase.SUCCEEDED or (may_fail and h.state.phase is ReplicaPhase.FAILED)
        assert not h.running()
    h.post(m.AssignmentChanged(replace(h.assigned, stopping=True, stop_reason="ScaledDown")))
    h.settle()
    assert h.gone
