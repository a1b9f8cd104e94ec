"""Decides whether a node's absence is its usual sleep.

The test is whether the device sleeps at all, not whether it sleeps at this hour: bedtimes and weekends vary too much.
"""

from itertools import groupby
from typing import Final

from cloudless.api.v1 import types_pb2 as pb

SLEEPS_LABEL: Final = "cloudless.dev/sleeps"  # of a node: `true` or `false` overrides what its record shows
_HOUR_MS: Final = 3_600_000
_HOURS: Final = 168
_EPOCH_HOUR: Final = 72  # the record begins on Monday, and 1 January 1970 was a Thursday
SLEEP_MS_MAX: Final = 96 * _HOUR_MS  # a long weekend
_LEARNING_MS: Final = 72 * _HOUR_MS
_OFF_PERMILLE: Final = 650  # one outage lowers an hour of the record from 1000 to 700
_BREAK_HOURS: Final = 3
_BREAKS: Final = 3  # in a week, of a device that is not portable
_PORTABLE: Final = (pb.DEVICE_CLASS_LAPTOP, pb.DEVICE_CLASS_PHONE)


def is_absent(node: pb.Node) -> bool:
    return node.state in (pb.NODE_STATE_UNREACHABLE, pb.NODE_STATE_LOST)


def is_asleep(node: pb.Node, now_ms: int) -> bool:
    """Returns whether the node is absent as usual: it sleeps as a habit, and left less than four days ago."""
    return is_absent(node) and now_ms - node.state_since_ms < SLEEP_MS_MAX and sleeps(node, now_ms)


def sleeps(node: pb.Node, now_ms: int) -> bool:
    """Returns whether the device is offline as a habit. A new laptop or phone is assumed to be."""
    if (label := node.labels.get(SLEEPS_LABEL)) in ("true", "false"):
        return bool(label == "true")
    left_at_ms = node.state_since_ms if is_absent(node) else now_ms
    joined_at_ms = node.reliability.first_ready_at_ms
    off = [0 <= permille < _OFF_PERMILLE for permille in node.presence.online_permille]
    if len(off) == _HOURS:
        # In a node's first week, an hour has only one observation. The present absence must not excuse itself.
        until_ms = min(now_ms, joined_at_ms + _HOURS * _HOUR_MS) if is_absent(node) else 0
        for hour in range(left_at_ms // _HOUR_MS, until_ms // _HOUR_MS + 1):
            off[(hour + _EPOCH_HOUR) % _HOURS] = False
    if node.device.device_class in _PORTABLE:
        return bool(left_at_ms - joined_at_ms < _LEARNING_MS) or not off or sum(off) >= _BREAK_HOURS
    return len([1 for is_off, hours in groupby(off) if is_off and len(list(hours)) >= _BREAK_HOURS]) >= _BREAKS
