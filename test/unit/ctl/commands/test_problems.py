"""Failing workloads in `get`, `describe`, `doctor` and `--wait`, and the survival of buckets."""

from __future__ import annotations

import time
from collections.abc import Callable

import pytest

from cloudless.api.v1 import repair_pb2, types_pb2
from cloudless.ctl.commands.storage import _bucket_row
from cloudless.ctl.resources.workload import wait
from cloudless.testing.control import NOW_MS, Control
from cloudless.testing.ctl import Ctl

WEB = b"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {replicas: 1, containers: [{name: web, image: nginx}]}
"""


@pytest.fixture
def replica(control: Control, ctl: Ctl) -> str:
    """That of `web`. It is ready, and its container has just started."""
    control.add_node("n1")
    assert ctl("apply", "-f", "-", stdin=WEB).code == 0
    (made,) = control.replicas
    with control.replica(made) as status:
        status.containers[0].started_at_ms = NOW_MS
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


def test_a_crash_loop_is_shown_everywhere_and_does_not_fail_doctor(control: Control, ctl: Ctl, replica: str) -> None:
    with control.replica(replica) as status:
        status.phase, status.reason = types_pb2.REPLICA_PHASE_STARTING, "CrashLoopBackOff"
        status.message, status.restart_count = "exited 9 times in a row", 9
        container = status.containers[0]
        container.state, container.reason, container.message = "waiting", status.reason, status.message
        container.ready, container.restart_count = False, 9
    assert control.workloads["default", "web"].rollout.phase == types_pb2.ROLLOUT_PHASE_COMPLETE
    assert "Complete" not in ctl("describe", "workload", "web").out
    assert "is degraded: " in ctl("rollout", "status", "web", "--no-wait").out
    rows = ctl("get", "problems", "--no-headers").out.splitlines()
    (listed,) = (row for row in rows if not row.split()[1].startswith("backup"))  # a new fabric has no remote backup
    assert listed.split(maxsplit=3) == ["error", "workload/web", "CrashLoop", "web-00000: web: exited 9 times in a row"]
    examined = ctl("doctor")
    assert (
        examined.code,
        "warning:  workload: default/web: web-00000: web: exited 9 times in a row\n" in examined.out,
    ) == (0, True)
    waited = ctl("wait", "workload/web", "--for", "available", "--timeout", "200ms")
    assert (waited.code, "cloudlessctl logs workload/web" in waited.err) == (6, True)


def test_wait_fails_for_a_container_that_is_ready_between_crashes(
    ctl: Ctl, control: Control, replica: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def crash() -> None:
        with control.replica(replica) as status:
            status.restart_count += 1

    during_the_hold(monkeypatch, crash)
    ctl.environment["CLOUDLESS_WAIT_STABLE"] = "10m"
    waited = ctl("wait", "workload/web", "--for", "available", "--timeout", "1s")
    assert (waited.code, waited.out) == (6, "")


@pytest.mark.parametrize(("age_ms", "holds"), [(600_000, False), (0, True), (-600_000, True)])
def test_wait_succeeds_for_a_container_that_stays_up(
    ctl: Ctl, control: Control, replica: str, monkeypatch: pytest.MonkeyPatch, age_ms: int, holds: bool
) -> None:
    with control.replica(replica) as status:
        status.containers[0].started_at_ms = NOW_MS - age_ms
    seen = during_the_hold(monkeypatch, lambda: None)
    ctl.environment["CLOUDLESS_WAIT_STABLE"] = "100ms"
    assert ctl("wait", "workload/web", "--for", "available").out == "workload/web is available\n"
    assert bool(seen) is holds


@pytest.mark.parametrize(("metadata", "shown"), [(0, "0 losses"), (1, "1 loss"), (4, "2 losses"), (None, "2 losses")])
def test_a_bucket_survives_no_more_than_its_metadata(metadata: int | None, shown: str) -> None:
    assert _bucket_row(repair_pb2.BucketHealth(chunks=1, survives=2), metadata)[3] == shown
