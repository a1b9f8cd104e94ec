"""A million audit records in the on-disk tables: memory, kill -9, catching up by snapshot, backup and restore."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from cloudless.testing.bench import Report, sample
from cloudless.testing.load import audit_growth

RECORDS = int(os.environ.get("BENCH_RECORDS", "1000000"))
GROWTH_MIB_MAX = 50


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="cloudless-bench-") as directory:
        figures = audit_growth.run(Path(directory), records=RECORDS, timeout_s=600)
    report = Report("tables", f"On-disk tables with {RECORDS:,} audit records")
    report.row("table file", sample([figures.file_mib], "MiB"))
    for step, growth_mib in figures.growth_mib.items():
        bar = f"below {GROWTH_MIB_MAX} MiB"
        report.row(f"memory growth: {step}", sample([growth_mib], "MiB"), bar=bar, met=growth_mib < GROWTH_MIB_MAX)
    for step, seconds in figures.seconds.items():
        report.row(step, sample([seconds], "s"))
    report.write()


if __name__ == "__main__":
    main()
