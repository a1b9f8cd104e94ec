"""A cloned and a restored disk, with real agents and volumes. test/sim/test_stale_copies.py has the variations."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from cloudless.agent.state import generation
from cloudless.agent.volumes.store import VolumeStore
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("clones")]

PI, COPY = AgentPlan("pi", 1), AgentPlan("copy", 2)
POOL = "persistent/.pool/disk.img"


@pytest.fixture
def fabric(tmp_path: Path) -> Iterator[LocalFabric]:
    """`pi` has the rows "new" in its volume, and `image` is its disk from when they were "old"."""
    require_containerd()
    with running_fabric(tmp_path / "f", tag="cl", agents=[PI], in_process_ctl=True) as local:
        apply_volume(local, "data", "pi")
        write_rows(local, "old")
        switch_off(local, PI)
        copy(data_of(local, PI), tmp_path / "image")
        stored = generation.read(data_of(local, PI) / "identity")
        local.start_agent(PI)
        until(lambda: generation.read(data_of(local, PI) / "identity").volumes != stored.volumes, what="a new mark")
        write_rows(local, "new")
        switch_off(local, PI)
        try:
            yield local
        finally:
            if data_of(local, COPY).exists():
                local.stop("agent-copy")
                local.purge_agent(COPY)


def data_of(fabric: LocalFabric, plan: AgentPlan) -> Path:
    return fabric.directory / "agents" / plan.name


def switch_off(fabric: LocalFabric, plan: AgentPlan) -> None:
    until(lambda: generation.read(data_of(fabric, plan) / "identity").volumes, what="a marked volume")
    fabric.stop(f"agent-{plan.name}")
    VolumeStore(data_of(fabric, plan)).unmount_all()


def copy(source: Path, target: Path) -> None:
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


def apply_volume(fabric: LocalFabric, name: str, node: str) -> None:
    volume = {"apiVersion": "cloudless.dev/v1", "kind": "Volume", "metadata": {"name": name}}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps({**volume, "spec": {"node": node, "protection": "none"}}))
    until(lambda: phases(fabric)[name] == "Ready", what="a ready volume")


def phases(fabric: LocalFabric) -> dict[str, str]:
    return {each["metadata"]["name"]: each["status"]["phase"] for each in fabric.get("volumes")}


def write_rows(fabric: LocalFabric, text: str) -> None:
    (file := fabric.directory / "rows").write_text(text)
    until(lambda: fabric.ctl("cp", str(file), "volume/data:/rows", check=False).returncode == 0, what="an upload")


def rows(fabric: LocalFabric, volume: str = "data") -> str:
    (file := fabric.directory / "rows").unlink(missing_ok=True)
    until(lambda: fabric.ctl("cp", f"volume/{volume}:/rows", str(file), check=False).returncode == 0, what="a download")
    return file.read_text()


def problems(fabric: LocalFabric) -> dict[str, str]:
    return {each["reason"]: each["nextStep"] for each in fabric.get("problems", "-A")}


@pytest.mark.soak
def test_a_clone_that_comes_first_is_held_back_and_becomes_a_new_node(fabric: LocalFabric, tmp_path: Path) -> None:
    copy(tmp_path / "image", data_of(fabric, COPY))
    fabric.start_agent(replace(COPY, settings={"node-name": "pi"}))
    assert "--new-identity" in until(lambda: problems(fabric).get("OlderDisk"), what="the clone's report")
    assert "is held back" in fabric.ctl("doctor", check=False).stdout
    assert "default/data would continue with older files" in fabric.ctl("node", "accept", "pi", check=False).stderr
    fabric.start_agent(PI)
    assert rows(fabric) == "new"
    assert "DuplicateIdentity" in problems(fabric)
    assert "its newer disk" in fabric.ctl("node", "accept", "pi", "--yes", check=False).stderr

    flags = [f"--{key}={value}" for key, value in fabric.purge_flags(COPY, data_of(fabric, COPY)).items()]
    renew = [str(fabric.programs / "cloudless-agent"), "new-identity", "--yes", *flags]
    assert "stop it first" in subprocess.run(renew, capture_output=True, text=True, check=False).stderr
    fabric.stop("agent-copy")
    (coordinator := data_of(fabric, COPY).with_name("coordinator") / "ca").mkdir(parents=True)
    assert "also has a coordinator" in subprocess.run(renew, capture_output=True, text=True, check=False).stderr
    coordinator.rmdir()
    assert "default/data" in subprocess.run(renew, capture_output=True, text=True, check=True).stdout
    (data_of(fabric, COPY) / "join.token").unlink(missing_ok=True)
    fabric.start_agent(COPY)
    (kept,) = until(lambda: phases(fabric).keys() - {"data"}, what="the clone's copy")
    assert phases(fabric) == {"data": "Ready", kept: "Unclaimed"}
    assert not {"DuplicateIdentity", "OlderDisk"} & problems(fabric).keys()
    apply_volume(fabric, kept, "copy")
    assert (rows(fabric), rows(fabric, kept)) == ("new", "old")


@pytest.mark.soak
def test_a_restored_disk_is_used_once_it_is_accepted(fabric: LocalFabric, tmp_path: Path) -> None:
    data_of(fabric, PI).rename(tmp_path / "newer")
    copy(tmp_path / "image", data_of(fabric, PI))
    fabric.start_agent(PI)
    until(lambda: "OlderDisk" in problems(fabric), what="the report")
    fabric.ctl("node", "accept", "pi", "--yes")
    assert rows(fabric) == "old"
    assert not {"DuplicateIdentity", "OlderDisk"} & problems(fabric).keys()


@pytest.mark.soak
def test_a_restored_volume_is_used_once_it_is_accepted(fabric: LocalFabric, tmp_path: Path) -> None:
    copy(tmp_path / "image" / POOL, data_of(fabric, PI) / POOL)
    fabric.start_agent(PI)
    assert "cloudlessctl volume accept data" in until(lambda: problems(fabric).get("OlderFiles"), what="the report")
    assert "older than" in fabric.ctl("cp", "volume/data:/rows", str(tmp_path / "rows"), check=False).stderr
    assert "nothing was changed" in fabric.ctl("volume", "accept", "data", check=False).stderr
    fabric.ctl("volume", "accept", "data", "--yes")
    assert rows(fabric) == "old"
    until(lambda: "OlderFiles" not in problems(fabric), what="the end of the problem")
