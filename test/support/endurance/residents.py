"""The work that stays in the fabric while the model test's projects come and go. Each method checks its guarantees."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import ssl
from collections import defaultdict
from collections.abc import Callable
from contextlib import chdir
from datetime import datetime, timedelta
from itertools import pairwise
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import httpx

from cloudless import contexts
from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError
from cloudless.identity import credentials
from cloudless.problems.model import Severity
from cloudless.testing.airflow.fabric import result
from cloudless.testing.airflow.server import ENDED
from cloudless.testing.changes.source import manifest
from cloudless.testing.ctl import here
from cloudless.testing.endurance.fabric import LASTING_NODE, LEASE
from cloudless.testing.endurance.visitor import PAGE, PRIVATE, PUBLIC
from cloudless.testing.fixtures.registry import DebianRegistry, make_image, make_layer, shell_layer
from cloudless.testing.fixtures.seaweedfs import ExternalS3
from cloudless.testing.network.git_servers import Repository
from cloudless.testing.waiting import until

_PATIENCE_S: Final = 300
_TIMEOUT: Final = f"--timeout={_PATIENCE_S}s"
_ITEMS: Final = 12
_DAG_MINUTES: Final = 3
_DAG: Final = f"""
import pendulum
from airflow.sdk import dag, task

@dag(schedule="*/{_DAG_MINUTES} * * * *", start_date=pendulum.parse("{{start}}"), catchup=True)
def ledger():
    @task
    def stamp(logical_date=None):
        return logical_date.isoformat()

    @task
    def copy(text):
        return text

    copy(stamp())

ledger()
"""


class Residents:
    """`credentials` collects the values that each kind of credential has had."""

    def __init__(self, fabric: LocalFabric, directory: Path, s3: ExternalS3) -> None:
        self._fabric, self._directory, self._s3 = fabric, directory, s3
        self._lines: list[str] = []
        self.credentials: defaultdict[str, set[bytes | str]] = defaultdict(set)

    def move_in(self, registry: DebianRegistry) -> None:
        ctl = self._fabric.ctl
        layer = make_layer({"www/index.html": PAGE.encode()}, links={"bin/sync": "busybox"})
        serve = ("sh", "-c", "trap exit TERM; httpd -f -p 80 -h /www & wait")
        registry.push("home", "1", make_image([shell_layer(), layer], command=serve))
        ctl("app", "apply", "home", "-f", "-", "--wait", _TIMEOUT, stdin=_app(f"{registry.address}/home:1"))
        ctl("domain", "add", "home", PUBLIC, "--service=site", "--anyone", _TIMEOUT)
        ctl("domain", "add", "home", PRIVATE, "--service=site", "--network=192.0.2.0/24", _TIMEOUT)
        ctl("backup", "target", "s3://backups", *self._s3.flags, "--wait", _TIMEOUT)
        (dags := self._directory / "dags").mkdir()
        (dags / "ledger.py").write_text(_DAG.format(start=datetime.now().astimezone().isoformat()))
        here(self._fabric, "apply", "-f", str(dags), variables=dict(os.environ))

    def follow(self, repository: Repository, url: str, registry: DebianRegistry) -> None:
        """The first app from Git makes the leader load more code, which would look like a leak if it came late."""
        compose = {"services": {"notes": {"image": f"{registry.address}/home:1"}}}
        repository.push("Add the notes", {"compose.yaml": json.dumps(compose)})
        self._fabric.ctl("app", "follow", "notes", url, _TIMEOUT)

    def start_batch(self, number: int) -> Callable[[], None]:
        """Returns the function that collects and checks its results."""
        (work := self._directory / f"batch-{number}").mkdir()
        texts = {f"{item}.txt": f"item {item} of batch {number}" for item in range(_ITEMS)}
        for name, text in texts.items():
            (work / name).write_text(text)
        command = "--results=out", "--cpu=0.25", "--jobs=1", *texts, "--", "sleep 10; sha256sum < {}"
        with chdir(work):
            self._fabric.ctl("map", "--detach", *command)

        def collect() -> None:
            with chdir(work):
                self._fabric.ctl("map", *command)
            found = {name: (work / "out" / name / "stdout").read_text().split()[0] for name in texts}
            assert found == {name: hashlib.sha256(text.encode()).hexdigest() for name, text in texts.items()}

        return collect

    def check_data(self) -> None:
        """The volume, the bucket and the off-site copy have all that was written. Then it writes more."""
        ctl, copy = self._fabric.ctl, self._directory / "copy"
        assert self._inside("journal", "cat /data/* 2>/dev/null || true").split() == self._lines, "Data: the volume"
        for line in self._lines:
            ctl("bucket", "cp", f"s3://files/{line}", str(copy))
            assert copy.read_text() == line, "Data: the bucket"
        self._lines.append(line := f"line-{len(self._lines):04}")
        copy.write_text(line)
        ctl("bucket", "cp", str(copy), f"s3://files/{line}")
        self._inside("journal", f"echo {line} > /data/{line} && sync")
        ctl("volume", "snapshot", "journal", "--name", line, _TIMEOUT)
        restored = self._directory / "restored"
        ctl("backup", "restore-files", "s3://backups", line, str(restored), *self._s3.flags)
        assert sorted(each.read_text().strip() for each in restored.glob("line-*")) == self._lines, "Data: off-site"
        shutil.rmtree(restored)
        ctl("delete", "volumesnapshot", line)

    def check_credentials(self) -> None:
        fabric, token = self._fabric, self._directory / "token"
        token.write_text(self._inside("site", "cat $CLOUDLESS_TOKEN_FILE"))
        assert "site" in fabric.ctl("--token-file", str(token), "get", "workloads").stdout
        gateway = json.loads(fabric.ctl("bucket", "credentials", "files", "-o", "json").stdout)["endpointUrl"]
        user = contexts.load(fabric.context_file).get().credentials()
        found: dict[str, bytes | str] = {
            "service account token": token.read_text(),
            "user certificate": user.chain_pem,
            "trust bundle": user.bundle_pem,
            "node certificate": credentials.load(fabric.directory / "agents" / LASTING_NODE / "identity").chain_pem,
            "coordinator certificate": _certificate_of(f"//{fabric.address()}"),
            "S3 gateway certificate": _certificate_of(gateway),
        }
        for kind, value in found.items():
            self.credentials[kind].add(value)

    def check_problems(self) -> None:
        """Everything works, so at most warnings may remain."""
        until(
            lambda: [each for each in self._fabric.get("problems") if each["severity"] != Severity.WARNING],
            lambda found: not found,
            what="Truth: the end of all problems",
            timeout_s=_PATIENCE_S,
            poll_s=5,
        )

    def check_dag(self, api: httpx.Client) -> int:
        """No date was left out or run twice. Returns the number of runs."""

        def runs() -> Any:
            return api.get("/dags/ledger/dagRuns", params={"limit": 100}).raise_for_status().json()["dag_runs"]

        now = datetime.now().astimezone()
        found = until(runs, lambda seen: all(each["state"] in ENDED for each in seen), timeout_s=_PATIENCE_S, poll_s=5)
        dates = sorted(datetime.fromisoformat(each["logical_date"]) for each in found)
        period = timedelta(minutes=_DAG_MINUTES)
        assert {later - earlier for earlier, later in pairwise(dates)} == {period}, dates
        assert dates[-1] > now - 2 * period, dates
        for each in found:
            outcome = result(api, "ledger", each["dag_run_id"])
            assert outcome["state"] == "success", (each["dag_run_id"], outcome)
            copied = outcome["tasks"]["copy[-1]"]["xcom"]["return_value"]
            assert datetime.fromisoformat(copied) == datetime.fromisoformat(each["logical_date"])
        return len(found)

    def _inside(self, workload: str, script: str) -> str:
        def ran() -> list[str]:
            return [self._fabric.ctl("exec", f"workload/{workload}", "--", "sh", "-c", script).stdout]

        return str(until(ran, what=f"Service: workload {workload}", timeout_s=_PATIENCE_S, retry=(CloudlessError,))[0])


def _app(image: str) -> str:
    container = {"name": "main", "image": image, "readinessProbe": {"http": {"port": 80}, "period": "2s"}}
    lease = {"disruption": {"leaseDuration": LEASE}}
    journal = {
        "containers": [container | {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
        "volumes": [{"name": "data", "persistent": {"name": "journal"}}],
    }
    documents = (
        manifest("ServiceAccount", "site", {"role": "viewer"}),
        manifest("Bucket", "files", {"replicationFactor": 2}),
        manifest("Volume", "journal", {"size": "32Mi"}),
        manifest("Workload", "site", {"replicas": 2, "serviceAccount": "site", "containers": [container], **lease}),
        manifest("Workload", "journal", journal | lease),
        manifest("Service", "site", {"workload": "site", "ports": [{"port": 80}]}),
    )
    return "\n---\n".join(documents)


def _certificate_of(url: str) -> str:
    parts = urlsplit(url)
    return ssl.get_server_certificate((str(parts.hostname), int(parts.port or 0)), timeout=_PATIENCE_S)
