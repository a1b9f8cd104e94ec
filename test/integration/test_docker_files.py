"""The same Compose commands, crashes and reboots under Docker Compose and here: we have each file that Docker has."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.testing import compose_sequences as sequences
from cloudless.testing.compose_sequences import OnFabric, Project, UnderDocker
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.docker import running_docker
from cloudless.testing.rootless import rootless_node

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("docker-files"), pytest.mark.timeout(600)]

SEED = 84  # a crash and a reboot
SERVER = AgentPlan("server", 1, runtimes=("containerd",), settings={"owner-disk": "8Gi"})
LAPTOP = AgentPlan("laptop", 2, runtimes=("containerd",), settings={"owner-disk": "8Gi"})


@pytest.fixture(scope="module")
def archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return sequences.image(tmp_path_factory.mktemp("image") / "notes.tar")


@pytest.fixture(scope="module")
def docker(tmp_path_factory: pytest.TempPathFactory, archive: Path) -> Iterator[UnderDocker]:
    with running_docker(tmp_path_factory.mktemp("docker")) as engine:
        engine("load", "-i", str(archive))
        yield UnderDocker(engine)


@pytest.fixture(scope="module", params=["with root", "without root"])
def ours(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, archive: Path) -> Iterator[OnFabric]:
    require_containerd()
    root, has_root = tmp_path_factory.mktemp("fabric"), request.param == "with root"
    agents = [SERVER] if has_root else []
    with running_fabric(root, tag="cldf", agents=agents, with_containerd=has_root, in_process_ctl=True) as fabric:
        if has_root:
            fabric.ctl("image", "import", str(archive))
            yield OnFabric(fabric, SERVER)
            return
        with rootless_node(fabric, LAPTOP) as node:
            fabric.ctl("image", "import", str(archive))
            yield OnFabric(fabric, LAPTOP, node)


def compare(docker: UnderDocker, ours: OnFabric, directory: Path, steps: Sequence[str], *, name: str) -> None:
    with ThreadPoolExecutor(1) as pool:
        reference = pool.submit(Project(docker, directory / "docker", name=name).files_after, steps)
        found = Project(ours, directory / "ours", name=name).files_after(steps)
    for number, (expected, files) in enumerate(zip(reference.result(), found, strict=True)):
        assert f"/named/step-{number}:{number}" in expected
        assert expected - files == set(), f"lost after {steps[: number + 1]}"


def test_a_short_sequence(docker: UnderDocker, ours: OnFabric, tmp_path: Path) -> None:
    compare(docker, ours, tmp_path, ["restart", *sequences.generated(SEED, 2)], name="short")


@pytest.mark.soak
def test_each_step_once(docker: UnderDocker, ours: OnFabric, tmp_path: Path) -> None:
    compare(docker, ours, tmp_path, [*sequences.EVENTS, *sequences.COMMANDS], name="each")


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(8))
def test_a_generated_sequence(docker: UnderDocker, ours: OnFabric, tmp_path: Path, seed: int) -> None:
    compare(docker, ours, tmp_path, sequences.generated(seed, 12), name=f"seed{seed}")
