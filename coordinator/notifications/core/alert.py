"""Defines alerts, deliveries and silences. The stored classes have the fields of alert.proto."""

import dataclasses
from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.core.quick import quick_frozen

SCHEMA: Final = 17
RESOLVED: Final = "resolved"  # in `Alert.sent`


@quick_frozen
class Alert:
    id: str = ""
    revision: int = 0
    severity: str = ""
    kind: str = ""
    namespace: str = ""
    name: str = ""
    reason: str = ""
    cause: str = ""
    next_step: str = ""
    app: str = ""
    outage: str = ""  # the id of the alert of the absent node that causes this one
    since_ms: int = 0
    ended_at_ms: int = 0  # 0: it lasts
    sent: Mapping[str, str] = dataclasses.field(default_factory=dict)  # by channel: the highest severity, or RESOLVED

    @property
    def resource(self) -> tuple[str, str, str]:
        return self.kind, self.namespace, self.name


@quick_frozen
class ChannelDelivery:
    channel: str = ""
    revision: int = 0
    delivered_at_ms: int = 0
    failing_since_ms: int = 0
    failure: str = ""


@quick_frozen
class Silence:
    id: str = ""
    revision: int = 0
    namespace: str = ""
    kind: str = ""
    name: str = ""
    reason: str = ""
    comment: str = ""
    created_by: str = ""
    ends_at_ms: int = 0

    def covers(self, alert: Alert) -> bool:
        """Returns whether the silence matches the alert or its app, regardless of when it ends."""
        subjects = [(alert.kind, alert.name), *([("app", alert.app)] if alert.app else [])]
        return (
            self.namespace in ("", alert.namespace)
            and self.reason.lower() in ("", alert.reason.lower())
            and any(self.kind in ("", kind) and self.name in ("", name) for kind, name in subjects)
        )


@quick_frozen
class UpdateAlerts(Command):
    put: tuple[Alert, ...] = ()
    remove: tuple[str, ...] = ()
    remove_deliveries: tuple[str, ...] = ()


@quick_frozen
class RecordDelivery(Command):
    channel: str = ""
    sent: Mapping[str, str] = dataclasses.field(default_factory=dict)  # by the alert's id
    failure: str = ""


@quick_frozen
class PutSilence(Command):
    silence: Silence = Silence()


@quick_frozen
class RemoveSilence(Command):
    id: str = ""


def outage_id(node_id: str) -> str:
    """Returns the id of the alert about an absent node."""
    return f"node//{node_id}/NotReady"


def alerts_of(state: State) -> dict[str, Alert]:
    """Returns the stored alerts by id, oldest first."""
    return {
        alert.id: alert for alert in sorted(state.table(Alert).values(), key=lambda alert: (alert.since_ms, alert.id))
    }


def delivery_of(state: State, channel: str) -> ChannelDelivery:
    """Returns the channel's delivery record, or an empty one if it has none."""
    return state.table(ChannelDelivery).get(("", channel)) or ChannelDelivery(channel)


def silences_of(state: State, now_ms: int) -> list[Silence]:
    """Returns the silences in force, ordered by their end."""
    found = (silence for silence in state.table(Silence).values() if now_ms < silence.ends_at_ms)
    return sorted(found, key=lambda silence: (silence.ends_at_ms, silence.id))
