"""Requests by endpoint, from the real HAProxy."""

from __future__ import annotations

from collections import Counter

import aiohttp
import pytest
from prometheus_client import REGISTRY

from cloudless.agent.ingress import processes
from cloudless.testing.network.ingress_node import NAMESPACE, LocalIngress, ask, route
from cloudless.testing.waiting import eventually

HOST = {"Host": "x.test"}


async def test_each_request_counts_once_across_reloads_and_restarts(
    ingress: LocalIngress, replicas: dict[str, int]
) -> None:
    async def counted(*expected: tuple[str, str, int, int]) -> None:
        found: Counter[tuple[str, str, str]] = Counter()
        errors = found.copy()

        async def total() -> int:
            for key, (requests, failed) in (await ingress.node.proxy.take_request_counts()).items():
                found[key] += requests
                errors[key] += failed
            return found.total()

        # HAProxy counts a request after it has answered.
        await eventually(total, lambda count: count >= sum(each[2] for each in expected))
        assert {key: (found[key], errors[key]) for key in found} == {
            (NAMESPACE, service, endpoint): (requests, failed) for service, endpoint, requests, failed in expected
        }

    routes, endpoint = (route("x.test"), route("down.test", service="absent")), f"127.0.0.1:{replicas['a']}"
    await ingress.apply(*routes)
    for host in ("x.test", "x.test", "down.test", "unrouted.test"):
        await ask(ingress.port, host)
    await ingress.apply(*routes, route("y.test"))
    await ask(ingress.port, "y.test")
    await counted(("a", endpoint, 3, 0), ("absent", "", 1, 1))

    await ingress.stop()
    ingress.start()
    await ingress.apply(*routes, route("y.test"))
    assert await ingress.node.proxy.take_request_counts() == {}
    await ask(ingress.port, "x.test")
    await counted(("a", endpoint, 1, 0))


async def settles_at(ingress: LocalIngress, in_flight: int, *, proxies: int) -> None:
    proxy = ingress.node.proxy

    async def load() -> tuple[object, int]:
        return await proxy.in_flight(), len(processes.running(proxy.memory()))

    await eventually(load, lambda seen: seen == ({(NAMESPACE, "a"): in_flight}, proxies))


async def metric(ingress: LocalIngress, name: str, **labels: str) -> float | None:
    await ingress.node.proxy.refresh_metrics()
    of_route = {"namespace": NAMESPACE, "ingress": route("x.test").ingress, "host": "x.test", "path": "/"}
    return REGISTRY.get_sample_value(f"cloudless_ingress_{name}", of_route | labels)


@pytest.mark.slow
async def test_requests_that_outlive_reloads_are_in_flight_and_then_counted(
    ingress: LocalIngress, client: aiohttp.ClientSession
) -> None:
    await ingress.apply(route("x.test"))
    sockets = []
    for number in range(2):
        sockets += [await client.ws_connect(ingress.url, headers=HOST) for _ in range(2)]
        await ingress.apply(route("x.test"), route(f"{number}.test"))
        assert await ingress.node.proxy.in_flight() == {(NAMESPACE, "a"): len(sockets)}
    assert (await metric(ingress, "active_requests"), await metric(ingress, "endpoints")) == (4, 1)

    for proxies in (3, 2, 2, 1):
        await sockets.pop().close()
        await settles_at(ingress, len(sockets), proxies=proxies)
    assert (await metric(ingress, "active_requests"), await metric(ingress, "requests_total", code="1xx")) == (0, 4)
    assert sum(requests for requests, _ in (await ingress.node.proxy.take_request_counts()).values()) == 4


@pytest.mark.slow
async def test_requests_of_an_adopted_process_are_in_flight_until_it_is_killed(
    ingress: LocalIngress, client: aiohttp.ClientSession
) -> None:
    await ingress.apply(route("x.test"))
    pid = ingress.pid
    async with client.ws_connect(ingress.url, headers=HOST):
        await ingress.stop()
        ingress.start()
        await ingress.apply(route("x.test"), route("y.test"))
        assert await ingress.node.proxy.in_flight() == {(NAMESPACE, "a"): 1}
        processes.stop([pid])
        await settles_at(ingress, 0, proxies=1)


@pytest.mark.slow
async def test_a_stopped_agent_keeps_no_replaced_process_alive(
    ingress: LocalIngress, client: aiohttp.ClientSession
) -> None:
    await ingress.apply(route("x.test"))
    async with client.ws_connect(ingress.url, headers=HOST):
        await ingress.apply(route("x.test"), route("y.test"))
        await ingress.stop()
    await settles_at(ingress, 0, proxies=1)
