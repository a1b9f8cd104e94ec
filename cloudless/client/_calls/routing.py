"""Decides which coordinator gets a call, and what a failed call means. No I/O.

A call goes to the coordinator that answered last. If that one fails or is silent for a second, the next is tried as
well. The first response wins. All attempts of a write carry the same request ID, so it is applied once.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import threading
import uuid
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from typing import TYPE_CHECKING, Any, Final

import grpc
from google.protobuf import descriptor_pool

from cloudless.aio.clock import Clock
from cloudless.client._calls.retries import HUNG_UP, Attempts, Metadata, Retries, had_no_effect, was_never_sent
from cloudless.discovery import choice
from cloudless.errors import CloudlessError, FailedPrecondition, Unauthenticated, Unavailable
from cloudless.identity.channel import (
    CONSISTENCY_METADATA,
    COORDINATORS_METADATA,
    COORDINATORS_NOW_TRAILER,
    ERROR_TRAILER,
    FINDINGS_TRAILER,
    LINEARIZABLE,
    TRUST_TRAILER,
    addresses_digest,
    bundle_digest,
    error_from_rpc,
)
from cloudless.request_size import check_request_size

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.changes.finding import Finding
    from cloudless.identity.credentials import Credentials

# After this long without a response, the next coordinator is tried as well: the first may have failed silently.
HEDGE_MS: Final = 1_000
# A coordinator that was unreachable is tried last for this long.
AVOIDED_MS: Final = 5_000
_RECEIVER: Final[ContextVar[Callable[[Finding], None]]] = ContextVar("receiver of findings")
HEALTH_CHECK: Final = "/grpc.health.v1.Health/Check"

# A coordinator that starts or stops can break a handshake, so another one is tried before these are reported.
_HANDSHAKE_REASONS: Final = frozenset({"CoordinatorNotTrusted", "CertificateRefused"})
# Refusals that a missed CA rotation can cause.
_ROTATION_REASONS: Final = frozenset({HUNG_UP, "CertificateExpired", "CertificateRetired"})
FOLLOW_INTERVAL_MS: Final = 2_000  # at least, between attempts to follow a rotation that changed nothing
SEARCH_INTERVAL_MS: Final = 10_000  # at least, between searches for a coordinator whose address has changed
_SEARCH_TIMEOUT_MS_MIN: Final = 5_000  # a call with a shorter timeout, such as a shell completion, does not search
# Reasons of errors that no coordinator gave.
_TRANSPORT_REASONS: Final = ("CoordinatorUnreachable", "Unavailable")


def can_fail_over(error: CloudlessError) -> bool:
    """Returns whether the call may succeed at another coordinator."""
    return isinstance(error, Unavailable) or (isinstance(error, Unauthenticated) and error.reason in _HANDSHAKE_REASONS)


def is_response(error: grpc.RpcError) -> bool:
    """Returns whether a failed health check still shows that a coordinator is there."""
    code: Any = getattr(error, "code", lambda: grpc.StatusCode.UNAVAILABLE)
    return code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


def closed_error() -> FailedPrecondition:
    return FailedPrecondition(
        "the client is closed", reason="ClientClosed", remedy="a write that was in progress may have been applied"
    )


@contextmanager
def findings_to(receiver: Callable[[Finding], None]) -> Iterator[None]:
    """Replaces `on_finding` for the calls of this thread or task."""
    token = _RECEIVER.set(receiver)
    try:
        yield
    finally:
        _RECEIVER.reset(token)


class Round:
    """Tracks one round of a call, in which each coordinator is asked at most once, in order.

    With `at_most_once`, the next one is asked only when the previous one has certainly not executed the request.
    """

    def __init__(self, addresses: Sequence[str], *, at_most_once: bool) -> None:
        self._waiting = list(addresses)
        self._at_most_once = at_most_once
        self._running = 0
        self._refusal: CloudlessError | None = None

    def next(self) -> str | None:
        """Returns the coordinator to ask now, or None to only wait. Raises the most informative failure when all
        failed."""
        if self._may_ask:
            self._running += 1
            return self._waiting.pop(0)
        if not self._running:
            raise self._refusal or Unavailable("no coordinator is known")
        return None

    def wait_s(self, left_ms: int) -> float:
        """Returns how long to wait for a response before calling `next` again."""
        return max(min(HEDGE_MS, left_ms) if self._may_ask else left_ms, 1) / 1000

    def failed(self, failure: CloudlessError) -> None:
        """Records an attempt's failure, and raises it unless another coordinator may be asked."""
        self._running -= 1
        if not can_fail_over(failure):
            raise failure from None
        if self._at_most_once and isinstance(failure, Unavailable) and not had_no_effect(failure):
            raise Unavailable(
                f"the response was lost: {failure.message}",
                reason="OutcomeUnknown",
                remedy="the call was not retried, because it may have been executed",
            ) from None
        if self._refusal is None or not was_never_sent(failure):
            self._refusal = failure  # a coordinator's own error is more informative than a failed connection

    @property
    def _may_ask(self) -> bool:
        return bool(self._waiting) and not (self._at_most_once and self._running)


class Router:
    """Holds what a client knows of one fabric's coordinators, as the base of both transports. It is thread-safe.

    `consistency` is `linearizable`, or `stale` for reads that any coordinator may answer from its local state. With
    `on_learnt`, the client adopts changes of the coordinators' addresses and passes them to it, the responding one
    first; without it, the client uses only `addresses`. `traceparent` (W3C Trace Context) is sent with each call; if
    it is empty, the calls are not traced, and if it is None, the coordinators decide.

    With `on_learnt`, it also searches a LAN for coordinators that do not answer. `moved_from` then has their former
    addresses.

    The client follows a CA rotation automatically, and passes the new credentials to `on_rotated`.
    """

    timeout_hint = "a larger timeout_s gives it more time"

    def __init__(
        self,
        addresses: Sequence[str],
        *,
        credentials: Credentials | None,
        clock: Clock,
        timeout_ms: int,
        open_channel: Callable[[str], Any] | None = None,
        trace: Callable[[str], None] | None = None,
        new_request_id: Callable[[], str] = lambda: str(uuid.uuid4()),
        consistency: str = LINEARIZABLE,
        on_learnt: Callable[[tuple[str, ...]], None] | None = None,
        traceparent: str | None = None,
        on_rotated: Callable[[Credentials], None] = lambda credentials: None,
        on_finding: Callable[[Finding], None] = lambda finding: None,
    ) -> None:
        self._on_finding = on_finding
        self.addresses = tuple(addresses)
        self.timeout_ms = timeout_ms
        self.consistency = consistency
        self._credentials = credentials
        self._clock = clock
        self._open = open_channel
        self._trace = trace
        self._new_request_id = new_request_id
        self._on_learnt = on_learnt
        self._traceparent = traceparent
        self._lock = threading.Lock()
        self._channels: dict[str, Any] = {}
        self.closed = False  # if so, no channel is opened again
        self._first = self.addresses[0] if self.addresses else ""  # the one that answered last
        self._answered: set[str] = set()
        self._accepted = False  # whether any coordinator has accepted the certificate
        self._avoided_until_ms: dict[str, int] = {}
        self._digest = addresses_digest(self.addresses)
        self._on_rotated = on_rotated
        self._following = threading.Lock()
        self._outdated = False  # the credentials may be of an earlier CA
        self._follow_at_ms: int | None = None  # monotonic
        self._stubs: dict[tuple[str, str], tuple[Any, Any]] = {}  # by address and service
        self.moved_from: tuple[str, ...] = ()
        self._found = ""  # by the last search
        self._searching = threading.Lock()
        self._search_at_ms: int | None = None  # monotonic
        self._replaced: list[Any] = []  # channels with earlier credentials, on which calls may still run

    @property
    def answering(self) -> str:
        """Returns the address of the coordinator that answered last."""
        return self._first

    def _retries(self, method: str, request: Message, *, write: bool, timeout_ms: int | None) -> Retries:
        """Checks the request's size, and returns the retry state for one call."""
        check_request_size(request)
        return Retries(
            method,
            request_id=self._new_request_id() if write else "",
            clock=self._clock,
            timeout_ms=timeout_ms if timeout_ms is not None else self.timeout_ms,
            unreachable=self._unreachable,
            timeout_hint=self.timeout_hint,
        )

    def _candidates(self) -> list[str]:
        """Returns all coordinators: first the one that answered last, last those that were unreachable a moment ago."""
        if len(self.addresses) == 1:
            return [self.addresses[0]]
        now_ms = self._clock.monotonic_ms()
        with self._lock:
            avoided = {address for address, until_ms in self._avoided_until_ms.items() if now_ms < until_ms}
            return sorted(self.addresses, key=lambda address: (address in avoided, address != self._first))

    def _avoid(self, address: str) -> None:
        """Marks the address as unanswered, and as one to avoid for a while."""
        with self._lock:
            self._answered.discard(address)
            self._avoided_until_ms[address] = self._clock.monotonic_ms() + AVOIDED_MS

    def _succeeded(self, address: str, trailers: Iterable[tuple[str, Any]] | None) -> None:
        """Records that a coordinator answered, and handles its trailers: new addresses, findings and a changed CA."""
        with self._lock:
            self._first = address
            self._accepted = True
            self._answered.add(address)
            self._avoided_until_ms.pop(address, None)
        for key, value in trailers or ():
            if key == COORDINATORS_NOW_TRAILER and self._on_learnt is not None:
                self._learn(address, tuple(part for part in str(value).split(",") if part))
            elif key == FINDINGS_TRAILER:
                from cloudless.api.v1.change_pb2 import ChangePlan
                from cloudless.changes.finding import Finding

                for finding in ChangePlan.FromString(value).findings:
                    _RECEIVER.get(self._on_finding)(Finding.of(finding))
            elif key == TRUST_TRAILER and self._credentials is not None:
                self._outdated = self._outdated or value != bundle_digest(self._credentials.bundle_pem)

    def _may_search(self, timeout_ms: int | None) -> bool:
        """Returns whether to check before a call that a coordinator answers. A call to a former address may take its
        whole timeout to fail."""
        return (
            not self._answered
            and self._on_learnt is not None
            and self._credentials is not None
            and (self.timeout_ms if timeout_ms is None else timeout_ms) >= _SEARCH_TIMEOUT_MS_MIN
            and choice.any_on_lan(self.addresses)
            and bool(_search_methods())
            and self._is_search_due()
        )

    def _is_search_due(self) -> bool:
        return self._search_at_ms is None or self._clock.monotonic_ms() >= self._search_at_ms

    def _reached(self, address: str) -> None:
        """Records that the address answered, and makes it the first to try."""
        with self._lock:
            self._first = address
            self._answered.add(address)

    def _search(self) -> None:
        """Adds the address of a coordinator that has moved, once its certificate is verified. Blocks."""
        import asyncio
        from concurrent.futures import ThreadPoolExecutor

        from cloudless.discovery.search import search

        assert self._credentials is not None
        with self._searching:
            if not self._is_search_due():  # another thread has just searched
                return
            with ThreadPoolExecutor(1) as apart:  # this thread may have an event loop
                searching = search(self.addresses, self._credentials, methods=_search_methods())
                found = apart.submit(asyncio.run, searching).result()
            self._search_at_ms = self._clock.monotonic_ms() + SEARCH_INTERVAL_MS
            for address in found.values():
                self._reached(address)
                if address not in self.addresses:
                    self.moved_from = tuple(known for known in self.addresses if choice.any_on_lan([known]))
                    self._found = address
                    self._adopt((address, *self.addresses))

    def _follow_rotation(self) -> None:
        """Replaces outdated credentials. Blocks. A failure changes nothing, so the call's own outcome stands."""
        from cloudless.identity import trust

        with self._following, contextlib.suppress(CloudlessError):
            now_ms, used = self._clock.monotonic_ms(), self._credentials
            if used is None or not self._outdated or (self._follow_at_ms is not None and now_ms < self._follow_at_ms):
                return
            self._outdated, self._follow_at_ms = False, now_ms + FOLLOW_INTERVAL_MS
            fresh = trust.follow(used, self._candidates(), timeout_s=min(trust.CALL_TIMEOUT_S, self.timeout_ms / 1000))
            if fresh is not used:
                with self._lock:
                    self._credentials, self._follow_at_ms = fresh, None
                    self._replaced += self._channels.values()
                    self._channels = {}
                    self._avoided_until_ms.clear()
                self._on_rotated(fresh)

    def _may_repeat(self, error: CloudlessError, used: Credentials | None, *, at_most_once: bool) -> bool:
        """Returns whether a call that failed with these credentials is repeated at once with new ones."""
        return self._credentials is not used and (not at_most_once or isinstance(error, Unauthenticated))

    def _learn(self, answered: str, now: tuple[str, ...]) -> None:
        """Adopts the coordinators' current addresses. If the responding address is not among them, the client uses a
        tunnel or a forwarded port. It then keeps its own addresses, because theirs may be unreachable from here, and
        adds theirs only if there are several coordinators."""
        others = tuple(address for address in now if address != answered)
        own = tuple(address for address in self.addresses if address != answered and address not in now)
        if self.moved_from:  # it found a coordinator itself: the former addresses go, and a tunnel's stays
            others = (*others, *(address for address in own if address not in self.moved_from))
            if answered == self._found and not choice.is_elsewhere(answered) and now and now[0] not in self.moved_from:
                self._avoid(answered)  # it was found on localhost, which is of no use in a copy of the context
                answered, others = others[0], others[1:]
        elif answered not in now:
            others = (*own, *others) if choice.are_several(now) else own
        if {answered, *others} != set(self.addresses):
            self._adopt((answered, *others))

    def _adopt(self, learnt: tuple[str, ...]) -> None:
        """Replaces the coordinators' addresses with the learned ones, and notifies the callback."""
        with self._lock:
            self.addresses = learnt
            self._digest = addresses_digest(learnt)
        assert self._on_learnt is not None
        self._on_learnt(learnt)

    def _failed(self, address: str, error: grpc.RpcError) -> CloudlessError:
        """Converts a gRPC failure to a CloudlessError. A coordinator that cannot be reached is asked last for a
        while."""
        raised = error_from_rpc(error, credentials=self._credentials, now_ms=self._clock.now_ms())
        code = getattr(error, "code", None)
        if callable(code) and code() is grpc.StatusCode.CANCELLED and not _is_from_coordinator(error):
            # The client did not cancel it: a coordinator that stops cancels its open calls.
            raised = Unavailable(f"the coordinator at {address} ended the call", reason="CoordinatorUnreachable")
        if can_fail_over(raised) and not _is_from_coordinator(error):
            self._avoid(address)
        self._outdated = self._outdated or raised.reason in _ROTATION_REASONS
        if raised.reason == HUNG_UP and self._accepted:
            # The certificate was accepted before, so the coordinator stopped during the handshake.
            return Unavailable(f"the coordinator at {address} hung up", reason="CoordinatorUnreachable")
        return raised

    def _connect(self, address: str, credentials: Credentials) -> Any:
        raise NotImplementedError

    def _channel(self, address: str) -> Any:
        """Returns the cached channel to the address, opening it if needed; raises if the client is closed."""
        with self._lock:
            if self.closed:
                raise closed_error()
            channel = self._channels.get(address)
            if channel is None:
                if self._open is not None:
                    channel = self._open(address)
                else:
                    assert self._credentials is not None
                    channel = self._connect(address, self._credentials)
                self._channels[address] = channel
            return channel

    def _stub(self, address: str, service: str) -> Any:
        """Returns a service's stub. It is cached with its channel, because making one prepares every method."""
        channel, known = self._channel(address), self._stubs.get((address, service))
        if known is None or known[0] is not channel:
            known = self._stubs[address, service] = channel, _stub_class(service)(channel)
        return known[1]

    def _metadata(self, attempts: Attempts) -> Metadata:
        """Returns a call's gRPC metadata, with the coordinators' digest, consistency and trace context."""
        metadata = attempts.metadata()
        if self._on_learnt is not None:
            metadata = (*metadata, (COORDINATORS_METADATA, self._digest))
        if self.consistency != LINEARIZABLE:
            metadata = (*metadata, (CONSISTENCY_METADATA, self.consistency))
        if self._traceparent is not None:
            metadata = (*metadata, ("traceparent", self._traceparent))
        return metadata

    def _log(self, text: str, started_ms: int) -> None:
        """Writes the text and the elapsed time to the trace callback, if there is one."""
        if self._trace is not None:
            self._trace(f"# {text} {self._clock.monotonic_ms() - started_ms} ms")

    def _take_channels(self) -> list[Any]:
        """Forgets all channels and returns them, for the caller to close."""
        with self._lock:
            channels = [*self._replaced, *self._channels.values()]
            self._replaced, self._channels, self._stubs = [], {}, {}
        return channels

    def _stream_metadata(self) -> Metadata:
        return self._metadata(Attempts(self._new_request_id(), self._clock))

    def _stream_failed(
        self, address: str, error: grpc.RpcError, *, begun: bool, once: bool, waiting: Sequence[str]
    ) -> None:
        """Raises a stream's failure as a CloudlessError, unless one of the `waiting` coordinators can reopen it."""
        raised = self._failed(address, error)
        if raised.reason == "CertificateRetired":  # a watch resumes with the new certificate
            raised = Unavailable(raised.message, reason=raised.reason, remedy=raised.remedy)
        if begun or once or not waiting or not can_fail_over(raised):
            raise self._broke(raised, address, begun=begun, once=once) from None

    def _broke(self, error: CloudlessError, address: str, *, begun: bool, once: bool) -> CloudlessError:
        """Returns the error for a broken stream, which warns if a command may still be running."""
        # The program may be running without output so far, unless the request never reached a coordinator.
        sent = begun or (error.reason in _TRANSPORT_REASONS and not was_never_sent(error))
        if sent and once and isinstance(error, Unavailable) and not error.remedy:
            cause = "" if error.reason in _TRANSPORT_REASONS else f": {error.message}"
            return Unavailable(
                f"the connection through coordinator {address} broke{cause}",
                reason="StreamBroken",
                remedy="the command may still be running: check before you start it again",
            )
        return self._unreachable(error) if isinstance(error, Unavailable) else error

    def _unreachable(self, error: Unavailable) -> CloudlessError:
        """Returns an error that names the addresses and a remedy if no coordinator answered, or else `error` itself."""
        if error.remedy or error.reason not in _TRANSPORT_REASONS:
            return error
        where = " or ".join(self.addresses)
        return Unavailable(
            f"no coordinator answers at {where}",
            reason="CoordinatorUnreachable",
            remedy="check that its machine is awake and its port is open; if it was stopped, run `cloudlessctl start` "
            "there; if every coordinator is lost, see `cloudlessctl backup restore-fabric --help`",
        )


def _search_methods() -> set[str]:
    """Returns the allowed ways to search a LAN, from the variable of the daemons' setting `discovery.methods`."""
    allowed = os.environ.get("CLOUDLESS_DISCOVERY_METHODS", ",".join(choice.METHODS))
    return {choice.LOCALHOST, choice.MDNS}.intersection(allowed.replace(",", " ").split())


@cache
def _stub_class(service: str) -> Any:
    """Returns a service's generated stub class. The caller has imported its messages, which registers its file."""
    file = descriptor_pool.Default().FindServiceByName(f"cloudless.api.v1.{service}Service").file.name
    module = importlib.import_module(f"{file.removesuffix('.proto').replace('/', '.')}_pb2_grpc")
    return getattr(module, f"{service}ServiceStub")


def _is_from_coordinator(error: grpc.RpcError) -> bool:
    """Returns whether a coordinator returned the error, and not the transport."""
    trailing = getattr(error, "trailing_metadata", None)
    return any(key == ERROR_TRAILER for key, _ in (trailing() if callable(trailing) else None) or ())
