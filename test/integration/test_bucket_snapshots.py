"""A bucket outlives its fabric in a real S3 server, and comes back with only the password."""

from __future__ import annotations

import json
import os
import random
import shutil
import signal

import pytest

from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.ctl.commands.backup import bucket_restore
from cloudless.errors import Unavailable
from cloudless.host import process_trees
from cloudless.testing.fixtures.seaweedfs import SECRET, external_s3
from cloudless.testing.storage.storage_fabric import storage_fabric

KEYS = ["a b+%41", "größe/日本語", "x//y", "x/../y", "/lead", "dir/", "line\nfeed"]
LARGE = random.Random(1).randbytes(bucket_restore.PART_BYTES + 2**21)


def contents(s3, bucket):
    """Everything that an S3 client sees of each version, newest first."""
    page, found = s3.list_object_versions(Bucket=bucket), []
    for each in page["Versions"]:
        version = {"Bucket": bucket, "Key": each["Key"], "VersionId": each["VersionId"]}
        got = s3.get_object(**version)
        headers = got["ResponseMetadata"]["HTTPHeaders"]
        stored = {k: v for k, v in headers.items() if k.startswith(("content-", "x-amz-meta-", "expires"))}
        tags = s3.get_object_tagging(**version)["TagSet"]
        found.append((each["Key"], each["IsLatest"], stored, tags, got["Body"].read()))
    return found, [(each["Key"], each["IsLatest"]) for each in page["DeleteMarkers"]]


def configure(ctl, external, **spec):
    to = {"endpoint": external.endpoint, "bucket": "backups", "prefix": "home/", "secret": "offsite"}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Bucket", "metadata": {"name": "photos"}}
    ctl("apply", "-f", "-", stdin=json.dumps(manifest | {"spec": spec | {"snapshots": {"keep": 1, "destination": to}}}))


def create_secret(ctl, directory):
    for name, value in SECRET.items():
        (directory / name).write_text(value)
    ctl("secret", "create", "generic", "offsite", *(f"--from-file={name}={directory / name}" for name in SECRET))


@pytest.mark.soak
def test_a_bucket_comes_back_on_a_new_fabric(tmp_path, monkeypatch):
    with external_s3(tmp_path / "s3") as external:
        external.create_bucket("backups")
        with storage_fabric(tmp_path / "old", tag="bsa", holders=1) as old:
            ctl, s3 = old.local.ctl, old.client()
            ctl("bucket", "create", "photos", "--versioning", "--quota", "1Gi")
            for key in (*KEYS, "deleted", "doc", "doc"):
                s3.put_object(Bucket="photos", Key=key, Body=random.randbytes(0 if key == "dir/" else 5000))
            s3.delete_object(Bucket="photos", Key="deleted")
            headers = {"ContentType": "text/plain", "ContentEncoding": "br", "Metadata": {"by": "me"}}
            raw = {"x-amz-meta-city": "Köln", "Expires": "0"}  # boto3 has no way to name these, but other clients do
            s3.meta.events.register("before-call.s3.PutObject", lambda params, **_: params["headers"].update(raw))
            s3.put_object(Bucket="photos", Key="doc", Body=b"secret plans", **headers)
            s3.put_object(Bucket="photos", Key="large", Body=LARGE, Tagging="a=b", **headers)
            assert "has no destination" in ctl("bucket", "snapshot", "photos", check=False).stderr

            create_secret(ctl, tmp_path)
            configure(ctl, external, versioning="enabled", quota="1Gi")
            old.local.wait_for(lambda: "; 1 kept" in ctl("describe", "bucket", "photos").stdout, what="the schedule")

            tags = {"TagSet": [{"Key": "a b", "Value": "ü+&="}]}
            s3.put_object_tagging(Bucket="photos", Key="doc", Tagging=tags)
            s3.put_object(Bucket="photos", Key="new", Body=b"since the first snapshot")
            second = json.loads(ctl("bucket", "snapshot", "photos", "-o", "json").stdout)
            assert (second["objects"], second["kept"]) == (len(KEYS) + 7, 1)
            assert second["transferredBytes"] < 20_000
            expected = contents(s3, "photos")
        shutil.rmtree(tmp_path / "old")

        stored = external.client.list_objects_v2(Bucket="backups")["Contents"]
        for each in stored:
            data = external.client.get_object(Bucket="backups", Key=each["Key"])["Body"].read()
            assert not any(text in data for text in (b"secret plans", b"photos", LARGE[:64]))

        with storage_fabric(tmp_path / "new", tag="bsb", holders=1) as new:
            ctl, s3 = new.local.ctl, new.client()

            def backup(verb, *arguments, check=True):
                return ctl("backup", verb, "s3://backups", *arguments, *external.flags, check=check)

            assert [each["name"] for each in json.loads(backup("list", "-o", "json").stdout)["items"]] == [
                second["latest"]
            ]
            backup("verify")
            backup("extract", "bucket/photos", str(files := tmp_path / "files"))
            assert [(files / name).read_bytes() for name in ("doc", "large")] == [b"secret plans", LARGE]
            assert (len(list(files.glob("_other_keys/*"))), (files / "deleted").exists()) == (3, False)

            write = bucket_restore._Uploads._write

            def interrupted(self, version, *arguments, **options):
                if version.headers.get("x-amz-meta-by"):  # after two of its key's three versions
                    raise Unavailable("the link is down")
                write(self, version, *arguments, **options)

            with monkeypatch.context() as patch:
                patch.setattr(bucket_restore._Uploads, "_write", interrupted)
                assert "is incomplete" in backup("restore", "bucket/photos", check=False).stderr
            backup("restore", "bucket/photos")
            assert contents(s3, "photos") == expected
            assert new.local.get("bucket", "photos")[0]["spec"]["quota"] == "1Gi"
            assert "is not empty" in backup("restore", "bucket/photos", check=False).stderr
            ctl("bucket", "create", "existing")
            assert 'quota: "1Gi"' in backup("restore", "bucket/photos", "--as", "existing").stderr


@pytest.mark.soak
def test_snapshots_report_each_fault_and_recover_from_it(tmp_path):
    """Into a bucket with Object Lock."""
    with external_s3(tmp_path / "s3") as external, storage_fabric(tmp_path / "f", tag="bsc", holders=2) as fabric:
        ctl, s3, bodies = fabric.local.ctl, fabric.client(), {f"k{n}": random.randbytes(300_000) for n in range(40)}

        def status():
            return fabric.local.get("bucket", "photos")[0]["status"]["snapshots"]

        def failure():
            done = ctl("bucket", "snapshot", "photos", check=False)
            assert done.returncode
            return done.stderr

        configure(ctl, external, replicationFactor=1)
        assert "secret default/offsite does not exist" in failure()
        create_secret(ctl, tmp_path)
        assert "NoSuchBucket" in failure()
        external.create_bucket("backups", locked=True)
        for key, body in bodies.items():
            s3.put_object(Bucket="photos", Key=key, Body=body)

        ctl("bucket", "snapshot", "photos", "--no-wait")
        os.kill(fabric.local.wait_for(lambda: workers(fabric), what="a worker", poll_s=0.02)[0], signal.SIGKILL)
        fabric.local.wait_for(lambda: "ended early" in status()["message"], what="its failure")

        fabric.kill_node("n2")
        assert "unreadable objects" in failure()
        assert not status()["latest"]
        assert "lacks" in ctl("backup", "verify", "s3://backups", *external.flags, check=False).stdout
        extract = ("backup", "extract", "s3://backups", "bucket/photos")
        assert "all others were written" in ctl(*extract, str(tmp_path / "some"), *external.flags, check=False).stderr
        fabric.start_node("n2")

        ctl("bucket", "snapshot", "photos", "--no-wait")
        fabric.local.wait_for(lambda: workers(fabric), what="a worker", poll_s=0.02)
        ctl("label", "node", "n2", f"{GATEWAY_LABEL}=true")
        fabric.kill_node("n1")
        fabric.local.start_agent(fabric.plans["n1"])
        fabric.local.wait_for(lambda: status()["latest"] and not status()["node"], what="a snapshot", timeout_s=240)
        assert (status()["kept"], status()["failures"]) == (1, 0)
        assert "add a lifecycle rule for the prefix 'home/'" in status()["message"]
        ctl(*extract, str(tmp_path / "all"), *external.flags)
        assert {each.name: each.read_bytes() for each in (tmp_path / "all").iterdir()} == bodies

        (tmp_path / "PASSWORD").write_text("another password, as long")
        ctl("secret", "create", "generic", "offsite", *(f"--from-file={name}={tmp_path / name}" for name in SECRET))
        listing = ("backup", "list", "s3://backups", *external.flags)
        fabric.local.wait_for(lambda: "another password" in ctl(*listing).stderr, what="a snapshot with the new one")


def workers(fabric):
    """The processes that the gateway's storage process has started."""
    return process_trees.children(fabric.storage_pid("n1"))


@pytest.mark.soak
def test_a_snapshot_starts_an_idle_storage_process(tmp_path):
    with (
        external_s3(tmp_path / "s3") as external,
        storage_fabric(tmp_path / "idle", tag="bsi", holders=1, agent_settings={"storage-idle-timeout": "1s"}) as idle,
    ):
        external.create_bucket("backups")
        ctl = idle.local.ctl
        ctl("bucket", "create", "photos")
        create_secret(ctl, tmp_path)
        idle.local.wait_for(lambda: not idle.metrics("n1")["cloudless_storage_process_running"], what="the stop")
        configure(ctl, external)
        idle.local.wait_for(lambda: "; 1 kept" in ctl("describe", "bucket", "photos").stdout, what="the schedule")
