"""containerd resets a stream whose deadline has passed, and gRPC may report that as a cancellation."""

import asyncio
from functools import partial

import grpc
import pytest

from cloudless.agent.runtime.containerd.client import Client
from cloudless.errors import DeadlineExceeded, Internal, NotFound, Unavailable


class ResetCall:
    """A unary or streaming call that the server resets after 10 ms."""

    def __init__(self, code, details, request, *, metadata, timeout):
        self._code, self._details = code, details

    async def __anext__(self):
        await asyncio.sleep(0.01)
        raise grpc.aio.AioRpcError(self._code, (), (), self._details)

    def __await__(self):
        return self.__anext__().__await__()

    def __aiter__(self):
        return self

    def cancel(self):
        pass


@pytest.mark.parametrize("timeout", [0.011, 3600, None])
@pytest.mark.parametrize(
    ("code", "details", "early", "late"),
    [
        (grpc.StatusCode.CANCELLED, "Received RST_STREAM with error code 8", Unavailable, DeadlineExceeded),
        (grpc.StatusCode.UNKNOWN, "context canceled", Internal, DeadlineExceeded),
        (grpc.StatusCode.UNKNOWN, "failed to create shim task: context deadline exceeded", Internal, DeadlineExceeded),
        (grpc.StatusCode.UNKNOWN, "no space left on device", Internal, Internal),
        (grpc.StatusCode.NOT_FOUND, "no running task found", NotFound, NotFound),
    ],
)
async def test_a_reset_at_the_deadline_is_a_timeout(tmp_path, timeout, code, details, early, late):
    client = Client(str(tmp_path / "socket"), "test")
    method, raised = partial(ResetCall, code, details), late if timeout == 0.011 else early
    try:
        with pytest.raises(raised):
            await client.call(method, None, timeout=timeout)
        with pytest.raises(raised):
            await anext(client.stream(method, None, timeout=timeout))
    finally:
        await client.close()
