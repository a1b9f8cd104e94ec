"""The golden log of notification channels."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.notifications.channels.state import (
    DeleteNotificationChannel,
    PutNotificationChannel,
    ReportChannelHeartbeat,
)
from cloudless.coordinator.notifications.core.channel import NotificationChannel, NotificationChannelSpec
from cloudless.core.access.master_key import SealedKey
from cloudless.core.spec import Metadata


def _channel(name: str, service: str, spec: NotificationChannelSpec) -> NotificationChannel:
    return NotificationChannel(Metadata(name, ""), spec, service, "example.org")


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, system = "user/alice", "system/notifications"
    ops = _channel("ops", "ntfy", NotificationChannelSpec())
    routed = _channel("ops", "ntfy", NotificationChannelSpec("error", ("shop",), True, ("*",)))
    alive = _channel("alive", "heartbeat", NotificationChannelSpec(heartbeat_interval_ms=60_000))
    yield alice, PutNotificationChannel(ops, SealedKey("channel/ops", "", b"sealed", 0))
    yield alice, PutNotificationChannel(routed)  # rejected: the channel exists
    yield alice, PutNotificationChannel(routed, None, 1)
    yield alice, PutNotificationChannel(routed, None, 3)  # unchanged
    yield alice, PutNotificationChannel(alive)  # rejected: it has no URL
    yield alice, PutNotificationChannel(alive, SealedKey("channel/alive", "", b"sealed", 0))
    yield system, ReportChannelHeartbeat("alive", "the server answered with status 500")
    yield system, ReportChannelHeartbeat("ops", "the server answered with status 500")  # unchanged
    yield alice, DeleteNotificationChannel("ops")
    yield alice, DeleteNotificationChannel("ops")  # rejected
