"""The model test of changes (`cloudless.testing.changes`) on real containers, with PostgreSQL.

CHAOS_SEED repeats the choices of a run; a failure shows the seed and the steps.
"""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.agent.volumes.disk import filesystems
from cloudless.dev.fabric import AgentPlan
from cloudless.testing.changes import sequence
from cloudless.testing.changes.real import RealStage
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.registry import DebianRegistry, running
from cloudless.testing.missing import missing
from cloudless.testing.soak import chaos_seed

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.timeout(1500)]

SEED = chaos_seed()
SEQUENCES = 4  # consecutive seeds, so that each form of a project occurs
STEPS = 12


@pytest.fixture
def stage() -> Iterator[RealStage]:
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    root = Path(tempfile.mkdtemp(prefix="cloudless-data-"))
    root.chmod(0o711)
    with running(DebianRegistry(root / "registry")) as registry:
        settings = {"owner-disk": "16Gi", "device-class": "server", "registries-insecure": f"http://{registry.address}"}
        plans = [AgentPlan(f"n{index}", index, runtimes=("containerd",), settings=settings) for index in (1, 2)]
        with running_fabric(root, tag="clchg", agents=plans, coordinators=3, in_process_ctl=True) as fabric:
            yield RealStage(fabric, plans, registry, "shop")
    shutil.rmtree(root)


@pytest.mark.parametrize("number", range(SEQUENCES))
def test_the_guarantees_hold_on_real_containers(stage: RealStage, tmp_path: Path, number: int) -> None:
    print(f"CHAOS_SEED={SEED}")
    counts = sequence.run(stage, tmp_path, SEQUENCES * SEED + number, steps=STEPS, trace=print)
    assert counts["bring_up"] >= 2
