"""Stores the alerts that the leader has decided, what each channel was sent, and the silences."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.notifications.core.alert import (
    SCHEMA,
    Alert,
    ChannelDelivery,
    PutSilence,
    RecordDelivery,
    RemoveSilence,
    Silence,
    UpdateAlerts,
    delivery_of,
)
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound, ResourceExhausted

SILENCES_MAX: Final = 100

ALERTS: Final = Table(kind="alert", record=Alert, field="alerts", since=11, metadata=lambda alert: Metadata(alert.id))
DELIVERIES: Final = Table(
    kind="channeldelivery",
    record=ChannelDelivery,
    field="channel_deliveries",
    since=11,
    metadata=lambda delivery: Metadata(delivery.channel),
)
SILENCES: Final = Table(
    kind="silence", record=Silence, field="silences", since=11, metadata=lambda silence: Metadata(silence.id)
)
TABLES: Final = (ALERTS, DELIVERIES, SILENCES)


def update_alerts(t: Transition, command: UpdateAlerts) -> ApplyResult:
    """Stores and removes the given alerts, and removes the given channels' delivery records."""
    for alert in command.put:
        t.put(ALERTS, alert)
    for alert_id in command.remove:
        if ("", alert_id) in t.state.table(Alert):
            t.remove(ALERTS, ("", alert_id))
    for channel in command.remove_deliveries:
        if ("", channel) in t.state.table(ChannelDelivery):
            t.remove(DELIVERIES, ("", channel))
    return t.accepted("updated")


def record_delivery(t: Transition, command: RecordDelivery) -> ApplyResult:
    """Marks the alerts as sent to the channel, and stores the channel's delivery status."""
    for alert_id, mark in sorted(command.sent.items()):
        if (alert := t.state.table(Alert).get(("", alert_id))) is not None:
            t.put(ALERTS, replace(alert, sent={**alert.sent, command.channel: mark}))
    before = delivery_of(t.state, command.channel)
    delivered_at_ms = t.now_ms if command.sent else before.delivered_at_ms
    failing_since_ms = (before.failing_since_ms or t.now_ms) if command.failure else 0
    t.put(DELIVERIES, ChannelDelivery(command.channel, 0, delivered_at_ms, failing_since_ms, command.failure))
    return t.accepted("updated")


def put_silence(t: Transition, command: PutSilence) -> ApplyResult:
    """Deletes the expired silences, and stores the new one if the limit allows."""
    for key in sorted(key for key, silence in t.state.table(Silence).items() if silence.ends_at_ms <= t.now_ms):
        t.remove(SILENCES, key)
    if len(t.state.table(Silence)) >= SILENCES_MAX:
        remedy = "end one with `cloudlessctl notify unsilence ID`"
        raise ResourceExhausted(
            f"the limit of {SILENCES_MAX} silences is reached", reason="TooManySilences", remedy=remedy
        )
    t.put(SILENCES, replace(command.silence, created_by=t.actor))
    t.emit("silence.created", f"silence/{command.silence.id}", command.silence.comment or "created")
    return t.accepted("created")


def remove_silence(t: Transition, command: RemoveSilence) -> ApplyResult:
    if ("", command.id) not in t.state.table(Silence):
        remedy = "see `cloudlessctl notify status`"
        raise NotFound(f"silence {command.id} does not exist", reason="SilenceNotFound", remedy=remedy)
    t.remove(SILENCES, ("", command.id))
    t.emit("silence.deleted", f"silence/{command.id}", "deleted")
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(UpdateAlerts, update_alerts, since=SCHEMA, remembered=False),
    CommandType(RecordDelivery, record_delivery, since=SCHEMA, remembered=False),
    CommandType(PutSilence, put_silence, since=SCHEMA),
    CommandType(RemoveSilence, remove_silence, since=SCHEMA),
)
