"""Real programs of release 0.3: their fabric must pass through 0.4, their data opens, and their agents only upgrade."""

import json
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import psutil
import pytest

from cloudless import __version__
from cloudless.api.v1 import control_pb2
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.dev.fabric import AgentPlan
from cloudless.release import metadata
from cloudless.release.installation import BUNDLE, COORDINATOR, REQUEST, Installation
from cloudless.testing import releases
from cloudless.testing.fabric import running_fabric
from cloudless.testing.last_release import LAST, TOO_OLD

pytestmark = pytest.mark.timeout(600)

NEW = Path(sys.executable).parent
MESSAGE = f"must pass through 0.4 before {__version__}"
SECONDS = "86417"  # tells this test's replicas from all other processes
UPDATER = """
import pathlib, sys
from cloudless.release.installation import Installation
from cloudless.release.updater.driver import Updater
from cloudless.release.updater.systemd import Systemd
Updater(Installation(pathlib.Path(sys.argv[1])), Systemd()).run()
"""


def sleeper(name):
    spec = {"containers": [{"name": "main", "process": ["/bin/sleep", SECONDS]}]}
    return json.dumps({"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": spec})


def sleepers():
    return {each.pid for each in psutil.process_iter(["cmdline"]) if each.info["cmdline"] == ["/bin/sleep", SECONDS]}


def members(fabric):
    listed = fabric.call("ClusterService", "ListCoordinators", control_pb2.ListCoordinatorsRequest()).coordinators
    return {each.id: (each.version.partition("+")[0], each.schema) for each in listed if not each.removed}


def test_no_command_and_no_upgrade_by_hand_changes_a_fabric_of_0_3(tmp_path):
    old, key = TOO_OLD.programs(), releases.new_key(tmp_path)
    releases.tiny_release(tmp_path / "this", key, __version__)
    releases.tiny_release(tmp_path / "last", key, LAST.version)
    with running_fabric(
        tmp_path / "fabric", tag="clskip", agents=[], coordinators=3, with_containerd=False, programs=old
    ) as fabric:
        before = dict.fromkeys(("c1", "c2", "c3"), (TOO_OLD.version, 18))
        fabric.wait_for(lambda: members(fabric) == before, what="all announcements")

        fabric.programs = NEW
        for command in (
            ("upgrade", "--yes"),
            ("upgrade", "--yes", str(tmp_path / "this")),
            ("machine", "add", "localhost", "--role", "coordinator"),
            ("machine", "move", "localhost"),
            ("apply", "-f", "-"),
        ):
            refused = fabric.ctl(*command, check=False, stdin=sleeper("web"))
            assert (refused.returncode, MESSAGE in refused.stderr) == (1, True), refused.stderr
        assert MESSAGE not in fabric.ctl("upgrade", "--dry-run", str(tmp_path / "last"), check=False).stderr

        fabric.stop_coordinator("c3")
        fabric.spawn_coordinator("c3")
        assert fabric.wait_ended("coordinator-c3") == 1
        assert MESSAGE in fabric.log_file("coordinator-c3").read_text()

        fabric.programs = old
        fabric.start_coordinator("c3")
        fabric.wait_coordinator("c3")
        assert members(fabric) == before
        assert fabric.get("workloads") == []
        assert "no upgrade" in fabric.ctl("upgrade", "--status", check=False).stderr


def test_the_data_of_0_3_opens_and_its_agent_keeps_its_replica_but_gets_no_work_until_it_is_upgraded(tmp_path):
    node = AgentPlan("n1", 1, runtimes=("process",))
    with running_fabric(
        tmp_path / "fabric", tag="clold", agents=[node], with_containerd=False, programs=TOO_OLD.programs()
    ) as fabric:
        fabric.ctl("apply", "-f", "-", "--wait", stdin=sleeper("first"))
        (first,) = sleepers()

        fabric.programs = NEW
        fabric.stop_coordinator()
        fabric.start_coordinator()
        fabric.wait_coordinator()
        assert members(fabric) == {"c1": (__version__, SCHEMA)}
        fabric.wait_for(lambda: "Ready,Outdated" in fabric.ctl("get", "nodes").stdout, what="the old agent")
        assert "AgentOutdated" in fabric.ctl("get", "problems", "-o", "json").stdout

        fabric.ctl("apply", "-f", "-", stdin=sleeper("second"))
        fabric.wait_for(lambda: "outdated" in fabric.ctl("describe", "workload", "second").stdout, what="the cause")
        fabric.ctl("rollout", "status", "workload/first")
        assert sleepers() == {first}

        fabric.stop("agent-n1")
        fabric.start_agent(node)
        fabric.ctl("rollout", "status", "workload/second")
        assert len(sleepers() - {first}) == len(sleepers()) - 1 == 1
        assert "Outdated" not in fabric.ctl("get", "nodes").stdout


def this_python():
    """The files with which a tiny release has this tree's Python and code, at the release's own path."""
    site = Path(sysconfig.get_path("purelib"))
    return {
        "bin/python": f'#!/bin/bash\nexec -a "$0" {Path(sys.executable).resolve()} "$@"\n'.encode(),
        "pyvenv.cfg": Path(sys.prefix, "pyvenv.cfg").read_bytes(),
        f"{site.relative_to(sys.prefix)}/this.pth": f"import site; site.addsitedir({str(site)!r})\n".encode(),
    }


def install(root, key, version, role):
    installation = Installation(root)
    releases.tiny_release(installation.programs / "release.old", key, version)
    for link in (installation.current, installation.good):
        link.symlink_to("release.old")
    for path, content in ((installation.pin, key.root), (installation.units / f"cloudless-{role}.service", b"")):
        path.parent.mkdir(parents=True)
        path.write_bytes(content)
    return installation


def test_the_updater_of_0_3_refuses_this_release_on_a_coordinator(tmp_path):
    """An old client uploads the release, and the old fabric hands it to the first coordinator's updater."""
    key = releases.new_key(tmp_path)
    installation = install(tmp_path / "root", key, TOO_OLD.version, COORDINATOR)
    staged = installation.staging(COORDINATOR)
    release = releases.tiny_release(staged, key, __version__, files=this_python())
    shutil.copy(staged / release.bundle(metadata.this_architecture()).name, staged / BUNDLE)
    (staged / REQUEST).write_text('{"id": "1"}')

    subprocess.run([TOO_OLD.programs() / "python", "-I", "-c", UPDATER, installation.root], check=True, timeout=120)

    result = installation.record().results[COORDINATOR]
    assert (result.outcome, MESSAGE in result.message) == ("Refused", True), result
    assert installation.current.resolve().name == "release.old"


@pytest.mark.parametrize(
    ("role", "version", "from_source", "refused"),
    [
        ("coordinator", "0.3.0", False, True),
        ("coordinator", "0.1.0", True, True),
        ("coordinator", "0.4.0", False, False),
        ("coordinator", "0.4.0", True, False),
        ("agent", "0.2.0", False, False),
    ],
)
def test_the_installers_check_refuses_only_to_replace_an_outdated_coordinator(
    tmp_path, role, version, from_source, refused
):
    installation = install(tmp_path / "root", releases.new_key(tmp_path), version, role)
    if from_source:
        (installation.current / metadata.TARGETS).unlink()
        (installation.current / f"lib/python3.11/site-packages/cloudless-{version}.dist-info").mkdir(parents=True)
    new = installation.programs / "release.new"
    for name, content in this_python().items():
        (new / name).parent.mkdir(parents=True, exist_ok=True)
        (new / name).write_bytes(content)
    (new / "bin/python").chmod(0o755)
    for check in (("cloudless.release.updater", "--check"), ("cloudless.release.updater.installer", "check")):
        command = [new / "bin/python", "-I", "-m", *check]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        assert (done.returncode, MESSAGE in done.stderr) == (int(refused), refused), done.stderr
