"""Uptime monitors of a service that may sleep, with the real HAProxy."""

from __future__ import annotations

import asyncio
import json
import time
from functools import partial

import pytest

from cloudless.agent.ingress.configuration import sleep
from cloudless.agent.network.kernel.conntrack import Connection
from cloudless.agent.network.quiet_ports import QUIET_PORTS
from cloudless.agent.network.sleep.activity import Activity
from cloudless.core.sleep import ServiceSleep, SleepPhase
from cloudless.manifest import Source, parse
from cloudless.resources.ingress import monitors
from cloudless.resources.ingress.monitors import IngressMonitors
from cloudless.testing.network.ingress_node import NAMESPACE, ask, local_ingress, parsed, route, site
from cloudless.testing.waiting import eventually

KUMA = "User-Agent: uptime-kuma/1.23"


async def test_monitors_get_the_apps_answer_or_the_proxys_and_pass_no_protection(tmp_path):
    async def serve(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        is_quiet = writer.get_extra_info("peername")[1] in QUIET_PORTS
        writer.write(b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n" + (b"quiet" if is_quiet else b"traffic"))
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server, local_ingress(tmp_path) as ingress:

        async def outcome(host, target, *headers, method="GET"):
            answer = await ask(ingress.port, host, target, *headers, method=method)
            return answer.headers.get("cloudless-state") or (
                answer.body.decode() if answer.status == 200 else answer.status
            )

        def enter(phase):
            ingress.serve("a", server.sockets[0].getsockname()[1], sleep=ServiceSleep(phase))

        routes = (
            route("a.test", sticky_cookie={}),
            route("a.test", "/app", strip_prefix="/app"),
            route("closed.test", allow_from=["192.0.2.0/24"]),
            route("by-address.test", ingress="other"),
            route("none.test", ingress="none"),
        )
        exemptions = [
            {"namespace": NAMESPACE, "ingress": "web", "monitors": {"paths": ["/app/health"], "known": True}},
            {"namespace": NAMESPACE, "ingress": "other", "monitors": {"addresses": ["127.0.0.0/8"]}},
        ]
        enter(SleepPhase.AWAKE)
        await ingress.apply(*routes, exemptions=exemptions)
        pid = ingress.pid
        for phase, exempt in (
            (SleepPhase.AWAKE, "quiet"),
            (SleepPhase.CLOSING, "sleeping"),
            (SleepPhase.WAKING, "quiet"),
        ):
            enter(phase)
            # Each route has its own backend, and they change one after another.
            for request in (("a.test", "/", KUMA), ("a.test", "/app/health?full"), ("by-address.test", "/")):
                await eventually(partial(outcome, *request), lambda seen, exempt=exempt: seen == exempt)
            assert await outcome("closed.test", "/", KUMA) == 403
            assert await outcome("a.test", "/", KUMA, method="POST") == "traffic"
            assert await outcome("none.test", "/", KUMA) == "traffic"
            assert await outcome("a.test", "/app/health/x", "User-Agent: Checker | 1") == "traffic"
            await outcome("a.test", "/", KUMA)
        for _ in range(5):  # a monitor checks all its addresses at once
            at_once = await asyncio.gather(outcome("a.test", "/app/health"), outcome("by-address.test", "/"))
            assert at_once == ["quiet", "quiet"]
        assert ingress.pid == pid
        _, shown = await ingress.node.proxy.stats([f"show map {sleep.CLIENTS_MAP}"])
        ((service, client),) = sleep.last_clients(shown, now_s=time.time())
        assert (service, client.address) == (f"{NAMESPACE}/a", "127.0.0.1")
        assert (client.path, client.user_agent) == ("/app/health/x", "Checker | 1")
        exemptions[0]["monitors"]["known"] = False
        await ingress.apply(*routes, exemptions=exemptions)
        assert await outcome("a.test", "/", KUMA) == "traffic"


@pytest.mark.parametrize(
    ("client", "port", "counts"),
    [("10.0.1.1", QUIET_PORTS[0], False), ("10.0.1.1", 40_000, True), ("203.0.113.7", QUIET_PORTS[0], True)],
)
def test_only_a_node_has_quiet_ports(client, port, counts):
    activity, nodes = Activity(0, 0), frozenset({"10.0.1.1"})
    activity.observe([Connection(b"1", client, 80, True, port)], node_addresses=frozenset(), now_s=9, all_nodes=nodes)
    assert activity.active_at_s == (9 if counts else 0)


def test_the_entries_of_the_label_are_told_apart_and_checked():
    stated = monitors.from_label("/health, 192.0.2.0/24 ,My Checker/,none,2001:db8::1")
    expected = IngressMonitors(("/health",), ("My Checker/",), ("192.0.2.0/24", "2001:db8::1"), known=False)
    assert parsed(site("a.test", monitors=stated)).documents[0].spec.monitors == expected
    for wrong in ("/health?x=1", "192.0.2.300", "a"):
        assert "is not valid" in str(parsed(site("a.test", monitors=monitors.from_label(wrong))).problems), wrong


def test_only_a_new_ingress_exempts_the_known_monitors_unasked():
    assert monitors.effective(None, known_by_default=False) is None
    assert monitors.effective(None, known_by_default=True) == IngressMonitors(known=True)
    assert monitors.effective(IngressMonitors(known=False), known_by_default=True) is None


def test_a_compose_label_becomes_the_field():
    labels = {"traefik.http.routers.a.rule": "Host(`a.test`)", monitors.LABEL: "/health, none"}
    project = {"name": "a", "services": {"web": {"image": "web", "expose": [80], "labels": labels}}}
    documents = parse([Source("compose.yaml", json.dumps(project))]).documents
    (ingress,) = (each for each in documents if each.kind.name == "Ingress")
    assert ingress.spec.monitors == IngressMonitors(paths=("/health",), known=False)
