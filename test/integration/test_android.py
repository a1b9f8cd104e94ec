"""A phone under Android's rules joins with the line that `join` prints, and works."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
import wasmtime

from cloudless.agent.images import builtin_images
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.testing.android.device import PROGRAMS, Android, android
from cloudless.testing.android.rules import NEWEST, OLDEST, RELEASES
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures.lan import home_network, lan_fabric
from cloudless.testing.missing import require_program
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.xdist_group("android"), pytest.mark.timeout(400)]

BOX = "cloudless.local/box:1"
SMALL = {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "256Mi"}}
# Creates /data/f, reads its metadata, and prints "wasm" if both succeed.
MODULE = """(module
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_filestat_get" (func $stat (param i32 i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "\\10\\00\\00\\00\\05\\00\\00\\00f")
  (data (i32.const 16) "wasm\\n")
  (func (export "_start")
    (if (call $open (i32.const 3) (i32.const 0) (i32.const 8) (i32.const 1) (i32.const 1) (i64.const 64) (i64.const 0)
      (i32.const 0) (i32.const 32)) (then unreachable))
    (if (call $stat (i32.const 3) (i32.const 0) (i32.const 8) (i32.const 1) (i32.const 64)) (then unreachable))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 32)))))
"""
READ_OBJECT = (
    'curl -fsS --aws-sigv4 "aws:amz:$AWS_REGION:s3" -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY"'
    ' -H "x-amz-content-sha256: UNSIGNED-PAYLOAD" "$AWS_ENDPOINT_URL/$CLOUDLESS_BUCKET/notes/one" | uniq'
)
# As a phone's Wi-Fi, for an app without a MulticastLock.
NO_MULTICAST = "table ip wifi { chain in { type filter hook input priority 0; ip daddr 224.0.0.0/4 drop; }; }"


@pytest.fixture(scope="module")
def fabric(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalFabric]:
    require_program("proot")
    holder = AgentPlan("holder", 1, runtimes=("process",), labels={"storage.cloudless.io/gateway": "true"})
    directory = tmp_path_factory.mktemp("android")
    with running_fabric(directory, tag="cland", agents=[holder], with_containerd=False, in_process_ctl=True) as local:
        yield local


def device_of(fabric: LocalFabric, name: str) -> dict:
    return next(view["node"]["device"] for view in fabric.get("nodes") if view["node"]["id"] == name)


def runtimes(fabric: LocalFabric, name: str) -> dict[str, str]:
    """Returns the details of the runtimes that the node advertises."""
    found = device_of(fabric, name)["runtimes"]
    return {runtime["name"]: runtime.get("detail", "") for runtime in found if runtime.get("available")}


def start(fabric: LocalFabric, node: str, kind: str, container: dict, *, phase: str, **more: object) -> dict:
    """Runs the workload NODE-KIND there, and returns its replica once that is in the phase."""
    name = f"{node}-{kind}"
    fabric.ctl("label", "node", node, f"node={node}")
    if phase == "Succeeded":
        more |= {"type": "job", "completion": {"completions": 1}, "restartPolicy": {"policy": "Never"}}
    containers = [{"name": "main", "resources": SMALL, **container}]
    spec = {"placement": {"nodeSelector": {"node": node}}, "containers": containers, **more}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": spec}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))
    (replica,) = until(
        lambda: replicas(fabric, name),
        lambda found: any(replica.get("status", {}).get("phase") in (phase, "Failed") for replica in found),
    )
    assert replica["status"]["phase"] == phase, (replica["status"], fabric.ctl("logs", name, check=False))
    return replica


def replicas(fabric: LocalFabric, workload: str) -> list[dict]:
    return [replica for replica in fabric.get("replicas") if replica["workload"] == workload]


def restart_agent(fabric: LocalFabric, phone: Android, *command: str) -> None:
    phone.run(f"{PROGRAMS}/service", "stop")
    (started := phone.data / "listen.json").unlink()
    phone.run(*command)
    fabric.wait_for(started.exists, what="the agent to start")


@pytest.fixture(scope="module", params=[OLDEST, pytest.param(NEWEST, marks=pytest.mark.soak)])
def joined(fabric: LocalFabric, request: pytest.FixtureRequest) -> Iterator[tuple[Android, str, str]]:
    """The phone, its name, and the installer's output."""
    with android(request.param) as phone:
        name = f"android{request.param}"
        said = phone.join(fabric, name)
        fabric.ctl("label", "node", name, f"node={name}")
        until(lambda: runtimes(fabric, name), lambda found: "proot" in found)
        yield phone, name, said
    fabric.ctl("node", "remove", name, "--force")


def test_the_installer_asks_and_reports_what_ran(joined) -> None:
    phone, _, said = joined
    assert "This device has no sandbox for the fabric's work" in said
    assert "This node runs programs, container images and WebAssembly modules." in said
    assert "Programs and images have no sandbox here" in said
    assert "Termux:Boot" in said
    assert "sudo" not in said
    assert "pkg install -y glibc gcc-libs-glibc libseccomp-glibc" in phone.calls()
    assert list(phone.data.glob("trial*")) == []


def test_the_node_advertises_only_what_works(fabric, joined) -> None:
    _, name, _ = joined
    found = runtimes(fabric, name)
    assert set(found) == {"process", "proot", "wasm"}
    assert found["process"].startswith("no sandbox")
    features = {feature["name"] for feature in device_of(fabric, name)["features"] if feature.get("available")}
    assert features.isdisjoint({"process.files", "process.ipc", "process.secrets", "proot.ports", "proot.read-only"})
    assert features.isdisjoint(program.feature for program in builtin_images.PROGRAMS)


@pytest.mark.parametrize("image", [(), ("--image", BOX, "--allow-unsandboxed")], ids=["process", "image"])
def test_it_works_on_a_batch(fabric, joined, image, tmp_path: Path, monkeypatch) -> None:
    _, name, _ = joined
    if image:
        build_image(tmp_path / "box.tar", BOX, cmd=["/bin/sh"])
        fabric.ctl("image", "import", str(tmp_path / "box.tar"), "--node", name)
    (work := tmp_path / "work").mkdir()
    monkeypatch.chdir(work)
    for word in ("one", "two"):
        (work / word).write_text(f"{word}\n")
    script = "tr a-z A-Z <{} >loud; echo $CLOUDLESS_NODE"
    fabric.ctl("map", "one", "two", "--results", "out", "-l", f"node={name}", *image, "--", script)
    for word in ("one", "two"):
        assert (work / "out" / word / "loud").read_text() == f"{word.upper()}\n"
        assert (work / "out" / word / "stdout").read_text() == f"{name}\n"


@pytest.mark.parametrize("interpreter", ["/bin/bash -e", "/usr/bin/env bash", "/bin/sh"])
def test_a_script_runs_with_the_first_line_that_it_has_on_a_laptop(fabric, joined, interpreter, tmp_path, monkeypatch):
    _, name, _ = joined
    monkeypatch.chdir(tmp_path)
    Path("greet.sh").write_text(f'#!{interpreter}\necho "hello $1"\n')
    Path("greet.sh").chmod(0o755)
    done = fabric.ctl("map", "-l", f"node={name}", "--", "./greet.sh", "{}", stdin="a *\n")
    assert done.stdout == "hello a *\n"


def test_a_guest_makes_hard_links_if_proot_can_emulate_them(fabric, joined, tmp_path: Path) -> None:
    phone, name, _ = joined
    build_image(tmp_path / "box.tar", BOX, cmd=["/bin/sh"])
    fabric.ctl("image", "import", str(tmp_path / "box.tar"), "--node", name)
    container = {"image": BOX, "command": ["/bin/sh", "-c", "echo linked >/a; ln /a /b 2>&1 && cat /b; true"]}
    start(fabric, name, "links", container, phase="Succeeded", securityContext={"allowUnsandboxed": True})
    can_emulate = "--link2symlink" in phone.run("proot", "--help").stdout
    assert ("linked" if can_emulate else "Permission denied") in fabric.ctl("logs", f"{name}-links").stdout


def test_it_runs_a_module_that_uses_files(fabric, joined, tmp_path: Path) -> None:
    _, name, _ = joined
    (tmp_path / "m.wasm").write_bytes(wasmtime.wat2wasm(MODULE))
    fabric.ctl("image", "import", str(tmp_path / "m.wasm"), "--reference", "files", "--node", name)
    start(fabric, name, "module", {"module": "files"}, phase="Succeeded")
    assert fabric.ctl("logs", f"{name}-module").stdout == "wasm\n"


def test_it_reads_a_bucket(fabric, joined, tmp_path: Path, monkeypatch) -> None:
    phone, name, _ = joined
    monkeypatch.chdir(tmp_path)
    Path("note").write_text("from the bucket\n" * 10_000)
    fabric.ctl("bucket", "create", name)
    fabric.ctl("bucket", "cp", "note", f"s3://{name}/notes/one")
    assert fabric.ctl("map", f"s3://{name}/notes", "-l", f"node={name}", "--", "uniq {}").stdout == "from the bucket\n"
    assert any("cloudless.agent.storage.process" in process.info["cmdline"] for process in phone.processes())
    start(fabric, name, "reader", {"process": ["sh", "-c", READ_OBJECT]}, phase="Succeeded", bucket={"name": name})
    assert fabric.ctl("logs", f"{name}-reader").stdout == "from the bucket\n"


def test_cp_works_and_logs_are_kept(fabric, joined, tmp_path: Path) -> None:
    phone, name, _ = joined
    script = "ln -s /data/data/com.termux/files/home/.profile out; echo last words; exec sleep 600"
    replica = start(fabric, name, "sleeper", {"process": ["sh", "-c", script]}, phase="Ready")["id"]
    (tmp_path / "tree").mkdir()
    (tmp_path / "tree/file").write_text("content")
    os.link(tmp_path / "tree/file", tmp_path / "tree/link")
    fabric.ctl("cp", str(tmp_path / "tree"), f"{replica}:tree")
    fabric.ctl("cp", f"{replica}:tree", str(tmp_path / "back"))
    assert {path.name: path.read_text() for path in (tmp_path / "back").iterdir()} == {
        "file": "content",
        "link": "content",
    }
    assert (phone.home / ".profile").exists()
    assert "does not exist" in fabric.ctl("cp", f"{replica}:out", str(tmp_path / "out"), check=False).stderr
    assert fabric.ctl("exec", replica, "--", "cat", "tree/link").stdout == "content"

    fabric.ctl("scale", f"{name}-sleeper", "--replicas", "0")
    until(lambda: not (phone.data / "process" / replica).exists())
    assert fabric.ctl("logs", replica).stdout == "last words\n"
    assert [line for line in phone.log().splitlines() if '"level":"error"' in line.replace(" ", "")] == []


@pytest.mark.soak
def test_without_consent_a_new_node_runs_only_modules_and_an_old_one_goes_on(fabric) -> None:
    with android() as phone:
        said = phone.join(fabric, "wary", answer="")
        assert "This node runs WebAssembly modules." in said
        assert "It cannot run programs: this device has no sandbox" in said
        assert set(runtimes(fabric, "wary")) == {"wasm"}

        def sleepers() -> list[int]:
            return [process.pid for process in phone.processes() if process.info["cmdline"] == ["sleep", "77011"]]

        phone.agent("owner", "set", "--allow-unsandboxed", "true")
        start(fabric, "wary", "service", {"process": ["sleep", "77011"]}, phase="Ready")
        phone.agent("owner", "set", "--allow-unsandboxed", "false")
        until(lambda: not sleepers() and set(runtimes(fabric, "wary")) == {"wasm"})
        phone.agent("owner", "set", "--allow-unsandboxed", "true")
        until(sleepers)

        # An earlier release left no note, and had not asked.
        before = sleepers()
        (phone.data / "process.asks-owner").unlink()
        phone.agent("owner", "set", "--unset", "allow-unsandboxed")
        restart_agent(fabric, phone, ".termux/boot/cloudless-agent")
        start(fabric, "wary", "job", {"process": ["true"]}, phase="Succeeded")
        assert sleepers() == before != []
        assert runtimes(fabric, "wary")["process"].startswith("no sandbox")
        assert "processes run without a sandbox" in phone.agent("owner", "show")
        phone.agent("owner", "set", "--allow-unsandboxed", "false")
        until(lambda: not sleepers() and set(runtimes(fabric, "wary")) == {"wasm"})

        phone.run("sh", f"{PROGRAMS}/install", "--uninstall", "--purge")
        until(lambda: not phone.processes())
        assert list(phone.home.rglob("*cloudless*")) == []
        assert phone.calls()[-3:] == ["termux-wake-lock", "termux-wake-lock", "termux-wake-unlock"]


@pytest.mark.soak
@pytest.mark.parametrize("release", RELEASES)
def test_a_phone_finds_a_coordinator_that_has_moved(release: int, tmp_path: Path) -> None:
    with (
        home_network(tmp_path, ["c1", "n1"]) as lan,
        lan_fabric(tmp_path / "fabric", lan, methods="mdns") as fabric,
        android(release, enter=lan.enter("n1")) as phone,
    ):
        lan.run("n1", "nft", NO_MULTICAST)
        fabric.start_coordinator()
        phone.join(fabric, "n1", settings={"discovery": {"methods": ["mdns"]}, "owner": {}})
        fabric.stop_coordinator()
        address = lan.lease("c1")
        fabric.start_coordinator()

        def sessions() -> list[str]:
            return [line for line in phone.log().splitlines() if "session.established" in line]

        until(sessions, lambda found: f'"{address}:' in found[-1])


def test_termux_from_google_play_is_refused_before_anything_changes() -> None:
    installer = str(Path(__file__).resolve().parents[2] / "deployments/install")
    with android() as phone:
        version = {"TERMUX_VERSION": "googleplay.2026.02.11"}
        done = phone.run("sh", installer, "--role", "agent", environment=version, check=False)
        assert (done.returncode, "Install Termux from F-Droid" in done.stderr) == (1, True)
        assert list(phone.home.iterdir()) == []
