"""Scores a node: S = w_l*locality + w_r*reliability + w_c*cost + w_u*utilization - w_n*network_penalty.

Every term is between 0 and 1 and computed from current data. Higher is better, except for penalties, and an unknown
value counts as the midpoint. A spec's soft constraints (spread, preferred affinity and anti-affinity, PreferNoSchedule,
a recent failure on the node) form one more term, `preference`. This penalty outweighs all other terms, so S decides
among nodes that satisfy the constraints equally. An affinity term with a weight below 100 counts proportionally less,
and then competes with the other terms.

These functions score one node and are the definition; `columns` computes bit-identical results for all nodes.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from cloudless.core.model import DeviceClass, Node, NodePresence, NodeState, NodeUsage, ScoreTerm
from cloudless.core.spec import Placement, ResourceAmounts

UNKNOWN: Final = 0.5


@dataclass(frozen=True, slots=True)
class Weights:
    """Sets how much each term counts. They are shown in `cluster status` and with every decision."""

    locality: float = 0.30
    reliability: float = 0.25
    cost: float = 0.15
    utilization: float = 0.20
    network: float = 0.10


# How cheap a unit of work is on each device class; 1 is cheapest. A phone's owner pays with battery and wear.
_CHEAPNESS: Final[Mapping[DeviceClass, float]] = {
    DeviceClass.SERVER: 1.0,
    DeviceClass.DESKTOP: 0.9,
    DeviceClass.GATEWAY: 0.7,
    DeviceClass.VPS: 0.7,
    DeviceClass.LAPTOP: 0.6,
    DeviceClass.PHONE: 0.3,
}
COST_LABEL: Final = "cloudless.dev/cost"  # set by an administrator: 1 is normal, 0 is free, more is more expensive
_COST: Final = re.compile(r"[0-9]{1,6}(\.[0-9]{1,6})?")
RTT_HALF_MS: Final = 50.0  # a round trip of this length halves the nearness score
SETTLED_MINUTES: Final = 10  # a node that has been ready for this long is half way to full reliability

# The assumed availability of each device class, while a device has little history.
AVAILABILITY_PERMILLE: Final[Mapping[DeviceClass | None, int]] = {
    DeviceClass.SERVER: 990,
    DeviceClass.VPS: 990,
    DeviceClass.GATEWAY: 970,
    DeviceClass.DESKTOP: 850,
    DeviceClass.LAPTOP: 700,
    DeviceClass.PHONE: 600,
    None: 800,
}
HOUR_MS: Final = 3_600_000
WEEK_HOURS: Final = 168
_EPOCH_HOUR: Final = 72  # the first of January 1970 was a Thursday
KNOWN_HOURS: Final = 168  # after this much observation, a device's history weighs as much as its class
LOSSES_HALF: Final = 4.0  # this many losses, weighted by age, halve a node's reliability
FAILED_STARTS_HALF: Final = 8.0
HOURS_AHEAD: Final = 4  # how far ahead a device should be expected to stay online
# The weight of an observation by its age in hours; it halves every week.
FADING: Final = tuple(0.5 ** (hours / WEEK_HOURS) for hours in range(26 * WEEK_HOURS + 1))


def places_known(placement: Placement, region: str, zone: str) -> tuple[float, int]:
    """Returns how well a region and zone match the ordered preferences, as a sum and its number of terms."""
    total, count = 0.0, 0
    for preferred, actual in ((placement.regions, region), (placement.zones, zone)):
        if preferred:
            total += 1 - preferred.index(actual) / len(preferred) if actual in preferred else 0.0
            count += 1
    return total, count


def nearness(usage: NodeUsage | None) -> float | None:
    """Returns a nearness from 0 to 1 by the measured round trip, or None if none was measured."""
    return RTT_HALF_MS / (RTT_HALF_MS + usage.rtt_us / 1000) if usage is not None and usage.rtt_us > 0 else None


def locality(node: Node, usage: NodeUsage | None, placement: Placement) -> float:
    """Returns the locality term, from the ordered region and zone preferences and the measured round trip."""
    total, count = places_known(placement, node.region, node.zone)
    near = nearness(usage)
    if near is not None:
        total, count = total + near, count + 1
    return total / count if count else UNKNOWN


def reliability(node: Node, *, now_ms: int) -> float:
    """Returns the reliability term, a product of:

    - uptime, which rises from 0.5 towards 1 with the whole minutes since the node became ready;
    - its availability, from its record, blended with its class's availability while the record is young;
    - penalties for losses and failed starts, which decay with time;
    - the probability that it is online in the next hours.
    """
    if node.state is not NodeState.READY:
        return 0.0
    minutes = max(0, now_ms - node.state_since_ms) // 60_000
    value = 0.5 + 0.5 * minutes / (minutes + SETTLED_MINUTES)
    record = node.reliability
    if record is not None:
        prior = AVAILABILITY_PERMILLE[node.device.device_class] / 1000
        hours = max(0, now_ms - record.first_ready_at_ms) // HOUR_MS if record.first_ready_at_ms else 0
        known = hours / (hours + KNOWN_HOURS)
        available = known * (min(1000, max(0, record.available_permille)) / 1000) + (1 - known) * prior
        fading = FADING[min(max(0, now_ms - record.updated_at_ms) // HOUR_MS, len(FADING) - 1)]
        lost = max(0, record.losses_milli) / 1000 * fading
        failed = max(0, record.failed_starts_milli) / 1000 * fading
        value = value * available / (1 + lost / LOSSES_HALF) / (1 + failed / FAILED_STARTS_HALF)
    return value * stays(node.presence, now_ms=now_ms)


def stays(presence: NodePresence | None, *, now_ms: int) -> float:
    """Returns the lowest probability that the device is online in any of the next hours; 1 without observations."""
    hours = week(presence)
    if hours is None:
        return 1.0
    return min(hours[hour] for hour in hours_ahead(now_ms)) / 1000


def week(presence: NodePresence | None) -> tuple[int, ...] | None:
    """Returns how likely the device is online in each hour of the week, per mille, or None while nothing is known. An
    unobserved hour (-1) is estimated from the same hour of the other days, or else 1000."""
    if presence is None or len(presence.online_permille) != WEEK_HOURS:
        return None
    hours = tuple(min(1000, permille) for permille in presence.online_permille)
    return hours if min(hours) >= 0 else tuple(_estimate_hour(hours, hour) for hour in range(WEEK_HOURS))


def _estimate_hour(hours: tuple[int, ...], hour: int) -> int:
    """Returns the hour's presence in permille, or else that hour's mean on other days, or 1000."""
    alike = [hours[hour]] if hours[hour] >= 0 else [permille for permille in hours[hour % 24 :: 24] if permille >= 0]
    return sum(alike) // len(alike) if alike else 1000


def hours_ahead(now_ms: int) -> list[int]:
    """Returns the next HOURS_AHEAD hours of the week, where 0 starts on Monday at 00:00 UTC."""
    first = now_ms // HOUR_MS + _EPOCH_HOUR
    return [(first + ahead) % WEEK_HOURS for ahead in range(HOURS_AHEAD)]


def cost(node: Node, usage: NodeUsage | None) -> float:
    """Returns the cost term (1 is cheapest), from device class and operator weight. Battery and metering lower it."""
    device = node.device
    value = UNKNOWN if device.device_class is None else _CHEAPNESS[device.device_class]
    source = usage.power_source if usage is not None and usage.power_source else device.power_source
    if source == "battery":
        level = usage.battery_percent if usage is not None and 0 < usage.battery_percent <= 100 else 50
        value *= 0.25 + 0.25 * level / 100
    if is_metered(node, usage):
        value *= 0.7
    stated = node.labels.get(COST_LABEL, "")
    if _COST.fullmatch(stated):
        value = min(1.0, value * 2 / (1 + float(stated)))
    return value


def network_penalty(node: Node, usage: NodeUsage | None) -> float:
    """Returns the network penalty: 0.5 for a metered link, plus up to 0.5 for a long round trip."""
    far = 0.0
    if usage is not None and usage.rtt_us > 0:
        rtt_ms = usage.rtt_us / 1000
        far = rtt_ms / (rtt_ms + 4 * RTT_HALF_MS)
    return (0.5 if is_metered(node, usage) else 0.0) + 0.5 * far


def utilization(
    used: ResourceAmounts, ask: ResourceAmounts, capacity: ResourceAmounts, *, own: int, wanted: int
) -> float:
    """Returns how full the node would be (bin-packing), minus the share of the workload that it already holds (`own` of
    `wanted` replicas). Similar nodes therefore share a workload's replicas, while a small remainder still fills a node
    that is in use.

    Fullness is the mean of the reserved CPU and memory after this placement. The result is never below 0. A node that
    has one of a workload's two replicas scores 0 for the second until it is more than half full. For another workload's
    first replica, its real fullness counts.
    """
    fills = [
        min(1.0, (float(have) + float(more)) / float(limit))
        for have, more, limit in (
            (used.cpu_millis, ask.cpu_millis, capacity.cpu_millis),
            (used.memory_bytes, ask.memory_bytes, capacity.memory_bytes),
        )
        if limit > 0
    ]
    fill = sum(fills) / len(fills) if fills else 0.0
    return max(0.0, fill - own / max(1, wanted, own))


def is_metered(node: Node, usage: NodeUsage | None) -> bool:
    """Returns whether the node's device or its latest usage report says that its link is metered."""
    return node.device.metered if usage is None else usage.metered or node.device.metered


def formula(
    *, locality: float, reliability: float, cost: float, utilization: float, network: float, weights: Weights
) -> float:
    """Returns the node's score: the weighted sum of its terms, minus the network penalty."""
    return (
        weights.locality * locality
        + weights.reliability * reliability
        + weights.cost * cost
        + weights.utilization * utilization
        - weights.network * network
    )


def points(excess: int) -> float:
    """Returns the penalty for one preference: 0 if it is met, else from 1 to below 2, growing with the excess."""
    return 0.0 if excess <= 0 else 1 + excess / (1 + excess)


def preference_weight(terms: int) -> float:
    """Returns the preference term's weight, for a spec with `terms` soft constraints besides the built-in ones. One
    violated constraint of full weight then exceeds the whole range of S."""
    return 2.0 * (terms + 2)


def terms(
    *,
    locality: float,
    reliability: float,
    cost: float,
    utilization: float,
    network: float,
    preference: float,
    preference_weight: float,
    weights: Weights,
) -> tuple[ScoreTerm, ...]:
    """Returns the terms as they are stored with a decision, with `preference` only if it is not zero."""
    shown = (
        ScoreTerm("locality", locality, weights.locality),
        ScoreTerm("reliability", reliability, weights.reliability),
        ScoreTerm("cost", cost, weights.cost),
        ScoreTerm("utilization", utilization, weights.utilization),
        ScoreTerm("network_penalty", network, weights.network),
    )
    return (*shown, ScoreTerm("preference", preference, preference_weight)) if preference else shown
