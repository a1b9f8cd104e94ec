"""Replica output that leaves its node: the last lines of a failure, and the push to a log server."""

from __future__ import annotations

import json
import re
import time
from pathlib import Path

import httpx
import psutil
import pytest

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.addresses import free_port
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fakes.log_receiver import log_receiver
from cloudless.testing.missing import missing

pytestmark = [pytest.mark.xdist_group("log-shipping"), pytest.mark.timeout(400)]

VICTORIA_LOGS = Path(__file__).parents[2] / "build/victorialogs/bin/victoria-logs"


def fabric_with(directory: Path, plan: AgentPlan):
    return running_fabric(directory, tag="tship", agents=[plan], with_containerd=False, in_process_ctl=True)


def run(fabric: LocalFabric, name: str, script: str, **spec) -> None:
    env = [{"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}}]
    spec["containers"] = [{"name": "main", "process": ["/bin/sh", "-c", script], "env": env}]
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": spec}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))


def create_secret(fabric: LocalFabric) -> None:
    fabric.ctl("secret", "create", "generic", "db", "--from-file", "password=-", stdin="hunter2")


def test_the_last_lines_of_a_failure_are_pushed_and_outlive_their_node(tmp_path):
    with log_receiver() as loki:
        plan = AgentPlan("pi", 1, runtimes=("process",), settings={"log-shipping-loki-url": loki.url})
        with fabric_with(tmp_path, plan) as fabric:
            create_secret(fabric)
            failing = r"printf 'using %s\n\033[31mdisk %s' $PASSWORD error; exit 3"
            run(fabric, "nightly", failing, type="job", restartPolicy={"policy": "Never"})
            once = "if [ -e /tmp/ran ]; then echo now 2; sleep 600; fi; touch /tmp/ran; echo run 1; exit 4"
            run(fabric, "again", once, termination={"gracePeriod": "1s"})

            def described(*resource: str) -> str:
                return fabric.ctl("describe", *resource).stdout

            def reported(name: str, lines: str) -> list[str]:
                return re.findall(rf"Last lines of (\S+), .*\):\n{re.escape(lines)}", described("workload", name))

            [replica] = fabric.wait_for(lambda: reported("nightly", "  using [redacted]\n  disk error\n"), what="lines")
            [restarted] = fabric.wait_for(lambda: reported("again", "  run 1\n"), what="the first run's lines")
            assert "container main (Error, exit code 4; saved " in described("replica", restarted)
            fabric.wait_for(lambda: len(loki.loki_lines(replica=replica)) == 2, what="the job's push")
            fabric.wait_for(lambda: loki.loki_lines(workload="again") == ["run 1", "now 2"], what="both runs' push")
            fabric.kill("agent-pi")

            def failed_logs():  # the job may have replaced the replica by now
                return (done := fabric.ctl("logs", replica, "--tail", "1", check=False)).stdout and done

            logs = fabric.wait_for(failed_logs, what="the node's loss")
            assert (logs.stdout, logs.returncode != 0) == ("\x1b[31mdisk error\n", True)
            assert "disk error" not in json.dumps(fabric.get("replicas"))  # viewers may read that
            assert loki.loki_lines(replica=replica, node="pi") == ["using [redacted]", "\x1b[31mdisk error"]


@pytest.mark.soak
def test_a_real_server_gets_each_line_once_by_both_protocols_after_an_outage_and_beside_a_flood(tmp_path):
    if not VICTORIA_LOGS.exists():
        missing("VictoriaLogs: run scripts/build-victorialogs")
    address = f"127.0.0.1:{free_port()}"
    settings = {
        "log-shipping-loki-url": f"http://{address}/insert/loki/api/v1/push",
        "log-shipping-otlp-url": f"http://{address}/insert/opentelemetry/v1/logs",
        "log-shipping-rate": "8Ki",
    }
    plan = AgentPlan("pi", 1, runtimes=("process",), settings=settings)

    def found(field: str, name: str) -> list[str]:
        query = {"query": f'"{field}":="{name}" | sort by (_time)'}
        try:
            answer = httpx.post(f"http://{address}/select/logsql/query", data=query, timeout=60, trust_env=False)
        except httpx.ConnectError:
            return []
        return [json.loads(line)["_msg"] for line in answer.raise_for_status().text.splitlines()]

    with fabric_with(tmp_path, plan) as fabric:
        create_secret(fabric)
        count = "for i in $(seq 100); do echo same; echo $i é $PASSWORD; sleep 0.1; done; sleep 600"
        run(fabric, "count", count, termination={"gracePeriod": "1s"})
        fabric.wait_for(lambda: "\n9 é" in fabric.ctl("logs", "workload/count", check=False).stdout, what="output")
        fabric.wait_for(lambda: "log_shipping.failing" in fabric.log_file("agent-pi").read_text(), what="a failure")
        fabric.stop("agent-pi")
        assert list((tmp_path / "agents/pi/log-buffer/otlp").iterdir())
        fabric.start_agent(plan)
        flags = [f"-httpListenAddr={address}", f"-storageDataPath={tmp_path / 'server'}", "-memory.allowedBytes=256MB"]
        fabric.spawn("victoria-logs", [str(VICTORIA_LOGS), *flags])
        try:
            began_s = time.monotonic()
            flood = "for i in $(seq 15); do yes | head -c 20000000; sleep 1; done; echo the end"
            run(fabric, "flood", flood, type="job")
            for field in ("workload", "service.name"):  # of Loki's API, and of OTLP
                fabric.wait_for(lambda f=field: "the end" in found(f, "flood"), what="the flood's end", timeout_s=180)
                fabric.wait_for(lambda f=field: len(found(f, "count")) >= 200, what="all lines", timeout_s=180)
                assert found(field, "count") == [x for i in range(1, 101) for x in ("same", f"{i} é [redacted]")]
                lines = found(field, "flood")
                assert any("were skipped" in line for line in lines)
                assert lines.count("y") * 34 <= 8192 * (64 + time.monotonic() - began_s)
            assert psutil.Process(fabric.pid("agent-pi")).memory_info().rss < 300 * 2**20
        finally:
            fabric.stop("victoria-logs")
