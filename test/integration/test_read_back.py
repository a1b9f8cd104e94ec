"""Objects vanish from a real S3 server, or change there. The fabric notices, and makes whole copies again."""

from __future__ import annotations

import contextlib
import json
import time
from pathlib import Path

import pytest

from cloudless.s3.endpoint import S3Directory
from cloudless.testing.fixtures import registry as images
from cloudless.testing.fixtures.seaweedfs import SECRET, external_s3
from cloudless.testing.storage import shop

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.xdist_group("offsite"), pytest.mark.timeout(900)]


def test_each_kind_of_loss_is_found_and_followed_by_a_whole_snapshot(tmp_path: Path) -> None:
    with contextlib.ExitStack() as stack:
        registry = stack.enter_context(images.running(images.DebianRegistry(tmp_path / "registry")))
        s3 = stack.enter_context(external_s3(tmp_path / "s3"))
        s3.create_bucket("backups")
        objects = stack.enter_context(contextlib.closing(S3Directory(s3.location("backups"))))
        fabric = stack.enter_context(shop.new_fabric(shop.node_plans(registry, ["nas"]), tag="clread"))
        project = shop.write_project(tmp_path / "shop", shop.push(registry, "1"))
        fabric.ctl("compose", "-f", str(project / "compose.yaml"), "up", "-d", "--wait")
        digest = shop.inside(fabric, "head -c 20000000 /dev/urandom > /data/big; sync; md5sum < /data/big")
        fabric.ctl("backup", "target", "s3://backups", *s3.flags, "--wait", "--timeout", "120s")

        def offsite() -> list[dict]:
            own = (each for each in fabric.get("volumesnapshots") if each["spec"]["volume"] == "shop-data")
            return sorted((e for e in own if e["status"]["location"] != "fabric"), key=lambda e: int(e["status"]["id"]))

        def is_checked() -> bool:  # otherwise the first check could mend the damage
            check = fabric.get("volume", "shop-data")[0]["status"].get("check", {})
            return check.get("restored", {}).get("percent") == 100 and not check.get("nodeId")

        for how, prefix in (("delete", "packs/"), ("truncate", "packs/"), ("replace", "packs/"), ("delete", "roots/")):
            fabric.wait_for(is_checked, what="the test restore", timeout_s=120)
            before = offsite()[-1]
            stamps = objects.stamps(f"{before['status']['repository']}/")
            fabric.wait_for(lambda: time.time() * 1000 > max(at for _, at in stamps.values()) + 1000, what="a tick")  # noqa: B023
            ids = {name: name.partition(f"/{prefix}")[2][:19] for name in stamps}
            ours = [name for name in stamps if ids[name] == max(ids.values())]  # a snapshot of equal data adds no pack
            size, name = max((stamps[each][0], each) for each in ours)
            objects.delete(name) if how == "delete" else objects.put(name, bytes(size - (how == "truncate")))
            fabric.ctl("backup", "target", "--wait", "--timeout", "120s")
            lost, *later, new = (e for e in offsite() if int(e["status"]["id"]) >= int(before["status"]["id"]))
            assert not any(each["status"]["reason"] for each in (*later, new))  # the fabric's, and the command's
            assert (lost["metadata"]["name"], lost["status"]["reason"]) == (before["metadata"]["name"], "DataLost")
            fabric.ctl("cp", f"snapshot/{new['metadata']['name']}:/big", "volume/shop-data:/back")
            assert shop.inside(fabric, "md5sum < /data/back; rm /data/back") == digest
        assert "Lost" in fabric.ctl("volume", "snapshots", "shop-data").stdout
        assert "lost: roots/" in fabric.ctl("doctor", check=False).stdout

        to = {"endpoint": s3.endpoint, "bucket": "backups", "prefix": "buckets", "secret": "offsite"}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "offsite"}, "stringData": SECRET}
        bucket = {"apiVersion": "cloudless.dev/v1", "kind": "Bucket", "metadata": {"name": "photos"}}
        documents = (secret, bucket | {"spec": {"snapshots": {"destination": to}}})
        fabric.ctl("apply", "-f", "-", stdin="\n---\n".join(map(json.dumps, documents)))
        fabric.ctl("bucket", "cp", str(project / "token.txt"), "s3://photos/first")
        fabric.ctl("bucket", "snapshot", "photos")
        fabric.wait_for(
            lambda: "nodeId" not in fabric.ctl("get", "bucket", "photos", "-o", "json").stdout, what="its end"
        )
        fabric.ctl("backup", "target", "--wait", "--timeout", "120s")
        assert "is lost" not in fabric.ctl("events").stdout
        for name in objects.sizes("buckets/"):
            objects.delete(name)
        fabric.ctl("backup", "target", "--wait", "--timeout", "120s")
        assert "is lost" in fabric.ctl("events").stdout
        fabric.wait_for(lambda: any("/roots/" in each for each in objects.sizes("buckets/")), what="a new snapshot")
