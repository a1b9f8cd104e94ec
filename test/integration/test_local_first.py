"""Snapshots with real nodes and an off-site target that stops answering, and a drill beside the original."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from cloudless.testing.fakes import s3
from cloudless.testing.fixtures import registry as images
from cloudless.testing.storage import shop

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("local-first"), pytest.mark.timeout(600)]


def test_an_unreachable_target_delays_only_the_off_site_copy(tmp_path: Path) -> None:
    def refuse(verb: str, name: str) -> None:
        raise OSError

    bucket, keys = s3.MemoryObjects(), tmp_path / "s3.env"
    keys.write_text(f"AWS_ACCESS_KEY_ID={s3.KEY_ID}\nAWS_SECRET_ACCESS_KEY={s3.SECRET_KEY}\nPASSWORD={'p' * 16}")
    with (
        images.running(images.DebianRegistry(tmp_path / "registry")) as registry,
        s3.served(bucket) as at,
        shop.new_fabric(shop.node_plans(registry, ["n1"]), tag="cllof") as fabric,
    ):
        flags, answering = ("--endpoint", at.endpoint, "--credentials-file", str(keys)), bucket.before
        up = (
            "compose",
            "-f",
            str(shop.write_project(tmp_path / "shop", shop.push(registry, "1")) / "compose.yaml"),
            "up",
            "-d",
            "--wait",
        )
        fabric.ctl(*up)
        fabric.ctl("backup", "target", "s3://backups", *flags, "--cover", "apps", "--wait")
        shop.inside(fabric, "echo order > /data/rows && sync")

        bucket.before = refuse
        shop.push(registry, "2")
        fabric.ctl(*up, "--pull", "always")
        shop.inside(fabric, "echo ruined > /data/rows && sync")
        (*_, point) = json.loads(fabric.ctl("app", "restore-points", "shop", "-o", "json").stdout)["items"]
        assert (point["appRevision"]["number"], point["status"]["stored"]) == (1, "InFabric")
        (before,) = (part["snapshot"] for part in point["volumes"] if part["name"] == "shop-data")
        fabric.ctl("cp", f"snapshot/{before}:/rows", str(tmp_path / "rows"))
        assert (tmp_path / "rows").read_text() == "order\n"
        fabric.wait_for(
            lambda: "is not off-site yet" in fabric.ctl("backup", "status", "-o", "json").stdout,
            what="the warning",
            timeout_s=90,
        )

        bucket.before = answering
        shop.inside(fabric, "echo latest > /data/rows && sync")
        assert "The off-site target is up to date" in fabric.ctl("backup", "now").stdout
        fabric.ctl("-n", "drill", "backup", "restore-data", "s3://backups", "app/default/shop", *flags)
        assert shop.inside(fabric, "cat /data/rows", namespace="drill") == "latest\n"

        shop.inside(fabric, "echo awaited > /data/rows && sync")
        fabric.ctl("backup", "target", "--wait")
        fabric.ctl("backup", "restore-files", "s3://backups", "volume/default/shop-data", str(tmp_path / "out"), *flags)
        assert (tmp_path / "out/rows").read_text() == "awaited\n"
