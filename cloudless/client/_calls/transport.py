"""Implements the blocking transport, which executes the decisions of `routing`, `retries` and `resuming` on gRPC."""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

import grpc

from cloudless.client._calls import routing as _routing
from cloudless.client._calls.resuming import Pages
from cloudless.client._calls.retries import Retries
from cloudless.client._calls.routing import HEALTH_CHECK, Round, Router, is_response
from cloudless.errors import CloudlessError, DeadlineExceeded
from cloudless.identity.channel import open_sync_channel

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.api.call import Call
    from cloudless.identity.credentials import Credentials

T = TypeVar("T")


class Transport(Router):
    """Makes blocking calls with failover and retries. It is thread-safe. `options` are those of `Router`."""

    def __init__(
        self, addresses: Sequence[str], *, sleep: Callable[[float], object] = time.sleep, **options: Any
    ) -> None:
        super().__init__(addresses, **options)
        self._sleep = sleep

    def close(self) -> None:
        """Closes the channels. A later call opens new ones, unless `closed` is set."""
        if not self._abandons(self):
            for channel in self._take_channels():
                channel.close()

    def call(
        self,
        service: str,
        method: str,
        request: Any,
        *,
        write: bool = False,
        timeout_ms: int | None = None,
        at_most_once: bool = False,
    ) -> Any:
        """Makes one unary call, such as `call("Node", "GetNode", request)`. `at_most_once` is for a read with an
        effect, which coordinators do not deduplicate. Raises CloudlessError."""
        retries = self._retries(method, request, write=write, timeout_ms=timeout_ms)
        self.locate(timeout_ms)
        while True:
            used = self._credentials
            try:
                answer = self._ask(service, method, request, retries, at_most_once)
            except CloudlessError as error:
                self._follow_if_outdated()
                if not self._may_repeat(error, used, at_most_once=at_most_once):
                    self._sleep(retries.delay_s(error))
            else:
                self._follow_if_outdated()
                return answer

    def send(self, call: Call) -> Any:
        """Makes a call without reporting its findings, for `deploy.fabric.Fabric.send`."""
        with _routing.findings_to(lambda _: None):
            return self.call(call.service, call.method, call.request, write=call.write, at_most_once=call.at_most_once)

    def run_blocking(self, work: Callable[[Callable[[Call], object]], T]) -> T:
        """Runs a deployment, which gets `send`."""
        return work(self.send)

    def locate(self, timeout_ms: int | None = None) -> None:
        """Searches for coordinators on a LAN, if none answers at its known address."""
        if self._may_search(timeout_ms):
            for address in self._candidates():
                if self._answers(address):
                    self._reached(address)
                    return
            self._search()

    def _follow_if_outdated(self) -> None:
        """Follows a CA rotation if the credentials are outdated or another thread is following one."""
        if self._outdated or self._following.locked():
            self._follow_rotation()

    def _ask(self, service: str, method: str, request: Message, retries: Retries, at_most_once: bool) -> Any:
        """Tries every coordinator once, and returns the first answer."""
        attempts = retries.attempts
        suffix = f" request_id={attempts.request_id}" if attempts.request_id else ""

        def explain(address: str, error: grpc.RpcError) -> CloudlessError:
            """Logs and records a failed attempt, and returns its CloudlessError."""
            self._log(f"{service}.{method} {address}{suffix}", started_ms)
            failure = self._failed(address, error)
            attempts.record_failure(failure)
            return failure

        started_ms = self._clock.monotonic_ms()
        candidates = self._candidates()
        if len(candidates) == 1 and not at_most_once:
            address = candidates[0]
            invoke = getattr(self._stub(address, service), method)
            try:
                answer, call = invoke.with_call(request, timeout=retries.left_s(), metadata=self._metadata(attempts))
            except grpc.RpcError as error:
                raise explain(address, error) from None
        else:

            def begin(address: str) -> Any:
                """Starts the RPC at the address, and returns its future."""
                invoke = getattr(self._stub(address, service), method)
                return invoke.future(request, timeout=retries.left_s(), metadata=self._metadata(attempts))

            if at_most_once:  # without hedging, a silent coordinator would use up the deadline
                candidates.insert(0, self._reachable(candidates))
            address, call = self._first_answer(Round(candidates, at_most_once=at_most_once), begin, explain, retries)
            answer = call.result()
        self._log(f"{service}.{method} {address}{suffix}", started_ms)
        self._succeeded(address, call.trailing_metadata())
        return answer

    def _first_answer(
        self,
        round: Round,
        begin: Callable[[str], Any],
        explain: Callable[[str, grpc.RpcError], CloudlessError],
        retries: Retries,
    ) -> tuple[str, Any]:
        """Runs a round, and returns the coordinator that answered with its finished call. The others are cancelled."""
        ended: queue.SimpleQueue[tuple[str, Any]] = queue.SimpleQueue()
        running: dict[str, Any] = {}
        try:
            while True:
                if (address := round.next()) is not None:
                    call = running[address] = begin(address)
                    call.add_done_callback(lambda done, asked=address: ended.put((asked, done)))
                try:
                    address, call = ended.get(timeout=round.wait_s(retries.left_ms()))
                except queue.Empty:
                    if retries.left_ms() <= 0:
                        raise DeadlineExceeded("no coordinator answered in time") from None
                    continue
                del running[address]
                try:
                    call.result()
                except grpc.RpcError as error:
                    round.failed(explain(address, error))
                else:
                    return address, call
        finally:
            for call in () if self._abandons(running) else running.values():
                call.cancel()

    def stream(
        self, service: str, method: str, request: object, *, timeout_ms: int | None = None
    ) -> tuple[Iterator[Any], Callable[[], None]]:
        """Opens a streaming call, and returns its messages and a function that ends it. `request` may be an iterator of
        messages. The messages raise CloudlessError where the call fails; after being ended they just stop.

        Before the first message it fails over to the next coordinator, unless `request` is an iterator, which cannot be
        replayed. A stream that breaks later is not resumed here, because only its reader knows the position.
        """
        self.locate(timeout_ms)
        self._follow_if_outdated()
        once = isinstance(request, Iterator)
        metadata = self._stream_metadata()
        timeout_s = None if timeout_ms is None else max(timeout_ms, 1) / 1000
        waiting = self._candidates()
        running: list[Any] = []
        ended = threading.Event()

        def begin() -> str:
            """Opens the stream at a reachable coordinator, and returns that address."""
            address = self._reachable(waiting)
            running[:] = [getattr(self._stub(address, service), method)(request, timeout=timeout_s, metadata=metadata)]
            if ended.is_set():
                running[0].cancel()
            return address

        def cancel() -> None:
            ended.set()
            if not self._abandons(running):
                running[0].cancel()

        def messages(address: str) -> Iterator[Any]:
            """Yields the stream's messages, failing over to another coordinator before the first one."""
            begun = False
            while True:
                started_ms, used = self._clock.monotonic_ms(), self._credentials
                try:
                    for message in running[0]:
                        begun = True
                        yield message
                    return
                except grpc.RpcError as error:
                    if ended.is_set():
                        return
                    try:
                        self._stream_failed(address, error, begun=begun, once=once, waiting=waiting)
                    except CloudlessError:
                        self._follow_if_outdated()
                        if begun or once or self._credentials is used:
                            raise
                        waiting[:] = self._candidates()
                finally:
                    self._log(f"{service}.{method} {address} stream", started_ms)
                address = begin()

        return messages(begin()), cancel

    def pages(self, service: str, method: str, request: Message, field: str) -> tuple[list[Any], int]:
        """Returns every item of a list, over all its pages, and the revision to watch from (0 if the list has none)."""
        pages = Pages(request, field)
        while not pages.complete:
            pages.add(self.call(service, method, request))
        return pages.items, pages.revision

    def _reachable(self, waiting: list[str]) -> str:
        """Removes addresses from `waiting` until one answers, and returns it; the last one without a check."""
        while len(waiting) > 1:
            address = waiting.pop(0)
            if address in self._answered or self._answers(address):
                return address
            self._avoid(address)
        return waiting.pop(0)

    def _answers(self, address: str) -> bool:
        """Returns whether the address responds to a short health check, even with an error."""
        try:
            self._channel(address).unary_unary(HEALTH_CHECK)(b"", timeout=_routing.HEDGE_MS / 1000)
        except grpc.RpcError as error:
            return is_response(error)
        return True

    def _connect(self, address: str, credentials: Credentials) -> grpc.Channel:
        return open_sync_channel(address, credentials)

    def _abandons(self, held: object) -> bool:
        """Returns whether these gRPC objects must not be touched any more, as in a program that a signal is ending."""
        return False
