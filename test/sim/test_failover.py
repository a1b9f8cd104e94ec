"""The default `offlineGrace` in the simulator, with the real failure detector, agents and reconciler."""

import pytest

from cloudless.core.spec import AUTO
from cloudless.testing.sim.failover import replacements
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import run_seed
from cloudless.testing.soak import variations

FLAPPING = [(40.0, 20.0)] * 8


@pytest.mark.parametrize("seed", variations(range(2)))
def test_a_stable_node_that_falls_silent_is_replaced_within_seconds(seed, tmp_path):
    (seen_s,) = replacements(seed, tmp_path, nodes=1, outages=[(20.0, 0.0)])
    assert seen_s < 2.7


def test_a_flapping_node_causes_no_replacement_storm(tmp_path):
    assert len(replacements(1, tmp_path, nodes=1, outages=FLAPPING)) <= 2


def test_the_same_flapping_is_a_storm_with_a_short_fixed_grace(tmp_path):
    assert len(replacements(1, tmp_path, nodes=1, outages=FLAPPING, offline_grace_ms=1500)) == len(FLAPPING)


@pytest.mark.parametrize("seed", variations(range(2)))
@pytest.mark.parametrize("nodes", [3, 5])
def test_a_mass_disconnect_replaces_nothing(seed, nodes, tmp_path):
    assert replacements(seed, tmp_path, nodes=nodes, outages=[(90.0, 60.0)]) == []


@pytest.mark.parametrize("seed", variations(range(2)))
def test_the_fabric_converges_after_random_faults_with_auto(seed):
    profile = Profile(agents=4, safety_s=80.0, offline_graces_ms=(AUTO,), pause_s=3.0)
    assert run_seed(seed, profile=profile).faults > 5
