"""Formats a node's status, owner terms, reliability and usual online hours as text."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.core import batch
from cloudless.core.nodes import own_machines
from cloudless.core.oldest_release import is_outdated
from cloudless.core.syntax.hours import DAYS
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

DAY_HOURS: Final = 24
WEEK_HOURS: Final = len(DAYS) * DAY_HOURS
USUALLY_PERMILLE: Final = 500
SPANS_MAX: Final = 6  # groups of days with equal hours; more than this is shown as irregular

Pairs = Iterator[tuple[str, str]]


def accepts(device: types_pb2.DeviceInfo) -> bool:
    """Returns whether the node's owner accepts work now; True if the agent reports no terms."""
    return not device.HasField("owner") or bool(device.owner.accepting)


def own_word(node: types_pb2.Node) -> str:
    """Returns whether the node is one's own machine, or "" if no admin has answered."""
    if not own_machines.is_answered(node):
        return ""
    return "yes" if own_machines.is_own(node) else "no"


def node_status(node: types_pb2.Node) -> str:
    """Formats a node's state: `Ready`, `Ready,Cordoned`, `Unreachable,Draining`, `Ready,NotAccepting` if its owner
    refuses work now, or `Ready,Outdated` if its agent must be upgraded before it gets work."""
    words = [field_word(node, "state")]
    if node.draining:
        words.append("Draining")
    elif node.cordoned:
        words.append("Cordoned")
    if not accepts(node.device):
        words.append("NotAccepting")
    if is_outdated(node.device.agent_version):
        words.append("Outdated")
    return ",".join(words)


def owner(device: types_pb2.DeviceInfo) -> Pairs:
    """Yields the owner's terms as (label, text) pairs."""
    if not device.HasField("owner"):
        yield "accepting", "yes; its agent reports no terms"
        return
    terms = device.owner
    if terms.accepting:
        yield "accepting", "yes"
    else:
        leaving = "; its replicas are evicted" if terms.evicting else ""
        if leaving and any(feature.name == batch.FREEZE_FEATURE for feature in device.features):
            leaving = "; its batch work is frozen and other replicas are evicted"
        elif terms.not_accepting_reason in batch.FREEZING:
            leaving = "; its batch work is frozen"
        if remedy := batch.REMEDIES.get(terms.not_accepting_reason):
            leaving += f"; its owner can change that with `{remedy}`"
        reason = batch.explained(terms.not_accepting_reason) or "its owner does not accept work"
        yield "accepting", f"no: {reason}{leaving}"
    yield "share", f"{terms.share_percent} % of CPU and memory" if terms.share_percent else "not stated"
    yield "hours", ", ".join(terms.hours) + " (its local time)" if terms.hours else "always"
    if terms.battery_floor_percent:
        again = max(terms.battery_resume_percent, terms.battery_floor_percent)
        yield "battery", f"stops below {terms.battery_floor_percent} %, resumes at {again} %"
    yield "metered link", "accepts new work" if terms.allow_metered else "no new work"
    yield "namespaces", ", ".join(terms.namespaces) or "all"
    if any(feature.name == "dedicated" and feature.available for feature in device.features):
        yield "dedicated", "yes: an admin's grant is enough for host access"
    if terms.host_paths:
        yield "host paths", ", ".join(terms.host_paths)
    if terms.devices:
        yield "devices", ", ".join(terms.devices)


def percent(permille: int) -> str:
    """Formats thousandths as a percentage: `99.5%`, `100%`."""
    return f"{permille / 10:.1f}".removesuffix(".0") + "%"


def reliability(node: types_pb2.Node, now_ms: int) -> str:
    if not node.HasField("reliability"):
        return "no data yet"
    seen = node.reliability
    words = [f"{percent(seen.available_permille)} available"]
    words += [f"{seen.losses_milli / 1000:.1f} losses", f"{seen.failed_starts_milli / 1000:.1f} failed starts"]
    since = f"; first ready {age(seen.first_ready_at_ms, now_ms)} ago" if seen.first_ready_at_ms else ""
    if count := seen.short_absences_milli:
        since += f"; {count / 1000:.1f} short absences of up to {seen.short_absence_ms / 1000:.0f}s (halved daily)"
    return f"{', '.join(words)} (halved weekly){since}"


def presence(node: types_pb2.Node) -> str:
    """Formats the hours of the week at which the node is usually online: `Mon-Fri 08-23, Sat-Sun all day (UTC)`."""
    hours = list(node.presence.online_permille) if node.HasField("presence") else []
    if len(hours) != WEEK_HOURS or max(hours) < 0:
        return "no data yet"
    seen = sum(permille >= 0 for permille in hours)
    rest = f"; {seen} of {WEEK_HOURS} hours seen so far" if seen < WEEK_HOURS else ""
    if all(permille >= USUALLY_PERMILLE or permille < 0 for permille in hours) and seen == WEEK_HOURS:
        return "always"
    days = [_spans(hours[day * DAY_HOURS : (day + 1) * DAY_HOURS]) for day in range(len(DAYS))]
    alike = list(_days_alike(days))
    if not alike:
        return f"rarely online{rest}"
    if len(alike) > SPANS_MAX:
        average = sum(permille for permille in hours if permille >= 0) // seen
        return f"irregular hours, {percent(average)} of the time{rest}"
    return ", ".join(alike) + f" (UTC){rest}"


def _spans(hours: Sequence[int]) -> str:
    """Formats one day's online hours: `08-12 14-23`, `all day`, or empty."""
    online = [permille >= USUALLY_PERMILLE for permille in hours]
    if all(online):
        return "all day"
    starts = [hour for hour in range(DAY_HOURS) if online[hour] and (hour == 0 or not online[hour - 1])]
    spans = []
    for start in starts:
        end = next((hour for hour in range(start, DAY_HOURS) if not online[hour]), DAY_HOURS)
        spans.append(f"{start:02}-{end:02}")
    return " ".join(spans)


def _days_alike(days: Sequence[str]) -> Iterator[str]:
    """Merges consecutive days with the same hours: `Mon-Fri 08-23`."""
    first = 0
    for day in range(1, len(days) + 1):
        if day < len(days) and days[day] == days[first]:
            continue
        if days[first]:
            names = DAYS[first] if day - 1 == first else f"{DAYS[first]}-{DAYS[day - 1]}"
            yield f"{names} {days[first]}"
        first = day
