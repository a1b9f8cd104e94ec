"""Defines the kinds of RPC, typed by their messages. The generated module `rpc` has an instance for each RPC.

    node = rpc.GetNode(transport, request).node
    nodes, revision = rpc.ListNodes.pages(transport, request)
    messages, cancel = rpc.WatchNodes(transport, request)
    response = yield from rpc.GetNode.steps(request)

Importing it loads neither gRPC nor a message class.
"""

from __future__ import annotations

import importlib
from collections.abc import Callable, Generator, Iterator
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypedDict, TypeVar, Unpack, cast

Request = TypeVar("Request")
Response = TypeVar("Response")
Item = TypeVar("Item")


if TYPE_CHECKING:
    from cloudless.api.call import Call

    class Transport(Protocol):
        """Defines the blocking transport of `cloudless.client`, which documents these methods."""

        def call(
            self,
            service: str,
            method: str,
            request: Any,
            *,
            write: bool,
            at_most_once: bool,
            timeout_ms: int | None = None,
        ) -> Any: ...

        def pages(self, service: str, method: str, request: Any, field: str) -> tuple[list[Any], int]: ...

        def stream(
            self, service: str, method: str, request: Any, *, timeout_ms: int | None = None
        ) -> tuple[Iterator[Any], Callable[[], None]]: ...

    class _Options(TypedDict, total=False):
        timeout_ms: int | None


class Rpc(Generic[Request, Response]):
    """Describes one RPC. `service` lacks the suffix "Service"; `module` is its module in `cloudless.api.v1`."""

    def __init__(self, module: str, service: str, name: str, *, write: bool = False, at_most_once: bool = False):
        self._module, self.service, self.name = module, service, name
        self._write, self._at_most_once = write, at_most_once

    @property
    def descriptor(self) -> Any:
        """Imports the RPC's generated module, and returns its protobuf method descriptor."""
        file = importlib.import_module(f"cloudless.api.v1.{self._module}").DESCRIPTOR
        return file.services_by_name[f"{self.service}Service"].methods_by_name[self.name]

    def request(self, **fields: Any) -> Request:
        """Builds this RPC's request, for code that serves several RPCs. mypy cannot check these fields."""
        from google.protobuf.message_factory import GetMessageClass

        return cast(Request, GetMessageClass(self.descriptor.input_type)(**fields))

    def call(self, request: Request) -> Call:
        """Returns the step that makes this unary call, without making it."""
        from cloudless.api.call import Call

        return Call(self.service, self.name, request, write=self._writes(request), at_most_once=self._at_most_once)

    def _writes(self, request: Request) -> bool:
        """Returns whether the request changes state: the RPC is a write, and this is no dry run."""
        return self._write and not getattr(request, "dry_run", False)


class Unary(Rpc[Request, Response]):
    def __call__(
        self, transport: Transport, request: Request, *, at_most_once: bool = False, **options: Unpack[_Options]
    ) -> Response:
        """Makes the call and returns its response; see `Transport.call`.

        `at_most_once` is for a request that, unlike others of its RPC, cannot be repeated.
        """
        write, once = self._writes(request), at_most_once or self._at_most_once
        response: Response = transport.call(self.service, self.name, request, write=write, at_most_once=once, **options)
        return response

    def steps(self, request: Request) -> Generator[Call, Any, Response]:
        """Yields the step that makes the call, and returns the response that is sent back."""
        return cast(Response, (yield self.call(request)))


class Paged(Unary[Request, Response], Generic[Request, Response, Item]):
    """A paged RPC returns a list. Each response has one page of it in the field `items`."""

    def __init__(self, module: str, service: str, name: str, *, items: str) -> None:
        super().__init__(module, service, name)
        self._items = items

    def pages(self, transport: Transport, request: Request) -> tuple[list[Item], int]:
        """Fetches all pages, and returns their items and the revision; see `Transport.pages`."""
        return transport.pages(self.service, self.name, request, self._items)


class Streaming(Rpc[Request, Response]):
    def __call__(
        self, transport: Transport, request: Request | Iterator[Request], **options: Unpack[_Options]
    ) -> tuple[Iterator[Response], Callable[[], None]]:
        """Opens the stream, and returns its messages and a function that cancels it; see `Transport.stream`."""
        return transport.stream(self.service, self.name, request, **options)
