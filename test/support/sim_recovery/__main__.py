"""Runs COUNT seeds from FIRST; a single one with its trace."""

import sys
from collections import Counter

from cloudless.testing.sim_recovery.scenario import run_seed

first, count = (*map(int, sys.argv[1:]), 1)[:2]
total: Counter[str] = Counter()
for seed in range(first, first + count):
    total += run_seed(seed, trace=print if count == 1 else None)
print(dict(sorted(total.items())))
