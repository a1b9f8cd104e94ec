"""Apps return on a new fabric, from a real S3 server and the password."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.dev.fabric import LocalFabric
from cloudless.testing.fixtures import registry as images
from cloudless.testing.fixtures.seaweedfs import SECRET, ExternalS3, external_s3
from cloudless.testing.storage import shop

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("offsite"), pytest.mark.timeout(900)]

TIMEOUT = ("--timeout", "180s")
FACTS = ["in the volume", "in the image's volume", "uploaded", "a secret token", "1", "a-secret-variable"]


@pytest.fixture
def registry(tmp_path: Path) -> Iterator[images.DebianRegistry]:
    with images.running(images.DebianRegistry(tmp_path / "registry")) as running:
        yield running


@pytest.fixture
def s3(tmp_path: Path) -> Iterator[ExternalS3]:
    with external_s3(tmp_path / "s3") as running:
        running.create_bucket("backups")
        yield running


def manifests(*documents: tuple[str, str, dict[str, Any]]) -> str:
    def document(kind: str, name: str, body: dict[str, Any]) -> str:
        version = "v1" if kind == "Secret" else "cloudless.dev/v1"
        return json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **body})

    return "\n---\n".join(document(*each) for each in documents)


def start_shop(fabric: LocalFabric, project: Path) -> None:
    fabric.ctl("compose", "-f", str(project / "compose.yaml"), "up", "-d", "--wait")
    shop.inside(fabric, f'echo {FACTS[0]} > /data/rows && echo "{FACTS[1]}" > /image/rows && sync')


@pytest.mark.soak
def test_all_apps_return_on_a_new_fabric_with_one_command(
    registry: images.DebianRegistry, s3: ExternalS3, tmp_path: Path
) -> None:
    image = shop.push(registry, "1")
    project = shop.write_project(tmp_path / "shop", image)
    to = {"endpoint": s3.endpoint, "bucket": "backups", "prefix": "buckets", "secret": "offsite"}
    login = {"name": "LOGIN", "valueFrom": {"secretKeyRef": {"name": "login", "key": "word"}}}
    blog = manifests(
        ("Bucket", "photos", {"spec": {"snapshots": {"destination": to}}}),
        ("Workload", "blog", {"spec": {"containers": [{"name": "main", "image": image, "env": [login]}]}}),
    )
    with shop.new_fabric(shop.node_plans(registry, ["old"]), tag="cloffa") as fabric:
        start_shop(fabric, project)
        fabric.ctl("backup", "target", "s3://backups/home", *s3.flags)
        secrets = manifests(
            ("Secret", "login", {"stringData": {"word": "used"}}), ("Secret", "offsite", {"stringData": SECRET})
        )
        fabric.ctl("-n", "family", "apply", "-f", "-", stdin=secrets)
        fabric.ctl("-n", "family", "app", "apply", "blog", "-f", "-", stdin=blog)
        fabric.ctl("-n", "family", "bucket", "cp", str(project / "token.txt"), "s3://photos/first")
        fabric.ctl("-n", "family", "bucket", "snapshot", "photos")
        assert "It covers 2 apps and" in fabric.ctl("backup", "target", "--wait", *TIMEOUT).stdout
        (name,) = (
            each["metadata"]["name"]
            for each in fabric.get("volumesnapshots")
            if each["spec"]["volume"] == "shop-data" and "://" in each["status"]["location"]
        )
        assert "rows" in fabric.ctl("volume", "files", name).stdout

    for each in s3.client.list_objects_v2(Bucket="backups")["Contents"]:
        data = s3.client.get_object(Bucket="backups", Key=each["Key"])["Body"].read()
        assert not any(text in data for text in (b"secret", b"shop", b"volume"))
    shop.push(registry, "2")  # the data was written by version 1

    with shop.new_fabric(shop.node_plans(registry, ["new"]), tag="cloffa") as fabric:
        fabric.ctl("backup", "restore", "s3://backups", "--all", *s3.flags, *TIMEOUT)
        assert shop.facts(fabric) == FACTS
        assert shop.inside(fabric, "echo $LOGIN", workload="blog", namespace="family") == "used\n"
        fabric.ctl("-n", "family", "bucket", "cp", "s3://photos/first", str(tmp_path / "first"))
        assert (tmp_path / "first").read_text() == "a secret token\n"
        before = fabric.get("replicas")
        fabric.ctl("compose", "-f", str(project / "compose.yaml"), "up", "-d", "--wait")
        assert [each["id"] for each in fabric.get("replicas")] == [each["id"] for each in before]


@pytest.mark.soak
def test_volumes_that_were_restored_one_by_one_are_adopted_by_compose_up(
    registry: images.DebianRegistry, s3: ExternalS3, tmp_path: Path
) -> None:
    project = shop.write_project(tmp_path / "shop", shop.push(registry, "1"))
    with shop.new_fabric(shop.node_plans(registry, ["old"]), tag="cloffb") as fabric:
        start_shop(fabric, project)
        fabric.ctl("backup", "target", "s3://backups", *s3.flags, "--wait", *TIMEOUT)
    with shop.new_fabric(shop.node_plans(registry, ["new"]), tag="cloffb") as fabric:
        for each in json.loads(fabric.ctl("backup", "list", "s3://backups", *s3.flags, "-o", "json").stdout)["items"]:
            if each["kind"] == "volume":
                fabric.ctl("backup", "restore", "s3://backups", each["id"], *s3.flags, *TIMEOUT)
        fabric.ctl("compose", "-f", str(project / "compose.yaml"), "up", "-d", "--wait")
        assert shop.facts(fabric) == FACTS


@pytest.mark.soak
def test_damage_a_changed_password_and_a_versioned_bucket_are_reported(
    registry: images.DebianRegistry, s3: ExternalS3, tmp_path: Path
) -> None:
    s3.client.put_bucket_versioning(Bucket="backups", VersioningConfiguration={"Status": "Enabled"})
    to = {"endpoint": s3.endpoint, "bucket": "backups", "prefix": "home", "secret": "offsite"}
    (files := tmp_path / "files").mkdir()
    for number in range(10):
        (files / f"{number}.jpg").write_bytes(random.Random(number).randbytes(100_000))

    with shop.new_fabric(shop.node_plans(registry, ["n1"]), tag="cloffc") as fabric:

        def set_password(password: str) -> None:
            secret = manifests(("Secret", "offsite", {"stringData": SECRET | {"PASSWORD": password}}))
            fabric.ctl("apply", "-f", "-", stdin=secret)

        def problems() -> str:
            return fabric.ctl("get", "problems", "-o", "json", check=False).stdout

        def first_status() -> dict[str, Any]:
            return json.loads(fabric.ctl("get", "volumesnapshot/first", "-o", "json").stdout)["items"][0]["status"]

        def prune() -> None:
            fabric.ctl("volume", "snapshot", "album", "--name", "pruned", *TIMEOUT)
            fabric.ctl("delete", "volumesnapshot", "pruned")

        set_password(SECRET["PASSWORD"])
        volume = manifests(
            ("Volume", "album", {"spec": {"size": "32Mi", "node": "n1", "snapshots": {"destination": to}}})
        )
        fabric.ctl("apply", "-f", "-", "--wait", stdin=volume)
        fabric.ctl("cp", f"{files}/.", "volume/album:/")
        fabric.ctl("volume", "snapshot", "album", "--name", "first", *TIMEOUT)

        prune()
        fabric.wait_for(lambda: "BucketKeepsVersions" in problems(), what="the problem")
        assert "add a lifecycle rule for the prefix 'home/' with NoncurrentVersionExpiration" in problems()
        rule = {
            "ID": "old",
            "Status": "Enabled",
            "Filter": {"Prefix": "home/"},
            "NoncurrentVersionExpiration": {"NoncurrentDays": 30},
        }
        s3.client.put_bucket_lifecycle_configuration(Bucket="backups", LifecycleConfiguration={"Rules": [rule]})
        prune()
        fabric.wait_for(lambda: "BucketKeepsVersions" not in problems(), what="the problem's end")

        set_password("another password, as long")
        fabric.wait_for(lambda: "PasswordChanged" in problems(), what="the problem")
        assert "1 snapshot (first)" in fabric.ctl("doctor", check=False).stdout
        (album,) = (
            each
            for each in json.loads(fabric.ctl("backup", "status", "-o", "json").stdout)["data"]
            if each.get("name") == "album"
        )
        assert (album["protection"], "first" in album["warning"]) == ("Unprotected", True)
        set_password(SECRET["PASSWORD"])
        fabric.wait_for(lambda: "PasswordChanged" not in problems(), what="the problem's end")

        for name in ("second", "third", "fourth"):  # the last three are restored from the fabric, not from the bucket
            fabric.ctl("volume", "snapshot", "album", "--name", name, *TIMEOUT)
        fabric.wait_for(lambda: "local" not in first_status(), what="the end of the local copy")
        pack = max(s3.client.list_objects_v2(Bucket="backups")["Contents"], key=lambda each: each["Size"])["Key"]
        data = bytearray(s3.client.get_object(Bucket="backups", Key=pack)["Body"].read())
        data[150_000] ^= 1
        s3.client.put_object(Bucket="backups", Key=pack, Body=bytes(data))
        done = fabric.ctl("volume", "restore", "album", "first", "--yes", *TIMEOUT, check=False)
        assert (done.returncode, "1 file is damaged" in done.stderr, "kept as volume/album.kept-" in done.stderr) == (
            1,
            True,
            True,
        )
        fabric.ctl("cp", "volume/album:/.", str(now := tmp_path / "now"))
        (damaged,) = now.glob("*.damaged")
        assert [each.name for each in files.iterdir() if not (now / each.name).exists()] == [damaged.stem]
        assert all(each.read_bytes() == (files / each.name).read_bytes() for each in now.glob("*.jpg"))
