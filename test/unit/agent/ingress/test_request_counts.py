"""Requests by endpoint, from the real HAProxy."""

from __future__ import annotations

import asyncio
from collections import Counter

from cloudless.testing.network.ingress_node import NAMESPACE, LocalIngress, ask, route


async def test_each_request_counts_once_across_reloads_and_restarts(
    ingress: LocalIngress, replicas: dict[str, int]
) -> None:
    async def counted(*expected: tuple[str, str, int, int]) -> None:
        found: Counter[tuple[str, str, str]] = Counter()
        errors = found.copy()
        async with asyncio.timeout(60):  # HAProxy counts a request after it has answered
            while found.total() < sum(each[2] for each in expected):
                for key, (requests, failed) in (await ingress.node.proxy.take_request_counts()).items():
                    found[key] += requests
                    errors[key] += failed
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
