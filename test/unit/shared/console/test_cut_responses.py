"""An error after the head of a response was sent must not become part of its body."""

from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from cloudless.console.server import Console
from cloudless.errors import Unavailable
from cloudless.testing.network.ingress_node import output


@pytest.mark.parametrize("error", [Unavailable("gone"), RuntimeError("bug")])
async def test_a_response_that_fails_halfway_is_an_error_for_the_client(error):
    async def serve(request):
        response = web.StreamResponse(headers={"Content-Length": "8"})
        await response.prepare(request)
        await response.write(b"half")
        raise error

    console = Console(SimpleNamespace(is_named=lambda name: True), SimpleNamespace(serve=serve))
    async with RawTestServer(console.handle) as server:
        assert await output("curl", "-s", "-w", " %{exitcode}", str(server.make_url("/"))) in ("half 18", "half 56")
