"""Finds RPCs by name, and runs any RPC by its request message."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import TYPE_CHECKING, Any

from cloudless.api import rpc as _generated
from cloudless.api.methods import Rpc as Rpc
from cloudless.client._calls.steps import Call, Emit, Open, Receive, Steps, milliseconds
from cloudless.errors import InvalidArgument

if TYPE_CHECKING:
    from google.protobuf.message import Message


@cache
def rpcs() -> Mapping[str, Rpc[Any, Any]]:
    """Returns every RPC of the API by its name, which is also that of its request message without `Request`."""
    return {name: value for name, value in vars(_generated).items() if isinstance(value, Rpc)}


def call(method: str, **fields: object) -> Call:
    """Builds the step that calls the named RPC with these request fields."""
    rpc = rpcs()[method]
    return rpc.call(rpc.request(**fields))


def unary(request: Any, response: type) -> Steps[Any]:
    """Yields the call of the unary RPC that takes this request, and returns its response."""
    return (yield _rpc_of(request, response, streams=False).call(request))


def streamed(request: Any, response: type, timeout_s: float | None) -> Steps[None]:
    """Opens the request's streaming RPC, and emits each response."""
    rpc = _rpc_of(request, response, streams=True)
    yield Open(rpc.service, rpc.name, request, None if timeout_s is None else milliseconds(timeout_s))
    while (message := (yield Receive())) is not None:
        yield Emit(message)


def _rpc_of(request: Message, response: type, *, streams: bool) -> Rpc[Any, Any]:
    """Returns the RPC of the request's type, and raises if the response or streaming does not match."""
    name = type(request).__name__
    rpc = rpcs().get(name.removesuffix("Request"))
    if rpc is None or getattr(request, "DESCRIPTOR", None) is not rpc.descriptor.input_type:
        raise InvalidArgument(f"{name} is not the request of an RPC", remedy="use a message from cloudless.api.v1")
    method = rpc.descriptor
    if getattr(response, "DESCRIPTOR", None) is not method.output_type:
        raise InvalidArgument(f"{rpc.name} returns {method.output_type.name}", remedy="pass that class")
    if method.client_streaming:
        raise InvalidArgument(f"{rpc.name} takes a stream of requests", remedy="use its generated gRPC stub")
    if method.server_streaming != streams:
        shape, other = ("one response", "call") if streams else ("a stream", "stream")
        raise InvalidArgument(f"{rpc.name} returns {shape}", remedy=f"use {other}()")
    return rpc
