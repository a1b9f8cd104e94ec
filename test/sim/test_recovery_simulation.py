"""Recoveries from stale and damaged copies, while the lost coordinators return. See `sim_recovery.scenario`."""

import os

import pytest

from cloudless.testing.sim_recovery.mutants import MUTANTS, hunt
from cloudless.testing.sim_recovery.scenario import run_seed


@pytest.mark.parametrize("seed", sorted({mutant.first for mutant in MUTANTS}))
def test_one_history_remains_and_no_more_is_lost_than_was_reported(seed):
    assert run_seed(seed)["coordinators fenced"]


@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_many_seeds():
    for seed in range(int(os.environ.get("SOAK_RECOVERY_SEEDS", "300"))):
        run_seed(seed)


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name.replace(" ", "-"))
def test_mutant_is_caught(mutant):
    assert mutant.found in hunt(mutant, seeds_max=30)[1]
