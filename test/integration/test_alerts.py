"""Alerts and silences on a real coordinator, through the CLI, against a local webhook."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from structlog.testing import capture_logs

from cloudless.coordinator.notifications.core.alert import alerts_of, delivery_of
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator
from cloudless.testing.ctl import here
from cloudless.testing.network.web_server import Reply, web_server
from cloudless.testing.waiting import eventually

PENDING = "workload/shop/web/Down"


async def ctl(coordinator: RunningCoordinator, command: str, *, fails: bool = False) -> Any:
    fabric = SimpleNamespace(context_file=coordinator.admin_context)
    with capture_logs():  # the coordinator shares this process's stdout
        done = await asyncio.to_thread(here, fabric, *command.split(), check=False)
    assert bool(done.returncode) == fails, done
    return done


async def test_a_problem_is_held_by_a_silence_retried_sent_and_resolved(tmp_path: Path) -> None:
    settings = {"notifications__delay_ms": 100, "listen__http": "127.0.0.1:0", "listen__names": ("fabric.example",)}
    with web_server() as web:
        async with running_coordinator(tmp_path, **settings) as c:
            web.routes["/hook"] = Reply(503)
            await ctl(c, f"notify add ops {web.url}/hook --only shop")
            silence = json.loads((await ctl(c, "notify silence workload/web -n shop --comment new -o json")).stdout)
            await c.put_workload("web", namespace="shop")
            await eventually(lambda: alerts_of(c.state), lambda seen: PENDING in seen, what="the alert")
            status = " ".join((await ctl(c, "notify status")).stdout.split())
            assert "warning shop workload/web Pending" in status
            assert f"{silence['id']} workload/web in namespace shop" in status
            assert not web.to("/hook")

            await ctl(c, f"notify unsilence {silence['id']}")
            await eventually(lambda: delivery_of(c.state, "ops").failure, what="the failure")
            assert "DeliveryFailing" in (await ctl(c, "get problems -A")).stdout
            web.routes["/hook"] = Reply(200)
            await eventually(lambda: alerts_of(c.state)[PENDING].sent, what="the delivery")
            assert len({each.headers["webhook-id"] for each in web.to("/hook")}) == 1
            message = web.to("/hook")[-1].json
            assert message["title"] == "Warning: workload shop/web (Pending)"
            assert "Next: `cloudlessctl describe workload web -n shop`" in message["body"]
            assert message["link"].startswith("https://fabric.example:")
            assert message["link"].endswith("/workloads/shop/web")

            await ctl(c, "delete workload web -n shop")
            await eventually(lambda: alerts_of(c.state), lambda seen: PENDING not in seen, what="the all-clear")
            assert web.to("/hook")[-1].json["title"] == "Resolved: workload shop/web (Pending)"
            await ctl(c, "notify remove ops")
            await eventually(lambda: not alerts_of(c.state), what="no alerts without a channel")

            for arguments, cause in {
                "silence nod/pi": "use one of agents, app,",
                "silence nodes/pi": "such as node or app",
                "silence node/pi": "pi",
                "silence node/": "is not KIND or KIND/NAME",
                "silence --for 400d": "at most 366 days",
                f"silence --comment {'x' * 201}": "at most 200",
                "unsilence s-0": "silence s-0 does not exist",
            }.items():
                assert cause in (await ctl(c, f"notify {arguments}", fails=True)).stderr
