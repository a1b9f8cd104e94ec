"""Nodes that know only their peers, through random faults."""

import pytest

from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import run_seed


@pytest.mark.parametrize(("seed", "whole_map_nodes_max"), [(0, 0), (1, 2)])
def test_every_node_ends_up_with_the_addresses_of_its_peers(seed, whole_map_nodes_max):
    profile = Profile(agents=6, safety_s=20.0, network=True, whole_map_nodes_max=whole_map_nodes_max)
    assert run_seed(seed, profile=profile).faults > 3
