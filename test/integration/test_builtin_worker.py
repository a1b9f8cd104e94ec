"""The built-in worker as a real container, from the image that its agent assembles."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_web_image
from cloudless.errors import CloudlessError
from cloudless.testing import waiting
from cloudless.testing.fabric import WEB, require_containerd, running_fabric
from cloudless.testing.network.web_server import Reply, completion, web_server
from cloudless.testing.workflow import bpmn
from cloudless.testing.workflow.openlineage import check_run_event

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("builtin-worker"), pytest.mark.timeout(600)]

KEY = {"name": "keys", "key": "api"}
RETRY = {"maxRetries": 200, "delay": "500ms", "factor": 1}


@pytest.fixture
def fabric(tmp_path: Path) -> Iterator[LocalFabric]:
    require_containerd()
    with running_fabric(tmp_path, tag="clbw", agents=[AgentPlan("n1", 1)], in_process_ctl=True) as local:
        build_web_image(tmp_path / "web.tar", WEB, www={"hello.txt": "hello"})
        local.ctl("image", "import", str(tmp_path / "web.tar"))
        yield local


def apply(fabric: LocalFabric, kind: str, name: str, **spec: Any) -> None:
    metadata = {"name": name, "labels": {"app": name}}
    document = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": metadata, "spec": spec}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(document))


until = partial(waiting.until, timeout_s=240, retry=(CloudlessError,))


def test_steps_and_notifications_run_under_the_namespaces_rules(fabric: LocalFabric) -> None:
    container = {"name": "main", "image": WEB, "imagePullPolicy": "Never", "ports": [{"containerPort": 8080}]}
    apply(fabric, "Workload", "site", containers=[container], termination={"gracePeriod": "1ms"})
    apply(fabric, "Service", "site", selector={"app": "site"}, ports=[{"port": 80, "targetPort": 8080}])
    fabric.ctl("secret", "create", "generic", "keys", "--from-file", "api=-", stdin="first-secret-value\n")
    page = {"url": "http://site/hello.txt"}
    with web_server(f"{fabric.subnet_prefix}.1.1") as web:  # the node's address on its bridge
        web.routes["/v1/chat/completions"] = completion('{"mood": "glad"}')
        web.routes["/report"] = lambda request: Reply(body={"saw": request.headers["authorization"]})
        schema = {"type": "object", "required": ["mood"], "properties": {"mood": {"type": "string", "pattern": "^g"}}}
        secret_header = {"name": "Authorization", "prefix": "Bearer ", "secretKeyRef": KEY}
        report = {"url": f"{web.url}/report", "body": "${{ steps.judge.output }}", "secretHeaders": [secret_header]}
        steps = [
            {"name": "fetch", "http": page, "retry": RETRY, "reads": ["http://site/hello.txt"]},
            {
                "name": "judge",
                "needs": ["fetch"],
                "ai": {"provider": "llm", "prompt": "${{ steps.fetch.output.body }}", "schema": schema},
            },
            {"name": "review", "needs": ["judge"], "approval": {"notify": [{"webhook": f"{web.url}/hook"}]}},
            {"name": "report", "needs": ["review"], "http": report},
        ]
        providers = [{"name": "llm", "url": f"{web.url}/v1", "model": "small", "apiKey": KEY}]
        apply(fabric, "Workflow", "daily", providers=providers, lineage={"url": f"{web.url}/lineage"}, steps=steps)
        fabric.ctl("run", "workflow/daily")
        notice = until(lambda: web.to("/hook"), what="the notification")[0].json
        asked = web.to("/v1/chat/completions")[0]
        assert asked.headers["authorization"] == "Bearer first-secret-value"
        assert asked.json["messages"][-1] == {"role": "user", "content": "hello"}

        fabric.ctl("secret", "create", "generic", "keys", "--from-file", "api=-", stdin="second-secret-value")
        fabric.ctl("task", "approve", notice["run"], notice["step"])
        fabric.ctl("wait", f"run/{notice['run']}", "--timeout", "240s")
        sent = web.to("/report")[0]
        assert (sent.headers["authorization"], sent.json) == ("Bearer second-secret-value", {"mood": "glad"})
        shown = fabric.ctl("get", "run", notice["run"], "-o", "json").stdout
        assert "Bearer [redacted]" in shown
        assert "secret-value" not in shown + fabric.ctl("logs", "cloudless-worker").stdout

        def events() -> set[tuple[str, str]]:
            return {(each.json["job"]["name"], each.json["eventType"]) for each in web.to("/lineage")}

        wanted = {(job, kind) for job in ("daily", "daily.fetch") for kind in ("START", "COMPLETE")}
        until(events, lambda seen: seen >= wanted, what="the lineage events")
        for each in web.to("/lineage"):
            check_run_event(each.json)

    connector = bpmn.rest("x", page, resultExpression="={loud: upper case(body)}")
    apply(fabric, "Workflow", "process", bpmn={"xml": bpmn.definitions(connector)}, onError="Fail")
    assert "HELLO" in fabric.ctl("run", "workflow/process", "--wait", "-o", "json").stdout

    apply(fabric, "NetworkPolicy", "closed", selector={"matchLabels": {"app": "cloudless-worker"}}, egress={})
    apply(fabric, "Workflow", "probe", steps=[{"name": "fetch", "http": page}])

    def refused() -> bool:
        done = fabric.ctl("run", "workflow/probe", "--wait", check=False)
        return "ConnectionFailed" in done.stdout + done.stderr

    until(refused, what="the policy to refuse the request")
