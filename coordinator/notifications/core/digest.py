"""Writes the one message that tells a channel all that it is due."""

import hashlib
from collections.abc import Sequence
from typing import Final
from urllib.parse import quote

from cloudless.coordinator.notifications.core.alert import Alert
from cloudless.coordinator.notifications.core.channel import Message, NotificationChannel
from cloudless.coordinator.notifications.core.routing import Notice
from cloudless.wording import counted, listed, span

BODY_CHARACTERS: Final = 1400  # leaves room for the title, the link and escapes within Discord's 2000
_EFFECTS_NAMED: Final = 5
_DATA_MAX: Final = 100
_PAGES: Final = {
    "app": "/apps/{namespace}/{name}",
    "workload": "/workloads/{namespace}/{name}",
    "service": "/services/{namespace}/{name}",
    "ingress": "/ingresses/{namespace}/{name}",
    "volume": "/volumes/{namespace}/{name}",
    "bucket": "/buckets/{namespace}/{name}",
    "workflow": "/workflows/{namespace}/{name}",
    "node": "/nodes/{name}",
    "backup": "/backups",
    "channel": "/notifications",
}
_ALL_PROBLEMS: Final = "/problems"


def message_of(
    channel: NotificationChannel, notices: Sequence[Notice], *, console_url: str | None, now_ms: int
) -> Message:
    """Builds one message from `notices`, which is not empty and in the order of `routing.due`. With an empty
    `console_url`, a command takes the link's place; with None, no console would work, so there is neither."""
    first, lead = notices[0], notices[0].alerts[0]
    others = sum(notice.resolved == first.resolved for notice in notices) - 1
    title = f"{'Resolved' if first.resolved else first.severity.title()}: {_heading(lead)}"
    paragraphs: list[str] = []
    for notice in notices:
        paragraph = _paragraph(notice, now_ms)
        if paragraphs and sum(map(len, paragraphs)) + len(paragraph) > BODY_CHARACTERS:
            paragraphs.append(f"And {len(notices) - len(paragraphs):,} more: `cloudlessctl get problems -A`")
            break
        paragraphs.append(paragraph)
    page = _ALL_PROBLEMS if notices[1:] else _console_path(lead)
    if console_url == "" and not all(notice.resolved for notice in notices):
        paragraphs.append(f"Details: `cloudlessctl console {page}`")
    # Effects that join between two attempts leave the id the same.
    leads = [(notice.alerts[0].id, notice.alerts[0].since_ms, notice.marks[notice.alerts[0].id]) for notice in notices]
    alerts = [(alert, notice.resolved) for notice in notices for alert in notice.alerts]
    return Message(
        id="alert-" + hashlib.sha256(repr((channel.name, sorted(leads))).encode()).hexdigest()[:24],
        type="resolved" if first.resolved else "problem",
        title=title + (f", and {counted(others, 'other problem')}" if others else ""),
        body="\n\n".join(paragraphs),
        severity="" if first.resolved else first.severity,
        link=console_url + page if console_url else "",
        data={"problems": [_data(*pair) for pair in alerts[:_DATA_MAX]], "omitted": len(alerts[_DATA_MAX:])},
    )


def _subject(alert: Alert) -> str:
    """Names the alert's resource as `kind namespace/name`, or as all nodes."""
    if alert.kind == "nodes":
        return "all nodes" if alert.reason == "NoneReady" else alert.kind
    return " ".join(filter(None, (alert.kind, "/".join(filter(None, (alert.namespace, alert.name))))))


def _heading(alert: Alert) -> str:
    return f"{_subject(alert)} ({alert.reason})"


def _paragraph(notice: Notice, now_ms: int) -> str:
    """Returns a notice's text: its cause, age and next step or its resolution, and what else it affects."""
    lead, *effects = notice.alerts
    # Part of a cause is a user's text, which must not pass for a line of the message.
    cause, step = " ".join(lead.cause.split()), " ".join(lead.next_step.split())
    if notice.resolved:
        lines = [f"{_heading(lead)} is resolved after {span(lead.ended_at_ms - lead.since_ms)}."]
        if notice.missed:
            lines.append(f"It ended {span(now_ms - lead.ended_at_ms)} ago, before a message got through: {cause}")
    else:
        lines = [f"{_subject(lead)}: {cause}", f"Since: {span(now_ms - lead.since_ms)} ago"]
        lines += ["Cause: a node is offline"] if lead.outage else []
    if subjects := list(dict.fromkeys(_subject(effect) for effect in effects if effect.resource != lead.resource)):
        lines.append(f"Also {'resolved' if notice.resolved else 'affected'}: {listed(subjects, _EFFECTS_NAMED)}")
    return "\n".join(lines if notice.resolved else [*lines, f"Next: {step}"])


def _console_path(alert: Alert) -> str:
    """Returns the path of the console page for the alert's app or resource, or for all problems."""
    kind, name = ("app", alert.app) if alert.app else (alert.kind, alert.name)
    return _PAGES.get(kind, _ALL_PROBLEMS).format(namespace=quote(alert.namespace), name=quote(name, safe=""))


def _data(alert: Alert, resolved: bool) -> dict[str, object]:
    same = ("id", "severity", "kind", "namespace", "name", "reason", "cause", "app", "outage")
    return {name: getattr(alert, name) for name in same} | {
        "nextStep": alert.next_step,
        "sinceMs": alert.since_ms,
        "endedAtMs": alert.ended_at_ms,
        "resolved": resolved,
    }
