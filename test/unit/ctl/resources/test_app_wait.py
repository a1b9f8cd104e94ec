"""`app apply` and `app rollback` say why they are still waiting."""

from types import SimpleNamespace

from cloudless.api.v1 import app_pb2, types_pb2
from cloudless.ctl.resources.app import changes


def test_a_crash_loop_is_reported_once_while_waiting(monkeypatch):
    def available(app, keys, *, timeout_ms, done, check=lambda workload: None):
        for reason, message in (
            ("", "starting"),
            ("CrashLoopBackOff", "exit 1"),
            ("CrashLoopBackOff", "exit 1, again"),
        ):
            metadata = {"namespace": "shop", "name": "web"}
            check(types_pb2.Workload(metadata=metadata, status={"reason": reason, "message": message}))

    monkeypatch.setattr(changes.waiting, "available", available)
    item = app_pb2.App(metadata={"name": "store"}, history=[{"members": [{"kind": "Workload", "name": "web"}]}])
    notes = []
    fabric, clock = SimpleNamespace(listed=lambda *_: ()), SimpleNamespace(monotonic_ms=lambda: 0)
    changes.await_workloads(SimpleNamespace(fabric=fabric, clock=clock, note=notes.append), item, timeout_ms=1)
    assert notes == [
        "waiting for workload/web: exit 1; see `cloudlessctl describe workload web -n shop`",
        "app/store is ready",
    ]
