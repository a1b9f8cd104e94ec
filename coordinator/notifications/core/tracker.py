"""Decides when a problem becomes an alert, and when that alert ends.

The tracker holds only timers. A new leader starts them again, which delays a message but neither loses nor repeats it.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.coordinator.notifications.core.alert import RESOLVED, Alert, outage_id
from cloudless.coordinator.notifications.core.observation import Candidate, Observation, can_follow_absence
from cloudless.core.replacing import replace
from cloudless.problems.sleep import SLEEP_MS_MAX

ALERTS_MAX: Final = 1000
EXCUSED_MS_MAX: Final = SLEEP_MS_MAX + 86_400_000  # devices that sleep in turn must not hide a problem indefinitely
# In units of `notifications.delay`.
WARNING_DELAYS: Final = 5
RECOVERY_DELAYS: Final = 5  # after a node's return, its effects are problems of their own
RELAPSE_DELAYS: Final = 30  # an alert that returns within this time must then stay away for as long


class Tracker:
    def __init__(self, delay_ms: int) -> None:
        self._delay_ms = delay_ms
        # By the alert's id, on the monotonic clock: a coordinator that wakes from a suspend must wait again.
        self._present_ms: dict[str, int] = {}  # since when its problem exists
        self._seen_ms: dict[str, int] = {}  # since when it exists without a sleeping node to explain it
        self._gone_ms: dict[str, int] = {}  # since when the problem of an open alert does not
        self._ended_ms: dict[str, int] = {}
        self._relapsed: set[str] = set()
        self._monotonic_ms = 0

    def step(
        self, stored: Mapping[str, Alert], seen: Observation, *, now_ms: int, monotonic_ms: int
    ) -> dict[str, Alert]:
        """Returns the alerts as they should be. The caller may fail to store them, and then passes the earlier ones
        again."""
        self._start_timers(stored, seen, monotonic_ms)
        seen = replace(seen, candidates={key: self._explained(stored, found) for key, found in seen.candidates.items()})
        alerts = dict(stored)
        for alert in self._ending(stored, seen):
            ended_at_ms = now_ms - (monotonic_ms - self._gone_ms[alert.id])
            alerts[alert.id] = replace(alert, ended_at_ms=max(ended_at_ms, alert.since_ms, 1))
            self._ended_ms[alert.id] = monotonic_ms
        for alert in list(alerts.values()):
            if alert.outage and not alert.ended_at_ms and not _is_open(alerts, alert.outage):
                del alerts[alert.id]
        for candidate in seen.candidates.values():
            if _is_open(alerts, candidate.alert.id):
                _follow(alerts, candidate)
        for candidate in self._beginning(alerts, seen):
            self._open(alerts, candidate.alert, now_ms)
        for candidate in seen.candidates.values():
            outage = next((alert_id for alert_id in map(outage_id, candidate.nodes) if _is_open(alerts, alert_id)), "")
            if outage and not _is_open(alerts, candidate.alert.id):
                self._open(alerts, replace(candidate.alert, outage=outage), now_ms)
        return alerts

    def _start_timers(self, stored: Mapping[str, Alert], seen: Observation, monotonic_ms: int) -> None:
        """Updates since when each candidate has been seen, and since when each stored alert is gone."""
        self._monotonic_ms = monotonic_ms
        self._present_ms = {key: self._present_ms.get(key, monotonic_ms) for key in seen.candidates}
        self._seen_ms = {
            key: self._seen_ms.get(key, monotonic_ms)
            for key, candidate in seen.candidates.items()
            if seen.sleeping.isdisjoint(candidate.nodes) or monotonic_ms - self._present_ms[key] > EXCUSED_MS_MAX
        }
        self._gone_ms = {
            key: self._gone_ms.get(key, monotonic_ms)
            for key, alert in stored.items()
            if seen.complete and not alert.ended_at_ms and key not in seen.candidates
            if (alert.kind, alert.name) not in seen.unheard
        }
        self._ended_ms = {key: at for key, at in self._ended_ms.items() if self._delays(at) < RELAPSE_DELAYS}
        self._relapsed.intersection_update(stored)

    def _explained(self, stored: Mapping[str, Alert], candidate: Candidate) -> Candidate:
        """Returns the candidate without the nodes whose absence began well after its problem."""
        began_ms = self._seen_ms.get(candidate.alert.id)
        if began_ms is None or not candidate.nodes or _is_open(stored, candidate.alert.id):
            return candidate
        absent_ms = {node: self._present_ms.get(outage_id(node), began_ms) for node in candidate.nodes}
        return replace(candidate, nodes=tuple(n for n, at in absent_ms.items() if at - began_ms <= self._delay_ms))

    def _delays(self, since_ms: int) -> float:
        """Returns the time since `since_ms`, in units of the notification delay."""
        return (self._monotonic_ms - since_ms) / self._delay_ms

    def _ending(self, stored: Mapping[str, Alert], seen: Observation) -> Iterator[Alert]:
        """Yields the open alerts whose problems have stayed away long enough to end them."""
        # One problem of a resource can replace or hide another, which is no reason for an all-clear.
        unsettled = {
            candidate.alert.resource
            for key, candidate in seen.candidates.items()
            if not _is_open(stored, key) or stored[key].outage
        }
        progress = {
            key: self._delays(since_ms) / (RELAPSE_DELAYS if key in self._relapsed else 1)
            for key, since_ms in self._gone_ms.items()
            if stored[key].outage or not stored[key].name or stored[key].resource not in unsettled
        }
        for effect in stored.values():
            if effect.outage in progress and not effect.ended_at_ms:
                waited = self._delays(self._gone_ms[effect.outage]) / RECOVERY_DELAYS
                progress[effect.outage] = min(progress[effect.outage], max(progress.get(effect.id, 0), waited))
        # An effect that ends is mostly no message, so it takes no other alert with it.
        together = any(share >= 1 and not stored[key].outage for key, share in progress.items())
        yield from (stored[key] for key, share in progress.items() if share >= (0.5 if together else 1))

    def _beginning(self, alerts: Mapping[str, Alert], seen: Observation) -> list[Candidate]:
        """Returns the candidates that become alerts. Once one is due, those that have waited half their time join
        it."""
        progress = {
            key: self._delays(self._seen_ms[key]) / (WARNING_DELAYS if found.alert.severity == "warning" else 1)
            for key, found in seen.candidates.items()
            if key in self._seen_ms and not _is_open(alerts, key)
            if not any(outage in seen.candidates or _is_open(alerts, outage) for outage in map(outage_id, found.nodes))
        }
        together = any(share >= 1 for share in progress.values())
        return [seen.candidates[key] for key, share in progress.items() if together and share >= 0.5]

    def _open(self, alerts: dict[str, Alert], alert: Alert, now_ms: int) -> None:
        """Adds the alert to `alerts` unless the limit is reached, and notes a relapse."""
        before = alerts.get(alert.id)
        # Effects must leave room for other problems.
        if before is None and len(alerts) >= (ALERTS_MAX // 2 if alert.outage else ALERTS_MAX):
            return
        if alert.id in self._ended_ms and not alert.outage:
            self._relapsed.add(alert.id)
        # A channel that still lacks the last all-clear needs no new message.
        same = before is not None and before.outage == alert.outage
        sent = {name: mark for name, mark in before.sent.items() if mark != RESOLVED} if before and same else {}
        since_ms = now_ms - (self._monotonic_ms - self._seen_ms.get(alert.id, self._monotonic_ms))
        alerts[alert.id] = replace(alert, since_ms=since_ms, sent=sent)


def _is_open(alerts: Mapping[str, Alert], alert_id: str) -> bool:
    return alert_id in alerts and not alerts[alert_id].ended_at_ms


def _follow(alerts: dict[str, Alert], candidate: Candidate) -> None:
    """Updates an open alert. A new cause alone is not stored: many contain an age, and would keep the disks busy."""
    alert, now = alerts[candidate.alert.id], candidate.alert
    if alert.outage and not can_follow_absence(now):
        del alerts[alert.id]
    elif (alert.severity, alert.reason) != (now.severity, now.reason) and (alert.outage or not candidate.nodes):
        alerts[alert.id] = replace(now, outage=alert.outage, since_ms=alert.since_ms, sent=alert.sent)
