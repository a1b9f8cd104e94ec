"""A real Prometheus scrapes a busy fabric. Its rules load, and every panel of every dashboard has data."""

import json
import math
import re
import subprocess
import urllib.request
from pathlib import Path

import pytest
import yaml

from cloudless.testing.fabric import WEB
from cloudless.testing.fixtures.prometheus import program, running_prometheus
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(300)]

DEPLOYMENTS = Path(__file__).parents[2] / "deployments"
INGRESS = "cloudless_ingress_"  # this fabric has no ingress node; test_ingress_certificates.py checks these names
ANSWERED = "max_over_time(up[5m]) == 1"  # a single scrape may take too long on a busy machine
# Panels that are empty on a healthy fabric, or that need a feature that this fabric lacks.
EMPTY = {
    "Replication lag": "one coordinator has nobody to wait for",
    "Battery": "no device has one",
    "Restarts": "nothing has crashed",
    "Authentication failures": "nobody was refused",
    "Sessions ended": "all agents are connected",
    "Pull traffic by source": "there is no registry: images are imported",
    "Volume use": "no workload has a persistent volume",
}
MANIFEST = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: watched, labels: {{app: watched}}}}
spec:
  replicas: 3
  containers:
    - name: main
      image: {WEB}
      ports: [{{name: http, containerPort: 8080}}]
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}, limits: {{memory: 64Mi}}}}
  placement: {{spread: [{{topologyKey: node, required: true}}]}}
  termination: {{gracePeriod: 1s}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: watched}}
spec:
  workload: watched
  ports: [{{name: http, port: 80, targetPort: http}}]
"""


@pytest.fixture(scope="module")
def fabric(container_fabric):
    return container_fabric


@pytest.fixture(scope="module")
def prometheus(fabric, tmp_path_factory):
    """Runs Prometheus with the shipped configuration and short intervals. Generates activity twice, because a series
    that starts with its first event shows an increase only at the second."""
    directory = tmp_path_factory.mktemp("prometheus")
    config, remote = (
        yaml.safe_load((DEPLOYMENTS / "prometheus" / name).read_text())
        for name in ("prometheus.yml", "prometheus-remote.yml")
    )
    config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config["rule_files"] = [str(DEPLOYMENTS / "prometheus" / name) for name in config["rule_files"]]
    (job,) = config["scrape_configs"]
    job["file_sd_configs"] = [{"files": ["targets.json"]}]
    (directory / "targets.json").write_text(json.dumps(fabric.scrape_targets()))
    (remote_job,) = remote["scrape_configs"]
    remote_job |= {"job_name": "remote", "static_configs": [{"targets": [fabric.address(listener="metrics_tls")]}]}
    del remote_job["file_sd_configs"]
    config["scrape_configs"].append(remote_job)
    fabric.ctl("user", "put", "prometheus", "--role", "viewer", "--pem", str(directory / "identity"))
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    manifest = directory / "watched.yaml"
    manifest.write_text(MANIFEST)
    with running_prometheus(directory / "prometheus.yml", directory) as prometheus:
        # On one machine the kernel routes between replicas directly, so the test must generate overlay traffic.
        fabric.ctl("network", "ping", "n1", "n2", "--count", "1")
        fabric.ctl("apply", "-f", str(manifest), "--wait", "--timeout", "60s")
        fabric.get("replicas")
        seen = 'cloudless_workload_replicas_ready{workload="watched"} == 3'
        until(lambda: prometheus.query(seen), what="the new replicas to be seen")
        until(lambda: len(prometheus.query(ANSWERED)), lambda count: count == 5, what="an answer of each process")
        fabric.ctl("scale", "workload/watched", "--replicas", "6", "--wait")
        fabric.get("replicas")
        yield prometheus
        fabric.ctl("delete", "-f", str(manifest), "--wait")


def panels():
    """The (dashboard, panel, query) of every panel, with Grafana's variables substituted."""
    for file in sorted((DEPLOYMENTS / "grafana/dashboards").glob("*.json")):
        if file.stem == "storage":  # this fabric has no buckets; test_storage_repair.py checks it, and its rules
            continue
        for panel in json.loads(file.read_text())["panels"]:
            for target in panel.get("targets", ()):
                query = target["expr"].replace("$__rate_interval", "5m")
                yield file.stem, panel["title"], re.sub(r"\$\w+", ".*", query)


def test_every_process_answers_and_its_metrics_are_well_formed(fabric, prometheus):
    answered = [each["metric"] for each in prometheus.query(ANSWERED)]
    assert {each["instance"] for each in answered if each["job"] == "cloudless"} == {"c1", "n1", "n2", "n3"}
    assert [each["job"] for each in answered].count("remote") == 1
    for target in fabric.scrape_targets()[:2]:  # a coordinator, an agent
        with urllib.request.urlopen(f"http://{target['targets'][0]}/metrics", timeout=60) as answer:
            checked = subprocess.run(
                [program("promtool"), "check", "metrics"], input=answer.read(), capture_output=True
            )
        assert (checked.returncode, checked.stdout + checked.stderr) == (0, b"")


def test_every_panel_has_data(prometheus):
    asked = [each for each in panels() if each[0] != "workflows" and INGRESS not in each[2]]
    assert "Ingress certificates" not in without_data(prometheus, [each for each in panels() if INGRESS in each[2]])
    # This fabric runs no workflow, so those queries are only checked for errors.
    assert "Live runs" not in without_data(prometheus, [each for each in panels() if each[0] == "workflows"])
    assert len(asked) > 80
    assert {title for _, title, _ in asked} >= EMPTY.keys()
    until(lambda: without_data(prometheus, asked) - EMPTY.keys(), lambda empty: not empty, what="data in each panel")


def without_data(prometheus, asked):
    """The titles of the panels whose query currently returns no value."""
    return {
        title
        for _, title, query in asked
        if not any(math.isfinite(float(each["value"][1])) for each in prometheus.query(query))
    }


def rules_of(prometheus):
    groups = [group for group in prometheus.ask("rules")["groups"] if group["name"] != "cloudless-storage"]
    return [rule for group in groups for rule in group["rules"]]


def test_panels_and_rules_ask_for_metrics_that_exist(prometheus):
    until(lambda: all(rule["health"] != "unknown" for rule in rules_of(prometheus)), what="each rule to be evaluated")
    rules = rules_of(prometheus)
    assert [rule["lastError"] for rule in rules if rule["health"] != "ok"] == []
    declared = {each["metric"] for each in prometheus.ask("targets/metadata")}
    declared |= {rule["name"] for rule in rules if rule["type"] == "recording"}
    asked = [query for _, _, query in panels()] + [rule["query"] for rule in rules]
    names = {name for query in asked for name in re.findall(r"[\w:]*cloudless_[\w:]+", query)}
    names = {name for name in names if not name.startswith(INGRESS)}
    assert len(names) > 50
    assert {re.sub(r"_(bucket|sum|count)$", "", name) for name in names} - declared == set()
