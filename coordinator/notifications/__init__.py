"""Notifications: the fabric tells its admins what goes wrong.

core       the channel record and the message
channels   the channels in the state and the API, one attempt to send a message, and the outward heartbeat
"""

from __future__ import annotations

from typing import Any, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem


def _loops(backend: Any) -> list[Loop]:
    from cloudless.coordinator.notifications.channels.heartbeat import Heartbeats
    from cloudless.coordinator.notifications.channels.workflows import WorkflowMessages

    return [Heartbeats(backend), WorkflowMessages(backend)]


SUBSYSTEM: Final = Subsystem(state=("channels",), api=("channels",), loops=_loops)
