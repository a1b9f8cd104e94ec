"""A new fabric's ranges avoid the networks of its first host."""

from ipaddress import IPv4Network
from itertools import combinations

import pytest

from cloudless.config.coordinator import NetworkConfig
from cloudless.core.overlay.ranges import DEFAULTS, DEVICES, REPLICAS, SERVICES, free_ranges, overlaps
from cloudless.errors import FailedPrecondition


def networks(text):
    return [IPv4Network(each) for each in text.split()]


def test_the_defaults_are_those_of_the_coordinator():
    config = NetworkConfig()
    assert {REPLICAS: config.replicas, SERVICES: config.services, DEVICES: config.devices} == DEFAULTS


@pytest.mark.parametrize(
    ("taken", "changed"),
    [
        ("192.168.1.0/24 172.17.0.0/16 0.0.0.0/0 0.0.0.0/1 128.0.0.0/1", set()),
        ("10.160.0.2/32 10.160.0.1/32", {REPLICAS}),
        ("10.192.7.0/24", {SERVICES}),
        ("10.193.0.53/32", {DEVICES}),
        ("10.0.0.0/8 172.17.0.0/16", set(DEFAULTS)),
        ("10.0.0.0/8 172.16.0.0/12 100.64.0.0/10", set(DEFAULTS)),
    ],
)
def test_only_colliding_ranges_move_and_then_nothing_overlaps(taken, changed):
    chosen = free_ranges(networks(taken))
    assert set(chosen) == changed == {each.setting for each in overlaps(networks(taken))}
    ranges = {**DEFAULTS, **chosen}
    assert not overlaps(networks(taken), ranges)
    assert not any(a.overlaps(b) for a, b in combinations(map(IPv4Network, ranges.values()), 2))


def test_a_host_that_uses_every_private_range_is_told_the_setting():
    with pytest.raises(FailedPrecondition, match=r"network\.replicas"):
        free_ranges(networks("10.0.0.0/8 172.16.0.0/12 100.64.0.0/10 198.18.0.0/15 192.168.0.0/16"))
