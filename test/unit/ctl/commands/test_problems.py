"""Failing workloads in `get`, `describe`, `doctor` and `--wait`, and the survival of buckets."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import pytest

from cloudless.api.v1 import repair_pb2, types_pb2
from cloudless.ctl.commands.storage import _bucket_row
from cloudless.ctl.resources.workload import wait
from cloudless.testing.ctl import Ctl
from cloudless.testing.fake_control import NOW_MS, FakeControl

WEB = b"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {replicas: 1, containers: [{name: web, image: nginx}]}
"""


@pytest.fixture
def replica(control: FakeControl, ctl: Ctl) -> Any:
    """That of `web`. It is ready, and its container has just started."""
    control.add_node("n1")
    control.cluster.roles = {control.cluster.asked: "leader"}
    assert ctl("apply", "-f", "-", stdin=WEB).code == 0
    (made,) = control.replicas.values()
    made.status.containers.add(name="web", state="running", started_at_ms=NOW_MS)
    return made


def during_the_hold(monkeypatch: pytest.MonkeyPatch, action: Callable[[], None]) -> list[float]:
    """The lengths of the holds."""
    holds: list[float] = []

    class Time:
        @staticmethod
        def sleep(seconds: float) -> None:
            holds.append(seconds)
            action()
            time.sleep(seconds)

    monkeypatch.setattr(wait, "time", Time)
    return holds


@pytest.mark.usefixtures("replica")
def test_a_crash_loop_is_shown_everywhere_and_does_not_fail_doctor(control: FakeControl, ctl: Ctl) -> None:
    workload = control.workloads["default", "web"]
    workload.rollout.generation, workload.rollout.phase = workload.generation, types_pb2.ROLLOUT_PHASE_COMPLETE
    workload.status.phase, workload.status.reason = types_pb2.WORKLOAD_PHASE_DEGRADED, "CrashLoopBackOff"
    workload.status.message = "exited 9 times in a row"
    assert "Complete" not in ctl("describe", "workload", "web").out
    assert "is degraded: " in ctl("rollout", "status", "web", "--no-wait").out
    # The fake, like a coordinator of release 0.1, has no ListProblems.
    listed = ctl("get", "problems", "--no-headers").out
    assert listed.split(maxsplit=3) == ["error", "workload/web", "CrashLoop", "exited 9 times in a row\n"]
    examined = ctl("doctor")
    assert (examined.code, "warning:  workload: default/web: exited 9 times in a row\n" in examined.out) == (0, True)
    waited = ctl("wait", "workload/web", "--for", "available", "--timeout", "200ms")
    assert (waited.code, "cloudlessctl logs workload/web" in waited.err) == (6, True)


def test_wait_fails_for_a_container_that_is_ready_between_crashes(
    ctl: Ctl, replica: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    def crash() -> None:
        replica.status.restart_count += 1

    during_the_hold(monkeypatch, crash)
    ctl.environment["CLOUDLESS_WAIT_STABLE"] = "10m"
    waited = ctl("wait", "workload/web", "--for", "available", "--timeout", "1s")
    assert (waited.code, waited.out) == (6, "")


@pytest.mark.parametrize(("age_ms", "holds"), [(600_000, False), (0, True), (-600_000, True)])
def test_wait_succeeds_for_a_container_that_stays_up(
    ctl: Ctl, replica: Any, monkeypatch: pytest.MonkeyPatch, age_ms: int, holds: bool
) -> None:
    replica.status.containers[-1].started_at_ms = NOW_MS - age_ms
    seen = during_the_hold(monkeypatch, lambda: None)
    ctl.environment["CLOUDLESS_WAIT_STABLE"] = "100ms"
    assert ctl("wait", "workload/web", "--for", "available").out == "workload/web is available\n"
    assert bool(seen) is holds


@pytest.mark.parametrize(("metadata", "shown"), [(0, "0 losses"), (1, "1 loss"), (4, "2 losses"), (None, "2 losses")])
def test_a_bucket_survives_no_more_than_its_metadata(metadata: int | None, shown: str) -> None:
    assert _bucket_row(repair_pb2.BucketHealth(chunks=1, survives=2), metadata)[3] == shown
