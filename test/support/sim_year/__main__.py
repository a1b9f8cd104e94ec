"""Runs seeds: `python -m cloudless.testing.sim_year --seeds 20 --jobs 2`, or one again: `--seed 7 -v`."""

from __future__ import annotations

import sys

from cloudless.testing.sim_storage.seeds import main
from cloudless.testing.sim_year.scenario import run_seed

if __name__ == "__main__":
    sys.exit(main("sim_year", __doc__, run_seed))
