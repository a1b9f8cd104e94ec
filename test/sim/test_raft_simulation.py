"""The replicated log under seeded faults: see `cloudless.testing.sim_raft`. SIM_RAFT_SEEDS sets the number of seeds."""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from dataclasses import replace

import pytest

from cloudless.testing.sim_raft.mutants import TABLES
from cloudless.testing.sim_raft.profile import EVERY_WRITE, MOVING
from cloudless.testing.sim_raft.scenario import run_seed
from cloudless.testing.soak import repetitions

SEEDS = int(os.environ.get("SIM_RAFT_SEEDS", repetitions(100)))
CHUNK = 50  # seeds per test, so that the workers can share them

# Regression seeds. 258: a retry was refused although its first attempt was accepted. 8683: a snapshot finished while a
# closing store transferred leadership.
FOUND = (258, 8683)


def hold(seeds: range | tuple[int, ...]) -> None:
    for seed in seeds:
        outcome = run_seed(seed)
        again = f"python -m cloudless.testing.sim_raft --seed {seed} -v"
        assert not outcome.violation, f"seed {seed}: {outcome.violation}\nagain: {again}"


@pytest.mark.parametrize("first", range(0, SEEDS, CHUNK))
def test_nothing_acknowledged_is_lost_under_any_fault(first: int) -> None:
    hold(range(first, min(first + CHUNK, SEEDS)))


@pytest.mark.parametrize("first", range(1, 241, 60))
def test_power_cut_at_any_write_is_survived(first: int) -> None:
    """Cuts the power at each operation of one member's disk: entries, votes, segments, snapshots and compaction.
    Without SOAK=1, only every fifth operation is tested."""
    cuts = 0
    numbers = range(first, first + 60, 60 // repetitions(60))
    for number in numbers:
        outcome = run_seed(number % 7, profile=replace(EVERY_WRITE, cut_in_write=number))
        assert not outcome.violation, f"cut in write {number}: {outcome.violation}"
        cuts += outcome.counts["power cut in a write"]
    assert cuts >= len(numbers)


def test_on_disk_tables_follow_the_log_under_any_fault() -> None:
    counts: Counter[str] = Counter()
    for seed in range(8):
        outcome = run_seed(seed, profile=TABLES if seed < 3 else None, with_tables=True)
        assert not outcome.violation, f"seed {seed}: {outcome.violation}"
        counts += outcome.counts
    assert all(counts[name] for name in ("installs", "restarts", "reads", "tables compared")), counts


def test_a_move_that_is_interrupted_at_any_step_loses_nothing() -> None:
    counts: Counter[str] = Counter()
    for seed in range(repetitions(100)):
        outcome = run_seed(seed, profile=MOVING)
        assert not outcome.violation, f"seed {seed}: {outcome.violation}"
        counts += outcome.counts
    assert counts["successions"] >= repetitions(100) // 2, counts


def test_regression_seeds() -> None:
    hold(FOUND)


@pytest.mark.soak
def test_a_seed_gives_one_history_whatever_the_hash_seed_is() -> None:
    """The digest covers every election, commit, applied entry and answer, and the number of callbacks that ran."""
    code = "from cloudless.testing.sim_raft.scenario import run_seed; print(*(run_seed(s).digest for s in range(6)))"
    digests = {
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("1", "2")
    }
    assert digests == {" ".join(str(run_seed(seed).digest) for seed in range(6)) + "\n"}
