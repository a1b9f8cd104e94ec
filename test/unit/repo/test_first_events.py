"""Panels and alerts count the first event of a series, which `rate` and `increase` miss. promtool evaluates them."""

import importlib
import json
import subprocess
from pathlib import Path

import pytest
import yaml
from prometheus_client import REGISTRY

from cloudless.testing.fixtures.prometheus import program
from cloudless.testing.generators import dashboards

ALERTS = Path(__file__).parents[3] / "deployments/prometheus/alerts.yml"
TARGET = 'job="cloudless", instance="n1", component="agent"'
UP = {"series": f"up{{{TARGET}}}", "values": "1x60"}
ONCE = "_x39 1x20"  # absent, and 1 from minute 39 on


def evaluate(directory, *tests, rules=()):
    (directory / "test.yml").write_text(yaml.safe_dump({"rule_files": list(rules), "tests": list(tests)}))
    done = subprocess.run([program("promtool"), "test", "rules", "test.yml"], cwd=directory, capture_output=True)
    assert done.returncode == 0, (done.stdout + done.stderr).decode()


def case(series, query, counts):
    """`counts`: how many positive results the query has, by minute."""
    checks = [
        {"expr": f"count(({query}) > 0) or vector(0)", "eval_time": f"{at}m", "exp_samples": [{"value": count}]}
        for at, count in counts.items()
    ]
    return {"interval": "1m", "input_series": series, "promql_expr_test": checks}


@pytest.mark.slow
def test_a_panel_shows_a_single_event_once(tmp_path):
    dashboards.main(tmp_path)
    queries = {
        panel["title"]: panel["targets"][0]["expr"].replace("$__rate_interval", "5m").replace("$instance", "n1")
        for file in tmp_path.glob("*.json")
        for panel in json.loads(file.read_text())["panels"]
        if panel.get("targets")
    }
    tests = []
    for title, metric, labels in (
        ("S3 latency", "cloudless_s3_request_duration_seconds_bucket", 'operation="PutObject"'),
        ("Round-trip time between nodes", "cloudless_network_rtt_seconds_bucket", 'kind="direct"'),
        ("Restarts", "cloudless_replica_restarts_total", 'reason="Error"'),
        ("Authentication failures", "cloudless_auth_failed_total", 'reason="Expired"'),
    ):
        bounds = (', le="0.01"', ', le="+Inf"') if metric.endswith("_bucket") else ("",)
        series = [{"series": f"{metric}{{{TARGET}, {labels}{bound}}}", "values": ONCE} for bound in bounds]
        tests.append(case([UP, *series], queries[title], {38: 0, 40: 1, 42: 1, 50: 0}))
        # When Prometheus first reaches a process, its totals are no news.
        tests.append(case([{**UP, "values": "0x38 1x20"}, *series], queries[title], {40: 0}))
    evaluate(tmp_path, *tests)


@pytest.mark.slow
def test_the_first_failure_of_a_workflow_fires_its_alert(tmp_path):
    series = [
        {"series": f'cloudless_workflow_{name}{{{TARGET}, namespace="a", workflow="b", {label}}}', "values": ONCE}
        for name, label in (
            ("runs_finished_total", 'phase="Failed"'),
            ("checks_total", 'result="warned"'),
            ("undelivered_total", 'type="notification"'),
        )
    ]
    firing = case([UP, *series], 'ALERTS{alertname=~"CloudlessWorkflow.*"}', {38: 0, 41: 3, 58: 0})
    evaluate(tmp_path, firing, rules=[str(ALERTS)])


def test_latency_histograms_with_known_labels_start_at_zero():
    for module in ("overlay.metrics", "storage.s3.gateway"):
        importlib.import_module(f"cloudless.agent.{module}")
    assert REGISTRY.get_sample_value("cloudless_network_rtt_seconds_count", {"kind": "direct"}) is not None
    for operation in ("PutObject", "ListParts", "Preflight"):
        labels = {"operation": operation}
        assert REGISTRY.get_sample_value("cloudless_s3_request_duration_seconds_count", labels) is not None
