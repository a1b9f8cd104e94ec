"""Runs simulated sequences: `python -m cloudless.testing.changes --seeds 50 --jobs 2`. `--seed 7` replays one."""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor

from cloudless.testing.changes.simulated import outcome_of


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=10, help="how many seeds to run")
    parser.add_argument("--first", type=int, default=0, help="the first of them")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    parser.add_argument("--seed", type=int, help="replay this seed, with the output of each command")
    parser.add_argument("-v", "--verbose", action="store_true", help="with --seed: also the fabric's log")
    asked = parser.parse_args()
    if asked.seed is not None:
        return outcome_of(asked.seed, replay=True, verbose=asked.verbose)["failed"]
    with ProcessPoolExecutor(asked.jobs) as pool:
        counts = sum(pool.map(outcome_of, range(asked.first, asked.first + asked.seeds)), Counter[str]())
    print(f"{asked.seeds} seeds: " + ", ".join(f"{name} {count}" for name, count in sorted(counts.items())))
    return 1 if counts["failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
