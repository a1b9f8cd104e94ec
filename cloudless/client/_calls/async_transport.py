"""Implements the asyncio transport, which executes the decisions of `routing` and `retries` on grpc.aio."""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from collections.abc import AsyncIterator, Callable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

import grpc

from cloudless.aio.from_thread import blocking
from cloudless.api.call import Call
from cloudless.client._calls import routing as _routing
from cloudless.client._calls.retries import Retries
from cloudless.client._calls.routing import HEALTH_CHECK, Round, Router, findings_to, is_response
from cloudless.errors import CloudlessError, DeadlineExceeded
from cloudless.identity.channel import open_channel, write_to

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.identity.credentials import Credentials

T = TypeVar("T")


class AsyncTransport(Router):
    """Makes calls with failover and retries. It belongs to the event loop of its first call."""

    def __init__(self, addresses: Sequence[str], **options: Any) -> None:
        super().__init__(addresses, **options)
        self._calls: weakref.WeakSet[Any] = weakref.WeakSet()

    async def close(self) -> None:
        """Cancels all calls in progress, and closes every channel."""
        for call in list(self._calls):  # closing a channel does not wake the readers of its streams
            call.cancel()
        for channel in self._take_channels():
            await channel.close()

    async def run_blocking(self, work: Callable[[Callable[[Call], object]], T]) -> T:
        """Runs a deployment in a thread, because it reads files. It gets a function that makes a call."""

        async def send(call: Call) -> Any:
            """Makes the call on the asyncio transport, discarding its findings."""
            with findings_to(lambda _: None):
                return await self.call(
                    call.service, call.method, call.request, write=call.write, at_most_once=call.at_most_once
                )

        with blocking(send) as from_thread:
            return await asyncio.to_thread(work, from_thread)

    async def call(
        self,
        service: str,
        method: str,
        request: Message,
        *,
        write: bool = False,
        timeout_ms: int | None = None,
        at_most_once: bool = False,
        request_id: str = "",
        age_ms: int = 0,
    ) -> Any:
        """Makes a unary call with failover and retries, like `Transport.call`. A caller that retries a write itself
        gives its id, and the time since its first try."""
        retries = self._retries(method, request, write=write, timeout_ms=timeout_ms)
        if write and request_id:
            retries.attempts.request_id = request_id
            if age_ms:
                retries.attempts.continue_from(age_ms)
        await self._locate(timeout_ms)
        while True:
            used = self._credentials
            try:
                answer = await self._ask(service, method, request, retries, at_most_once)
            except CloudlessError as error:
                await self._follow_if_outdated()
                if not self._may_repeat(error, used, at_most_once=at_most_once):
                    await asyncio.sleep(retries.delay_s(error))
            else:
                await self._follow_if_outdated()
                return answer

    async def _locate(self, timeout_ms: int | None) -> None:
        """Searches for the coordinators if that is allowed and no known address answers, like `Transport.locate`."""
        if self._may_search(timeout_ms):
            for address in self._candidates():
                if await self._answers(address):
                    self._reached(address)
                    return
            await asyncio.to_thread(self._search)

    async def _follow_if_outdated(self) -> None:
        """Follows a rotation of the CA, if the credentials are outdated or another task is doing so."""
        if self._outdated or self._following.locked():
            await asyncio.to_thread(self._follow_rotation)

    async def _ask(self, service: str, method: str, request: Message, retries: Retries, at_most_once: bool) -> Any:
        """Tries every coordinator once, and returns the first answer. The other calls are cancelled."""
        candidates = self._candidates()
        if at_most_once:  # without hedging, a silent coordinator would use up the deadline
            candidates.insert(0, await self._reachable(candidates))
        round = Round(candidates, at_most_once=at_most_once)
        ended: asyncio.Queue[Any] = asyncio.Queue()
        running: dict[Any, str] = {}
        try:
            while True:
                if (address := round.next()) is not None:
                    invoke = getattr(self._stub(address, service), method)
                    call = invoke(request, timeout=retries.left_s(), metadata=self._metadata(retries.attempts))
                    running[call] = address
                    self._calls.add(call)
                    call.add_done_callback(ended.put_nowait)
                try:
                    async with asyncio.timeout(round.wait_s(retries.left_ms())):
                        call = await ended.get()
                except TimeoutError:
                    if retries.left_ms() <= 0:
                        raise DeadlineExceeded("no coordinator answered in time") from None
                    continue
                address = running.pop(call)
                try:
                    response = await call
                except grpc.RpcError as error:
                    failure = self._failed(address, error)
                    retries.attempts.record_failure(failure)
                    round.failed(failure)
                else:
                    self._succeeded(address, await call.trailing_metadata())
                    return response
        finally:
            for call in running:
                call.cancel()

    async def _reachable(self, waiting: list[str]) -> str:
        """Removes addresses from `waiting` until one answers, and returns it; the last one without a check."""
        while len(waiting) > 1:
            address = waiting.pop(0)
            if address in self._answered or await self._answers(address):
                return address
            self._avoid(address)
        return waiting.pop(0)

    async def _answers(self, address: str) -> bool:
        """Returns whether the address responds to a short health check, even with an error."""
        try:
            await self._channel(address).unary_unary(HEALTH_CHECK)(b"", timeout=_routing.HEDGE_MS / 1000)
        except grpc.RpcError as error:
            return is_response(error)
        return True

    def _connect(self, address: str, credentials: Credentials) -> grpc.aio.Channel:
        return open_channel(address, credentials)


class OpenStream:
    """Is a streaming call, which fails over as `Transport.stream` does. Requests in a list or from an asynchronous
    iterator are sent only once."""

    def __init__(
        self, transport: AsyncTransport, service: str, method: str, request: Any, *, timeout_ms: int | None
    ) -> None:
        self._transport = transport
        self._service, self._method, self._request = service, method, request
        self._options = {
            "timeout": None if timeout_ms is None else max(timeout_ms, 1) / 1000,
            "metadata": transport._stream_metadata(),
        }
        self._waiting = transport._candidates()
        self._address = ""
        self._call: Any = None
        self._writer: asyncio.Task[None] | None = None
        self._begun = self._cancelled = False

    async def receive(self) -> Any | None:
        """Returns the next message, or None at the end."""
        once = isinstance(self._request, list | AsyncIterator)
        if self._call is None and self._transport._may_search(None):
            await self._transport._locate(None)
            self._waiting = self._transport._candidates()
        while True:
            used = self._transport._credentials
            if self._call is None:
                self._address = await self._transport._reachable(self._waiting)
                if self._cancelled:
                    return None
                invoke = getattr(self._transport._stub(self._address, self._service), self._method)
                self._call = invoke(**self._options) if once else invoke(self._request, **self._options)
                self._transport._calls.add(self._call)
                self._writer = asyncio.create_task(self._write()) if once else None
            try:
                message = await self._call.read()
            except grpc.RpcError as error:
                try:
                    self._transport._stream_failed(
                        self._address, error, begun=self._begun, once=once, waiting=self._waiting
                    )
                except CloudlessError:
                    await self._transport._follow_if_outdated()
                    if self._begun or once or self._transport._credentials is used:
                        raise
                    self._waiting = self._transport._candidates()
                self._call = None
            else:
                self._begun = True
                return None if message is grpc.aio.EOF else message

    def cancel(self) -> None:
        self._cancelled = True
        for running in (self._call, self._writer):
            if running is not None:
                running.cancel()

    async def _write(self) -> None:
        """Writes all requests to the call, leaving any error for the reader to see."""
        with contextlib.suppress(grpc.RpcError, asyncio.InvalidStateError):  # the reader gets the call's status
            if isinstance(self._request, list):
                for request in self._request:
                    await write_to(self._call, request)
            else:
                async for request in self._request:
                    await write_to(self._call, request)
