"""Prints line coverage by subsystem, after `make test COVERAGE=1`.

It counts the lines that ran in the tests' own processes. The processes of a real fabric are not measured, because
tracing would slow them beyond their timeouts.
"""

from __future__ import annotations

import os
from collections import Counter
from pathlib import Path

import coverage


def main() -> None:
    measured = coverage.Coverage()
    measured.load()
    lines, missed = Counter[str](), Counter[str]()
    for file in measured.get_data().measured_files():
        _, statements, _, missing, _ = measured.analysis2(file)
        for name in ("/".join(Path(os.path.relpath(file)).parent.parts[:2]), "total"):
            lines[name] += len(statements)
            missed[name] += len(missing)
    print(f"{'SUBSYSTEM':<28}{'LINES':>8}{'COVERED':>9}")
    for name, count in sorted((+lines).items()):
        print(f"{name:<28}{count:>8}{1 - missed[name] / count:>9.0%}")


if __name__ == "__main__":
    main()
