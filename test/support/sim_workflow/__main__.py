"""Runs seeds: `python -m cloudless.testing.sim_workflow --seeds 200 --jobs 2`, or one again: `--seed 7 -v`."""

from __future__ import annotations

import sys

from cloudless.testing.sim_storage.seeds import main
from cloudless.testing.sim_workflow.scenario import run_seed

if __name__ == "__main__":
    sys.exit(main("sim_workflow", __doc__, run_seed))
