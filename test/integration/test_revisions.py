"""Changes of images on a real node: what cannot start stops nothing, and what a rollback needs is kept."""

from __future__ import annotations

import json
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import BUSYBOX, build_image
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures import registry as registries
from cloudless.testing.fixtures.registry import DebianRegistry, make_image, make_layer, running

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.xdist_group("revisions"), pytest.mark.timeout(300)]

STILL_RUNS = "the previous version still runs"
SLEEP = ["/bin/busybox", "sleep", "1d"]


class Home:
    def __init__(self, fabric: LocalFabric, root: Path, public: DebianRegistry, private: DebianRegistry) -> None:
        self.fabric, self.ctl, self.root, self.public, self.private = fabric, fabric.ctl, root, public, private

    def push(self, name: str, tag: str, script: str = "", *, private: bool = False) -> str:
        command = ("/bin/busybox", "sh", "-c", f"{script}\nexec {' '.join(SLEEP)}")
        image = make_image([make_layer({"bin/busybox": BUSYBOX.read_bytes()})], command=command, compression="none")
        return (self.private if private else self.public).push(name, tag, image, headers=registries.basic_header())

    def load(self, name: str) -> str:
        reference = f"{self.public.address}/{name}"  # which does not have it
        build_image(self.root / "image.tar", reference, files={"/name": name}, entrypoint=SLEEP)
        self.ctl("image", "import", str(self.root / "image.tar"))
        return reference

    def up(self, project: str, image: str, *flags: str, service: str = "web", check: bool = True) -> Any:
        own = {"image": image, "volumes": ["data:/data"], "restart": "always", "stop_grace_period": "0s"}
        content = {"name": project, "services": {service: own}, "volumes": {"data": {}}}
        (file := self.root / "compose.yaml").write_text(
            json.dumps(content | {"x-cloudless": {"updates": {"settle": "1s"}}})
        )
        return self.ctl("compose", "-f", str(file), "up", "-d", *flags, check=check)

    def apply(self, name: str, image: str, *, check: bool = True, **more: Any) -> Any:
        spec = {"containers": [{"name": "main", "image": image}], "rollout": {"strategy": "Recreate"}, **more}
        spec["termination"] = {"gracePeriod": "1ms"}
        manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": spec}
        return self.ctl("apply", "-f", "-", "--wait", stdin=json.dumps(manifest), check=check)

    def inside(self, workload: str, script: str) -> str:
        return str(self.ctl("exec", f"workload/{workload}", "--", "/bin/busybox", "sh", "-c", script).stdout.strip())

    def replicas(self, workload: str) -> list[str]:
        return [
            each["id"]
            for each in self.fabric.get("replicas")
            if each["workload"] == workload and not each.get("stopping")
        ]


@pytest.fixture(scope="module")
def home() -> Iterator[Home]:
    require_containerd()
    root = Path(tempfile.mkdtemp(prefix="cloudless-revisions-"))
    root.chmod(0o711)
    guarded = DebianRegistry(root / "private", auth=registries.basic_auth(root / "auth"))
    with running(DebianRegistry(root / "public")) as public, running(guarded) as private:
        insecure = f"http://{public.address},http://{private.address}"
        settings = {"owner-disk": "16Gi", "device-class": "server", "registries-insecure": insecure}
        plans = [AgentPlan("n1", 1, runtimes=("containerd",), settings=settings)]
        with running_fabric(root, tag="clrev", agents=plans, in_process_ctl=True) as fabric:
            yield Home(fabric, root, public, private)
    shutil.rmtree(root)


def test_a_workload_runs_on_until_its_image_can_be_pulled(home: Home, unused_tcp_port: int) -> None:
    def log_in(password: str) -> None:
        home.ctl("delete", "secret", "login", check=False)
        server = ("--server", home.private.address, "--username", registries.USER)
        home.ctl("secret", "create", "registry", "login", *server, "--password-stdin", stdin=password)

    home.apply("plain", image := home.push("plain", "1"))
    before, private, secrets = home.replicas("plain"), home.push("plain", "2", private=True), [{"name": "login"}]
    log_in("wrong")
    for other in (f"{image}x", f"127.0.0.1:{unused_tcp_port}/plain:2", private):
        refused = home.apply("plain", other, imagePullSecrets=secrets, check=False)
        assert (refused.returncode, f"cannot get {other}" in refused.stderr, STILL_RUNS in refused.stderr) == (
            1,
            True,
            True,
        )
        assert home.replicas("plain") == before
    log_in(registries.PASSWORD)
    home.apply("plain", private, imagePullSecrets=secrets)
    assert home.replicas("plain") != before
    assert home.ctl("rollout", "history", "plain").stdout.count("failed: ") == 2


@pytest.mark.parametrize("service", ["web", "renamed"])
def test_an_app_runs_on_until_its_image_can_be_pulled(home: Home, service: str, unused_tcp_port: int) -> None:
    home.up(service, image := home.push(service, "1"))
    before = home.replicas(f"{service}-web")
    for other in (f"{image}x", f"127.0.0.1:{unused_tcp_port}/web:2"):
        refused = home.up(service, other, "--remove-orphans", service=service, check=False)
        assert (refused.returncode, STILL_RUNS in refused.stderr, home.replicas(f"{service}-web")) == (1, True, before)
    home.up(service, home.push(service, "1x"), "--remove-orphans", service=service)


def test_the_previous_version_starts_again_although_files_have_left_its_bind_mount(home: Home) -> None:
    """The second change leaves the new version without a secret."""
    (folder := home.root / "bound").mkdir()
    names = ("a.conf", "b.conf", "c.key", "d.key")
    for name in names:
        (folder / name).write_text(name)
        (folder / name).chmod(0o600 if name.endswith(".key") else 0o644)
    web = {"image": home.push("bound", "1"), "volumes": ["./bound:/bound"], "stop_grace_period": "0s"}

    def up(**more: Any) -> Any:
        (file := home.root / "compose.yaml").write_text(json.dumps({"name": "bound", "services": {"web": web | more}}))
        return home.ctl("compose", "-f", str(file), "up", "-d", "--wait", check=False)

    assert up().returncode == 0
    assert "bound-" in home.ctl("get", "secrets").stdout
    for removed in (("a.conf", "c.key"), ("d.key",)):
        for name in removed:
            (folder / name).unlink()
        assert up(mem_reservation="1024g").stderr.count(f"{STILL_RUNS}\n") == 1
        home.ctl("compose", "-p", "bound", "stop")
        home.ctl("compose", "-p", "bound", "start", check=False)  # it reports the failed rollout
        home.fabric.wait_for(
            lambda: STILL_RUNS in home.ctl("get", "workload", "bound-web", "-o", "wide").stdout, what="it"
        )
        assert tuple(home.inside("bound-web", "/bin/busybox ls /bound").split()) == names


@pytest.mark.parametrize("way", ["pull", "down", "stop"])
def test_the_data_from_before_another_image_can_be_restored(home: Home, way: str) -> None:
    home.up(way, home.push(way, "1"))
    home.inside(f"{way}-web", "echo rows >/data/db")
    if way != "pull":
        home.ctl("compose", "-p", way, way)
    home.up(way, home.push(way, "1" if way == "pull" else "2", "echo damaged >/data/db"), "--pull", "always")
    home.ctl("app", "rollback", way)
    assert home.inside(f"{way}-web", "/bin/busybox cat /data/db") == "damaged"
    assert "before revision 2" in home.ctl("app", "rollback", way, "--restore-data", "--dry-run").stdout
    home.ctl("cordon", "n1")
    refused = home.ctl("app", "rollback", way, "--restore-data", "--yes", check=False)
    home.ctl("uncordon", "n1")
    assert f"workload {way}-web could not start again" in refused.stderr
    home.ctl("app", "rollback", way, "--restore-data", "--yes")
    assert home.inside(f"{way}-web", "/bin/busybox cat /data/db") == "rows"


def test_a_fix_is_accepted_at_once_and_a_rollback_skips_the_failure(home: Home) -> None:
    home.up("fix", home.push("fix", "1"))
    home.up("fix", home.push("fix", "2", "exit 1"))
    home.fabric.wait_for(lambda: "Failed: workload" in home.ctl("app", "history", "fix").stdout, what="the verdict")
    home.up("fix", home.push("fix", "3"))
    assert "revision 2 is skipped" in home.ctl("app", "rollback", "fix").stderr


def test_a_one_off_with_a_new_image_waits_for_a_snapshot(home: Home) -> None:
    home.up("once", image := home.push("once", "1"))
    (file := home.root / "compose.yaml").write_text(file.read_text().replace(image, home.push("once", "2", "exit 0")))
    home.ctl("compose", "-f", str(file), "run", "--rm", "-T", "web", "/bin/busybox", "true")
    assert "once-data.before-" in home.ctl("volume", "snapshots").stdout


def test_pruning_keeps_what_a_revision_needs_and_no_registry_has(home: Home) -> None:
    images = [home.push("kept", "0", "true"), home.load("kept:1"), home.load("kept:2")]
    for image in images:
        home.up("kept", image)
    home.ctl("compose", "-p", "kept", "down")
    images.append(home.load("kept:unused"))
    home.ctl("image", "prune", "--unused-for", "0s")
    listed = home.ctl("image", "list", "--node", "n1").stdout
    assert [image in listed for image in images] == [False, True, True, False]
    home.ctl("app", "rollback", "kept")
    assert home.inside("kept-web", "/bin/busybox cat /name") == "kept:1"
