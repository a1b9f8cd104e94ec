"""A cloned disk and a stolen laptop, on booted hosts. Runs as root in `make test-hosts`.

The tests build on each other, in the order of this file.
"""

import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.release import building, metadata
from cloudless.testing.fixtures import fleet as hosts
from cloudless.testing.fixtures.fleet import PASSWORD, Fleet
from cloudless.testing.waiting import until

pytestmark = pytest.mark.timeout(1800)

IDENTITY = "/var/lib/cloudless/agent/identity"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    assert not hosts.missing()
    release = building.ensure_release([metadata.this_architecture()], progress=print)
    with hosts.fresh_hosts(tmp_path_factory.mktemp("fleet"), nat=False) as started:
        # For the build: the key and the cache of this user.
        started.environment = {**os.environ, **started.environment, "HOME": str(Path.home())}
        started.form(release)
        yield started


def listed(fleet: Fleet, *arguments: str) -> list[dict]:
    return json.loads(fleet.ctl(*arguments, "-o", "json").stdout)["items"]


def reasons(fleet: Fleet) -> set[str]:
    return {each["reason"] for each in listed(fleet, "get", "problems", "-A")}


def test_a_removed_node_joins_again(fleet: Fleet) -> None:
    fleet.ctl("node", "remove", "pi", "--force")
    assert "--new-identity" in fleet.ctl("machine", "add", "pi", stdin=f"{PASSWORD}\n", check=False).stderr
    assert "node/pi is ready" in fleet.ctl("machine", "add", "pi", "--new-identity", stdin=f"{PASSWORD}\n").stdout


def test_a_clone_becomes_a_new_node_with_one_command(fleet: Fleet) -> None:
    fleet["pi"].run("systemctl", "stop", "cloudless-agent")
    fleet.ctl("node", "remove", "pi", "--force")
    archive = fleet["pc"].run("sh", "-c", f"tar -cC {IDENTITY} . | base64").stdout
    fleet["pi"].run("sh", "-c", f"base64 -d | tar -xC {IDENTITY}", stdin=archive)
    fleet["pi"].run("sed", "-i", "s/^node_name:.*/node_name: pc/", "/etc/cloudless/agent.yaml")
    fleet["pi"].run("systemctl", "start", "cloudless-agent")
    until(lambda: "DuplicateIdentity" in reasons(fleet), what="the clone's report")
    for _ in range(2):
        added = fleet.ctl("machine", "add", "pi", "--name", "pi-2", "--new-identity", stdin=f"{PASSWORD}\n")
        assert "node/pi-2 is ready" in added.stdout
    assert "keeps its identity" in added.stderr
    assert not {"DuplicateIdentity", "NotReady"} & reasons(fleet)


def test_the_procedure_for_a_stolen_laptop(fleet: Fleet, tmp_path: Path) -> None:
    stolen = str(shutil.move(fleet.environment["CLOUDLESS_CONFIG"], tmp_path / "stolen.yaml"))
    old_release = building.ensure_release([metadata.this_architecture()])
    fleet.environment["CLOUDLESS_RELEASE_KEY"] = str(tmp_path / "new-key.json")

    issued = fleet["vps"].run("cloudlessctl", "cluster", "admin-context", "--output", "-").stdout
    fleet.ctl("config", "import", "-", stdin=issued)
    assert "machine init on" in fleet.ctl("user", "revoke-credential", "--others", "--since", "6h").stdout
    assert "has been revoked" in fleet.ctl("--config", stolen, "get", "nodes", check=False).stderr

    fleet.ctl("machine", "trust", "vps", stdin=f"{PASSWORD}\n")
    until(lambda: "ReleaseKeysDiffer" in reasons(fleet), what="the machines with the old key")
    assert "not signed by the pinned key" in fleet.ctl("upgrade", str(old_release), "--yes", check=False).stderr
    for host in ("pc", "pi"):
        fleet.ctl("machine", "trust", host, stdin=f"{PASSWORD}\n")
    until(lambda: all(each["yours"] for each in listed(fleet, "machine", "trust")), what="the new key everywhere")
    fleet.ctl("upgrade", "--yes", timeout_s=1200)
    assert "ReleaseKeysDiffer" not in reasons(fleet)


def test_machine_init_works_after_admin_was_revoked(fleet: Fleet, tmp_path: Path) -> None:
    fleet.ctl("user", "put", "owner", "--role", "admin", "--out", str(tmp_path / "owner.yaml"))
    fleet.ctl("user", "revoke", "admin")
    fleet.ctl("machine", "init", "vps", stdin=f"{PASSWORD}\n")
    assert "user/owner" in fleet.ctl("user", "whoami").stdout
