"""containerd resets a stream whose deadline has passed, and gRPC may report that as a cancellation."""

import asyncio

import grpc
import pytest

from cloudless.agent.runtime.containerd.client import Client
from cloudless.errors import DeadlineExceeded, Unavailable


class ResetCall:
    """A unary or streaming call that the server resets after 10 ms."""

    def __init__(self, request, *, metadata, timeout):
        pass

    async def __anext__(self):
        await asyncio.sleep(0.01)
        raise grpc.aio.AioRpcError(grpc.StatusCode.CANCELLED, (), (), "Received RST_STREAM with error code 8")

    def __await__(self):
        return self.__anext__().__await__()

    def __aiter__(self):
        return self

    def cancel(self):
        pass


@pytest.mark.parametrize(("timeout", "raised"), [(0.011, DeadlineExceeded), (3600, Unavailable), (None, Unavailable)])
async def test_a_reset_at_the_deadline_is_a_timeout(tmp_path, timeout, raised):
    client = Client(str(tmp_path / "socket"), "test")
    try:
        with pytest.raises(raised):
            await client.call(ResetCall, None, timeout=timeout)
        with pytest.raises(raised):
            await anext(client.stream(ResetCall, None, timeout=timeout))
    finally:
        await client.close()
