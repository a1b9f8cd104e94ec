"""Runs the procedures of docs/backups.md, recovery.md and people.md, with the pages' own commands in a shell.

Only the examples' addresses, paths and placeholders are replaced. These fabrics have no systemd and no SSH, so the test
starts and stops daemons where a page uses `systemctl` or `machine`. test_install.py runs those on a booted machine.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import textwrap
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from cloudless.agent.volumes.disk import images as volume_images
from cloudless.backups.control_plane.recovery_key import FILE
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.addresses import free_port
from cloudless.testing.containers.killing import kill_containers
from cloudless.testing.fixtures import registry as images
from cloudless.testing.fixtures.seaweedfs import PASSWORD, ExternalS3, external_s3
from cloudless.testing.storage import shop

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.xdist_group("offsite"), pytest.mark.timeout(1200)]

DOCS = Path(__file__).parents[2] / "docs"
TARGET, KEY, DEFAULTS = "Set up an off-site copy", "The recovery key", "Default protection"
SNAPSHOTS, BACKUPS = "Snapshots", "Backups of the coordinators"
FILE_BACK, NO_FABRIC, DATA = "Restore one file", "Files without a fabric", "Restore a whole volume"
NODE, SOME, EVERY = "Replace a dead machine", "Some coordinators are lost", "Every coordinator is lost"
MACHINES, OFFSITE = "Restore only the apps", "The off-site copies were deleted"
DISK, KEYS = "Only a disk is left", "A key or password is lost"
INVITE, REMOVE = "Invite someone", "Remove someone"
# These need SSH or the installer, so test/hosts/check_copies.py and test_install.py take their steps.
LAPTOP, RESTORE = "A laptop was stolen", "Restore a backup of the coordinators"
APP, NOW, DRILL = "Restore an app", "Back up now", "Rehearse a restore"
WHOLE = "Every machine is lost"  # test_fabric_restore.py runs its command
APP_BLOCKS = 2  # of MACHINES, those that restore apps. The two tests share that section


def blocks_of(*pages: str) -> dict[str, list[list[str]]]:
    """The lines of each block of commands, by the heading above it."""
    found = {}
    for page in pages:
        for section in re.split(r"\n##+ ", (DOCS / page).read_text())[1:]:
            title, _, text = section.partition("\n")
            if blocks := re.findall(r"```sh\n(.*?)```", text, re.DOTALL):
                found[title] = [textwrap.dedent(block).strip().splitlines() for block in blocks]
    return found


@dataclass
class Operator:
    """Follows the page from the project's directory. Each block can be run once, in its section's order."""

    directory: Path
    s3: ExternalS3
    registry: images.DebianRegistry
    left: dict[str, list[list[str]]] = field(
        default_factory=lambda: blocks_of("backups.md", "recovery.md", "people.md")
    )
    words: dict[str, str] = field(default_factory=dict)  # what stands for each example
    key: str = ""  # typed at a prompt

    def follow(
        self, fabric: LocalFabric, section: str, *, host: Callable[[str], object] | None = None, **words: str
    ) -> str:
        """Runs the section's next block. `host` does the steps that need systemd or SSH."""
        output = ""
        for line in self.left[section].pop(0):
            if "systemctl" in line or "cloudlessctl machine" in line:
                assert host is not None, line
                host(line)
            else:
                output += self.run(fabric, line, **words)
        return output

    def run(self, fabric: LocalFabric, line: str, **words: str) -> str:
        known = {"https://s3.example.com": self.s3.endpoint, "sudo ": "", **self.words, **words}
        line = re.sub("|".join(map(re.escape, known)), lambda found: known[found[0]], line)
        environment = os.environ | {"CLOUDLESS_CONFIG": str(fabric.context_file), "NO_COLOR": "1", "COLUMNS": "200"}
        environment["PATH"] = f"{fabric.programs}:{os.environ['PATH']}"
        command = ["bash", "-o", "pipefail", "-c", line]
        done = subprocess.run(
            command,
            cwd=self.directory,
            env=environment,
            input=self.key,
            text=True,
            capture_output=True,
            timeout=200,
            check=False,
        )
        assert done.returncode == 0, f"{line}\n{done.stdout}{done.stderr}"
        return done.stdout

    def has_followed(self, *sections: str) -> bool:
        return not any(self.left[each] for each in sections)


@pytest.fixture
def operator(tmp_path: Path) -> Iterator[Operator]:
    with images.running(images.DebianRegistry(tmp_path / "registry")) as registry, external_s3(tmp_path / "s3") as s3:
        s3.create_bucket("backups", locked=True)
        sized = {"x-cloudless": {"size": "64Mi"}}
        directory = shop.write_project(tmp_path / "shop", shop.push(registry, "1"), sized=sized)
        shutil.copy(s3.credentials_file, directory / "s3.env")
        yield Operator(directory, s3, registry)


def plans(operator: Operator, *names: str) -> list[AgentPlan]:
    found = shop.node_plans(operator.registry, names)
    return [replace(each, settings={**each.settings, "mesh-listen": f"0.0.0.0:{free_port()}"}) for each in found]


def write(fabric: LocalFabric, text: str) -> None:
    shop.inside(fabric, f"for place in data image sized; do echo {text} > /$place/rows; done; sync")


def rows(fabric: LocalFabric) -> list[str]:
    return shop.inside(fabric, "cat /data/rows /image/rows /sized/rows").split()


def prepare(operator: Operator, fabric: LocalFabric, holder: AgentPlan) -> None:
    operator.run(fabric, "cloudlessctl compose up -d --wait")
    write(fabric, "first")
    operator.key = (fabric.coordinator_data() / FILE).read_text().split()[-1]
    operator.words["nas.example"] = holder.settings["mesh-listen"].replace("0.0.0.0", "127.0.0.1")
    operator.follow(fabric, DEFAULTS)
    operator.follow(fabric, TARGET)
    assert "External" in operator.follow(fabric, TARGET)
    wait_copied(operator, fabric)
    operator.follow(fabric, KEY)


def wait_copied(operator: Operator, fabric: LocalFabric) -> None:
    """Until a recovery copy has all writes so far."""
    index, source = fabric.status(fabric.coordinators()[0]).applied_index, operator.words["nas.example"]

    def copied() -> bool:
        done = fabric.ctl("backup", "restore-fabric", source, "--check", "-o", "json", stdin=operator.key)
        return bool(json.loads(done.stdout)["index"] >= index)

    fabric.wait_for(copied, what="a current recovery copy", retry=(CloudlessError,), timeout_s=120)


def volumes(fabric: LocalFabric) -> dict[str, dict]:
    return {each["metadata"]["name"]: each["status"] for each in fabric.get("volumes")}


def test_the_tests_follow_every_section() -> None:
    assert set(blocks_of("backups.md")) == {TARGET, KEY, DEFAULTS, NOW, SNAPSHOTS, BACKUPS}
    followed = {FILE_BACK, NO_FABRIC, DATA, NODE, SOME, EVERY, MACHINES, OFFSITE, DISK, KEYS}
    assert set(blocks_of("recovery.md")) == followed | {APP, DRILL, WHOLE, LAPTOP, RESTORE}


def test_a_person_is_invited_and_removed(operator: Operator) -> None:
    with shop.new_fabric([], tag="cldisc") as fabric:
        operator.follow(fabric, INVITE)
        assert "ann" in operator.run(fabric, "cloudlessctl user credentials --all")
        operator.follow(fabric, REMOVE)
        left = operator.run(fabric, "cloudlessctl user credentials --all")
        assert "grandma" in left
        assert "ann" not in left


def test_a_node_and_then_the_coordinators_are_lost(operator: Operator, tmp_path: Path) -> None:
    *nodes, replacement = plans(operator, "n1", "n2", "n3", "pi-2")
    with shop.new_fabric(nodes, tag="cldisa", coordinators=3) as fabric, ExitStack() as added:
        prepare(operator, fabric, nodes[0])
        before = volumes(fabric)
        lost = before["shop-data"]["node"]
        operator.words["nas.example"] = (
            next(each for each in nodes if each.name != lost).settings["mesh-listen"].replace("0.0.0.0", "127.0.0.1")
        )
        write(fabric, "second")
        written_at_ms = time.time() * 1000

        def has_standbys() -> bool:
            own = (each for each in volumes(fabric).values() if not each.get("copyOf"))
            return all(int(each.get("standby", {}).get("syncedAtMs", 0)) > written_at_ms for each in own)

        fabric.wait_for(has_standbys, what="current standbys", timeout_s=240)
        write(fabric, "last")
        fabric.kill(f"agent-{lost}")
        kill_containers(fabric, lost)
        fabric.wait_for(lambda: lost not in fabric.ready_nodes(), what="the node's absence", timeout_s=180)
        added.callback(fabric.purge_agent, replacement)
        added.callback(fabric.stop, f"agent-{replacement.name}")
        operator.follow(fabric, NODE, host=lambda _: fabric.start_agent(replacement))
        fabric.wait_for(lambda: replacement.name in fabric.ready_nodes(), what="the new machine")
        # The step for a lost coordinator is the one that is followed below, for a machine that also runs replicas.
        assert operator.left[NODE].pop(0) == [f"{line} --dedicated --console" for line in operator.left[EVERY][0]]
        operator.follow(fabric, NODE, **{"--node pi": f"--node {lost}"})
        assert set(rows(fabric)) <= {"second", "last"}
        operator.follow(fabric, NODE, **{"remove pi": f"remove {lost}"})
        assert lost not in [each["node"]["id"] for each in fabric.get("nodes")]

        # The lost node's disk, on a machine that has just booted.
        data = fabric.directory / "agents" / lost
        for directory in sorted((data / "persistent").iterdir(), reverse=True):
            volume_images.unmount(directory)
        paths = {"/var/lib/cloudless/agent": str(data), "/mnt/rescue": str(tmp_path / "mounted")}
        records = dict(line.split("/volume.json:") for line in operator.follow(fabric, DISK, **paths).splitlines())
        for name, is_thin in (("shop-data", True), ("shop-sized", False)):
            ((directory, record),) = (
                (path, json.loads(text)) for path, text in records.items() if json.loads(text)["name"] == name
            )
            assert (record["filesystem"] == "pool") == is_thin
            operator.follow(fabric, DISK, UID=Path(directory).name, **paths)
            assert (operator.directory / "rescued/rows").read_text() == "last\n"
            shutil.rmtree(operator.directory / "rescued")

        write(fabric, "third")
        fabric.kill_coordinator("c3")
        operator.follow(fabric, SOME)
        fabric.add_coordinator("c4", token=(operator.directory / "c4.token").read_text().strip())
        fabric.wait_voters(["c1", "c2", "c4"])
        for name in ("c2", "c4"):
            fabric.kill_coordinator(name)
        operator.words["/var/lib/cloudless/coordinator"] = str(fabric.coordinator_data())

        def systemctl(line: str) -> None:
            fabric.stop_coordinator() if " stop " in line else fabric.start_coordinator()

        operator.follow(fabric, SOME, host=systemctl)
        assert rows(fabric) == ["third"] * 3

        wait_copied(operator, fabric)
        fabric.kill_coordinator()
        shutil.rmtree(fabric.coordinator_data())

        def machine_init(line: str) -> None:
            recover = (
                "backup",
                "restore-fabric",
                operator.words[line.split("--recover ")[1]],
                "--data-dir",
                str(fabric.coordinator_data("c9")),
            )
            fabric.wait_for(
                lambda: fabric.ctl(*recover, stdin=operator.key),
                what="the recovery",
                retry=(CloudlessError,),
                timeout_s=120,
            )
            fabric.context_file.unlink()
            fabric.start_coordinator("c9")

        operator.follow(fabric, EVERY, host=machine_init)
        assert rows(fabric) == ["third"] * 3
        fabric.wait_for(lambda: len(fabric.ready_nodes()) == 3, what="the nodes")
        operator.follow(fabric, EVERY)
        fabric.ctl("volume", "snapshot", "shop-data")

    del operator.left[MACHINES][:APP_BLOCKS]
    with shop.new_fabric(plans(operator, "n3"), tag="cldisa") as fabric:
        operator.follow(fabric, MACHINES)
        assert shop.inside(fabric, "cat /data/rows") == "third\n"
        assert "rows" in operator.follow(fabric, NO_FABRIC)
        assert (operator.directory / "restored/rows").read_text() == "third\n"
        source = "s3://backups app/shop ./shop-source --endpoint https://s3.example.com --credentials-file s3.env"
        operator.run(fabric, f"cloudlessctl backup restore-files {source}")
        assert "a-secret-variable" in (operator.directory / "shop-source/variables.env").read_text()
    assert operator.has_followed(TARGET, KEY, NODE, DISK, SOME, EVERY, MACHINES, NO_FABRIC)


def test_data_keys_and_then_every_machine_are_lost(operator: Operator) -> None:
    nodes = plans(operator, "n1")
    with shop.new_fabric(nodes, tag="cldisb") as fabric:
        prepare(operator, fabric, nodes[0])
        (snapshot,) = (
            each["metadata"]["name"]
            for each in fabric.get("volumesnapshots")
            if each["spec"]["volume"] == "shop-data" and "://" in each["status"]["location"]
        )
        operator.words["SNAPSHOT"] = snapshot
        assert snapshot in operator.follow(fabric, FILE_BACK)
        assert "rows" in operator.follow(fabric, FILE_BACK)
        for section in (FILE_BACK, DATA):
            shop.inside(fabric, "echo mistake > /data/rows")
            operator.follow(fabric, section)
            assert rows(fabric) == ["first"] * 3
        assert (operator.directory / "rows").read_text() == "first\n"

        operator.run(fabric, "cloudlessctl compose down && cloudlessctl delete volume shop-data --wait")
        operator.follow(fabric, DATA)
        assert rows(fabric) == ["first"] * 3

        write(fabric, "pointed")
        for name in volumes(fabric):
            fabric.ctl("volume", "snapshot", name)
        fabric.ctl("backup", "target", "--wait", "--timeout", "60s")
        write(fabric, "mistake")
        assert "off-site" in operator.follow(fabric, APP, **{"yesterday 18:00": "now"})
        assert rows(fabric) == ["pointed"] * 3
        write(fabric, "first")

        shop.push(operator.registry, "2")
        fabric.ctl("app", "update-policy", "shop", "--settle", "2s")
        operator.run(fabric, "cloudlessctl app update shop --wait")
        assert shop.facts(fabric)[4] == "2"
        write(fabric, "migrated")
        operator.follow(fabric, APP)
        assert (rows(fabric), shop.facts(fabric)[4]) == (["first"] * 3, "1")

        write(fabric, "second")
        operator.words["/var/lib/cloudless/coordinator"] = str(fabric.coordinator_data())
        credentials = operator.directory / "s3.env"
        credentials.write_text(credentials.read_text().replace(PASSWORD, "a new password, as long"))
        operator.follow(fabric, KEYS)
        fabric.context_file.unlink()
        operator.follow(fabric, KEYS)

        fabric.ctl("app", "delete", "shop", "--volumes")
        fabric.wait_for(lambda: not fabric.get("volumes"), what="the deletion")
        operator.follow(fabric, APP)
        assert rows(fabric) == ["second"] * 3
        write(fabric, "third")
        operator.follow(fabric, NOW)
        expected = shop.facts(fabric)
        operator.follow(fabric, SNAPSHOTS)
        operator.follow(fabric, BACKUPS)

    del operator.left[MACHINES][APP_BLOCKS:]
    with shop.new_fabric(plans(operator, "n2"), tag="cldisb") as fabric:
        for section in (MACHINES, DRILL, MACHINES):  # restore, rehearse, protect
            operator.follow(fabric, section)
        assert (shop.facts(fabric), rows(fabric)) == (expected, ["third"] * 3)

    for each in operator.s3.client.list_objects_v2(Bucket="backups")["Contents"]:  # as with the stolen keys of a node
        operator.s3.client.put_object(Bucket="backups", Key=each["Key"], Body=b"pay us")
        operator.s3.client.delete_object(Bucket="backups", Key=each["Key"])
    with shop.new_fabric(plans(operator, "n4"), tag="cldisb") as fabric:
        operator.follow(fabric, OFFSITE)
        assert (shop.facts(fabric), rows(fabric)) == (expected, ["third"] * 3)
    assert operator.has_followed(TARGET, KEY, FILE_BACK, APP, DATA, KEYS, SNAPSHOTS, BACKUPS, MACHINES, OFFSITE)
