"""The test container of `machine add` on a slow device, and the wait of `domain add`."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from cloudless.api.v1 import control_pb2
from cloudless.coordinator.apps.domains import checks
from cloudless.ctl.commands.doctor import smoke_test
from cloudless.findings import OK, PROBLEM
from cloudless.resources.ingress import backend_checks
from cloudless.resources.ingress.model import IngressProblem, IngressStatus


@pytest.mark.parametrize(("ready_at_s", "level", "ends_at_s"), [(62, OK, 62), (999, PROBLEM, 90.5)])
def test_a_first_failed_probe_after_a_slow_start_is_no_verdict(monkeypatch, ready_at_s, level, ends_at_s):
    clock = SimpleNamespace(s=0)

    def replicas(*_, **__):
        status = {"phase": "REPLICA_PHASE_PREPARING"}
        if clock.s >= 60:
            status = {"phase": "REPLICA_PHASE_RUNNING", "reason": "NotReady", "message": "connection refused"}
        if clock.s >= ready_at_s:
            status = {"phase": "REPLICA_PHASE_READY"}
        return [control_pb2.ListReplicasResponse().replicas.add(node_id="pi", status=status)]

    monkeypatch.setattr(smoke_test, "list_replicas", replicas)
    monkeypatch.setattr(smoke_test, "Progress", MagicMock())
    monkeypatch.setattr(smoke_test.time, "sleep", lambda s: setattr(clock, "s", clock.s + s))
    app = MagicMock(clock=SimpleNamespace(monotonic_ms=lambda: clock.s * 1000))
    assert (smoke_test._Trial(app, "pi")._start().level, clock.s) == (level, ends_at_s)


def test_a_backend_that_has_not_answered_yet_is_waited_for():
    problem = IngressProblem(backend_checks.PENDING, "service web has not answered yet", warning=True)
    found = checks.of_statuses("a.example", [IngressStatus(problems=(problem,))], now_ms=0)
    assert {each.name: each.state for each in found}["Backend"] == checks.PENDING
