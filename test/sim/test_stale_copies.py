"""Clones, restored disks and replaced coordinators. See `sim_recovery.stale_copies`."""

from dataclasses import replace
from functools import partial

import pytest

from cloudless.testing.sim.mutants import RESTORES, STANDBYS
from cloudless.testing.sim.scenario import run_seed
from cloudless.testing.sim_recovery import stale_copies as scripts
from cloudless.testing.soak import variations

SCRIPTS = {
    "a-clone-beside-its-original-runs-no-writer": scripts.clone_beside_its_original,
    "a-clone-that-comes-first-is-held-back": scripts.clone_before_its_original,
    "a-restored-disk-waits-to-be-accepted": scripts.restored_disk,
    "a-restored-volume-waits-to-be-accepted": scripts.restored_volume,
    "a-failover-names-the-writer-of-a-replaced-coordinator": scripts.replaced_coordinator,
    "a-failover-by-a-replaced-coordinator-is-reported": partial(scripts.replaced_coordinator, follower="n01"),
}


@pytest.mark.parametrize("seed", variations(range(3)))
@pytest.mark.parametrize("name", SCRIPTS)
def test_no_second_copy_is_written_unnoticed(name, seed):
    scripts.play(SCRIPTS[name], seed)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("profile", [RESTORES, STANDBYS], ids=["restores", "standbys"])
def test_power_cuts_and_restored_backups_hold_no_node_back(profile, seed):
    assert dict(run_seed(seed, profile=replace(profile, generations=True)).counts)["RecordGeneration"]
