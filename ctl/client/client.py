"""The gRPC client: deadlines, request IDs, retries, failover and error translation.

A call goes to the coordinator that answered last. If that one fails or is silent for a second, the next is tried.

A write gets one request ID and is retried under that ID until its deadline. Coordinators deduplicate by ID; each retry
carries the request's age, so that they can tell whether they would still remember it. If no connection can be made,
nothing was sent, and the write fails after `CONNECT_GRACE_MS`. Once something was sent, every error says that the write
may have been applied. A read is retried only for as long as a leader election may take.
"""

from __future__ import annotations

import importlib
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

import grpc
from google.protobuf import descriptor_pool

from cloudless.clock import Clock
from cloudless.ctl.client.hedging import HEDGE_MS, answers, first_answer, moves_on, was_never_sent
from cloudless.ctl.terminal import signals
from cloudless.errors import CloudlessError, DeadlineExceeded, ResourceExhausted, Unauthenticated, Unavailable
from cloudless.identity.channel import (
    CONSISTENCY_METADATA,
    COORDINATORS_METADATA,
    COORDINATORS_NOW_TRAILER,
    ERROR_TRAILER,
    LINEARIZABLE,
    REQUEST_AGE_METADATA,
    REQUEST_ID_METADATA,
    addresses_digest,
    error_from_rpc,
    open_sync_channel,
)
from cloudless.request_size import check_request_size

if TYPE_CHECKING:
    from cloudless.identity.credentials import Credentials

CONNECT_GRACE_MS: Final = 5_000
LEADERLESS_GRACE_MS: Final = 5_000  # that a read waits for a leader
# A coordinator that refuses a certificate can only hang up, and so does one that is killed during a handshake.
HUNG_UP: Final = "CertificateRefused"
HUNG_UP_GRACE_MS: Final = 1_000
BACKOFF_MS_FIRST: Final = 100
BACKOFF_MS_SOON: Final = 200  # at most, while a new leader may be a moment away
BACKOFF_MS_MAX: Final = 2_000
# A coordinator that no connection came about to is asked last for so long.
AVOIDED_MS: Final = 5_000
PAGE_SIZE: Final = 1000

Metadata = tuple[tuple[str, str], ...]

# Reasons of errors that no coordinator gave.
_OF_THE_WAY: Final = ("CoordinatorUnreachable", "Unavailable")
_NOT_KNOWN: Final = "it is not known whether the write was applied: check, then retry if needed"


class _Attempts:
    """Of one call. Without a request id each is a call of its own."""

    def __init__(self, request_id: str, clock: Clock) -> None:
        self.request_id = request_id
        self._clock = clock
        self._sent: tuple[int, int] | None = None  # the first one that may have arrived, by both clocks
        self._arrived = False  # one of them, perhaps
        self._open = 0  # sent, and nothing heard yet
        self._lost = False  # the answer of one that may have been done

    @property
    def in_doubt(self) -> bool:
        """Whether an earlier one may have done the write: no refusal of a later one says that it was not done."""
        return bool(self.request_id) and (self._lost or self._open > 0)

    def heard(self, error: CloudlessError) -> None:
        """One of them failed."""
        self._open -= 1
        certain = was_never_sent(error) or error.reason == "NoLeader"
        self._lost = self._lost or (isinstance(error, Unavailable | DeadlineExceeded) and not certain)

    def metadata(self) -> Metadata:
        """Of the next one, which is sent now."""
        self._open += 1
        if not self.request_id:
            return ()
        named = ((REQUEST_ID_METADATA, self.request_id),)
        now = self._clock.monotonic_ms(), self._clock.now_ms()
        if self._sent is None:
            self._sent = now
            return named
        # The monotonic clock stands still while the machine sleeps. Too old is safe, too young is not.
        age_ms = max(now[0] - self._sent[0], now[1] - self._sent[1], 1)
        return (*named, (REQUEST_AGE_METADATA, str(age_ms)))

    def failed(self, error: Unavailable) -> None:
        """All so far."""
        self._arrived = self._arrived or not was_never_sent(error)
        if not self._arrived:
            self._sent = None


class Client:
    """One fabric. Safe to use from several threads.

    `consistency`: `linearizable`, or `stale` for reads that any coordinator may answer from what it has. `on_learnt` is
    told the coordinators' addresses when they are others than `addresses`, the one that answered first, and the client
    goes on with those; without it, it asks nobody but `addresses`. `traceparent` (W3C Trace Context) goes along with
    each call; empty: they shall be in no trace; None: as the coordinators like.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        *,
        credentials: Credentials | None,
        clock: Clock,
        timeout_ms: int,
        open_channel: Callable[[str], grpc.Channel] | None = None,
        trace: Callable[[str], None] | None = None,
        new_request_id: Callable[[], str],
        sleep: Callable[[float], None] = time.sleep,
        consistency: str = LINEARIZABLE,
        on_learnt: Callable[[tuple[str, ...]], None] | None = None,
        traceparent: str | None = None,
    ) -> None:
        self.addresses = tuple(addresses)
        self.timeout_ms = timeout_ms
        self.consistency = consistency
        self._credentials = credentials
        self._clock = clock
        self._open = open_channel
        self._trace = trace
        self._new_request_id = new_request_id
        self._sleep = sleep
        self._on_learnt = on_learnt
        self._traceparent = traceparent
        self._lock = threading.Lock()
        self._channels: dict[str, grpc.Channel] = {}
        self._first = self.addresses[0] if self.addresses else ""  # the one that answered last
        self._answered: set[str] = set()
        self._accepted = False  # this certificate, by any coordinator, ever
        self._avoided_until_ms: dict[str, int] = {}
        self._digest = addresses_digest(self.addresses)

    @property
    def answering(self) -> str:
        """The address of the coordinator that answered last."""
        return self._first

    def close(self) -> None:
        """After a signal that is left to the program's end: see `signals.keep`."""
        if signals.has_begun():
            signals.keep(self)
            return
        with self._lock:
            channels, self._channels = self._channels, {}
        for channel in channels.values():
            channel.close()

    # Unary calls

    def call(
        self, service: str, method: str, request: Any, *, write: bool = False, timeout_ms: int | None = None
    ) -> Any:
        """One unary call, e.g. `call("Node", "GetNode", request)`. Raises CloudlessError."""
        check_request_size(request)
        started_ms = self._clock.monotonic_ms()
        deadline_ms = started_ms + (timeout_ms if timeout_ms is not None else self.timeout_ms)
        attempts = _Attempts(self._new_request_id() if write else "", self._clock)
        backoff_ms = BACKOFF_MS_FIRST
        refusal: Unavailable | None = None
        while True:
            try:
                return self._ask(service, method, request, attempts, deadline_ms)
            except DeadlineExceeded as late:
                if late.remedy:
                    raise
                if refusal is not None and not write:
                    raise self._unreachable(refusal) from None
                waited_ms = self._clock.monotonic_ms() - started_ms
                raise self._late(method, waited_ms, write=write, said=refusal) from None
            except Unauthenticated as raised:
                now_ms = self._clock.monotonic_ms()
                left_ms = deadline_ms - now_ms
                if raised.reason != HUNG_UP or left_ms <= 0 or now_ms - started_ms >= HUNG_UP_GRACE_MS:
                    raise
            except Unavailable as raised:
                refusal = raised
                now_ms = self._clock.monotonic_ms()
                left_ms, waited_ms = deadline_ms - now_ms, now_ms - started_ms
                if left_ms <= 0 and attempts.in_doubt:
                    raise self._late(method, waited_ms, write=write, said=raised) from None
                if left_ms <= 0 or not (attempts.in_doubt or _is_patient(raised, waited_ms, write=write)):
                    raise self._unreachable(raised) from None
                attempts.failed(raised)
            except ResourceExhausted as refused:
                if not attempts.in_doubt:
                    raise
                raise Unavailable(
                    f"{method} was not answered, and its retry was refused: {refused.message}",
                    reason="OutcomeUnknown",
                    remedy=f"{_NOT_KNOWN}, in a moment",
                ) from None
            self._sleep(min(backoff_ms, left_ms) / 1000)
            soon = self._clock.monotonic_ms() - started_ms < LEADERLESS_GRACE_MS
            backoff_ms = min(backoff_ms * 2, BACKOFF_MS_SOON if soon else BACKOFF_MS_MAX)

    def _ask(self, service: str, method: str, request: Any, attempts: _Attempts, deadline_ms: int) -> Any:
        """Every coordinator once, until one answers."""
        suffix = f" request_id={attempts.request_id}" if attempts.request_id else ""

        def left_ms() -> int:
            return deadline_ms - self._clock.monotonic_ms()

        def explain(address: str, error: grpc.RpcError) -> CloudlessError:
            self._log(f"{service}.{method} {address}{suffix}", started_ms)
            failure = self._failed(address, error)
            attempts.heard(failure)
            return failure

        started_ms = self._clock.monotonic_ms()
        candidates = self._candidates()
        if len(candidates) == 1:
            address = candidates[0]
            invoke = getattr(self._stub(address, service), method)
            try:
                metadata = self._metadata(attempts)
                answer, call = invoke.with_call(request, timeout=max(left_ms(), 1) / 1000, metadata=metadata)
            except grpc.RpcError as error:
                raise explain(address, error) from None
        else:

            def begin(address: str) -> Any:
                invoke = getattr(self._stub(address, service), method)
                return invoke.future(request, timeout=max(left_ms(), 1) / 1000, metadata=self._metadata(attempts))

            address, call = first_answer(candidates, begin, explain=explain, left_ms=left_ms)
            answer = call.result()
        self._log(f"{service}.{method} {address}{suffix}", started_ms)
        self._succeeded(address, call)
        return answer

    # Streams

    def stream(
        self, service: str, method: str, request: Any, *, timeout_ms: int | None = None
    ) -> tuple[Iterator[Any], Callable[[], None]]:
        """A call that answers with a stream: its messages, and a function that ends it. `request` may be an iterator
        of messages. The messages raise CloudlessError where the call fails; after being ended they just stop.

        While nothing came yet, a coordinator that fails is replaced by the next, unless `request` is an iterator, which
        cannot be had twice. A stream that breaks later is not resumed here: `watching` and `logs` know from where."""
        once = isinstance(request, Iterator)
        metadata = self._metadata(_Attempts(self._new_request_id(), self._clock))
        timeout_s = None if timeout_ms is None else max(timeout_ms, 1) / 1000
        waiting = self._candidates()
        running: list[Any] = []
        ended = threading.Event()

        def begin() -> str:
            address = self._reachable(waiting)
            running[:] = [getattr(self._stub(address, service), method)(request, timeout=timeout_s, metadata=metadata)]
            if ended.is_set():
                running[0].cancel()
            return address

        def cancel() -> None:
            ended.set()
            if signals.has_begun():
                signals.keep(running)  # the program's end ends it
            else:
                running[0].cancel()

        def messages(address: str) -> Iterator[Any]:
            begun = False
            while True:
                started_ms = self._clock.monotonic_ms()
                try:
                    for message in running[0]:
                        begun = True
                        yield message
                    return
                except grpc.RpcError as error:
                    if ended.is_set():
                        return
                    raised = self._failed(address, error)
                    if begun or once or not waiting or not moves_on(raised):
                        raise self._broke(raised, address, begun=begun, once=once) from None
                finally:
                    self._log(f"{service}.{method} {address} stream", started_ms)
                address = begin()

        return messages(begin()), cancel

    def pages(self, service: str, method: str, request: Any, field: str) -> tuple[list[Any], int]:
        """Every item of a list, over all its pages, and the revision to watch from (0 where the list has none)."""
        options = request.options if "options" in request.DESCRIPTOR.fields_by_name else request
        options.page_size = options.page_size or PAGE_SIZE
        items: list[Any] = []
        revision = 0
        while True:
            answer = self.call(service, method, request)
            items += getattr(answer, field)
            revision = revision or getattr(answer, "revision", 0)
            options.page_token = answer.next_page_token
            if not answer.next_page_token:
                return items, revision

    # Where to

    def _candidates(self) -> list[str]:
        """All coordinators: first the one that answered last, last those that could not be reached a moment ago."""
        if len(self.addresses) == 1:
            return [self.addresses[0]]
        now_ms = self._clock.monotonic_ms()
        with self._lock:
            avoided = {address for address, until_ms in self._avoided_until_ms.items() if now_ms < until_ms}
            return sorted(self.addresses, key=lambda address: (address in avoided, address != self._first))

    def _reachable(self, waiting: list[str]) -> str:
        """Takes the next coordinator that answers; the last one without a look."""
        while len(waiting) > 1:
            address = waiting.pop(0)
            if address in self._answered:
                return address
            if answers(self._channel(address), timeout_ms=HEDGE_MS):
                return address
            self._avoid(address)
        return waiting.pop(0)

    def _avoid(self, address: str) -> None:
        with self._lock:
            self._answered.discard(address)
            self._avoided_until_ms[address] = self._clock.monotonic_ms() + AVOIDED_MS

    def _succeeded(self, address: str, call: Any) -> None:
        with self._lock:
            self._first = address
            self._accepted = True
            self._answered.add(address)
            self._avoided_until_ms.pop(address, None)
        for key, value in call.trailing_metadata() or ():
            if key == COORDINATORS_NOW_TRAILER and self._on_learnt is not None:
                self._learn(address, tuple(part for part in str(value).split(",") if part))

    def _learn(self, answered: str, now: tuple[str, ...]) -> None:
        """Takes over the coordinators' addresses as they are now. One that answers at an address that they do not know
        is reached through a tunnel or a forwarded port: this client's addresses stay then, for theirs may lead nowhere
        from here, and a single coordinator has nothing to add."""
        others = tuple(address for address in now if address != answered)
        if answered not in now:
            own = tuple(address for address in self.addresses if address != answered and address not in now)
            others = (*own, *others) if len(now) > 1 else own
        learnt = (answered, *others)
        if set(learnt) == set(self.addresses):
            return
        with self._lock:
            self.addresses = learnt
            self._digest = addresses_digest(learnt)
        assert self._on_learnt is not None
        self._on_learnt(learnt)

    def _failed(self, address: str, error: grpc.RpcError) -> CloudlessError:
        """What the failure means. A coordinator that cannot be reached is asked last for a while."""
        raised = error_from_rpc(error, credentials=self._credentials, now_ms=self._clock.now_ms())
        code = getattr(error, "code", None)
        if callable(code) and code() is grpc.StatusCode.CANCELLED and not _is_named(error):
            # Not by us: a coordinator that stops ends what it has not answered.
            raised = Unavailable(f"the coordinator at {address} ended the call", reason="CoordinatorUnreachable")
        if moves_on(raised) and not _is_named(error):
            self._avoid(address)
        if raised.reason == HUNG_UP and self._accepted:
            # With this certificate others answered: it was a coordinator that ended during the handshake.
            return Unavailable(f"the coordinator at {address} hung up", reason="CoordinatorUnreachable")
        return raised

    def _channel(self, address: str) -> grpc.Channel:
        with self._lock:
            channel = self._channels.get(address)
            if channel is None:
                if self._open is not None:
                    channel = self._open(address)
                else:
                    assert self._credentials is not None
                    channel = open_sync_channel(address, self._credentials)
                self._channels[address] = channel
            return channel

    def _stub(self, address: str, service: str) -> Any:
        return _stub_class(service)(self._channel(address))

    def _metadata(self, attempts: _Attempts) -> Metadata:
        metadata = attempts.metadata()
        if self._on_learnt is not None:
            metadata = (*metadata, (COORDINATORS_METADATA, self._digest))
        if self.consistency != LINEARIZABLE:
            metadata = (*metadata, (CONSISTENCY_METADATA, self.consistency))
        if self._traceparent is not None:
            metadata = (*metadata, ("traceparent", self._traceparent))
        return metadata

    def _log(self, text: str, started_ms: int) -> None:
        if self._trace is not None:
            self._trace(f"# {text} {self._clock.monotonic_ms() - started_ms} ms")

    def _late(self, method: str, waited_ms: int, *, write: bool, said: Unavailable | None = None) -> DeadlineExceeded:
        """`said`: what a coordinator answered meanwhile."""
        unknown = f"{_NOT_KNOWN}; " if write else ""
        cause = None if said is None or was_never_sent(said) else said
        return DeadlineExceeded(
            f"{method} was not answered within {max(waited_ms, 1) / 1000:.3g} s{f': {cause.message}' if cause else ''}",
            reason=cause.reason if cause else "NotAnswered",
            remedy=f"{unknown}--request-timeout gives it more time",
        )

    def _broke(self, error: CloudlessError, address: str, *, begun: bool, once: bool) -> CloudlessError:
        # A program may run that has printed nothing yet; a request that no coordinator got has started none.
        sent = begun or (error.reason in _OF_THE_WAY and not was_never_sent(error))
        if sent and once and isinstance(error, Unavailable) and not error.remedy:
            return Unavailable(
                f"the connection through coordinator {address} broke",
                reason="StreamBroken",
                remedy="the command may still be running: check before you start it again",
            )
        return self._unreachable(error) if isinstance(error, Unavailable) else error

    def _unreachable(self, error: Unavailable) -> CloudlessError:
        if error.remedy or error.reason not in _OF_THE_WAY:
            return error
        where = " or ".join(self.addresses)
        return Unavailable(
            f"no coordinator answers at {where}",
            reason="CoordinatorUnreachable",
            remedy="check that it runs and that this machine reaches it; `cloudlessctl config view` shows the context",
        )


@cache
def _stub_class(service: str) -> Any:
    """The generated stub of a service. The caller has imported the service's messages, which registers its file."""
    file = descriptor_pool.Default().FindServiceByName(f"cloudless.api.v1.{service}Service").file.name
    module = importlib.import_module(f"{file.removesuffix('.proto').replace('/', '.')}_pb2_grpc")
    return getattr(module, f"{service}ServiceStub")


def _is_named(error: grpc.RpcError) -> bool:
    """Whether a coordinator gave the error, not the way to it."""
    trailing = getattr(error, "trailing_metadata", None)
    return any(key == ERROR_TRAILER for key, _ in (trailing() if callable(trailing) else None) or ())


def _is_patient(error: Unavailable, waited_ms: int, *, write: bool) -> bool:
    """Whether to ask again. What was never sent is not worth a long wait; an election is over soon."""
    if not write:
        return error.reason == "NoLeader" and waited_ms < LEADERLESS_GRACE_MS
    return not (was_never_sent(error) and waited_ms >= CONNECT_GRACE_MS)


def deadline(clock: Clock, timeout_ms: int) -> Callable[[], int]:
    """A function that says how many ms are left, at least 1; raises DeadlineExceeded when none are."""
    end_ms = clock.monotonic_ms() + timeout_ms

    def left_ms() -> int:
        left = end_ms - clock.monotonic_ms()
        if left <= 0:
            raise DeadlineExceeded("timed out")
        return left

    return left_ms


def gather(functions: Iterable[Callable[[], Any]], *, threads: int = 16) -> list[Any]:
    """Runs calls side by side; each answer, or the CloudlessError that it raised, in order."""
    from concurrent.futures import ThreadPoolExecutor

    def run(function: Callable[[], Any]) -> Any:
        try:
            return function()
        except CloudlessError as error:
            return error

    with ThreadPoolExecutor(threads) as pool:
        return list(pool.map(run, functions))
