"""The golden log of alerts, their delivery, and silences."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.notifications.core.alert import (
    Alert,
    PutSilence,
    RecordDelivery,
    RemoveSilence,
    Silence,
    UpdateAlerts,
)


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, system = "user/alice", "system/notifications"
    node = Alert("node//pi/NotReady", 0, "error", "node", "", "pi", "NotReady", "is Lost", "check it", since_ms=5)
    web = Alert("workload/shop/web/Down", 0, "warning", "workload", "shop", "web", app="shop", outage=node.id)
    yield system, UpdateAlerts((node, web))
    yield system, RecordDelivery("ops", failure="the server answered with status 500")
    yield system, RecordDelivery("ops", failure="the server did not answer in time")
    yield system, RecordDelivery("ops", {node.id: "error", web.id: "warning", "gone": "error"})
    yield system, UpdateAlerts((Alert(web.id, ended_at_ms=9, sent={"ops": "resolved"}),), (node.id, "gone"), ("ops",))
    yield alice, PutSilence(Silence("s-1", ends_at_ms=1))
    yield alice, PutSilence(Silence("s-2", 0, "shop", "app", "shop", "CrashLoop", "moving", "", 2**60))  # drops s-1
    yield alice, RemoveSilence("s-1")  # rejected
    yield alice, RemoveSilence("s-2")
