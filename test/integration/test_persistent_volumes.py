"""Persistent volumes with real containers, through the CLI."""

from __future__ import annotations

import io
import json
import os
import shutil
import stat
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.runtime.containerd.oci import idmap
from cloudless.agent.volumes.disk import filesystems
from cloudless.dev import mounts
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing import waiting
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.images.layered_image import Member, directory, symlink, write_image
from cloudless.testing.missing import missing
from cloudless.testing.storage.node_disk import shut_down

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("persistent-volumes"), pytest.mark.timeout(300)]

IMAGE = "cloudless.local/seeded:test"
NODE = AgentPlan("n1", 1, runtimes=("containerd",), settings={"owner-disk": "8Gi"})
MIB = 2**20


@pytest.fixture(scope="module")
def fabric() -> Iterator[LocalFabric]:
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    # Not in pytest's directory, which the users of a user namespace cannot enter.
    root = Path(tempfile.mkdtemp(prefix="cloudless-volumes-"))
    root.chmod(0o711)
    layer = [directory("data", mode=0o750, owner=1000), Member("data/seed", "from the image", mode=0o640, owner=1000)]
    with running_fabric(root, tag="clvol", agents=[NODE], in_process_ctl=True) as local:
        local.ctl("image", "import", str(write_image(root / "image.tar", IMAGE, layer, config={"User": "1000:1000"})))
        yield local
    assert mounts.mounted_below(root) == []
    assert not (root / "agents/n1/persistent").exists()
    shutil.rmtree(root)


def document(kind: str, name: str, spec: dict[str, Any]) -> str:
    return json.dumps({"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def manifest(name: str, *, size: str = "32Mi", source: Any = None, mount: Any = None, **more: Any) -> str:
    """A volume and a workload of one name. `more` is added to the workload's spec, or to its lists."""
    container = {
        "name": "main",
        "image": IMAGE,
        "command": ["sleep", "100000"],
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "128Mi"}},
        "volumeMounts": [{"name": "data", "mountPath": "/data", **(mount or {})}, *more.pop("mounts", ())],
    }
    spec = {
        "volumes": [{"name": "data", "persistent": {"name": name, **(source or {})}}, *more.pop("volumes", ())],
        "containers": [container],
        "termination": {"gracePeriod": "1ms"},
        **more,
    }
    return f"{document('Volume', name, {'size': size} if size else {})}\n---\n{document('Workload', name, spec)}\n"


def apply(fabric: LocalFabric, *manifests: str) -> None:
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "120s", stdin="---\n".join(manifests))


def shell(fabric: LocalFabric, name: str, script: str) -> str:
    return fabric.ctl("exec", f"workload/{name}", "--", "sh", "-c", script).stdout.strip()


def status(fabric: LocalFabric, name: str) -> dict[str, Any]:
    return dict(fabric.get("volume", name)[0]["status"])


until = partial(waiting.until, timeout_s=120, retry=(CloudlessError,))


def piped(fabric: LocalFabric, *arguments: str, stdin: bytes = b"") -> bytes:
    command = [Path(sys.executable).with_name("cloudlessctl"), f"--config={fabric.context_file}", *arguments]
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, check=True).stdout


def test_data_outlives_the_workload_and_a_reboot_without_a_coordinator(fabric: LocalFabric) -> None:
    apply(fabric, manifest("db"))
    assert shell(fabric, "db", "ls -A /data; stat -c '%u %a' /data /data/seed") == "seed\n1000 750\n1000 640"
    shell(fabric, "db", "rm /data/seed; echo rows >/data/rows; sync /data/rows")
    refused = fabric.ctl("delete", "volume", "db", check=False)
    assert (refused.returncode != 0, "used by workload db" in refused.stderr) == (True, True)
    assert "volume/db is kept" in fabric.ctl("delete", "-f", "-", "--wait", stdin=manifest("db")).stderr

    booted = manifest("db").replace('["sleep", "100000"]', '["sh", "-c", "echo >>/data/starts; exec sleep 100000"]')
    apply(fabric, booted)
    data = fabric.directory / "agents/n1/persistent" / status(fabric, "db")["uid"] / "mount/data"
    until(lambda: (data / "starts").exists() and (data / "starts").read_text() == "\n", what="the first start")
    fabric.stop_coordinator()
    try:
        fabric.kill("agent-n1")
        ctr = ["ctr", "--address", fabric.containerd_address, "--namespace", "clvol-n1", "task"]
        for task in subprocess.check_output([*ctr, "list", "-q"], text=True).split():
            subprocess.run([*ctr, "delete", "--force", task], check=True, capture_output=True)
        mounts.unmount_below(data.parents[2])
        assert not data.exists()
        fabric.start_agent(NODE)
        until(lambda: data.exists() and (data / "starts").read_text() == "\n\n", what="a second start")
    finally:
        fabric.start_coordinator()
    until(
        lambda: shell(fabric, "db", "ls /data; cat /data/rows"),
        lambda seen: seen == "rows\nstarts\nrows",
        what="the data",
    )

    said = fabric.ctl("delete", "-f", "-", "--volumes", "--wait", stdin=booted)
    assert "node n1 destroys its data" in said.stderr
    assert not data.parents[1].exists()
    assert "db" not in [volume["metadata"]["name"] for volume in fabric.get("volumes")]


def test_a_full_volume_fails_only_its_writer_and_can_grow(fabric: LocalFabric) -> None:
    apply(fabric, manifest("full", size="512Mi"), manifest("neighbour"))
    replicas = {each["id"] for each in fabric.get("replicas")}
    fill = "fallocate -l 380m /data/ballast; dd if=/dev/zero of=/data/more bs=1M count=100 2>&1; true"
    assert "No space left on device" in shell(fabric, "full", fill)
    assert shell(fabric, "full", "echo elsewhere >/dev/shm/file && cat /dev/shm/file") == "elsewhere"
    assert (
        shell(fabric, "neighbour", "dd if=/dev/zero of=/data/x bs=1M count=8 conv=fsync && echo written") == "written"
    )
    until(lambda: status(fabric, "full")["usedBytes"], lambda seen: seen > 480 * MIB, what="the report")
    described = fabric.ctl("describe", "volume", "full").stdout
    assert all(word in described for word in ("Ready", "n1", "512Mi", "%)"))

    assert "grows it in the background" in fabric.ctl("volume", "resize", "full", "640Mi").stderr
    until(lambda: status(fabric, "full")["nodeSizeBytes"], lambda seen: seen == 640 * MIB, what="growth")
    assert shell(fabric, "full", "dd if=/dev/zero of=/data/x bs=1M count=8 conv=fsync && echo written") == "written"
    assert "cannot shrink" in fabric.ctl("volume", "resize", "full", "512Mi", check=False).stderr
    after = fabric.get("replicas")
    assert {each["id"] for each in after} == replicas
    assert {(each["status"]["phase"], each["status"].get("restartCount", 0)) for each in after} == {("Ready", 0)}

    fabric.ctl("delete", "workloads", "--all", "--wait")
    assert "would destroy the data of" in fabric.ctl("delete", "volumes", "--all", check=False).stderr
    fabric.ctl("delete", "volumes", "--all", "--yes")


@pytest.mark.soak
def test_a_volume_without_a_size_is_thin_until_it_gets_one(fabric: LocalFabric) -> None:
    apply(fabric, manifest("thin", size=""))
    shell(fabric, "thin", "echo rows >/data/rows; fallocate -l 20m /data/more")
    until(lambda: status(fabric, "thin")["usedBytes"], lambda seen: seen == 20 * MIB, what="the report")
    assert fabric.ctl("get", "volume", "thin").stdout.splitlines()[1].split()[3:5] == ["auto", "20Mi"]

    fabric.ctl("volume", "resize", "thin", "64Mi")
    until(lambda: status(fabric, "thin")["message"], lambda seen: "rollout restart" in seen, what="the advice")
    fabric.ctl("rollout", "restart", "workload/thin")
    until(lambda: status(fabric, "thin")["nodeSizeBytes"], lambda seen: seen == 64 * MIB, what="its own file system")
    until(lambda: shell(fabric, "thin", "cat /data/rows"), lambda seen: seen == "rows", what="the data")
    assert "No space left" in shell(fabric, "thin", "fallocate -l 64m /data/large 2>&1; true")
    fabric.ctl("delete", "workload", "thin", "--volumes", "--wait")


def test_cp_reaches_a_volume_without_a_replica(fabric: LocalFabric, tmp_path: Path) -> None:
    for name in ("source", "restored"):
        fabric.ctl("volume", "create", name, "--size", "32Mi", "--node", "n1")
    tree = tmp_path / "tree"
    (tree / "owned").mkdir(parents=True, mode=0o700)
    (tree / "owned/rows").write_text("rows")
    (tree / "up").symlink_to("../../..")
    for path in (tree / "owned", tree / "owned/rows"):
        os.chown(path, 999, 3_000_000)
    fabric.ctl("cp", "-a", f"{tree}/.", "volume/source:/")
    (tmp_path / "added").write_text("added")
    fabric.ctl("cp", str(tmp_path / "added"), "volume/source:owned")
    assert "does not exist" in fabric.ctl("cp", "volume/source:/up/../volume.json", str(tmp_path), check=False).stderr

    piped(fabric, "cp", "-", "volume/restored:/", stdin=piped(fabric, "cp", "volume/source:/", "-"))
    with tarfile.open(fileobj=io.BytesIO(piped(fabric, "cp", "volume/restored:/", "-"))) as archive:
        owners = {member.name: (member.uid, member.gid) for member in archive}
        assert archive.getmember("owned").mode == 0o700
    assert owners == {".": (0, 0), "up": (0, 0)} | dict.fromkeys(
        ("owned", "owned/rows", "owned/added"), (999, 3_000_000)
    )
    fabric.ctl("cp", "volume/restored:owned/rows", str(tmp_path / "back"))
    assert (tmp_path / "back").read_text() == "rows"
    fabric.ctl("volume", "delete", "source", "restored")


def test_the_archive_of_a_volume_fits_a_volume_of_the_same_size(fabric: LocalFabric, tmp_path: Path) -> None:
    roots = []
    for name in ("full", "same"):
        fabric.ctl("volume", "create", name, "--size", "32Mi", "--node", "n1")
        fabric.ctl("cp", f"volume/{name}:/", str(tmp_path))  # the node mounts it
        (root,) = (fabric.directory / "agents/n1/persistent" / status(fabric, name)["uid"]).glob("*/data")
        roots.append(root)
    full, same = roots
    with (full / "a").open("wb") as file:
        file.write(os.urandom(12 * MIB))
        file.truncate(3 * 2**30)
    for name in "bc":
        os.link(full / "a", full / name)
    os.mknod(full / "deleted", stat.S_IFCHR | 0o600, 0)
    os.chown(full, 999, 999)
    attributes = {"trusted.overlay.opaque": b"y", "security.capability": b"\1\0\0\2\0\4" + bytes(14), "user.a": b"1"}
    for name, value in attributes.items():
        os.setxattr(full / "a", name, value)

    archive = piped(fabric, "cp", "volume/full:/", "-")
    assert len(archive) < 13 * MIB
    piped(fabric, "cp", "-", "volume/same:/", stdin=archive)
    for name in (".", "a", "c", "deleted"):
        for fact in ("st_mode", "st_uid", "st_size", "st_nlink", "st_mtime_ns"):
            assert getattr((same / name).stat(), fact) == getattr((full / name).stat(), fact), (name, fact)
    assert {name: os.getxattr(same / "b", name) for name in attributes} == attributes
    fabric.ctl("volume", "delete", "full", "same")


def test_a_large_directory_is_not_uploaded_over_files_that_were_restored(fabric: LocalFabric, tmp_path: Path) -> None:
    service = {"image": IMAGE, "command": "sleep 100000", "volumes": ["./data:/data"], "stop_grace_period": "0s"}
    (tmp_path / "compose.yaml").write_text(json.dumps({"name": "big", "services": {"big": service}}))
    (tmp_path / "data").mkdir()
    for name, text in (("data/large", "x" * MIB), ("data/db", "stale"), ("db", "restored")):
        (tmp_path / name).write_text(text)
    names = fabric.ctl("apply", "-f", str(tmp_path), "--dry-run=client", "-o", "name").stdout.split()
    (volume,) = (name for name in names if name.startswith("volume/"))
    create = ("volume", "create", volume.partition("/")[2], "--size", "32Mi", "--node", "n1")
    for is_restored, wanted in ((True, "restored"), (False, "stale")):
        fabric.ctl(*create)
        if is_restored:
            fabric.ctl("cp", str(tmp_path / "db"), f"{volume}:/")
        said = fabric.ctl("apply", "-f", str(tmp_path), "--take-over").stderr
        fabric.ctl("cp", f"{volume}:/db", str(tmp_path / "found"))
        assert ((tmp_path / "found").read_text(), "already has files" in said) == (wanted, is_restored)
        fabric.ctl("delete", "-f", str(tmp_path), "--volumes", "--wait")


def test_a_root_volume_in_a_user_namespace_refuses_writes_that_it_could_not_share(fabric) -> None:
    name, work = "rooted-users", {"name": "data", "mountPath": "/work", "subPath": "work"}
    context = {"hostUsers": False, "runAsUser": 0, "runAsNonRoot": False}
    apply(fabric, manifest(name, mount={"mountPath": "/", "subPath": "root"}, mounts=[work], securityContext=context))
    assert shell(fabric, name, "echo kept >/work/rows; cat /work/rows") == "kept"
    assert "Read-only" in shell(fabric, name, "mkdir /new 2>&1; true")
    fabric.ctl("delete", "workload", name, "--volumes", "--wait")


def test_replicas_share_a_root_in_which_the_images_files_are_read_only(fabric, tmp_path) -> None:
    image, name = "cloudless.local/rooted:test", "rooted"
    layer = [*map(directory, ("opt", "opt/tool", "work", "work/data", "empty")), Member("opt/tool/own", "the image's")]
    layer += [Member("work/data/hidden", ""), symlink("input", "/work/data"), symlink("opt/alias", "tool/own")]
    fabric.ctl("image", "import", str(write_image(tmp_path / "image.tar", image, layer, config={"User": "0"})))
    more = {"replicas": 2, "securityContext": {"hostUsers": True}}
    work = {"name": "data", "mountPath": "/work", "subPath": "work"}
    rooted = manifest(name, mount={"mountPath": "/", "subPath": "root"}, mounts=[work], **more)
    rooted = rooted.replace(IMAGE, image)
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "120s", "--erase-data", stdin=rooted)  # for two writers
    first, second = (each for each in fabric.ctl("get", "replicas", "-o", "name").stdout.split() if name in each)

    def run(replica: str, script: str) -> str:
        return fabric.ctl("exec", replica, "--", "sh", "-c", script).stdout.strip()

    run(first, "mkdir /new /opt/staging && echo old >/opt/staging/rows && echo 1 >>/new/log && echo x >/input/x")
    run(second, "rm -r /opt/staging && mkdir /opt/staging && echo new >/opt/staging/rows && echo 2 >>/new/log")
    fabric.kill("agent-n1")
    fabric.start_agent(NODE)
    until(lambda: run(second, "echo e >/empty/e; echo done"), what="the agent")
    assert run(first, "cat /opt/staging/rows /new/log /empty/e; ls /work/data; cat /opt/alias").split("\n") == [
        *("new", "1", "2", "e", "x", "the image's")
    ]
    refused = run(first, "for path in /opt/tool/own /opt/tool/more /bin/more /opt/alias; do touch $path; done 2>&1; :")
    assert refused.count("Read-only") == 4, refused
    fabric.ctl("delete", "workload", name, "--wait")
    fabric.ctl("cp", f"volume/{name}:/root/opt/staging/rows", str(tmp_path / "rows"))
    assert (tmp_path / "rows").read_text() == "new\n"
    fabric.ctl("delete", "volume", name, "--yes", "--wait")


def test_fs_group_copy_from_sub_path_and_read_only(fabric: LocalFabric) -> None:
    def version(text: str) -> str:
        return manifest(
            "files",
            source={"startEmpty": True, "copyFrom": "given"},
            securityContext={"fsGroup": 2000},
            volumes=[
                {"name": "given", "config": {"files": {"same": "1", "changing": text}}},
                {"name": "scratch", "ephemeral": {}},
            ],
            mounts=[
                {"name": "scratch", "mountPath": "/scratch"},
                {"name": "data", "mountPath": "/readable", "readOnly": True},
                {"name": "data", "mountPath": "/part", "subPath": "deep/part"},
            ],
        )

    apply(fabric, version("1"))
    script = "id -G; touch /data/own /scratch/own /part/own; stat -c %g /data/own /scratch/own /data/deep/part/own"
    assert shell(fabric, "files", script) == "1000 2000\n2000\n2000\n2000"
    assert "Read-only" in shell(fabric, "files", "echo edited >/data/same; touch /readable/x 2>&1; true")
    apply(fabric, version("2"))
    wanted = "edited\n2changing\ndeep\nown\nsame\nown"
    until(
        lambda: shell(fabric, "files", "cd /data; cat same changing; ls; ls /part"),
        lambda seen: seen == wanted,
        what="the update",
    )
    fabric.ctl("delete", "workload", "files", "--volumes")


def test_a_replica_whose_file_system_fails_is_stopped_and_continues_on_it(fabric: LocalFabric) -> None:
    apply(fabric, manifest("failing"))
    shell(fabric, "failing", "echo rows >/data/rows; sync /data/rows")
    shut_down(fabric.directory / "agents/n1/persistent" / status(fabric, "failing")["uid"] / "mount")
    until(lambda: "was mounted again" in fabric.ctl("get", "problems").stdout, what="the warning")
    assert "volume.failed" in fabric.ctl("events").stdout
    assert until(lambda: shell(fabric, "failing", "echo more >>/data/rows; cat /data/rows"), what="it") == "rows\nmore"
    fabric.ctl("delete", "workload", "failing", "--volumes")


@pytest.mark.soak
def test_owners_are_the_same_with_a_user_namespace(fabric: LocalFabric, tmp_path: Path) -> None:
    if why := idmap.why_not(tmp_path, state=Path(fabric.containerd_address).parent):
        missing(f"user namespaces: {why}")
    apply(fabric, manifest("mapped", securityContext={"hostUsers": False}))
    assert shell(fabric, "mapped", "echo rows >/data/rows; stat -c %u /data/seed /data/rows") == "1000\n1000"
    volume = fabric.directory / "agents/n1/persistent" / status(fabric, "mapped")["uid"]
    fabric.ctl("delete", "workload", "mapped", "--wait")
    assert (volume / "mount/data/rows").stat().st_uid == 1000
    assert mounts.mounted_below(volume) == [volume / "mount"]
    fabric.ctl("delete", "volume", "mapped")


@pytest.mark.soak
def test_each_ordinal_finds_its_own_volume_and_never_overlaps_its_predecessor(fabric: LocalFabric) -> None:
    # Each replica records its start, and its end after a slow shutdown.
    script = "trap 'sleep 1; echo end >>/data/log; exit' TERM; echo $(hostname) >>/data/log; sleep 100000 & wait"
    spec = json.loads(manifest("set", replicas=2, ordinals={}).split("---")[1])["spec"]
    spec["volumes"][0]["persistent"] = {"perReplica": {"size": "32Mi"}}
    spec["containers"][0]["command"] = ["sh", "-c", script]
    spec["termination"] = {"gracePeriod": "60s"}

    def logs() -> list[list[str]]:
        return [fabric.ctl("exec", name, "--", "cat", "/data/log").stdout.split() for name in ("set-0", "set-1")]

    apply(fabric, document("Workload", "set", spec))
    until(logs, lambda seen: seen == [["set-0"], ["set-1"]], what="the first starts")
    apply(fabric, document("Workload", "set", {**spec, "replicaLabels": {"version": "2"}}))
    until(logs, lambda seen: seen == [["set-0", "end", "set-0"], ["set-1", "end", "set-1"]], what="the update")
    assert status(fabric, "data-set-1")["attachments"] == [fabric.get("replica", "set-1")[0]["id"]]
    assert "1 (set-1)" in fabric.ctl("describe", "replica", "set-1").stdout
    fabric.ctl("delete", "workload", "set", "--volumes")
