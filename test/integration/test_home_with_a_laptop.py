"""One stable machine with the coordinator, and a laptop that comes and goes. The stable machine is then lost."""

from __future__ import annotations

import json
import shutil
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from cloudless.backups.control_plane.recovery_key import FILE
from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.addresses import free_port
from cloudless.testing.containers.killing import kill_containers
from cloudless.testing.fixtures import registry as images
from cloudless.testing.storage import shop

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(900)]


def status(fabric: LocalFabric) -> dict[str, Any]:
    data = json.loads(fabric.ctl("backup", "status", "-o", "json").stdout)["data"]
    return dict(next(each for each in data if each.get("name") == "shop-data"))


def copies(fabric: LocalFabric) -> dict[str, str]:
    """The time of the newest snapshot in each place."""
    return {each["place"]: each["currentAtMs"] for each in status(fabric).get("copies", ())}


def snapshot(fabric: LocalFabric, text: str) -> str:
    """The file is too large for the coordinators' state, so its chunks must come from a node."""
    write = f"echo {text} > /data/rows; head -c 3000000 /dev/urandom > /data/big; sync; cat /data/* | md5sum"
    digest = shop.inside(fabric, write)
    fabric.ctl("volume", "snapshot", "shop-data", "--name", text)
    return digest


def test_the_copy_on_the_laptop_restores_after_the_loss_of_the_stable_machine(tmp_path: Path) -> None:
    with images.running(images.DebianRegistry(tmp_path / "registry")) as registry:
        project = shop.write_project(tmp_path / "shop", shop.push(registry, "1"))
        nas, laptop, replacement = (
            replace(each, labels={}) for each in shop.node_plans(registry, ["nas", "laptop", "new"])
        )
        port = free_port()
        laptop = replace(
            laptop, settings=laptop.settings | {"device-class": "laptop", "mesh-listen": f"0.0.0.0:{port}"}
        )
        with shop.new_fabric([nas], tag="clhome") as fabric, ExitStack() as added:
            for plan in (laptop, replacement):
                added.callback(fabric.purge_agent, plan)
                added.callback(fabric.stop, f"agent-{plan.name}")
            key = (fabric.coordinator_data() / FILE).read_text().split()[-1]
            fabric.ctl("backup", "defaults", "on")
            fabric.ctl("compose", "-f", str(project / "compose.yaml"), "up", "-d", "--wait")
            fabric.wait_for(lambda: status(fabric).get("checkedPercent") == 100, what="a test restore", timeout_s=120)
            assert (status(fabric)["protection"], list(copies(fabric))) == ("Unprotected", ["nas"])

            fabric.start_agent(laptop)
            snapshot(fabric, "first")
            fabric.wait_for(lambda: len({*copies(fabric).values()}) < len(copies(fabric)), what="a copy", timeout_s=120)
            first_ms = copies(fabric)["laptop"]
            fabric.stop("agent-laptop")
            digest = snapshot(fabric, "second")
            assert copies(fabric)["nas"] > copies(fabric)["laptop"] == first_ms
            assert "snapshot: laptop (unreachable for" in fabric.wait_for(
                lambda: "laptop" not in fabric.ready_nodes() and fabric.ctl("backup", "status").stdout,
                what="its absence",
            )

            fabric.start_agent(laptop)
            fabric.wait_for(lambda: copies(fabric)["laptop"] > first_ms, what="the next copy", timeout_s=120)
            index, recover = fabric.status().applied_index, ("backup", "restore-fabric", f"127.0.0.1:{port}")
            fabric.wait_for(
                lambda: json.loads(fabric.ctl(*recover, "--check", "-o", "json", stdin=key).stdout)["index"] >= index,
                what="a current recovery copy",
                retry=(CloudlessError,),
                timeout_s=120,
            )
            fabric.stop("agent-laptop")
            snapshot(fabric, "third")

            fabric.kill_coordinator()
            fabric.kill("agent-nas")
            kill_containers(fabric, "nas")
            shutil.rmtree(fabric.coordinator_data())
            fabric.start_agent(laptop)
            fabric.wait_for(
                lambda: fabric.ctl(*recover, "--data-dir", str(fabric.coordinator_data("c9")), stdin=key),
                what="the recovery",
                retry=(CloudlessError,),
                timeout_s=120,
            )
            fabric.context_file.unlink()
            fabric.start_coordinator("c9")
            fabric.start_agent(replacement)
            fabric.wait_for(lambda: sorted(fabric.ready_nodes()) == ["laptop", "new"], what="the nodes", timeout_s=180)
            assert "from snapshot second" in fabric.ctl("volume", "failover", "--node", "nas", "--yes").stdout
            assert shop.inside(fabric, "cat /data/* | md5sum") == digest


@pytest.mark.soak
def test_a_drain_moves_local_snapshots_with_their_volume_and_names_the_others(tmp_path: Path) -> None:
    with images.running(images.DebianRegistry(tmp_path / "registry")) as registry:
        project = shop.write_project(tmp_path / "shop", shop.push(registry, "1"))
        nas, new = (replace(each, labels={}) for each in shop.node_plans(registry, ["nas", "new"]))
        with shop.new_fabric([nas], tag="clhome") as fabric, ExitStack() as added:
            added.callback(fabric.purge_agent, new)
            added.callback(fabric.stop, "agent-new")
            up = ("compose", "-f", str(project / "compose.yaml"), "up", "-d", "--wait")
            fabric.ctl("backup", "defaults", "on")
            fabric.ctl(*up)
            snapshot(fabric, "leftover")
            fabric.ctl("delete", "app", "shop")
            fabric.wait_for(lambda: not fabric.get("replicas"), what="the end of the app")
            fabric.ctl("delete", "volume", "shop-data", "--yes")
            fabric.wait_for(lambda: "shop-data" not in fabric.ctl("get", "volumes").stdout, what="the deletion")
            fabric.ctl(*up)
            digest = snapshot(fabric, "first")
            shop.inside(fabric, "echo later > /data/rows")

            fabric.start_agent(new)
            fabric.wait_for(lambda: "new" in fabric.ready_nodes(), what="the second server")
            for command in (("drain", "nas"), ("node", "remove", "nas")):
                said = fabric.ctl(*command, check=False).stderr
                assert ("default/leftover" in said, "volume clone" in said, "/first" in said) == (True, True, False)
            fabric.ctl("volume", "clone", "leftover", "saved", "--node", "new")
            fabric.ctl("cp", "volume/saved:/rows", str(tmp_path / "rows"))
            assert (tmp_path / "rows").read_text() == "leftover\n"
            fabric.ctl("delete", "volumesnapshot", "leftover")
            fabric.wait_for(lambda: fabric.ctl("node", "remove", "nas"), what="the removal", retry=(CloudlessError,))
            fabric.kill("agent-nas")
            fabric.ctl("volume", "restore", "shop-data", "first", "--yes")
            assert shop.inside(fabric, "cat /data/* | md5sum") == digest
