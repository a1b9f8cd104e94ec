"""Mutation tests: the simulator catches each bug injected into the core, the engine or the log.

The same seed passes without the bug. `python -m cloudless.testing.sim_raft.mutants` reports how many seeds it takes to
catch each.
"""

from __future__ import annotations

import importlib

import pytest

from cloudless.testing.sim_raft.mutants import MUTANTS, Mutant, applied, hunt
from cloudless.testing.sim_raft.scenario import run_seed
from cloudless.testing.soak import variations

SEEDS_MAX = 200


@pytest.mark.parametrize("mutant", variations(MUTANTS, gate=2), ids=lambda mutant: mutant.name)
def test_mutant_is_caught(mutant: Mutant) -> None:
    took, outcome = hunt(mutant, seeds_max=SEEDS_MAX)
    assert outcome is not None, f"not caught within {SEEDS_MAX} seeds"
    print(f"caught by seed {outcome.seed} after {took} seeds: {outcome.violation[:200]}")
    assert not run_seed(outcome.seed, profile=mutant.profile).violation


@pytest.mark.parametrize("simulator", ["changes", "sim", "sim_raft", "sim_recovery", "sim_storage", "sim_workflow"])
def test_every_mutant_fits_the_code(simulator: str) -> None:
    """Most mutants run only in the soak. The change that outdates one must still fail the gate."""
    module = importlib.import_module(f"cloudless.testing.{simulator}.mutants")
    outdated = []
    for mutant in module.MUTANTS:
        try:
            with module.applied(mutant):
                pass
        except LookupError as error:
            outdated.append(f"{mutant.name}: {error}")
    assert outdated == []


def test_a_mutant_that_no_longer_fits_the_code_is_an_error() -> None:
    mutant = Mutant("none", "coordinator.raft.core.commit:advance_leader", (("no such text", ""),))
    with pytest.raises(LookupError, match="no such text"), applied(mutant):
        pass
