"""The model test of changes (`cloudless.testing.changes`) on simulated nodes, behind the real proxy."""

from collections import Counter

import pytest

from cloudless.testing.changes import entry_points, mutants
from cloudless.testing.changes.simulated import run_seed
from cloudless.testing.soak import variations

SEEDS = (0, 1, 3)  # one for each form of a project


def test_the_guarantees_hold_through_every_entry_point():
    counts = sum((run_seed(seed, steps=14) for seed in SEEDS), Counter())
    assert [each.__name__ for each in entry_points.ALL if not counts[each.__name__]] == []
    assert {"only the guest", "only the colleague", "add_domain", "scale_database", "edit_files"} <= counts.keys()


@pytest.mark.parametrize("mutant", mutants.OF_PROPERTIES, ids=lambda mutant: mutant.name)
def test_a_random_sequence_finds_a_broken_property(mutant):
    assert mutants.hunt(mutant, range(mutant.first, mutant.first + mutants.SEEDS_MAX))


@pytest.mark.parametrize("mutant", variations(mutants.MUTANTS), ids=lambda mutant: mutant.name)
def test_a_random_sequence_finds_a_known_bug(mutant):
    assert mutants.hunt(mutant, range(mutant.first, mutant.first + mutants.SEEDS_MAX))


@pytest.mark.soak
def test_a_seed_gives_the_same_steps():
    runs = [], []
    for lines in runs:
        run_seed(0, trace=lines.append)
    first, second = ([line.partition(" (at ")[0] for line in lines if not line.startswith(" ")] for lines in runs)
    assert first == second
