"""The notification of an approval, and its link for approvers without an account, on real coordinators."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from prometheus_client import generate_latest
from structlog.testing import capture_logs

from cloudless.client import AsyncClient
from cloudless.coordinator.core import versions
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator, running_coordinators
from cloudless.testing.ctl import here
from cloudless.testing.network.web_server import Reply, WebServer, web_server
from cloudless.testing.waiting import eventually
from cloudless.testing.workflow.workflow_api import without_certificate, workflow_api

CONSOLE = "https://console.example"


@dataclass
class Fabric:
    c: RunningCoordinator
    client: AsyncClient
    web: WebServer

    @property
    def context_file(self) -> Path:
        return self.c.admin_context

    async def ctl(self, *arguments: str) -> str:
        with capture_logs():  # the coordinator shares this process's stdout
            return (await asyncio.to_thread(here, self, *arguments)).stdout

    async def apply(self, *, link: bool = True, notify: Any = ({"channel": "team"},), **step: Any) -> None:
        approval = {"title": "Pay ${{ input.to }} at ${{ input.iban }}?", "approvers": ["user/admin"]}
        approval |= {"notify": list(notify), "answerByLink": link}
        steps = [{"name": "review", "approval": approval, "input": "${{ input }}", **step}]
        spec = {"steps": steps, "mask": ["iban"], "output": "${{ steps.review.output }}"}
        await self.client.apply(
            {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": {"name": "pay"}, "spec": spec}
        )

    async def message(self, action: Any) -> tuple[Any, Any]:
        """The result of the action, and the message that follows it."""
        count = len(self.web.requests)
        result = await action
        return result, (await eventually(lambda: self.web.requests[count:], what="a message"))[0].json

    async def start(self) -> tuple[int, str]:
        """A run's id and the code of its link."""
        run, message = await self.message(self.client.runs.start("pay", {"to": "Ann", "iban": "FI2112345"}))
        await self.delivered(run.id)
        return run.id, message["link"].partition("#code=")[2]

    async def delivered(self, run_id: int) -> Any:
        async def get() -> Any:
            return (await self.c.call("GetWorkflowRun", id=run_id)).run

        return await eventually(get, lambda run: all(token.role != "hook" for token in run.tokens))


async def decide(c: RunningCoordinator, code: str, **fields: Any) -> str:
    """The reason of the refusal, or "ok"."""
    try:
        await c.call("DecideByApprovalLink", "", code=code, **({"approved": True} | fields))
    except CloudlessError as error:
        return error.reason
    return "ok"


@pytest.fixture
def web() -> Iterator[WebServer]:
    with web_server() as running:
        running.routes["/hook"] = lambda _: Reply(200)
        yield running


@contextlib.asynccontextmanager
async def with_channel(c: RunningCoordinator, web: WebServer) -> AsyncIterator[Fabric]:
    async with AsyncClient.from_context(config_file=c.admin_context) as client:
        fabric = Fabric(c, client, web)
        await fabric.ctl("notify", "add", "team", f"{web.url}/hook", "--severity", "none", "--workflows", "default")
        yield fabric


@pytest.fixture
async def fabric(tmp_path: Path, web: WebServer) -> AsyncIterator[Fabric]:
    settings = {"notifications__console_url": CONSOLE, "listen__http": "127.0.0.1:0"}
    async with running_coordinator(tmp_path, **settings) as c, with_channel(c, web) as made:
        yield made


async def test_a_message_has_the_masked_title_and_the_page_and_no_code_unless_asked(fabric: Fabric) -> None:
    await fabric.apply(link=False)
    run, message = await fabric.message(fabric.client.runs.start("pay", {"to": "Ann", "iban": "FI2112345"}))
    assert message["title"] == f"Pay Ann at ***? (default/pay, run {run.id})"
    assert message["link"] == f"{CONSOLE}/tasks/default/{run.id}/{message['data']['token']}"
    assert "code=" not in json.dumps(message)


async def test_opening_a_link_decides_nothing_and_an_answer_counts_once(fabric: Fabric) -> None:
    await fabric.apply()
    with capture_logs() as logs:
        run_id, code = await fabric.start()
        message = fabric.web.requests[-1].json
        assert message["link"] == message["data"]["answerLink"] == f"{CONSOLE}/approval#code={code}"
        async with fabric.c.http(tls=without_certificate(fabric.c)) as browser:
            query = f"?code={code}&approved=true"
            page = await browser.get(f"/approval{query}", headers={"Accept": "text/html"})
            assert page.status == 200
            own = {"Origin": str(page.url.origin())}
            path, answer = "/console/approval:decide", {"code": code, "approved": True}
            assert (await browser.get(path + query, headers=own)).status == 401
            assert (await browser.post(path, json=answer, headers={"Origin": "https://other.example"})).status == 403
            assert (await browser.post(path, json=answer | {"comment": "x" * 20_000}, headers=own)).status == 413
            shown = await (await browser.post("/console/approval:inspect", json={"code": code}, headers=own)).json()
        assert shown["input"]["input"] == {"to": "Ann", "iban": "***"}
        assert await decide(fabric.c, code, approved=None) == "FieldRequired"
        assert await decide(fabric.c, code, comment="x" * 5000) == "BadComment"
        async with workflow_api(fabric.c) as api:
            pages = ("", "/history", "/context?scopes=true", "/task")
            visible = [await api.ok("GET", f"/v1/executions/{run_id}{page}") for page in pages]
        assert visible[0]["run"]["steps"][0]["state"] == "waiting"

        assert await decide(fabric.c, code, approved=False, comment="too much") == "ok"
        assert await decide(fabric.c, code) == "LinkRefused"
    run = await fabric.client.runs.wait(run_id)
    assert run.output == {"approved": False, "by": "link", "comment": "too much"}
    history = (await fabric.c.call("ListWorkflowRunHistory", id=run_id, step="review")).records
    assert [each.actor for each in history if each.type == "attempt.succeeded"] == ["link"]

    def answers(text: str) -> list[Any]:
        return [each for each in json.loads(text)["items"] if (each["actor"], each["outcome"]) == ("link", "ok")]

    audit = await eventually(lambda: fabric.ctl("audit", "list", "-o", "json"), answers, what="the audit record")
    assert [(each["resource"], each["detail"]) for each in answers(audit)] == [(f"run/{run_id}", "rejected")]
    secret = code.rpartition(".")[2]
    assert secret not in f"{visible}{history}{audit}{logs}{generate_latest()}"
    files = [each for each in fabric.c.config.data_dir.rglob("*") if each.is_file()]
    assert not [each for each in files if secret.encode() in each.read_bytes()]


async def test_a_link_is_for_one_task_and_ends_with_it(fabric: Fabric) -> None:
    await fabric.apply()
    (first, code), (second, other) = await fabric.start(), await fabric.start()
    moved = f"{other.rpartition('.')[0]}.{code.rpartition('.')[2]}"
    for wrong in ("", code[:-1], code + "0", moved, "ä" * 80, code.replace("default", "shop")):
        assert await decide(fabric.c, wrong) == "LinkRefused"

    await fabric.c.call("ClaimHumanTask", run_id=first)
    assert await decide(fabric.c, code) == "TaskClaimed"
    await fabric.c.call("ReleaseHumanTask", run_id=first)
    await fabric.c.call("InspectApprovalLink", "", code=code)

    await fabric.c.call("CancelWorkflowRun", id=first)
    assert await decide(fabric.c, code) == "LinkRefused"
    _, message = await fabric.message(fabric.c.call("RerunWorkflowRun", id=first))
    assert await decide(fabric.c, code) == "LinkRefused"
    assert await decide(fabric.c, message["link"].partition("#code=")[2]) == "ok"

    await fabric.apply(link=False)
    await fabric.c.call("InspectApprovalLink", "", code=other)  # its run keeps its version
    await fabric.c.call("MigrateWorkflowRun", id=second)
    assert await decide(fabric.c, other) == "LinkRefused"

    await fabric.apply()
    answered, code = await fabric.start()
    await fabric.c.call("DecideHumanTask", run_id=answered, approved=False)
    assert await decide(fabric.c, code) == "LinkRefused"


async def test_a_link_ends_with_the_timeout_also_if_the_step_is_retried(fabric: Fabric) -> None:
    await fabric.apply(timeout="2s", retry={"maxRetries": 1, "delay": "1ms"})
    run_id, code = await fabric.start()
    assert code
    await eventually(lambda: fabric.client.runs.get(run_id), lambda run: run.steps[0].attempt == 2)
    assert await decide(fabric.c, code) == "LinkRefused"


async def test_wrong_codes_are_rate_limited(fabric: Fabric) -> None:
    reasons = [await decide(fabric.c, "default.1.2." + "0" * 64) for _ in range(150)]
    assert reasons[0] == "LinkRefused"
    assert "TooManyLogins" in reasons


async def test_the_option_needs_a_notification_and_upgraded_coordinators(fabric: Fabric, monkeypatch) -> None:
    with pytest.raises(InvalidArgument, match="no notification would carry the link"):
        await fabric.apply(notify=())
    monkeypatch.setattr(versions, "schema_of_all", lambda *_, **__: 18)
    with pytest.raises(FailedPrecondition, match="not every coordinator"):
        await fabric.apply()


async def test_without_a_console_address_the_message_and_the_run_say_so(tmp_path: Path, web: WebServer) -> None:
    async with running_coordinator(tmp_path, listen__http="") as c, with_channel(c, web) as fabric:
        await fabric.apply()
        run_id, code = await fabric.start()
        assert not code
        assert "has no link to answer by" in web.requests[0].json["body"]
        (problem,) = (await fabric.delivered(run_id)).undelivered
        assert (problem.code, "notifications.console_url" in problem.message) == ("NoConsoleAddress", True)


async def test_one_of_many_answers_counts_on_any_coordinator_after_the_leader_died(tmp_path, web: WebServer) -> None:
    async with running_coordinators(tmp_path, notifications__console_url=CONSOLE) as cluster:
        async with with_channel(cluster.members["c1"], web) as fabric:
            await fabric.apply()
            run_id, code = await fabric.start()
        await cluster.kill((await cluster.leader()).config.id)
        leader = await cluster.leader()
        members = list(cluster.members.values())
        for member in members:
            await eventually(member.store.read_barrier, lambda _: True, retry=(CloudlessError,))
        reasons = await asyncio.gather(*(decide(members[n % 2], code, comment=str(n)) for n in range(12)))
        assert sorted(reasons) == ["LinkRefused"] * 11 + ["ok"]
        run = (await leader.call("GetWorkflowRun", id=run_id)).run
        assert json.loads(run.output_json)["comment"] == str(reasons.index("ok"))
