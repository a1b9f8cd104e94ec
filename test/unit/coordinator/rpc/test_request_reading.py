"""Large requests are converted off the event loop, and only if their parts fit into memory."""

import threading
from types import SimpleNamespace

import pytest

from cloudless.api.v1 import control_pb2
from cloudless.coordinator.rpc import request_reading
from cloudless.errors import ResourceExhausted


@pytest.fixture(autouse=True)
def caller(monkeypatch):
    monkeypatch.setattr(request_reading, "current", lambda: SimpleNamespace(caller=SimpleNamespace(share="shop")))


def with_arguments(count):
    request = control_pb2.ApplyWorkloadsRequest()
    request.workloads.add().spec.containers.add().args.extend([""] * count)
    return request


@pytest.mark.parametrize(("count", "on_loop"), [(10, True), (request_reading.PARTS_MAX - 2, False)])
async def test_only_a_small_request_is_read_on_the_loop(count, on_loop):
    thread = await request_reading.read(with_arguments(count), lambda _: threading.current_thread())
    assert (thread is threading.current_thread()) == on_loop


async def test_too_many_parts_are_refused_before_they_are_converted():
    converted = []
    with pytest.raises(ResourceExhausted, match="more than 200,000 entries"):
        await request_reading.read(with_arguments(request_reading.PARTS_MAX - 1), converted.append)
    assert converted == []
