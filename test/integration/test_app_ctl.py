"""`cloudlessctl app` with manifests and with the real `helm`, against a coordinator without nodes."""

from __future__ import annotations

import json
import os
import shutil
import stat
from pathlib import Path

import pytest

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.updates.state import AdvanceAppUpdate
from cloudless.core.secret import SecretRecord
from cloudless.ctl.resources.app.resource import STUB
from cloudless.errors import Unavailable
from cloudless.manifest.foreign.compose.files.dotenv import parse_dotenv
from cloudless.resources.app.git import AppGitState, troubles
from cloudless.resources.app.updates import AppUpdate, AppUpdatePhase, AppUpdateState, AppUpdateWorkload, in_progress
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.missing import missing

MANIFESTS = """
apiVersion: v1
kind: Secret
metadata: {{name: login}}
stringData: {{password: {password}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: data}}
spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: {name}}}
spec: {{containers: [{{name: main, image: "web:{version}", envFrom: [{{secretRef: {{name: login}}}}]}}]}}
"""
TEMPLATE = """
{{- $password := .Values.password | default (randAlphaNum 16) }}
{{- $ca := genSelfSignedCert "db" nil nil 365 }}
apiVersion: v1
kind: Secret
metadata: {name: db}
data:
  password: {{ $password | b64enc }}
  url: {{ printf "postgres://app:%s@%s/app" $password .Values.host | b64enc }}
  certificate: {{ $ca.Cert | b64enc }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations: {checksum/secret: {{ $password | sha256sum }}}
    spec: {containers: [{name: main, image: "db:1", envFrom: [{secretRef: {name: db}}]}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: erase, annotations: {helm.sh/hook: pre-delete}}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: "db:1"}]}}}
"""


class Fabric:
    def __init__(self, running):
        self.running = running

    async def ctl(self, *arguments, code=0, **options):
        done = await in_thread(self.running.admin_context, *map(str, arguments), **options)
        assert done.code == code, done
        return done.out + done.err

    @property
    def workloads(self):
        return {name: record for (_, name), record in self.running.store.snapshot.state.workloads.items()}

    def secret(self, name, namespace="default"):
        record = self.running.store.snapshot.state.table(SecretRecord)[namespace, name]
        return Envelope.of(self.running.coordinator.keyring).open(record)


@pytest.fixture
async def fabric(tmp_path):
    async with running_coordinator(tmp_path) as running:
        yield Fabric(running)


@pytest.fixture
def chart(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{Path(__file__).parents[2]}/build/helm/bin")
    if shutil.which("helm") is None:
        missing("helm is not installed; run scripts/setup --dev --system")
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("{apiVersion: v2, name: db, version: 1.0.0}")
    (tmp_path / "chart/values.yaml").write_text("{host: one, password: ''}")
    (tmp_path / "chart/templates/all.yaml").write_text(TEMPLATE)
    return tmp_path / "chart"


async def test_revisions_are_listed_compared_rolled_back_and_exported(fabric, tmp_path):
    async def apply(**values):
        (tmp_path / "shop.yaml").write_text(MANIFESTS.format(**values))
        return await fabric.ctl("app", "apply", "shop", "-f", tmp_path / "shop.yaml")

    assert "app/shop created, revision 1" in await apply(name="web", version=1, password="first-one")
    assert await apply(name="web", version=1, password="first-one") == "app/shop unchanged, revision 1\n"
    assert "workload/web deleted" in await apply(name="front", version=2, password="second-one")
    assert (await fabric.ctl("get", "apps")).splitlines()[1].split()[:5] == [
        "shop",
        "Progressing",
        "0/1",
        "2",
        "manifests",
    ]
    assert "workload/front" in await fabric.ctl("describe", "app", "shop")
    differences = await fabric.ctl("app", "diff", "shop", code=1)
    assert {"+  password: (changed)", "-  name: web", "+  name: front"} <= set(differences.splitlines())
    assert await fabric.ctl("app", "diff", "shop", "2", "2") == ""

    await fabric.ctl("app", "rollback", "shop", "--no-wait")
    assert (list(fabric.workloads), fabric.secret("login")) == (["web"], {"password": b"first-one"})
    listed = json.loads(await fabric.ctl("app", "history", "shop", "-o", "json"))["items"]
    assert [each["cause"] for each in listed] == ["app apply", "app apply", "rollback to 1"]

    await fabric.ctl("app", "export", "shop", tmp_path / "out", "--revision", "2")
    assert stat.S_IMODE((tmp_path / "out/resources.yaml").stat().st_mode) == 0o600
    assert "second-one" in next((tmp_path / "out/source").rglob("shop.yaml")).read_text()
    assert "is not empty" in await fabric.ctl("app", "export", "shop", tmp_path / "out", code=1)
    await fabric.ctl("app", "apply", "shop", "-n", "staging", "-f", tmp_path / "out/resources.yaml")
    assert fabric.secret("login", "staging") == {"password": b"second-one"}

    assert "app delete shop --volumes" in await fabric.ctl("delete", "app", "shop", "--volumes", code=2)
    assert "volume/data kept" in await fabric.ctl("app", "delete", "shop")
    assert "volume/data deleted" in await fabric.ctl("app", "delete", "shop", "-n", "staging", "--volumes")


def test_exported_variables_are_read_back_as_they_were():
    from cloudless.manifest.foreign.compose.files.dotenv import dotenv

    variables = {"A": "a\"b\\n$HOME ${X} #c\n\r'", "B": "", "C": " \\"}
    assert {name: value for name, (value, _) in parse_dotenv(dotenv(variables), lambda _: None).items()} == variables


async def test_apply_refuses_to_replace_the_values_of_a_charts_secret(fabric, tmp_path):
    async def apply(password, *flags, owner="Helm", chart="db-1", code=0):
        metadata = {"name": "db", "labels": {"app.kubernetes.io/managed-by": owner, "helm.sh/chart": chart}}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"password": password}}
        (tmp_path / "db.json").write_text(json.dumps(secret))
        return await fabric.ctl("apply", "-f", tmp_path / "db.json", *flags, code=code)

    assert "warning" not in await apply("first") + await apply("first") + await apply("first", chart="db-2")
    for flags in ((), ("--dry-run=server",)):
        said = await apply("second", *flags, code=1)
        assert ("would replace password of secret/db" in said, "--chart" in said) == (True, True)
    assert fabric.secret("db") == {"password": b"first"}
    await apply("second", "--erase-data")
    assert fabric.secret("db") == {"password": b"second"}
    await apply("second", owner="me")
    assert "warning" not in await apply("third", owner="me")


async def test_a_chart_keeps_its_generated_values(fabric, chart):
    apply = ("app", "apply", "db", "--chart", chart)
    await fabric.ctl(*apply)
    first = fabric.secret("db")
    assert (len(first["password"]), list(fabric.workloads)) == (16, ["db"])
    assert await fabric.ctl(*apply) == "app/db unchanged, revision 1\n"

    await fabric.ctl(*apply, "--set", "host=two")
    assert fabric.secret("db") == first | {"url": b"postgres://app:%s@two/app" % first["password"]}
    assert fabric.workloads["db"].generation == 2

    await fabric.ctl("app", "delete", "db")  # its volumes would stay, and need the password
    assert "secret/db stays as it is" in await fabric.ctl(*apply)
    assert "app/db unchanged" in await fabric.ctl(*apply)
    assert fabric.secret("db")["password"] == first["password"]

    (chart / "templates/all.yaml").write_text('{{ fail "no licence" }}')
    assert "no licence" in await fabric.ctl(*apply, code=2)


async def test_update_settings_change_one_at_a_time_and_an_unchecked_image_is_not_up_to_date(fabric):
    await fabric.ctl("app", "apply", "shop", "-f", "-", stdin=MANIFESTS.format(name="web", version=1, password="x"))
    policy = ("app", "update-policy", "shop")
    assert "updates on request" in await fabric.ctl(*policy)
    await fabric.ctl(*policy, "--schedule", "0 4 * * *", "--report-only", "--exclude-volume", "data")
    said = await fabric.ctl(*policy, "--restore-data", "--settle", "5m")
    assert all(
        each in said for each in ("reports new images at '0 4 * * *' UTC", "for 5m", "and the data", "excludes data")
    )
    assert "volume/dta does not exist" in await fabric.ctl(*policy, "--exclude-volume", "dta")
    assert "warning" not in await fabric.ctl(*policy, "--include-volume", "dta", "--exclude-volume", "data")
    assert "spec.updates.schedule" in await fabric.ctl(*policy, "--schedule", "nightly", code=2)
    left = await fabric.ctl(*policy, "--schedule", "off", "--include-volume", "data", "-o", "json")
    assert sorted(key for key, value in json.loads(left).items() if value not in ("", "0", 0, [])) == [
        "restoreData",
        "settleMs",
    ]
    assert "cannot check web:1" in await fabric.ctl("app", "update", "shop", code=1)
    assert "no update in progress" in await fabric.ctl("app", "update", "shop", "--cancel", code=1)
    assert "web:1: no ready node" in await fabric.ctl("describe", "app", "shop")


async def updating(fabric, tmp_path, phase, **fields):
    """Stores an update of a Compose project, whose replica finds no node. Returns the words for `compose`."""
    (tmp_path / "compose.yaml").write_text("{name: shop, services: {web: {image: 'web:1'}}}")
    compose = ("compose", "-f", tmp_path / "compose.yaml")
    await fabric.ctl(*compose, "up", "-d", "--wait-timeout", "1", code=6)
    store, watched = fabric.running.store, (AppUpdateWorkload("shop-web", "Running"),)
    update = AppUpdate(1, store.snapshot.index, phase, workloads=watched, phase_since_ms=store.now_ms(), **fields)
    await store.propose(AdvanceAppUpdate("default", "shop", 2**40, AppUpdateState((update,))), actor="test")
    return compose


async def test_compose_down_is_refused_during_a_restore_before_it_stops_anything(fabric, tmp_path):
    compose = await updating(fabric, tmp_path, AppUpdatePhase.RECOVERING, undoes_revision=1)
    assert "cannot be changed now: update 1 runs the old version" in await fabric.ctl(*compose, "down", code=1)
    assert not fabric.workloads["shop-web"].stopped_by


async def test_the_dry_run_of_an_undo_succeeds_and_changes_nothing(fabric, tmp_path):
    compose = await updating(fabric, tmp_path, AppUpdatePhase.SUCCEEDED)
    (tmp_path / "compose.yaml").write_text("{name: shop, services: {web: {image: 'web:2'}}}")
    await fabric.ctl(*compose, "up", "-d", "--wait-timeout", "1", code=6)
    for flags in ((), ("--yes",)):
        said = await fabric.ctl("app", "rollback", "shop", "--restore-data", "--dry-run", *flags)
        assert ("would return to before revision 2" in said, "--yes" in said) == (True, False)
    assert "update 2" not in await fabric.ctl("describe", "app", "shop")


async def test_the_wait_for_an_update_outlasts_an_outage_of_the_coordinators(fabric, tmp_path, monkeypatch):
    await updating(fabric, tmp_path, AppUpdatePhase.RECOVERING, undoes_revision=1)
    get, outages = type(STUB).get, [Unavailable("no coordinator answers")] * 2

    def unreliable(*arguments):
        if outages:
            raise outages.pop()
        return get(*arguments)

    monkeypatch.setattr(type(STUB), "get", unreliable)
    said = await fabric.ctl("app", "update", "shop", "--cancel", code=1)
    assert (said.count("still waiting for app/shop"), "cancelled it" in said) == (1, True)


def test_a_commit_that_waits_for_an_update_is_not_blamed_on_the_credentials():
    git = AppGitState(fetch_error=str(in_progress("default", "shop", "update 1 stops the app")))
    assert [step for _, _, step in troubles(git, "shop")] == ["the commit is applied after the update"]
