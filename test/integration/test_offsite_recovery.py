"""Every machine of a fabric is destroyed. PostgreSQL returns on a new one, from SeaweedFS and the password."""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.volumes.disk import filesystems
from cloudless.dev import mounts
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.seaweedfs import SECRET, ExternalS3, external_s3
from cloudless.testing.images.postgres_image import DATA, build_postgres_image
from cloudless.testing.missing import missing

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("offsite"), pytest.mark.timeout(900)]

IMAGE = "test.local/postgres:offsite"
TIMEOUT = ("--timeout", "300s")
ROWS = "select count(*), md5(string_agg(line, '' order by line)) from orders"


@contextlib.contextmanager
def new_fabric(image: Path) -> Iterator[LocalFabric]:
    """Nothing of it is left afterwards."""
    root = Path(tempfile.mkdtemp(prefix="cloudless-offsite-"))
    plans = [AgentPlan("n1", 1, runtimes=("containerd",), settings={"owner-disk": "4Gi", "device-class": "server"})]
    with running_fabric(root, tag="cloffs", agents=plans, in_process_ctl=True) as fabric:
        fabric.ctl("image", "import", str(image))
        yield fabric
    assert mounts.mounted_below(root) == []
    shutil.rmtree(root)


def deploy(fabric: LocalFabric, s3: ExternalS3) -> None:
    def document(kind: str, name: str, **body: Any) -> str:
        version = "v1" if kind == "Secret" else "cloudless.dev/v1"
        return json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **body})

    destination = {"endpoint": s3.endpoint, "bucket": "backups", "prefix": "home/fabric", "secret": "backups"}
    container = {
        "name": "db",
        "image": IMAGE,
        "env": [{"name": "POSTGRES_PASSWORD", "value": "example"}],
        "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"memory": "512Mi"}},
        "volumeMounts": [{"name": "data", "mountPath": DATA}],
    }
    volumes = [{"name": "data", "persistent": {"name": "db"}}]
    documents = (
        document("Secret", "backups", stringData=SECRET),
        document("Volume", "db", spec={"snapshots": {"maxPause": "60s", "destination": destination}}),
        document("Workload", "db", spec={"volumes": volumes, "containers": [container]}),
    )
    fabric.ctl("apply", "-f", "-", stdin="\n---\n".join(documents))


def query(fabric: LocalFabric, text: str) -> str:
    def answer() -> str:
        command = ("env", "PGPASSWORD=example", "psql", "-h", "127.0.0.1", "-U", "postgres", "-Atc", text)
        return fabric.ctl("exec", "workload/db", "--", *command).stdout.strip()

    return str(fabric.wait_for(answer, what="an answer of PostgreSQL", timeout_s=180, retry=(CloudlessError,)))


def names(s3: ExternalS3) -> list[str]:
    return [each["Key"] for each in s3.client.list_objects_v2(Bucket="backups")["Contents"]]


def versions(s3: ExternalS3) -> set[tuple[str, str]]:
    listed = s3.client.list_object_versions(Bucket="backups")
    return {(each["Key"], each["VersionId"]) for each in (*listed["Versions"], *listed.get("DeleteMarkers", ()))}


@pytest.mark.soak
def test_postgres_returns_on_a_new_fabric_from_a_locked_bucket_and_the_password(tmp_path: Path) -> None:
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    image = build_postgres_image(tmp_path / "postgres.tar", IMAGE)
    with external_s3(tmp_path / "s3") as s3:
        s3.create_bucket("backups", locked=True)
        with new_fabric(image) as fabric:
            deploy(fabric, s3)
            query(fabric, "create table orders as select md5(n::text) as line from generate_series(1, 20000) n")
            earlier = query(fabric, ROWS)
            fabric.ctl("volume", "snapshot", "db", "--name", "first", *TIMEOUT)
            query(fabric, "insert into orders values ('the last one')")
            latest = query(fabric, ROWS)
            fabric.ctl("volume", "snapshot", "db", "--name", "second", *TIMEOUT)
            fabric.ctl("volume", "snapshot", "db", "--name", "pruned", *TIMEOUT)
            fabric.ctl("delete", "volumesnapshot", "pruned")
            fabric.wait_for(lambda: sum("/roots/" in name for name in names(s3)) == 2, what="the prune", timeout_s=180)

        with new_fabric(image) as fabric:

            def backup(verb: str, *arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
                return fabric.ctl("backup", verb, "s3://backups", *arguments, *s3.flags, check=check)

            before = versions(s3)
            listed = json.loads(backup("verify", "-o", "json").stdout)["items"]
            assert [(each["source"], each["name"]) for each in listed] == [("db", "first"), ("db", "second")]
            assert all(each["files"] > 900 and each["sizeBytes"] > 2**24 for each in listed)
            backup("restore", "volume/db", *TIMEOUT)
            assert fabric.get("volumesnapshots") == fabric.get("secrets") == []
            deploy(fabric, s3)
            assert query(fabric, ROWS) == latest
            assert versions(s3) == before

            for key, _ in before:  # as with the stolen keys of a node
                s3.client.put_object(Bucket="backups", Key=key, Body=b"pay us")
                s3.client.delete_object(Bucket="backups", Key=key)
            assert "try --include-deleted" in backup("list", check=False).stderr
            assert "add --yes" in backup("restore", "first", "--include-deleted", check=False).stderr
            backup("restore", "first", "--include-deleted", "--yes", *TIMEOUT)
            assert query(fabric, ROWS) == earlier != latest
