"""The command line of a simulation: runs many seeds, or one twice."""

from __future__ import annotations

import argparse
import sys
import time
from collections import Counter
from collections.abc import Callable
from typing import Final

from cloudless.testing.sim_storage.scenario import Outcome
from cloudless.testing.workers import mapped

_REPORT_EVERY: Final = 20  # seeds


def main(name: str, description: str | None, run_seed: Callable[..., Outcome]) -> int:
    parser = argparse.ArgumentParser(name, description=description)
    parser.add_argument("--seeds", type=int, default=20, help="how many seeds, starting at --first")
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--seed", type=int, help="run only this seed, twice; both runs must be equal")
    parser.add_argument("--jobs", type=int, default=1, help="processes that share the seeds")
    parser.add_argument("-v", "--verbose", action="store_true", help="with --seed: print what happens")
    options = parser.parse_args()
    began_s = time.monotonic()
    if options.seed is not None:
        outcomes = [run_seed(options.seed, trace=print if options.verbose else None)]
        if run_seed(options.seed) != outcomes[0]:
            print(f"FAILED seed {options.seed} gave two different runs", file=sys.stderr)
            return 1
    else:
        with mapped(run_seed, range(options.first, options.first + options.seeds), options.jobs) as results:
            outcomes = []
            for outcome in results:
                outcomes.append(outcome)
                if outcome.violation:  # a long run may be interrupted before its summary
                    print(f"seed {outcome.seed} failed", flush=True)
                if len(outcomes) % _REPORT_EVERY == 0:
                    print(f"{len(outcomes):,} seeds, {sum(bool(o.violation) for o in outcomes)} failed", flush=True)
    counts: Counter[str] = Counter()
    for outcome in outcomes:
        counts.update(dict(outcome.counts))
    print("\n".join(f"{count:>10,} {what}" for what, count in sorted(counts.items())))
    failed = [outcome for outcome in outcomes if outcome.violation]
    for outcome in failed:
        print(f"FAILED seed {outcome.seed}: {outcome.violation}", file=sys.stderr)
    hours = sum(outcome.virtual_s for outcome in outcomes) / 3600
    verdict = f"{len(failed)} failed" if failed else "all held"
    print(f"{len(outcomes)} seeds, {hours:.1f} simulated hours in {time.monotonic() - began_s:.0f} s: {verdict}")
    return 1 if failed else 0
