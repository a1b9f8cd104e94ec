from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest

from cloudless.testing.network.echo_server import http_echo
from cloudless.testing.network.ingress_cases import SERVICES
from cloudless.testing.network.ingress_node import LocalIngress, local_ingress


@pytest.fixture
async def replicas() -> AsyncIterator[dict[str, int]]:
    """The port of each echo server, by name."""
    async with contextlib.AsyncExitStack() as stack:
        yield {name: await stack.enter_async_context(http_echo(name)) for name in SERVICES}


@pytest.fixture
async def ingress(tmp_path: Path, replicas: dict[str, int]) -> AsyncIterator[LocalIngress]:
    """With a service for each replica."""
    async with local_ingress(tmp_path) as node:
        for name, port in replicas.items():
            node.serve(name, port)
        yield node


@pytest.fixture
async def client() -> AsyncIterator[aiohttp.ClientSession]:
    async with aiohttp.ClientSession() as session:
        yield session
