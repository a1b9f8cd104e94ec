"""One trace covers a workload from the command to the ready replica. Without a collector, behaviour is unchanged."""

from __future__ import annotations

import json
import os
import signal
import urllib.request
from collections.abc import Iterator

import pytest
from prometheus_client.openmetrics.parser import text_string_to_metric_families

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures.collector import Collector, SeenSpan, running_collector

pytestmark = pytest.mark.xdist_group("traces")

SECRET = "hunter2-in-the-environment"
MANIFEST = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: %s}}
spec:
  containers:
    - name: main
      process: [/bin/sh, -c, "while sleep 1; do :; done"]
      env: [{{name: PASSWORD, value: {SECRET}}}]
  termination: {{gracePeriod: 1s}}
"""
TO_THE_AGENT = [
    ("cloudlessctl", "cloudlessctl apply"),
    ("cloudless-coordinator", "cloudless.api.v1.WorkloadService/ApplyWorkloads"),
    ("cloudless-coordinator", "store.propose"),
    ("cloudless-coordinator", "reconcile workloads"),
    ("cloudless-coordinator", "store.propose"),
    ("cloudless-coordinator", "session.assign"),
    ("cloudless-agent", "replica.start"),
]


@pytest.fixture(scope="module")
def collector() -> Iterator[Collector]:
    with running_collector() as collector:
        yield collector


@pytest.fixture(scope="module")
def fabric(collector: Collector, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalFabric]:
    """All its processes share one environment, as if started from a user's shell."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CLOUDLESS_TRACING_OTLP_ENDPOINT", collector.endpoint)
        patch.setenv("CLOUDLESS_TRACING_SPANS_PER_S", "0")
        patch.setenv("OTEL_BSP_SCHEDULE_DELAY", "100")
        patch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "1")
        agents = [AgentPlan("one", 1, runtimes=("process",))]
        directory = tmp_path_factory.mktemp("fabric")
        with running_fabric(directory, tag="ttrac", agents=agents, with_containerd=False) as fabric:
            yield fabric
        fabric.purge_agent(agents[0])  # its replicas would outlive it


def the_way(collector: Collector, span: SeenSpan) -> list[tuple[str, str]]:
    return [(each.service, each.name) for each in collector.way_to(span)]


def found(fabric: LocalFabric, collector: Collector, name: str, **attributes: str) -> SeenSpan:
    """Waits for the first span with this name and these attributes, and returns it."""

    def look() -> SeenSpan | None:
        matching = (s for s in collector.named(name) if attributes.items() <= s.attributes.items())
        return next(matching, None)

    span = fabric.wait_for(look, what=f"{name} {attributes}", timeout_s=60)
    assert isinstance(span, SeenSpan)
    return span


def replica_of(fabric: LocalFabric, workload: str) -> str:
    (replica,) = [each["id"] for each in fabric.get("replicas") if each["workload"] == workload]
    return str(replica)


def lines(fabric: LocalFabric, process: str) -> list[dict[str, str]]:
    return [json.loads(line) for line in fabric.log_file(process).read_text().splitlines() if line.startswith("{")]


def test_one_trace_from_the_command_to_the_ready_replica(fabric: LocalFabric, collector: Collector) -> None:
    done = fabric.ctl("-v", "apply", "-f", "-", "--wait", stdin=MANIFEST % "traced")
    replica = replica_of(fabric, "traced")
    started = found(fabric, collector, "replica.start", replica=replica)
    ready = found(fabric, collector, "session.report_replicas", replica=replica, phase="Ready")
    recorded = fabric.wait_for(
        lambda: [s for s in collector.named("store.propose") if s.parent_id == ready.span_id], what="its write"
    )
    found(fabric, collector, "cloudlessctl apply")  # this span ends last

    assert f"# trace {started.trace_id}\n" in done.stderr
    assert started.attributes["outcome"] == "Ready"
    assert the_way(collector, started) == TO_THE_AGENT
    assert the_way(collector, ready) == [*TO_THE_AGENT, ("cloudless-coordinator", "session.report_replicas")]
    assert [span.attributes["command"] for span in recorded] == ["ReportReplicas"]
    work = {span.name for span in collector.spans if span.parent_id == started.span_id}
    assert work >= {"container.prepare", "container.image", "container.start"}
    launched = [s for s in collector.named("runtime.start_container") if s.trace_id == started.trace_id]
    assert [the_way(collector, each)[-2:] for each in launched] == [
        [("cloudless-agent", "container.start"), ("cloudless-agent", "runtime.start_container")]
    ]
    decision = collector.way_to(started)[3]
    assert (decision.attributes["placed"], decision.attributes["nodes"]) == ("1", "one")
    assert collector.way_to(started)[1].instance == "c1"
    assert not [span for span in collector.spans if span.trace_id == started.trace_id and span.failed]


def test_log_lines_name_the_trace_and_spans_hold_no_secrets(fabric: LocalFabric, collector: Collector) -> None:
    fabric.ctl("apply", "-f", "-", "--wait", stdin=MANIFEST % "logged")
    replica = replica_of(fabric, "logged")
    started = found(fabric, collector, "replica.start", replica=replica)
    said = [line for line in lines(fabric, "agent-one") if line.get("trace_id") == started.trace_id]
    assert "container.started" in {line["event"] for line in said}
    named = {line["span_id"] for line in said}
    fabric.wait_for(lambda: named <= {span.span_id for span in collector.spans}, what="the spans that the log names")
    assert SECRET not in str(collector.spans)


def test_metrics_link_to_traces(fabric: LocalFabric, collector: Collector) -> None:
    """Scrapes in the format in which Prometheus gets exemplars."""
    fabric.ctl("apply", "-f", "-", "--wait", stdin=MANIFEST % "measured")
    started = found(fabric, collector, "replica.start", replica=replica_of(fabric, "measured"))
    led: dict[str, set[str]] = {}
    for target in fabric.scrape_targets():
        (address,) = target["targets"]
        asked = urllib.request.Request(f"http://{address}/metrics", headers={"Accept": "application/openmetrics-text"})
        with urllib.request.urlopen(asked, timeout=60) as answer:
            families = text_string_to_metric_families(answer.read().decode())
        for family in families:
            led[family.name] = {sample.exemplar.labels["trace_id"] for sample in family.samples if sample.exemplar}
    assert started.trace_id in led["cloudless_grpc_request_duration_seconds"]
    assert started.trace_id in led["cloudless_container_operation_duration_seconds"]


def test_replica_removal_is_in_the_trace_of_the_request(fabric: LocalFabric, collector: Collector) -> None:
    fabric.ctl("apply", "-f", "-", "--wait", stdin=MANIFEST % "removed")
    replica = replica_of(fabric, "removed")
    fabric.ctl("delete", "workload/removed", "--wait")
    stopped = found(fabric, collector, "replica.stop", replica=replica)
    fabric.wait_for(  # the spans between come from other processes, in any order
        lambda: the_way(collector, stopped)[0] == ("cloudlessctl", "cloudlessctl delete"),
        what="who asked",
        timeout_s=60,
    )
    assert stopped.attributes["outcome"] == "Gone"


def test_missing_collector_is_logged_once_and_blocks_nothing(fabric: LocalFabric, collector: Collector) -> None:
    def said(event: str) -> int:
        return [line["event"] for line in lines(fabric, "coordinator")].count(event)

    collector.stop()
    for name in ("alone", "still-alone"):
        done = fabric.ctl("apply", "-f", "-", "--wait", stdin=MANIFEST % name)
        assert "warning: the trace was not sent" in done.stderr
    fabric.wait_for(lambda: said("tracing.dropping_spans"), what="a word of the coordinator", timeout_s=60)
    fabric.ctl("delete", "workload/alone", "--wait")
    collector.start()
    fabric.ctl("apply", "-f", "-", "--wait", stdin=MANIFEST % "seen-again")
    fabric.wait_for(lambda: said("tracing.exporting_again"), what="the end of that", timeout_s=60)
    assert said("tracing.dropping_spans") == 1
    collector.stop()
    fabric.ctl("delete", "workload/seen-again", "--wait")
    os.kill(fabric.pid("agent-one"), signal.SIGTERM)
    assert fabric.wait_ended("agent-one", timeout_s=20) == 0, "unsent spans do not prevent a graceful exit"
