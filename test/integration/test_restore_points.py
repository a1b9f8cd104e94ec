"""A restore point in a real S3 server brings an app back as it was: its data, size, protection and rules."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.ctl.output.times import instant
from cloudless.testing.fixtures import registry as images
from cloudless.testing.fixtures.seaweedfs import external_s3
from cloudless.testing.storage import shop

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("restore-points"), pytest.mark.timeout(900)]

BY_HAND = """
{apiVersion: cloudless.dev/v1, kind: NetworkPolicy, metadata: {name: closed},
  spec: {selector: {}, ingress: {allow: []}}}
---
{apiVersion: cloudless.dev/v1, kind: Volume, metadata: {name: outside}, spec: {size: 32Mi}}
"""


def test_an_app_returns_from_before_the_damage_with_its_size_protection_and_rules(tmp_path: Path) -> None:
    with (
        images.running(images.DebianRegistry(tmp_path / "registry")) as registry,
        external_s3(tmp_path / "s3") as s3,
        shop.new_fabric(shop.node_plans(registry, ["n1"]), tag="clpnt") as fabric,
    ):
        s3.create_bucket("backups")
        volumes = {"sized": {"x-cloudless": {"size": "16Mi"}}, "outside": {"external": True}}
        file = shop.write_project(tmp_path / "shop", shop.push(registry, "1"), **volumes) / "compose.yaml"

        def points() -> list[dict]:
            return json.loads(fabric.ctl("app", "restore-points", "shop", "-o", "json").stdout)["items"]

        def write(text: str) -> None:
            shop.inside(fabric, f"echo {text} > /data/rows && sync")
            fabric.ctl("volume", "snapshot", "shop-data", "--name", text)
            fabric.wait_for(
                lambda: text in (point := points()[-1])["volumes"][2].values() and "copy" in point, what="a copy"
            )

        def copied(kind: str, name: str) -> dict:
            return json.loads(fabric.ctl("-n", "copy", "get", kind, name, "-o", "json").stdout)["items"][0]["spec"]

        fabric.ctl("apply", "-f", "-", stdin=BY_HAND)
        fabric.ctl("compose", "-f", str(file), "up", "-d", "--wait")
        fabric.ctl("volume", "resize", "shop-sized", "48Mi")
        fabric.ctl("compose", "-f", str(file), "up", "-d", "--wait")
        (edited,) = fabric.get("workload", "shop-db")
        edited["spec"]["placement"] = {"nodeSelector": {GATEWAY_LABEL: "true"}}
        fabric.ctl("apply", "-f", "-", "--wait", stdin=json.dumps(edited))
        fabric.ctl("backup", "target", "s3://backups", *s3.flags)
        fabric.ctl("backup", "schedule", "@daily", "--keep", "30")
        fabric.ctl("backup", "target", "--wait")
        write("good")
        good = points()[-1]
        assert good["status"]["stored"] == "Offsite"
        at_ms = (int(good["copy"]["id"]) // 1000 + 1) * 1000  # --at is given in whole seconds
        fabric.wait_for(lambda: time.time() * 1000 > at_ms, what="the next second")
        write("ruined")

        said = fabric.ctl(
            "-n", "copy", "backup", "restore-data", "s3://backups", "app/shop", "--at", instant(at_ms), *s3.flags
        )
        assert (f"from copy {good['copy']['root'][:12]}" in said.stdout, "protection: " in said.stderr) == (True, True)
        assert shop.inside(fabric, "cat /data/rows", namespace="copy") == "good\n"
        assert int(shop.inside(fabric, "df -k /sized | tail -1", namespace="copy").split()[1]) > 32 * 1024
        assert "node" not in copied("volume", "outside")  # a pinned volume would get no default standby
        assert copied("snapshotschedule", "shop") == {"app": "shop", "snapshots": {"schedule": "@daily", "keep": 30}}
        assert "ingress" in copied("networkpolicy", "closed")
        assert copied("workload", "shop-db")["placement"]["nodeSelector"] == edited["spec"]["placement"]["nodeSelector"]

        def packs(snapshot: str) -> list[str]:
            status = fabric.get("volumesnapshot", snapshot)[0]["status"]
            prefix = f"{status['repository']}/packs/{int(status['id']):019}"
            return [each["Key"] for each in s3.client.list_objects_v2(Bucket="backups", Prefix=prefix)["Contents"]]

        def flip(key: str, offset: int) -> None:
            data = bytearray(s3.client.get_object(Bucket="backups", Key=key)["Body"].read())
            data[offset] ^= 1
            s3.client.put_object(Bucket="backups", Key=key, Body=bytes(data))

        # A point that the bucket has just lost does not stop the app.
        ruined, running = points()[-1], [each["id"] for each in fabric.get("replicas")]
        write("later")
        for key in packs("ruined"):
            s3.client.delete_object(Bucket="backups", Key=key)
        assert "cannot be restored" in fabric.ctl("app", "restore", "shop", ruined["id"], "--yes", check=False).stderr
        assert [each["id"] for each in fabric.get("replicas")] == running

        # Nor is it stopped if it could not start again.
        fabric.ctl("cordon", "n1")
        assert "could not start again" in fabric.ctl("app", "restore", "shop", good["id"], "--yes", check=False).stderr
        assert [each["id"] for each in fabric.get("replicas") if not each.get("stopping")] == running
        fabric.ctl("uncordon", "n1")

        # The snapshot that keeps the present data would share a damaged chunk.
        size = shop.inside(fabric, "head -c 300000 /dev/urandom > /data/photo; sync; cat /data/photo | wc -c")
        fabric.ctl("volume", "snapshot", "shop-data", "--name", "photo")
        flip(*packs("photo"), 100_000)
        extract = ("backup", "restore-files", "s3://backups", "photo", str(tmp_path / "x"), *s3.flags)
        assert "is damaged" in fabric.ctl(*extract, check=False).stderr
        fabric.ctl("app", "restore", "shop", good["id"], "--yes")
        assert shop.inside(fabric, "cat /data/rows") == "good\n"
        names = (each["metadata"]["name"] for each in fabric.get("volumesnapshots"))
        (kept,) = (name for name in names if name.startswith("shop-data.update-"))
        fabric.ctl("cp", f"snapshot/{kept}:/photo", str(tmp_path / "photo"))
        assert (tmp_path / "photo").stat().st_size == int(size)

        key = s3.client.list_objects_v2(Bucket="backups", Prefix="fabric-")["Contents"][-1]["Key"]
        flip(key, 200)
        rows = fabric.ctl("backup", "verify", "s3://backups", *s3.flags, check=False).stdout.splitlines()
        assert [row for row in rows if "control plane" in row and not row.endswith("ok")]
