"""Decides what each channel is due: the difference between the alerts and what the channel was sent.

There is no queue of messages. A retry, on any leader, computes the difference again.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.notifications.core.alert import (
    RESOLVED,
    Alert,
    ChannelDelivery,
    Silence,
    UpdateAlerts,
    alerts_of,
)
from cloudless.coordinator.notifications.core.channel import SEVERITIES, NotificationChannel
from cloudless.core.replacing import replace

KEPT_MS: Final = 3 * 86_400_000  # an alert that has ended, for a channel that cannot be reached
_PUTS_MAX: Final = 200  # in one entry, which stays below 1 MB


@dataclass(frozen=True, slots=True)
class Notice:
    """Describes one problem or one outage, as one channel is told of it."""

    alerts: tuple[Alert, ...]  # the absent node first, if the channel gets it; otherwise the worst first
    resolved: bool = False
    missed: bool = False  # it ended before the channel was told that it began

    @property
    def severity(self) -> str:
        return min((alert.severity for alert in self.alerts), key=SEVERITIES.index)

    @property
    def marks(self) -> dict[str, str]:
        """Returns the marks that `Alert.sent` records once the notice is delivered."""
        return {alert.id: RESOLVED if self.resolved else alert.severity for alert in self.alerts}


def marks_of(notices: Sequence[Notice]) -> dict[str, str]:
    return {key: mark for notice in notices for key, mark in notice.marks.items()}


def is_routed(channel: NotificationChannel, alert: Alert) -> bool:
    """Returns whether the alert matches the channel's scope and severity, and is not about it."""
    spec = channel.spec
    selected = alert.namespace in spec.namespaces if alert.namespace else spec.fabric
    return (
        (selected or not (spec.namespaces or spec.fabric))
        and SEVERITIES.index(alert.severity) <= SEVERITIES.index(spec.severity or SEVERITIES[-1])
        and (alert.kind, alert.name) != ("channel", channel.name)
    )


def is_silenced(alert: Alert, alerts: Mapping[str, Alert], silences: Sequence[Silence]) -> bool:
    """Returns whether a silence covers the alert, or the outage that explains it."""
    subjects = (alert, alerts.get(alert.outage, alert))
    return any(silence.covers(subject) for silence in silences for subject in subjects)


def due(channel: NotificationChannel, alerts: Mapping[str, Alert], silences: Sequence[Silence]) -> list[Notice]:
    """Returns the notices that a channel is due: problems before all-clears, worst first. No silence holds back an
    all-clear."""
    groups: dict[str, list[Alert]] = {}
    for alert in alerts.values():
        mark = alert.sent.get(channel.name)
        if mark != RESOLVED and (mark or (is_routed(channel, alert) and not is_silenced(alert, alerts, silences))):
            groups.setdefault(alert.outage or alert.id, []).append(alert)
    notices = []
    for group in groups.values():
        group.sort(key=lambda alert: (bool(alert.outage), SEVERITIES.index(alert.severity), alert.id))
        lasting = tuple(alert for alert in group if not alert.ended_at_ms)
        told = any(channel.name in alert.sent for alert in group)
        if not lasting:
            notices.append(Notice(tuple(group), resolved=True, missed=not told))
        elif not told or (_has_worsened(lasting[0], channel) and not is_silenced(lasting[0], alerts, silences)):
            notices.append(Notice(lasting))
    return sorted(notices, key=lambda notice: (notice.resolved, SEVERITIES.index(notice.severity)))


def _has_worsened(alert: Alert, channel: NotificationChannel) -> bool:
    """Returns whether an alert is worse than the channel was told. The effects of an outage never count."""
    sent = alert.sent.get(channel.name, alert.severity)
    return not alert.outage and SEVERITIES.index(alert.severity) < SEVERITIES.index(sent)


def without_finished(
    alerts: Mapping[str, Alert], channels: Sequence[NotificationChannel], silences: Sequence[Silence], *, now_ms: int
) -> dict[str, Alert]:
    """Drops the ended alerts that no channel waits for, and the marks of channels that take no problems any more."""
    names = {channel.name for channel in channels}
    owed = {key for channel in channels for key in marks_of(due(channel, alerts, silences))}
    kept = {}
    for key, alert in alerts.items():
        sent = {name: mark for name, mark in alert.sent.items() if name in names}
        awaited = key in owed or any(mark != RESOLVED for mark in sent.values())
        if not alert.ended_at_ms or (awaited and now_ms - alert.ended_at_ms < KEPT_MS):
            kept[key] = alert if len(sent) == len(alert.sent) else replace(alert, sent=sent)
    return kept


def updates(
    state: State, alerts: Mapping[str, Alert], channels: Sequence[NotificationChannel]
) -> Iterator[UpdateAlerts]:
    """Yields the commands that make `alerts` the stored ones."""
    stored, names = alerts_of(state), {channel.name for channel in channels}
    put = [alert for key, alert in alerts.items() if stored.get(key) != alert]
    remove = tuple(key for key in stored if key not in alerts)
    unused = tuple(sorted(name for _, name in state.table(ChannelDelivery) if name not in names))
    if put or remove or unused:
        yield UpdateAlerts(tuple(put[:_PUTS_MAX]), remove, unused)
    for start in range(_PUTS_MAX, len(put), _PUTS_MAX):
        yield UpdateAlerts(tuple(put[start : start + _PUTS_MAX]))
