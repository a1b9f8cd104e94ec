"""The README's figures on this tree and on the last release, in turns, with default settings.

Both versions run at once, on the same Python and libraries, and one is idle while the other is measured. Values are
medians of the turns. The ratio is this tree's value to the release's, followed by its range over the pairs of turns.
CPU times are those of all servers together. `replacement`, `idle`, `ingress` and `idle_writes` need root.

    make bench ONLY=release [ARGS="ROW... --turns N --size N --commit COMMIT"]
"""

from __future__ import annotations

import argparse
import json
import signal
import statistics
import sys
import tempfile
import time
import traceback
from collections.abc import Sequence
from contextlib import ExitStack, chdir
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from release_rows import LONG_ROWS, ROWS, Figures, Row, Side

from cloudless.testing import bench_peers as peers
from cloudless.testing.bench import RESULTS
from cloudless.testing.last_release import LAST, Release

HERE = Path(__file__).resolve().parent
TOLERANCE = 0.05
START_TIMEOUT_S = 400


@dataclass(frozen=True)
class Comparison:
    """One figure in each turn."""

    what: str
    unit: str
    release: Sequence[float]
    tree: Sequence[float]

    def __str__(self) -> str:
        old, new = statistics.median(self.release), statistics.median(self.tree)
        pairs = [ours / theirs for theirs, ours in zip(self.release, self.tree, strict=True)]
        loss = 1 - new / old if self.unit.endswith("/s") else new / old - 1
        return (
            f"{self.what:<38}{old:>10,.2f}{new:>11,.2f} {self.unit:<5}{new / old:>6.2f}"
            f"  {min(pairs):.2f} to {max(pairs):.2f}" + (f"  {loss:.0%} WORSE" if loss > TOLERANCE else "")
        )


def compare(row: Row, release: Release, released: Path) -> list[Comparison]:
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))  # /tmp may be in memory
        stack.enter_context(chdir(scratch))
        release.extract(scratch, "test/bench")
        sides = (
            Side(0, released, scratch / "test/bench", scratch / "old", row.size),
            Side(1, Path(sys.executable).parent, HERE, scratch / "new", row.size),
        )
        for side in sides:
            side.directory.mkdir()
        try:
            signal.alarm(START_TIMEOUT_S)
            measures = [stack.enter_context(row.start(side)) for side in sides]
            time.sleep(row.settle_s)
            pairs: list[list[Figures]] = []
            for _ in range(row.warm_up_turns + row.turns):
                signal.alarm(row.turn_timeout_s)
                pairs.append([measure() for measure in measures])
        finally:
            signal.alarm(0)
    old, new = zip(*pairs[row.warm_up_turns :], strict=True)
    return [Comparison(*key, [turn[key] for turn in old], [turn[key] for turn in new]) for key in old[0]]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "rows", nargs="*", metavar="ROW", help=f"default: {' '.join(ROWS)}; also: {' '.join(LONG_ROWS)}"
    )
    parser.add_argument(
        "--turns", type=int, default=0, help="for each row but replacement, which has one for each node"
    )
    parser.add_argument("--size", type=int, default=0, help="the nodes, items, agents or seconds of a row")
    parser.add_argument("--commit", default=LAST.commit, help="instead of the last release")
    options, rows = parser.parse_args(), ROWS | LONG_ROWS
    if unknown := set(options.rows) - set(rows):
        parser.error(f"no row named {min(unknown)}; there are: {' '.join(rows)}")
    if "ingress" in options.rows:
        peers.require(peers.REQUIRED["ingress"])
    signal.signal(signal.SIGALRM, lambda *_: sys.exit("the row timed out"))
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the fabrics must be removed
    release = Release(options.commit, version=options.commit)
    released, results, failed = release.compiled_programs(), {}, []
    RESULTS.mkdir(parents=True, exist_ok=True)
    print(f"{'':<38}{release.commit:>10}{'this tree':>11}{'ratio':>12}  by turn", flush=True)
    for name in options.rows or ROWS:
        began, turns = time.monotonic(), 0 if name == "replacement" else options.turns
        row = replace(rows[name], turns=turns or rows[name].turns, size=options.size or rows[name].size)
        try:
            figures = compare(row, release, released)
            print(*figures, sep="\n", flush=True)
        except (Exception, SystemExit):  # the other rows still run
            traceback.print_exc()
            failed.append(name)
            continue
        results[name] = {"seconds": round(time.monotonic() - began), "figures": [asdict(each) for each in figures]}
        (RESULTS / "release.json").write_text(json.dumps({"release": release.commit, "rows": results}, indent=2))
    if failed:
        sys.exit(f"these rows failed: {' '.join(failed)}")


if __name__ == "__main__":
    main()
