"""Reports the path and first-connection time for each pair of six nodes behind NATs. Needs root.

The routers are network namespaces with cone, port-restricted and symmetric NATs. There is one coordinator.

.venv/bin/python test/bench/bench_traversal.py
"""

from __future__ import annotations

import tempfile
from itertools import combinations
from pathlib import Path

from cloudless.testing.bench import Report, sample
from cloudless.testing.fixtures.routers import CONE, RESTRICTED, SYMMETRIC
from cloudless.testing.fixtures.traversal import fabric_behind_nats, needs_relay, way

KINDS = {"n1": CONE, "n2": CONE, "n3": RESTRICTED, "n4": RESTRICTED, "n5": SYMMETRIC, "n6": SYMMETRIC}


def main() -> None:
    report = Report("traversal", "First connection between nodes behind NATs")
    with tempfile.TemporaryDirectory() as scratch, fabric_behind_nats(Path(scratch), KINDS, tag="btrav") as fabric:
        for one, other in combinations(KINDS, 2):
            found, relayed = way(fabric, one, other), needs_relay(KINDS[one], KINDS[other])
            bar = "relayed, under 2 s" if relayed else "directly, under 1 s"
            report.row(
                f"{one} {KINDS[one]} - {other} {KINDS[other]}: {'relayed' if found.relayed else 'directly'}",
                sample([found.connected_s * 1000]),
                bar=bar,
                met=found.relayed == relayed and found.connected_s < (2 if relayed else 1),
            )
    report.write()


if __name__ == "__main__":
    main()
