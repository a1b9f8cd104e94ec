"""Channels on a real coordinator, through the CLI and Apprise, against local servers."""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import psutil
import pytest
from standardwebhooks import Webhook, WebhookVerificationError
from structlog.testing import capture_logs

from cloudless.client import AsyncClient
from cloudless.coordinator.core import versions
from cloudless.coordinator.notifications.channels import heartbeat, sender
from cloudless.coordinator.notifications.core import channel as channel_rules
from cloudless.coordinator.notifications.core.channel import find_channel
from cloudless.core.access.master_key import SealedKey
from cloudless.dev.processes import with_arguments
from cloudless.errors import FailedPrecondition
from cloudless.resources.workflow import builtin_steps
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator, running_coordinators
from cloudless.testing.ctl import here
from cloudless.testing.network.receivers import Receivers, receivers
from cloudless.testing.network.web_server import Reply
from cloudless.testing.waiting import eventually
from cloudless.workflow.engine.model.graph import Retry

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning:aiosmtpd")

CONSOLE = "https://console.example"


@pytest.fixture
def servers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Receivers]:
    with receivers(tmp_path) as running:
        running.use(monkeypatch)
        yield running


@pytest.fixture
async def coordinator(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[RunningCoordinator]:
    monkeypatch.setattr(heartbeat, "PERIOD_S", 0.05)
    monkeypatch.setattr(heartbeat, "RETRY_S", 0.01)
    async with running_coordinator(tmp_path / "coordinator", notifications__console_url=CONSOLE) as running:
        yield running


async def ctl(coordinator: RunningCoordinator, *arguments: str, code: int = 0) -> Any:
    fabric = SimpleNamespace(context_file=coordinator.admin_context)
    with capture_logs() as logs:  # the coordinator shares this process's stdout
        done = await asyncio.to_thread(here, fabric, *arguments, check=False)
    assert done.returncode == code, done
    assert "s3cr3t" not in f"{done.stdout}{done.stderr}{logs}"
    return done


async def test_a_namespace_without_resources_gets_a_warning(
    coordinator: RunningCoordinator, servers: Receivers
) -> None:
    await coordinator.put_workload("web", namespace="shop")
    added = await ctl(coordinator, "notify", "add", "phone", servers.url("ntfy"), "--only", "shpo")
    assert "warning: found nothing in namespace shpo; did you mean shop?" in added.stderr
    assert "namespace billing\n" in (await ctl(coordinator, "notify", "set", "phone", "--workflows", "billing")).stderr
    known = ("--only", "shop", "--only", "/fabric", "--only", "default", "--workflows", "*")
    assert not (await ctl(coordinator, "notify", "set", "phone", *known)).stderr
    refused = await ctl(coordinator, "access", "add", "guest", "--only", "shpo", code=1)  # there is no gateway
    assert "did you mean shop?" in refused.stderr


async def test_a_channel_is_added_tested_changed_and_removed(
    coordinator: RunningCoordinator, servers: Receivers
) -> None:
    assert "notify add" in (await ctl(coordinator, "notify", "test", code=1)).stderr
    added = await ctl(coordinator, "notify", "add", "phone", servers.url("ntfy"))
    assert added.stdout == "channel/phone created: ntfy, sends all problems\n"
    assert (await ctl(coordinator, "notify", "test")).stdout == "channel/phone accepted the test\n"
    (text,) = servers.texts("ntfy")
    assert text.startswith("Test of channel phone\n")

    await ctl(coordinator, "notify", "set", "phone", "--severity", "critical", "--only", "shop", "--only", "/fabric")
    await ctl(coordinator, "notify", "set", "phone", "--workflows", "shop")
    row = (await ctl(coordinator, "notify", "list", "--no-headers")).stdout
    assert " ".join(row.split()) == "phone ntfy 127.0.0.1 critical problems of shop,/fabric shop"
    await ctl(coordinator, "notify", "set", "phone", "--workflows", "", "--only", "*")
    (listed,) = json.loads((await ctl(coordinator, "notify", "list", "-o", "json")).stdout)["items"]
    assert {name: value for name, value in listed["spec"].items() if value} == {"severity": "critical"}

    assert "notificationchannel/phone" in (await ctl(coordinator, "audit", "list")).stdout
    files = [each for each in coordinator.config.data_dir.rglob("*") if each.is_file()]
    assert not [each for each in files if b"s3cr3t" in each.read_bytes()]
    await ctl(coordinator, "notify", "remove", "phone")
    assert not coordinator.state.table(SealedKey)
    await ctl(coordinator, "notify", "test", "phone", code=3)


async def test_a_webhook_is_signed_also_after_the_master_key_has_changed(
    coordinator: RunningCoordinator, servers: Receivers
) -> None:
    async def put(*arguments: str) -> Any:
        return json.loads((await ctl(coordinator, "notify", *arguments, servers.url("webhook"), "-o", "json")).stdout)

    secret = (await put("add", "hook"))["signingSecret"]
    again = await put("set", "hook", "--url")
    assert (again["changed"], again["signingSecret"]) == ("unchanged", secret)
    await ctl(coordinator, "secret", "rotate-master-key")
    await ctl(coordinator, "notify", "test", "hook")
    (request,) = servers.requests("webhook")
    assert Webhook(secret).verify(request.body, dict(request.headers))["type"] == "test"
    with pytest.raises(WebhookVerificationError):
        Webhook(secret).verify(request.body + b" ", dict(request.headers))

    servers.answer("webhook", Reply(302, b"moved from /hook/s3cr3t", {"Location": "/login"}))
    assert "status 302: it redirects" in (await ctl(coordinator, "notify", "test", "hook", code=1)).stderr
    assert (len(servers.requests("webhook")), servers.web.to("/login")) == (2, [])


async def test_bad_input_is_refused_with_its_cause(coordinator: RunningCoordinator, servers: Receivers) -> None:
    hook = servers.url("webhook")
    await ctl(coordinator, "notify", "add", "hook", hook)
    for arguments, cause in {
        ("add", "a", "syslog://s3cr3t"): "not of a supported service",
        ("add", "a", "http://:80/s3cr3t"): "no valid host",
        ("add", "a", "http://127.0.0.1:99999/s3cr3t"): "no valid host",
        ("add", "a", f"{hook} x"): "a space",
        ("add", "a", hook + "x" * 2048): "at most 2048",
        ("add", hook, "a"): "not a valid name",
        ("add", "a", hook, "--severity", "info"): "critical, error, warning or none",
        ("add", "a", hook, "--only", "A B"): "not the name of a namespace",
        ("add", "a", hook, "--heartbeat", "1s"): "10s to 24h",
        ("add", "a", hook, "--heartbeat", "1m", "--only", "shop"): "gets no messages",
        ("add", "a", servers.url("ntfy"), "--heartbeat", "1m"): "URL of a monitor",
        ("set", "hook", "--heartbeat", "1m"): "needs a URL",
        ("set", "hook"): "nothing to change",
    }.items():
        assert cause in (await ctl(coordinator, "notify", *arguments, code=2)).stderr
    assert "already exists" in (await ctl(coordinator, "notify", "add", "hook", hook, code=1)).stderr
    assert servers.web.requests == []


async def test_a_heartbeat_reports_its_failure_and_its_recovery(
    coordinator: RunningCoordinator, servers: Receivers
) -> None:
    def failure() -> str:
        channel = find_channel(coordinator.state, "alive")
        assert channel is not None
        return channel.heartbeat_failure

    servers.answer("heartbeat", Reply(404))
    await ctl(coordinator, "notify", "add", "alive", servers.url("heartbeat"), "--heartbeat", "1h")
    await eventually(failure, what="the failure")
    assert len(servers.requests("heartbeat")) >= heartbeat.FAILURES_REPORTED
    assert "every 1h (failing: the server answered with status 404" in (await ctl(coordinator, "notify", "list")).stdout
    servers.answer("heartbeat", Reply(200))
    await eventually(lambda: not failure(), what="the recovery")
    assert {each.method for each in servers.web.requests} == {"GET"}


async def test_the_heartbeat_outlives_its_leader_but_not_the_majority(
    tmp_path: Path, servers: Receivers, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(heartbeat, "PERIOD_S", 0.05)
    monkeypatch.setattr(channel_rules, "HEARTBEAT_INTERVAL_MS_MIN", 1)
    async with running_coordinators(tmp_path / "cluster") as cluster:
        first = await cluster.leader()
        await ctl(cluster.members["c1"], "notify", "add", "alive", servers.url("heartbeat"), "--heartbeat", "50ms")
        await eventually(lambda: servers.web.requests, what="a heartbeat")
        await cluster.kill(first.config.id)
        second = await cluster.leader()
        count = len(servers.web.requests)
        await eventually(
            lambda: len(servers.web.requests), lambda seen: seen > count + 1, what="the new leader's heartbeats"
        )
        await cluster.kill(next(name for name in cluster.members if name != second.config.id))
        count = len(servers.web.requests)
        await eventually(lambda: not second.store.leading, what="the end of its term")
        assert len(servers.web.requests) <= count + 1  # one may have passed its barrier before


async def test_an_attempt_ends_and_leaves_no_process_if_the_server_never_answers(
    coordinator: RunningCoordinator, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sender, "TIMEOUT_S", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        for name in ("ntfy", "http"):
            await ctl(coordinator, "notify", "add", name, f"{name}://127.0.0.1:{silent.getsockname()[1]}/s3cr3t")
        assert (await ctl(coordinator, "notify", "test", code=1)).stderr.count("did not answer in time") == 2
    senders = {each.pid for each in with_arguments(lambda words: "apprise_process" in " ".join(words))}
    assert not senders & {each.pid for each in psutil.Process().children()}


def workflow(namespace: str, channel: str) -> dict[str, Any]:
    steps = [{"name": "review", "approval": {"notify": [{"channel": channel, "message": "Order ${{ input }}"}]}}]
    metadata = {"name": "orders", "namespace": namespace}
    return {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": metadata, "spec": {"steps": steps}}


async def test_a_workflow_sends_to_a_channel_that_is_open_to_its_namespace(
    coordinator: RunningCoordinator, servers: Receivers, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(builtin_steps, "_HOOK_RETRY", Retry(max_retries=5, delay_ms=10))
    servers.web.routes["/hook/s3cr3t"] = lambda _: Reply(503 if len(servers.web.requests) == 1 else 200)
    await ctl(coordinator, "notify", "add", "team", servers.url("webhook"), "--severity", "none", "--workflows", "shop")
    (tmp_path / "other.json").write_text(json.dumps(workflow("other", "team")))
    applied = await ctl(coordinator, "apply", "-f", str(tmp_path / "other.json"))
    assert "notify set team --workflows other" in applied.stderr
    async with AsyncClient.from_context(config_file=coordinator.admin_context) as client:
        await client.apply(workflow("shop", "team"))
        refused = await client.runs.start("orders", input="6", namespace="other")
        run = await client.runs.start("orders", input="7", namespace="shop")
        await eventually(lambda: len(servers.web.requests), lambda count: count == 2, what="the second attempt")
        events = lambda: [each for each in coordinator.state.events if each.type == "workflow.not_delivered"]  # noqa: E731
        assert [each.namespace for each in await eventually(events, what="the refusal")] == ["other"]
        described = await ctl(coordinator, "describe", f"run/{refused.id}", "-n", "other")
        assert "no channel team takes the workflows of namespace other" in " ".join(described.stdout.split())

        with monkeypatch.context() as upgrading:
            upgrading.setattr(versions, "schema_of_all", lambda *_, **__: 16)
            with pytest.raises(FailedPrecondition, match="not every coordinator"):
                await client.apply(workflow("shop", "other"))
    first, second = servers.web.requests
    assert first.headers["webhook-id"] == second.headers["webhook-id"]
    assert (second.json["body"], second.json["data"]["step"]) == ("Order 7", "review")
    assert second.json["link"] == f"{CONSOLE}/tasks/shop/{run.id}/{second.json['data']['token']}"
    assert not coordinator.state.workloads  # no built-in worker


async def test_a_run_that_times_out_tells_a_channel(coordinator: RunningCoordinator, servers: Receivers) -> None:
    servers.web.routes["/hook/s3cr3t"] = lambda _: Reply(200)
    await ctl(coordinator, "notify", "add", "team", servers.url("webhook"), "--severity", "none", "--workflows", "shop")
    spec = {"timeout": "1s", "onFailure": [{"channel": "team"}], "steps": [{"name": "a", "wait": {"after": "1h"}}]}
    async with AsyncClient.from_context(config_file=coordinator.admin_context) as client:
        await client.apply(workflow("shop", "team") | {"spec": spec})
        run = await client.runs.start("orders", namespace="shop")
    sent = (await eventually(lambda: servers.web.requests, what="the message"))[0].json
    assert (sent["data"]["code"], sent["link"]) == ("Timeout", f"{CONSOLE}/runs/shop/{run.id}")


async def test_a_message_links_to_the_published_console(coordinator: RunningCoordinator, servers: Receivers) -> None:
    servers.web.routes["/hook/s3cr3t"] = lambda _: Reply(200)
    await ctl(coordinator, "user", "publish-console", "console.test")
    await ctl(coordinator, "notify", "add", "team", servers.url("webhook"), "--severity", "none", "--workflows", "shop")
    async with AsyncClient.from_context(config_file=coordinator.admin_context) as client:
        await client.apply(workflow("shop", "team"))
        await client.runs.start("orders", input="7", namespace="shop")
    sent = (await eventually(lambda: servers.web.requests, what="the message"))[0].json
    assert sent["link"].startswith("https://console.test/tasks/shop/")
    assert "machine add USER@HOST --role coordinator" in (await ctl(coordinator, "cluster", "doctor")).stdout
