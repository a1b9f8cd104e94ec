"""Finds problems of notification channels."""

from collections.abc import Iterator

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.wording import span


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields a warning for each failing delivery and for each channel whose heartbeat fails."""
    for delivery in facts.alerts.deliveries if facts.alerts is not None else ():
        if delivery.failure:
            cause = f"a message has waited for {span(facts.now_ms - delivery.failing_since_ms)}: {delivery.failure}"
            yield _warning(delivery.channel, "DeliveryFailing", cause)
    for channel in facts.channels.channels if facts.channels is not None else ():
        if channel.heartbeat_failure:
            yield _warning(channel.metadata.name, "HeartbeatFailing", channel.heartbeat_failure)


def _warning(name: str, reason: str, cause: str) -> Problem:
    step = f"it retries automatically; check its URL and its server with `cloudlessctl notify test {name}`"
    return Problem(Severity.WARNING, "channel", name, reason, cause, step)
