"""Stores notification channels. The proposer encrypts each URL; this module never decrypts one."""

from typing import Final

from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.access.secrets.table import sealed_before
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.notifications.core.channel import NotificationChannel, find_channel
from cloudless.core.access.master_key import SealedKey
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.errors import NotFound, ResourceExhausted

SCHEMA: Final = 17
CHANNELS_MAX: Final = 50
TABLE: Final = Table(kind="channel", record=NotificationChannel, field="notification_channels", since=11)


@quick_frozen
class PutNotificationChannel(Command):
    channel: NotificationChannel = NotificationChannel()
    target: SealedKey | None = None  # None keeps the stored one
    based_on: int = 0  # the revision that the proposer saw; 0: no channel


@quick_frozen
class DeleteNotificationChannel(Command):
    name: str = ""


@quick_frozen
class ReportChannelHeartbeat(Command):
    name: str = ""
    failure: str = ""


def key_name(channel: str) -> str:
    return f"channel/{channel}"


def no_channel(name: str) -> NotFound:
    remedy = "see `cloudlessctl notify list`"
    return NotFound(f"channel {name} does not exist", reason="ChannelNotFound", remedy=remedy)


def put_channel(t: Transition, command: PutNotificationChannel) -> ApplyResult:
    """Creates or updates a channel and its sealed target, unless it has changed since it was read."""
    channel, name = command.channel, command.channel.name
    before = find_channel(t.state, name)
    if command.based_on != (before.revision if before else 0) or channel.metadata.namespace:
        raise sealed_before(f"channel {name}")
    if before is None and len(t.state.table(NotificationChannel)) >= CHANNELS_MAX:
        raise ResourceExhausted(
            f"the limit of {CHANNELS_MAX} channels is reached", reason="TooManyChannels", remedy="remove one first"
        )
    if before is None or command.target is not None:
        sealed_keys.add(t, command.target, name=key_name(name), namespace="")
    elif before.spec == channel.spec:
        return t.accepted("unchanged", revision=before.revision)
    t.put(TABLE, replace(channel, created_at_ms=before.created_at_ms if before else t.now_ms, updated_at_ms=t.now_ms))
    change = "updated" if before else "created"
    t.emit(f"channel.{change}", f"channel/{name}", f"{change}: {channel.service}")
    return t.accepted(change)


def delete_channel(t: Transition, command: DeleteNotificationChannel) -> ApplyResult:
    """Deletes the channel and its sealed target, and emits an event."""
    if find_channel(t.state, command.name) is None:
        raise no_channel(command.name)
    t.remove(TABLE, ("", command.name))
    sealed_keys.remove(t, key_name(command.name))
    t.emit("channel.deleted", f"channel/{command.name}", "deleted")
    return t.accepted("deleted")


def report_heartbeat(t: Transition, command: ReportChannelHeartbeat) -> ApplyResult:
    """Stores a heartbeat channel's latest failure, or its recovery, if that is a change."""
    channel = find_channel(t.state, command.name)
    if channel is None or not channel.spec.heartbeat_interval_ms or channel.heartbeat_failure == command.failure:
        return t.accepted("unchanged")
    t.put(TABLE, replace(channel, heartbeat_failure=command.failure))
    return t.accepted("updated")


COMMANDS: Final = (
    CommandType(PutNotificationChannel, put_channel, since=SCHEMA),
    CommandType(DeleteNotificationChannel, delete_channel, since=SCHEMA),
    CommandType(ReportChannelHeartbeat, report_heartbeat, since=SCHEMA),
)
