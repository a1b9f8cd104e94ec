"""Mutation tests of the lifecycle rules: each mutant is caught by its check, and the same seed passes without it."""

from __future__ import annotations

import functools

import pytest

from cloudless.testing.sim.mutants import MUTANTS, Mutant, hunt
from cloudless.testing.sim.scenario import run_seed
from cloudless.testing.soak import variations

SEEDS_MAX = 12
run_unchanged = functools.cache(run_seed)  # many mutants share their seed and profile


@pytest.mark.parametrize("mutant", variations(MUTANTS, gate=2), ids=lambda mutant: mutant.name.replace(" ", "-"))
def test_lifecycle_mutant_is_caught(mutant: Mutant) -> None:
    seed, text = hunt(mutant, seeds_max=SEEDS_MAX)
    assert mutant.found in text, f"not caught within {SEEDS_MAX} seeds: {text}"
    run_unchanged(seed, profile=mutant.profile)
