"""Finds RPCs in the generated descriptors, and runs any RPC by its request message."""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any, Final

from google.protobuf.message_factory import GetMessageClass

from cloudless.api import v1
from cloudless.client._calls.steps import Call, Emit, Open, Receive, Steps, milliseconds
from cloudless.errors import InvalidArgument

# Every other method is sent as a write: a request ID does a read no harm.
_READS: Final = ("Get", "List", "WhoAmI", "CanI", "Explain", "Plan", "Simulate", "Test", "Validate")
# Each call counts a use of an access token, or leases tasks.
_AT_MOST_ONCE: Final = frozenset({"GetSecretValue", "PollTasks", "TestNotificationChannel"})


@dataclass(frozen=True, slots=True)
class Rpc:
    descriptor: Any

    @property
    def service(self) -> str:
        return str(self.descriptor.containing_service.name).removesuffix("Service")

    @property
    def name(self) -> str:
        return str(self.descriptor.name)

    def request(self, **fields: Any) -> Any:
        return GetMessageClass(self.descriptor.input_type)(**fields)

    def call(self, request: Any) -> Call:
        write = not self.name.startswith(_READS)
        return Call(self.service, self.name, request, write=write, at_most_once=self.name in _AT_MOST_ONCE)


@cache
def rpcs() -> Mapping[str, Rpc]:
    """Every RPC of the API, by the name of its request message without `Request`."""
    names = (module.name for module in pkgutil.iter_modules(v1.__path__) if module.name.endswith("_pb2"))
    files = (importlib.import_module(f"{v1.__name__}.{name}").DESCRIPTOR for name in names)
    methods = (method for file in files for service in file.services_by_name.values() for method in service.methods)
    return {method.input_type.name.removesuffix("Request"): Rpc(method) for method in methods}


def call(method: str, **fields: Any) -> Call:
    rpc = rpcs()[method]
    return rpc.call(rpc.request(**fields))


def unary(request: Any, response: type) -> Steps[Any]:
    return (yield _rpc_of(request, response, streams=False).call(request))


def streamed(request: Any, response: type, timeout_s: float | None) -> Steps[None]:
    rpc = _rpc_of(request, response, streams=True)
    yield Open(rpc.service, rpc.name, request, None if timeout_s is None else milliseconds(timeout_s))
    while (message := (yield Receive())) is not None:
        yield Emit(message)


def _rpc_of(request: Any, response: type, *, streams: bool) -> Rpc:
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
