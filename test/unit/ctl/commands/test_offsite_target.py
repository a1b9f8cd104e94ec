"""`backup target`, and `backup restore` of apps, with a real coordinator and a bucket in memory."""

import json
import re

import pytest

from cloudless.api.v1 import session_pb2
from cloudless.backups.repository import app_copies
from cloudless.backups.repository.about import About, external_key
from cloudless.backups.repository.repository import Repository
from cloudless.coordinator.apps.offsite import copying, saving
from cloudless.coordinator.volumes.core.suspension import SuspendOffsiteTarget
from cloudless.coordinator.volumes.snapshots.external.imports import ExternalSnapshot, ImportVolumeSnapshot
from cloudless.core.model import Role
from cloudless.core.spec import Metadata
from cloudless.ctl.commands.backup import image_restore
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.testing.addresses import free_port
from cloudless.testing.fakes import s3
from cloudless.testing.waiting import until

pytestmark = pytest.mark.slow

PASSWORD, OTHER_PASSWORD = "correct horse battery staple", "another password, as long"
SHOP = """
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {word: first}}
---
{apiVersion: cloudless.dev/v1, kind: Workload, metadata: {name: web}, spec: {replicas: 0, containers: [{name: web,
  image: "web:1", ports: [{containerPort: 80}], envFrom: [{secretRef: {name: login}}]}]}}
---
{apiVersion: cloudless.dev/v1, kind: Service, metadata: {name: web}, spec: {workload: web, ports: [{port: 80}]}}
---
{apiVersion: cloudless.dev/v1, kind: Ingress, metadata: {name: web}, spec: {rules: [{host: a.example, service: web,
  port: 80}]%s}}
"""


@pytest.fixture
def bucket():
    return s3.MemoryObjects()


@pytest.fixture
def backup(ctl, bucket, tmp_path, monkeypatch):
    monkeypatch.setattr(saving, "PERIOD_S", 0.02)
    monkeypatch.setattr(copying, "PERIOD_S", 0.02)
    monkeypatch.setattr("cloudless.ctl.commands.backup.copies._POLL_S", 0.02)
    with s3.served(bucket) as location:

        def run(
            verb, *arguments, url="s3://backups/home", password=PASSWORD, key_id=s3.KEY_ID, endpoint=location.endpoint
        ):
            file = tmp_path / "s3.env"
            file.write_text(f"AWS_ACCESS_KEY_ID={key_id}\nAWS_SECRET_ACCESS_KEY={s3.SECRET_KEY}\nPASSWORD='{password}'")
            return ctl(
                "backup", verb, url, *map(str, arguments), "--endpoint", endpoint, "--credentials-file", str(file)
            )

        yield run


@pytest.fixture
def apply(ctl, tmp_path):
    def run(*command, text=SHOP % ""):
        (tmp_path / "in.yaml").write_text(text)
        outcome = ctl(*command, "-f", str(tmp_path / "in.yaml"))
        assert outcome.code == 0, outcome

    return run


def items(outcome):
    assert outcome.code == 0, outcome
    return json.loads(outcome.out)["items"]


def test_each_fault_of_a_target_has_its_own_error_and_changes_nothing(ctl, backup, bucket):
    def refuse_deletions(verb, name):
        if verb == "delete":
            raise OSError

    assert "check the access key" in backup("target", key_id="another").err
    assert "check the bucket's name" in backup("target", url="s3://misspelt").err
    assert "at least 16 characters" in backup("target", password="short").err
    assert "that its server is running" in backup("target", endpoint=f"http://127.0.0.1:{free_port()}").err
    assert "target.schedule" in backup("target", "--schedule", "often").err
    bucket.before = refuse_deletions
    assert "cannot delete" in backup("target").err
    assert "has no off-site target" in ctl("backup", "target").out


def test_a_repeated_command_changes_only_what_it_names(ctl, backup, tmp_path):
    def target():
        return json.loads(ctl("backup", "target", "-o", "json").out)["target"]

    assert "a new target needs" in ctl("backup", "target", "--keep-days", "90").err
    backup("target", "--keep-days", "180", "--schedule", "@daily", "--region", "eu-west-1")
    first = target()
    assert "No setting has changed" in backup("target").out
    assert target() == first

    outcome = ctl("backup", "target", "--keep-days", "90")
    assert "Changed the retention from 180 days to 90 days" in outcome.out
    assert all(text in outcome.out for text in ("eu-west-1", "@daily", "s3://backups/home"))
    assert "falls from 180 to 90 days, which deletes older snapshots" in outcome.err
    assert target() == first | {"keepDays": 90}

    file = tmp_path / "s3.env"
    file.write_text(file.read_text().replace(PASSWORD, OTHER_PASSWORD))
    assert "Changed PASSWORD." in ctl("backup", "target", "--credentials-file", str(file)).out
    assert [target()[key] for key in ("keepDays", "schedule")] == [90, "@daily"]
    assert "from @daily to hourly" in ctl("backup", "target", "--schedule", "hourly").out
    assert "needs its own keys" in ctl("backup", "target", "--endpoint", "http://127.0.0.1:1").err


def test_only_an_admin_sets_it_and_no_user_can_read_or_borrow_its_keys(ctl, control, backup, bucket, apply, tmp_path):
    assert backup("target", "--cover", "apps").code == 0
    assert not bucket.stored
    status = ctl("backup", "target", "-o", "json").out
    assert not any(text in status for text in (PASSWORD, s3.SECRET_KEY))
    assert items(ctl("get", "secrets", "-A", "-o", "json")) == []

    control.act_as("olga", (Role.OPERATOR, "default"))
    assert "admin" in backup("target").err
    spec = {"snapshots": {"destination": json.loads(status)["target"]["destination"]}}
    volume = {"apiVersion": "cloudless.dev/v1", "kind": "Volume", "metadata": {"name": "mine"}, "spec": spec}
    (tmp_path / "volume.json").write_text(json.dumps(volume))
    assert "is not a valid name" in ctl("apply", "-f", str(tmp_path / "volume.json")).err


def test_an_app_returns_with_its_present_secrets_and_restrictions(ctl, control, backup, apply, tmp_path):
    apply("app", "apply", "shop")
    by_hand = (SHOP % ", allowFrom: [10.0.0.0/8]").replace("first", "changed").split("---")
    labelled = re.sub(r"metadata: \{", "metadata: {labels: {cloudless.dev/app: shop}, ", "---".join(by_hand[::3]))
    apply("apply", text=labelled)
    assert "It covers 1 app" in backup("target", "--wait").out
    assert "exists, and nothing of it was changed" in backup("restore", "app/shop").err

    control.advance(1000)
    ctl("app", "delete", "shop")
    until(lambda: "(deleted)" in backup("list").out, what="the mark")
    outcome = backup("restore", "--all")
    assert "app/default/shop was deleted, and is left out" in outcome.err
    outcome = backup("restore", "app/shop")
    assert "app/shop restored in namespace default" in outcome.out, outcome
    used = re.search(r"using snapshot (\w+)", outcome.err)[1]  # the restored app may have a newer copy by now
    assert "restored already" in backup("restore", used).err
    assert ctl("backup", "target", "--wait").code == 0
    assert backup("extract", "app/shop", out := tmp_path / "out").code == 0
    assert "Y2hhbmdlZA==" in (out / "resources.yaml").read_text()
    assert [each.read_text() for each in out.glob("source/**/*.yaml")] == [SHOP % ""]
    for _ in range(2):
        assert items(ctl("get", "ingress", "web", "-o", "json"))[0]["spec"]["allowFrom"] == ["10.0.0.0/8"]
        apply("app", "apply", "shop")


def test_a_copy_with_a_wider_audience_needs_consent_and_its_refusal_leaves_nothing(ctl, control, backup, apply):
    apply("app", "apply", "shop", text=(SHOP % "").rpartition("---")[0])
    assert ctl("domain", "add", "shop", "b.example", "--network", "10.0.0.0/8", "--no-wait").code == 0
    backup("target", "--wait")
    wide = [each["id"] for each in items(backup("list", "-o", "json")) if each["kind"] == "app"][-1]
    assert ctl("domain", "add", "shop", "b.example", "--network", "10.9.0.0/24", "--replace", "--no-wait").code == 0
    control.advance(1000)
    ctl("app", "delete", "shop")
    assert "--allow-wider" in backup("restore", wide).err
    assert items(ctl("get", "apps", "-o", "json")) == []
    assert (outcome := backup("restore", wide, "--allow-wider", "--no-wait")).code == 0, outcome


def test_a_new_password_gets_new_copies_and_a_failure_is_a_problem(ctl, backup, bucket, apply):
    apply("app", "apply", "shop")
    backup("target", "--wait")
    assert "password has changed" not in backup("target").err
    assert "need the earlier password" in backup("target", "--wait", password=OTHER_PASSWORD).err
    for password in (PASSWORD, OTHER_PASSWORD):
        assert sum(each["source"] == "shop" for each in items(backup("list", "-o", "json", password=password))) == 1

    def lose_writes(verb, name):
        # The copy of the control plane must succeed, because `--wait` reports whichever failure comes first.
        if verb == "get" and "/roots/" in name:
            bucket.stored.pop(name, None)

    bucket.before = lose_writes
    apply("app", "apply", "shop", text=(SHOP % "").replace("first", "second"))
    assert "cannot copy app default/shop" in ctl("backup", "target", "--wait").err
    assert "OffsiteCopyFailed" in ctl("get", "problems", "-o", "json").out
    assert "has no off-site target" in ctl("backup", "target", "--remove").out


def test_a_restored_fabric_takes_over_only_after_its_buckets_are_filled(ctl, control, backup):
    """Afterwards the restore cannot continue, so the bucket would stay half empty."""
    assert ctl("bucket", "create", "photos").code == backup("target").code == 0
    control.propose(SuspendOffsiteTarget(5))
    refused = ctl("backup", "target", "--take-over")
    assert refused.code != 0
    assert "bucket default/photos is incomplete" in refused.err
    assert ctl("label", "bucket", "photos", "cloudless.dev/restoring-").code == 0
    assert "Resumed the off-site copies" in ctl("backup", "target", "--take-over").out


def test_a_clone_without_a_node_keeps_its_source_when_its_app_adopts_it(ctl, control, apply):
    to = SnapshotDestination("https://s3.example.com", "", "backups", "", "s3")
    found = ExternalSnapshot(to, "5f" * 16, 7, "ab" * 32, "data", 1000, 4096, 2, 2**30)
    control.propose(ImportVolumeSnapshot(Metadata("old", "default"), found))
    assert ctl("volume", "clone", "old", "data").code == 0
    apply("app", "apply", "shop", text="{apiVersion: cloudless.dev/v1, kind: Volume, metadata: {name: data}, spec: {}}")
    (volume,) = items(ctl("get", "volume", "data", "-o", "json"))
    assert (volume["metadata"]["labels"]["cloudless.dev/app"], volume["spec"]["source"]) == (
        "shop",
        {"snapshot": "old"},
    )


def test_a_lost_copy_of_an_app_is_written_again(control, backup, bucket, apply):
    apply("app", "apply", "shop")
    backup("target", "--wait", "--cover", "apps")
    (name,) = bucket.stored
    bucket.stored[name] = bytes(len(bucket.stored[name]))
    assert backup("target", "--wait").code == 0
    assert len(bucket.stored) == 2
    bucket.stored.clear()
    control.advance(600_000)
    until(lambda: bucket.stored, what="a new copy")


def test_a_restore_of_all_apps_names_the_volumes_that_it_leaves(ctl, backup, bucket, apply):
    def store(name):
        directory = name.encode().hex().ljust(32, "0")
        objects = s3.MemoryObjects()
        about = About(kind="volume", namespace="default", source=name, source_created_at_ms=1, taken_at_ms=5)
        app_copies.write(Repository(objects, external_key(PASSWORD.encode(), directory)), b"", about)
        bucket.stored.update({f"home/{directory}/{key}": data for key, data in objects.stored.items()})

    store("jelly")
    command = "`cloudlessctl backup restore-data s3://backups/home volume/default/jelly -n default --endpoint http"
    assert command in backup("restore", "--all").err
    store("data")
    apply("app", "apply", "shop", text="{apiVersion: cloudless.dev/v1, kind: Volume, metadata: {name: x}, spec: {}}")
    backup("target", "--wait")
    assert ctl("app", "delete", "shop", "--volumes").code == 0
    apply("app", "apply", "blog")
    backup("target", "--wait")
    until(lambda: "(deleted)" in backup("list").out, what="the mark")
    assert ctl("backup", "target", "--remove").code == ctl("app", "delete", "blog").code == 0
    outcome = backup("restore", "--all", "--no-wait")
    assert (command in outcome.err, outcome.err.count("is left out, because")) == (True, 2), outcome
    assert (outcome.code, "app/blog restored" in outcome.out, "2 more sources" in outcome.err) == (1, True, True)


PUBLISHED = SHOP.replace("ports: [{port: 80}]", "ports: [{port: 80, nodePort: 8080}]").replace(
    "{containerPort: 80}", "{containerPort: 80, hostPort: 9090}"
)


def test_a_drill_runs_beside_its_original_without_its_routes_and_ports(ctl, backup, apply):
    def spec(namespace, kind):
        return items(ctl("-n", namespace, "get", kind, "web", "-o", "json"))[0]["spec"]

    apply("app", "apply", "shop", text=PUBLISHED % "")
    assert ctl("domain", "add", "shop", "b.example", "--anyone", "--no-wait").code == 0
    backup("target", "--wait")
    outcome = backup("restore", "app/default/shop", "-n", "drill", "--no-wait")
    assert (outcome.code, "without its published ports, routes" in outcome.err) == (0, True), outcome
    assert [len(items(ctl("-n", each, "get", "ingresses", "-o", "json"))) for each in ("default", "drill")] == [2, 0]
    assert [spec(each, "service")["ports"][0].get("nodePort") for each in ("default", "drill")] == [8080, None]
    assert "hostPort" not in spec("drill", "workload")["containers"][0]["ports"][0]


def test_a_failed_restore_leaves_no_empty_app(ctl, backup, apply, monkeypatch):
    def fail(*_):
        raise FailedPrecondition("the node has gone")

    apply("app", "apply", "shop")
    backup("target", "--wait")
    monkeypatch.setattr(image_restore, "restore", fail)
    assert "the node has gone" in backup("restore", "app/default/shop", "-n", "drill").err
    assert [items(ctl("-n", "drill", "get", kind, "-o", "json")) for kind in ("apps", "secrets")] == [[], []]


@pytest.mark.parametrize(("flags", "code"), [((), 1), (("--start-empty",), 0)])
def test_an_app_whose_bucket_has_no_snapshot_is_not_restored_in_full(ctl, backup, apply, flags, code):
    apply(
        "app", "apply", "shop", text="{apiVersion: cloudless.dev/v1, kind: Bucket, metadata: {name: photos}, spec: {}}"
    )
    backup("target", "--wait", "--cover", "apps")
    assert ctl("backup", "target", "--remove").code == ctl("app", "delete", "shop").code == 0
    outcome = backup("restore", "app/shop", "--no-wait", *flags)
    assert (outcome.code, "bucket/photos is empty" in outcome.err) == (code, bool(code)), outcome


def test_an_app_that_is_pinned_to_an_absent_node_is_pinned_to_a_present_one(ctl, control, backup, apply):
    control.add_node("new")
    with control.node("new") as node:
        node.device.owner.accepting, node.device.owner.volume_bytes = True, 2**40
        node.device.features.add(name="containerd.volumes", available=True)
    apply(
        "app",
        "apply",
        "shop",
        text=(SHOP % "").replace("replicas: 0", "replicas: 0, placement: {nodeSelector: {node: old}}"),
    )
    backup("target", "--wait")
    outcome = backup("restore", "app/shop", "-n", "other", "--no-wait")
    assert (outcome.code, "runs on new, because node old is gone" in outcome.err) == (0, True), outcome
    (workload,) = items(ctl("-n", "other", "get", "workloads", "-o", "json"))
    assert workload["spec"]["placement"]["nodeSelector"] == {"node": "new"}


@pytest.mark.parametrize(("stored", "is_missing"), [("web:demo", False), ("web:other", True)])
def test_a_restore_misses_only_an_image_that_no_node_has(stored, is_missing):
    images = [session_pb2.ImageInfo(reference=f"cloudless.local/{stored}", digest="sha256:ab")]
    assert (
        image_restore.absent_images(["cloudless.local/web:demo"], images) == ["cloudless.local/web:demo"] * is_missing
    )
    images = [session_pb2.ImageInfo(reference="docker.io/library/web:latest", digest="sha256:ab")]
    assert image_restore.absent_images(["web", "db@sha256:ab", "web@sha256:cd"], images) == ["web@sha256:cd"]
