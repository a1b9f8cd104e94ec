"""The agent's reports of connections that egress rules denied."""

from __future__ import annotations

from cloudless.agent.network.denials import fresh, more
from cloudless.agent.network.egress import Denial

MAIL: Denial = ("10.160.0.2", "198.51.100.7", "tcp", 25)
NAMES: Denial = ("10.160.0.2", "198.51.100.7", "udp", 53)
OTHER: Denial = ("10.160.0.3", "198.51.100.7", "tcp", 25)


def test_each_denied_destination_is_reported_once() -> None:
    first = {NAMES: 1, MAIL: 2}
    assert fresh({}, first) == {"10.160.0.2": ["198.51.100.7:25/tcp", "198.51.100.7:53/udp"]}
    assert fresh(first, first | {MAIL: 9, OTHER: 1}) == {"10.160.0.3": ["198.51.100.7:25/tcp"]}


def test_packet_count_handles_a_kernel_counter_reset() -> None:
    assert more({}, {MAIL: 2, NAMES: 1}) == 3
    assert more({MAIL: 2, NAMES: 1}, {MAIL: 5, NAMES: 1}) == 3
    assert more({MAIL: 5}, {MAIL: 2}) == 2
    assert more({MAIL: 5}, {}) == 0
