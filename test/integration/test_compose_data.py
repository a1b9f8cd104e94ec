"""Random sequences of commands on a Compose project with data, on real containers.

After each command, everything that the application wrote is still there, unless the command named the volume that it
emptied or restored. CHAOS_SEED repeats a run; a failure shows the seed and the steps.
"""

from __future__ import annotations

import json
import random
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.volumes import filesystems
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.images.layered_image import directory, write_image
from cloudless.testing.missing import missing
from cloudless.testing.soak import chaos_seed, repetitions, variations

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("compose-data"), pytest.mark.timeout(1800)]

IMAGE = "test.local/app:data"
NODES = ("n1", "n2")
SETTINGS = {"owner-disk": "16Gi", "device-class": "server"}
# By path in the container. /image is the image's VOLUME, and ./large is too large for a config map.
MOUNTS = {"/named": "named:/named", "/small": "./small:/small", "/large": "./large:/large", "/anonymous": "/anonymous"}
PATHS = (*MOUNTS, "/image")
CONTESTED = ("a", "b", "c", "d")  # files that both the user and the application write
WAIT = ("--timeout", "300s")
SEQUENCES = 10
STEPS = repetitions(22, at_least=6)

Facts = dict[str, str | None]  # what the application left in each file; None: it deleted the file


@pytest.fixture(scope="module")
def fabric() -> Iterator[LocalFabric]:
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    root = Path(tempfile.mkdtemp(prefix="cloudless-data-"))
    root.chmod(0o711)
    plans = [AgentPlan(name, index, runtimes=("containerd",), settings=SETTINGS) for index, name in enumerate(NODES, 1)]
    with running_fabric(root, tag="cldata", agents=plans, in_process_ctl=True) as local:
        image = write_image(root / "image.tar", IMAGE, [directory("image")], config={"Volumes": {"/image": {}}})
        local.ctl("image", "import", str(image))
        yield local
    shutil.rmtree(root)


class Project:
    """The user's commands, and a model of what the application has written."""

    def __init__(self, fabric: LocalFabric, home: Path, namespace: str, chance: random.Random) -> None:
        self.fabric, self.home, self.namespace, self.chance = fabric, home, namespace, chance
        self.facts: dict[str, Facts] = {path: {} for path in PATHS}
        self.snapshots: list[tuple[str, str, Facts]] = []  # name, path, and the facts at that time
        self.version = 0
        for name in ("small", "large"):
            (home / name).mkdir(parents=True)
            for file in ("users", *CONTESTED[:2]):
                (home / name / file).write_text(self.text("user"))
        (home / "large/bulk").write_text("x" * 2**20)

    def text(self, author: str) -> str:
        return f"{author}-{self.chance.getrandbits(48):x}"

    def ctl(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.fabric.ctl("-n", self.namespace, *words, check=check)

    def items(self, *words: str) -> list[dict[str, Any]]:
        found = json.loads(self.ctl("get", *words, "-o", "json").stdout)
        return list(found.get("items", [found]))

    def shell(self, script: str) -> str:
        def run() -> subprocess.CompletedProcess[str]:
            return self.ctl("exec", "workload/app", "--", "sh", "-ec", script)

        return str(self.fabric.wait_for(run, what="the application", timeout_s=180, retry=(CloudlessError,)).stdout)

    def apply(
        self, *, without: str = "", home: Path | None = None, check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        service = {
            "image": IMAGE,
            "command": "sleep 100000",
            "restart": "always",
            "stop_grace_period": "0s",
            "environment": {"VERSION": str(self.version)},
            "volumes": [mount for path, mount in MOUNTS.items() if path != without],
        }
        home = home or self.home
        (home / "compose.yaml").write_text(json.dumps({"services": {"app": service}, "volumes": {"named": {}}}))
        return self.ctl("apply", "-f", str(home), "--wait", *WAIT, check=check)

    def volumes(self) -> dict[str, str]:
        """The name of the Volume at each path."""
        spec = self.items("workload", "app")[0]["spec"]
        names = {
            each["name"]: each["persistent"].get("name") or f"{each['name']}-app-0"
            for each in spec["volumes"]
            if "persistent" in each
        }
        return {each["mountPath"]: names[each["name"]] for each in spec["containers"][0]["volumeMounts"]}

    def node(self) -> str:
        return str(self.items("volume", "shop-named")[0]["status"]["node"])

    def check_and_write(self) -> None:
        found = dict(line.split(":", 1) for line in self.shell(f"grep -rE '^(app|user)-' {' '.join(PATHS)}").split())
        wanted = {f"{path}/{name}": text for path, facts in self.facts.items() for name, text in facts.items()}
        wanted["/small/users"] = (self.home / "small/users").read_text()  # only the user changes it
        assert {name: found.get(name) for name in wanted} == wanted
        script = []
        for path, facts in self.facts.items():
            contested = self.chance.choice(CONTESTED)
            is_deleted = f"{path}/{contested}" in found and self.chance.random() < 0.3
            for name, text in ((self.text("file"), self.text("app")), (contested, self.text("app"))):
                facts[name] = text
                script.append(f"echo {text} >{path}/{name}")
            if is_deleted:
                script.append(f"rm {path}/{contested}")
                facts[contested] = None
                # The user may add a file where none of theirs was, and a large upload leaves no record.
                if path == "/large" or (path == "/small" and contested not in CONTESTED[:2]):
                    del facts[contested]
        self.shell("; ".join(script))

    # The steps

    def edit_files(self) -> None:
        edited = self.chance.sample(CONTESTED, 3)
        for name in ("users", *edited):
            for folder in ("small", "large"):
                (self.home / folder / name).write_text(self.text("user"))
        said = self.apply().stderr
        kept = said.partition("keeps its version of ")[2].partition(", which")[0].split(", ")
        assert set(edited) & set(self.facts["/small"]) <= set(kept), said

    def edit_setting(self) -> None:
        self.version += 1
        self.apply()

    def shrink_or_grow_directory(self) -> None:
        """The upload then takes the other way."""
        bulk = self.home / "large/bulk"
        bulk.write_text("" if bulk.stat().st_size else "x" * 2**20)
        self.apply()

    def drop_a_mount_and_add_it_again(self) -> None:
        self.apply(without=self.chance.choice(list(MOUNTS)))
        self.apply()

    def apply_another_project(self) -> None:
        other = self.home.parent / "other" / self.chance.choice(["shop", "blog"])
        other.mkdir(parents=True, exist_ok=True)
        assert "belongs to the Compose project" in self.apply(home=other, check=False).stderr
        assert "nothing was deleted" in self.ctl("delete", "-f", str(other), "--volumes", check=False).stderr

    def delete(self) -> None:
        self.ctl("delete", "-f", str(self.home), "--wait")
        self.apply()

    def delete_with_volumes(self) -> None:
        volumes = self.volumes()
        said = self.ctl("delete", "-f", str(self.home), "--volumes", "--wait").stdout
        for path, name in volumes.items():
            if f"volume/{name} deleted" in said:
                self.facts[path] = {}
                self.snapshots = [each for each in self.snapshots if each[1] != path]
        self.apply()

    def drain(self) -> None:
        node, is_stopped = self.node(), self.chance.random() < 0.3
        if is_stopped:
            self.ctl("scale", "workload/app", "--replicas", "0")
        self.fabric.ctl("drain", node, *WAIT)
        self.fabric.ctl("uncordon", node)
        assert self.node() != node
        if is_stopped:
            self.ctl("scale", "workload/app", "--replicas", "1")

    def move(self) -> None:
        (target,) = set(NODES) - {self.node()}
        self.ctl("volume", "move", self.volumes()[self.chance.choice(PATHS)], "--to", target, *WAIT)

    def snapshot(self) -> None:
        path, name = self.chance.choice(PATHS), self.text("snapshot")
        self.ctl("volume", "snapshot", self.volumes()[path], "--name", name, *WAIT)
        self.snapshots.append((name, path, dict(self.facts[path])))

    def restore(self) -> None:
        if not self.snapshots:
            self.snapshot()
            self.check_and_write()
        name, path, facts = self.chance.choice(self.snapshots)
        words = ("volume", "restore", self.volumes()[path], name, *WAIT)
        assert self.ctl(*words, check=False).returncode != 0
        self.check_and_write()
        self.ctl(*words, "--yes")
        self.facts[path] = dict(facts)


STEP_KINDS: tuple[Callable[[Project], None], ...] = (
    Project.edit_files,
    Project.edit_setting,
    Project.shrink_or_grow_directory,
    Project.drop_a_mount_and_add_it_again,
    Project.apply_another_project,
    Project.delete,
    Project.delete_with_volumes,
    Project.drain,
    Project.move,
    Project.snapshot,
    Project.restore,
)
SEED = chaos_seed()


def steps_of(sequence: int) -> list[Callable[[Project], None]]:
    """The sequences are cut from shuffled rounds of all kinds of steps, so that even the shortest run has each kind."""
    chance, steps = random.Random(SEED), list[Callable[[Project], None]]()
    while len(steps) < (sequence + 1) * STEPS:
        steps += chance.sample(STEP_KINDS, len(STEP_KINDS))
    return steps[sequence * STEPS :][:STEPS]


@pytest.mark.parametrize("sequence", variations(range(SEQUENCES)))
def test_application_data_is_kept_unless_a_command_names_it(fabric: LocalFabric, tmp_path: Path, sequence: int) -> None:
    project = Project(fabric, tmp_path / "shop", f"shop-{sequence}", random.Random(f"{SEED} {sequence}"))
    print(f"CHAOS_SEED={SEED}")
    try:
        project.apply()
        project.check_and_write()
        for step in steps_of(sequence):
            print(step.__name__)
            step(project)
            project.check_and_write()
    finally:
        project.ctl("delete", "workloads", "--all", "--wait", check=False)
        project.ctl("delete", "volumes,volumesnapshots", "--all", "--yes", check=False)
