"""Runs seeds: `python -m cloudless.testing.sim_storage --seeds 200 --jobs 2`, or one again: `--seed 7 -v`."""

from __future__ import annotations

import sys

from cloudless.testing.sim_storage.scenario import run_seed
from cloudless.testing.sim_storage.seeds import main

if __name__ == "__main__":
    sys.exit(main("sim_storage", __doc__, run_seed))
