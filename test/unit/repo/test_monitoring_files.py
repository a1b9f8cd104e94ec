"""The Prometheus and Grafana files under deployments are well formed, and each alert names a next step."""

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from cloudless.agent.core import containers, leases, owner
from cloudless.agent.owner import enforcer
from cloudless.testing.fixtures.prometheus import program

ROOT = Path(__file__).parents[3]
PROMETHEUS = ROOT / "deployments/prometheus"
GRAFANA = ROOT / "deployments/grafana"


@pytest.mark.slow
@pytest.mark.parametrize(
    "check",
    [
        ("check", "config", "prometheus.yml"),
        ("check", "rules", "recording.yml", "alerts.yml"),
        ("test", "rules", "rules_test.yml"),
        ("test", "rules", "rules_storage_test.yml"),
        ("test", "rules", "rules_ingress_test.yml"),
    ],
    ids=" ".join,
)
def test_promtool_accepts_the_files(check):
    done = subprocess.run([program("promtool"), *check], cwd=PROMETHEUS, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_each_alert_has_annotations_and_a_docs_section():
    headings = {
        line.removeprefix("### ").lower()
        for line in (ROOT / "docs/alerts.md").read_text().splitlines()
        if line.startswith("### ")
    }
    groups = yaml.safe_load((PROMETHEUS / "alerts.yml").read_text())["groups"]
    alerts = {rule["alert"]: rule for group in groups for rule in group["rules"]}
    assert {name.lower() for name in alerts} == headings
    for name, rule in alerts.items():
        assert rule["labels"]["severity"] in ("warning", "critical")
        assert rule["annotations"].keys() == {"summary", "description", "runbook_url"}
        assert rule["annotations"]["runbook_url"] == f"docs/alerts.md#{name.lower()}"


def test_restart_alert_counts_only_container_initiated_restarts():
    groups = yaml.safe_load((PROMETHEUS / "alerts.yml").read_text())["groups"]
    (rule,) = (rule for group in groups for rule in group["rules"] if rule["alert"] == "CloudlessContainersRestarting")
    others = re.search('reason!~"(.+)"', rule["expr"])[1]
    device = {*owner.Reason, enforcer.OWNER_TERMS, leases.LEASE_EXPIRED, containers.DEVICE_REBOOTED}
    own = {containers.OOM_KILLED, containers.ERROR, containers.COMPLETED, containers.LIVENESS_FAILED}
    assert {reason for reason in device | own if re.fullmatch(others, reason)} == device


def test_dashboards_ask_the_sources_that_are_provisioned():
    sources = yaml.safe_load((GRAFANA / "provisioning/datasources/cloudless.yml").read_text())["datasources"]
    provisioned = {source["uid"] for source in sources}
    files = sorted((GRAFANA / "dashboards").glob("*.json"))
    boards = [json.loads(file.read_text()) for file in files]
    assert len({board["uid"] for board in boards}) == len(boards) == 9
    for board in boards:
        assert set(re.findall(r'"datasource": {"type": "\w+", "uid": "(\w+)"}', json.dumps(board))) <= provisioned
        places = [panel["gridPos"] for panel in board["panels"]]
        cells = [
            (x, y)
            for at in places
            for x in range(at["x"], at["x"] + at["w"])
            for y in range(at["y"], at["y"] + at["h"])
        ]
        assert len(cells) == len(set(cells)), f"{board['title']}: panels overlap"
        assert max(x for x, _ in cells) < 24


def test_jaeger_still_has_the_api_that_grafana_calls():
    """Grafana's data source calls /api/services and /api/traces, which Jaeger removed after 2.20 (its pull request
    9260). Raise this bound only together with a Grafana that uses /api/v3."""
    image = yaml.safe_load((ROOT / "docker-compose.yml").read_text())["services"]["jaeger"]["image"]
    assert tuple(map(int, image.rpartition(":")[2].split(".")[:2])) <= (2, 20)
    assert set(re.findall(r"jaegertracing/jaeger:\S+", (ROOT / "docs/monitoring.md").read_text())) == {image}


def test_the_reference_lists_every_metric_that_the_rules_and_dashboards_use():
    """Fails if a metric is declared in a way that the reference's generator does not recognise."""
    listed = set(re.findall(r"^\| `(cloudless_\w+)`", (ROOT / "docs/settings.md").read_text(), re.MULTILINE))
    files = [PROMETHEUS / "alerts.yml", PROMETHEUS / "recording.yml", *(GRAFANA / "dashboards").glob("*.json")]
    used = {name for file in files for name in re.findall(r"(?<![:\w])cloudless_\w+", file.read_text())}
    assert len(used) > 100
    unlisted = {name for name in used - listed if re.sub(r"_(bucket|sum|count)$", "", name) not in listed}
    assert {name for name in unlisted if not name.startswith("cloudless_storage_process_")} == set()  # the library's
