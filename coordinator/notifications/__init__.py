"""Notifies the fabric's admins of what goes wrong.

alerts     alerts and silences in the state and the API, and the leader's loop that sends the problems
core       pure: the records, when a problem is an alert, what each channel is due, and the text of a message
channels   the channels in the state and the API, one attempt to send a message, and the outward heartbeat
"""

from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend


def _loops(backend: Backend) -> list[Loop]:
    """Creates the loops for alerts, heartbeats and the messages of workflows."""
    from cloudless.coordinator.network.ingress.links import console_url
    from cloudless.coordinator.notifications.alerts.controller import AlertLoop
    from cloudless.coordinator.notifications.alerts.facts import Observer
    from cloudless.coordinator.notifications.channels.heartbeat import Heartbeats
    from cloudless.coordinator.notifications.channels.sender import Sender
    from cloudless.coordinator.notifications.channels.workflows import WorkflowMessages
    from cloudless.coordinator.rpc.registry import SERVICERS

    alerts = AlertLoop(
        backend.store,
        backend.clock,
        coordinator_id=backend.config.id,
        look=Observer(backend, SERVICERS).look,
        send=Sender(backend).send,
        delay_ms=backend.config.notifications.delay_ms,
        console_url=lambda: console_url(backend),
    )
    return [alerts, Heartbeats(backend), WorkflowMessages(backend)]


SUBSYSTEM: Final = Subsystem(
    state=(
        "alerts",
        "channels",
    ),
    api=(
        "alerts",
        "channels",
    ),
    loops=_loops,
)
