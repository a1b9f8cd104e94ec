"""A million objects in one bucket: the coordinator's memory, and lookups and listings against those at a tenth."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from cloudless.testing.bench import Report, sample
from cloudless.testing.load import object_growth

OBJECTS = int(os.environ.get("BENCH_OBJECTS", "1000000"))  # a multiple of 100,000
GROWTH_MIB_MAX = 100
RATIO_MAX = 1.25


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="cloudless-bench-") as directory:
        small, large = object_growth.run(Path(directory), counts=(OBJECTS // 10, OBJECTS), turns=60, timeout_s=900)
    report = Report("objects", f"Object metadata with {OBJECTS:,} objects of one chunk and three copies")
    growth_mib, bar = large["growth_mib"], f"below {GROWTH_MIB_MAX} MiB"
    report.row("growth of peak memory", sample([growth_mib], "MiB"), bar=bar, met=growth_mib < GROWTH_MIB_MAX)
    report.row("table file", sample([large["file_mib"]], "MiB"))
    report.row("filling", sample([small["fill_s"] + large["fill_s"]], "s"))
    for what in small["ms"]:
        base, value = sample(small["ms"][what]), sample(large["ms"][what])
        met = value.median < RATIO_MAX * base.median
        report.row(f"{what}, at {small['objects']:,}", base)
        report.row(f"{what}, at {OBJECTS:,}", value, base=base, bar=f"below {RATIO_MAX} x", met=met)
    for figures in (small, large):
        for call in ("put", "get"):
            what = f"{call}, {object_growth.CLIENTS} clients, at {figures['objects']:,}"
            report.row(what, sample([figures[call]["per_s"]], "/s"))
            report.row("  CPU for each", sample([figures[call]["cpu_ms"]]))
    report.write()


if __name__ == "__main__":
    main()
