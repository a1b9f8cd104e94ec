"""Authorizes a call: checks a method's access rule before its handler runs, and again while a stream stays open."""

import asyncio
import operator
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, NoReturn

import prometheus_client
import structlog

from cloudless.aio.clock import Clock
from cloudless.coordinator.access.core import rbac
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import Rule, Scope, described
from cloudless.coordinator.rpc.call import Call, Principal, Signature, Unread
from cloudless.coordinator.rpc.interceptors.authentication import Authentication, expired
from cloudless.coordinator.rpc.method import Method
from cloudless.coordinator.rpc.pipeline import Proceed
from cloudless.errors import CloudlessError, InvalidArgument, PermissionDenied, ResourceExhausted

DENIED = prometheus_client.Counter(
    "cloudless_authz_denied_total", "Calls of known callers that were denied.", ["method", "reason"]
)

log = structlog.get_logger(__name__)

_FIRST_MESSAGE_S = 30.0
# Open streams of one caller: a node's channels (at most 256) beside its session, or a user's watches.
STREAMS_PER_CALLER_MAX = 512
_NEVER_MS = 2**63
_NOBODY = Rule(frozenset())
_REMEDIES = {
    "RoleRequired": "ask an administrator for the role",
    "CertificateRequired": "use a context with a client certificate",
}


class _Stream:
    """Holds an open stream that is rechecked. `refusal` is set to the error that ends it."""

    def __init__(self, call: Call, rule: Rule, subject: object) -> None:
        self.call = call
        self.rule = rule
        self.subject = subject
        task = asyncio.current_task()  # gRPC serves each call in a task of its own
        assert task is not None
        self.task = task
        self.refusal: CloudlessError | None = None


class Authorization:
    """Checks access rules. Raises PermissionDenied (NotForThisCaller, CertificateRequired, RoleRequired), or
    ResourceExhausted (TooManyStreams) if the caller has too many streams.

    A stream outlives its authorization check, so `watch_streams` ends streams whose caller lost access.
    """

    def __init__(
        self, methods: Mapping[str, Method], authentication: Authentication, *, state: Callable[[], State], clock: Clock
    ) -> None:
        self._methods = methods
        self._authentication = authentication
        self._state = state
        self._clock = clock
        self._streams: set[_Stream] = set()
        self._held: Counter[str] = Counter()  # open streams by caller
        self._earliest_expiry_ms = _NEVER_MS
        self._shutdown_error: CloudlessError | None = None

    def __call__(self, method: Signature, proceed: Proceed) -> Proceed:
        """Returns a wrapper that checks the method's access rule, and denies all for an undeclared method."""
        declared, streaming = self._methods.get(method.name), method.streaming
        rule = _NOBODY if declared is None else declared.access
        # Caches the last allowed caller and namespaces, because the next call usually repeats them. A role change
        # creates a new principal, which invalidates the cache.
        last: tuple[Principal | None, Iterable[str] | None] = None, None

        def authorize(call: Call, request: object) -> Awaitable[object]:
            nonlocal last
            caller = call.caller
            if caller.kind not in rule.kinds:
                self._deny(call, f"{call.method.lstrip('/')} is not for a {caller.kind}", "NotForThisCaller")
            if rule.by_certificate and rule.refuses_token_of(caller):
                what = call.method.rpartition("/")[2]
                self._deny(call, f"{what} yields credentials, so a token may not call it", "CertificateRequired")
            if streaming or isinstance(request, Unread):
                return self._authorize_slowly(call, rule, request, proceed)
            if rule.role is not None:
                where = rule.namespaces(request)
                if caller is not last[0] or where != last[1]:
                    self._check(call, rule, caller, request)
                    last = caller, where
            return proceed(call, request)

        return authorize

    async def _authorize_slowly(self, call: Call, rule: Rule, request: object, proceed: Proceed) -> object:
        """Authorizes and runs a stream, or a request that has not been read yet."""
        caller = call.caller
        if isinstance(request, Unread):
            if rule.role is not None:
                self._check_anywhere(call, rule, caller)
            request = await request.read()
        subject = request
        if rule.role is not None:
            if call.request_streaming and rule.scope is not Scope.CLUSTER:
                call.request = subject = await _first(request)
            self._check(call, rule, caller, subject)
        if not call.streaming:
            return await proceed(call, request)
        return await self._guarded(_Stream(call, rule, subject), request, proceed)

    async def watch_streams(self, *, interval_s: float = 1.0) -> None:
        """Checks open streams until cancelled, whenever users, nodes or coordinators change or a certificate expires. A
        revoked or removed caller, or an expired and unrenewed certificate, ends a stream with Unauthenticated. A lost
        role ends it with PermissionDenied. Streams with a token are checked in every round."""
        seen: tuple[Any, ...] = ()
        while True:
            await asyncio.sleep(interval_s)
            state = self._state()
            watched = (state.users, state.nodes, state.coordinators)
            unchanged = len(seen) == len(watched) and all(map(operator.is_, seen, watched))
            if unchanged and self._clock.now_ms() < self._earliest_expiry_ms:
                self._check_streams([stream for stream in self._streams if stream.call.caller.token_id])
                continue
            seen = watched
            self.check_streams()

    def check_streams(self) -> None:
        """Checks all open streams once, and ends those whose caller has lost access."""
        self._earliest_expiry_ms = _NEVER_MS
        self._check_streams(tuple(self._streams))

    def _check_streams(self, streams: Iterable[_Stream]) -> None:
        """Authorizes each open stream again, and ends those that fail."""
        now_ms = self._clock.now_ms()
        for stream in streams:
            try:
                self._recheck(stream, now_ms)
            except CloudlessError as error:
                self._end(stream, error)

    def end_streams(self, error: CloudlessError) -> None:
        """On shutdown, ends every open stream, and any that is opened later, with this error."""
        self._shutdown_error = error
        for stream in tuple(self._streams):
            self._end(stream, error)

    def _end(self, stream: _Stream, error: CloudlessError) -> None:
        """Stops tracking the stream, and cancels its task with the error as its refusal."""
        self._streams.discard(stream)
        # Copy the error, here and where it is raised. A raised error's traceback references the stream, which would
        # keep its call alive until the garbage collector runs.
        stream.refusal = error.copy()
        stream.task.cancel()

    async def _guarded(self, stream: _Stream, request: object, proceed: Proceed) -> object:
        """Runs a stream within the caller's limit of open streams, and registers it for rechecks."""
        if self._shutdown_error is not None:
            raise self._shutdown_error
        who = stream.call.caller.actor
        if self._held[who] >= STREAMS_PER_CALLER_MAX:
            raise ResourceExhausted(
                f"{who} has {STREAMS_PER_CALLER_MAX} open streams",
                reason="TooManyStreams",
                remedy="close some watches, logs or exec sessions",
            )
        self._held[who] += 1
        self._streams.add(stream)
        self._earliest_expiry_ms = min(self._earliest_expiry_ms, stream.call.caller.certificate_expires_at_ms)
        try:
            return await proceed(stream.call, request)
        except asyncio.CancelledError:
            if stream.refusal is None:
                raise
            stream.task.uncancel()
            raise stream.refusal.copy() from None
        finally:
            self._streams.discard(stream)
            self._held[who] -= 1
            if not self._held[who]:
                del self._held[who]

    def _recheck(self, stream: _Stream, now_ms: int) -> None:
        """Refreshes an open stream's principal, and raises if its credential or its role has ended."""
        caller = stream.call.caller
        if caller.token_id:
            stream.call.principal = caller = self._authentication.bearer_now(stream.call.context)
            if stream.rule.role is not None:
                self._check(stream.call, stream.rule, caller, stream.subject)
            return
        until_ms = self._authentication.current_until_ms(caller)
        if until_ms <= now_ms:
            raise expired(caller.kind)
        self._earliest_expiry_ms = min(self._earliest_expiry_ms, until_ms)
        if stream.rule.role is not None:
            stream.call.principal = caller = self._authentication.refreshed(caller)
            self._check(stream.call, stream.rule, caller, stream.subject)

    def _check(self, call: Call, rule: Rule, caller: Principal, subject: object) -> None:
        """Raises `PermissionDenied` unless the caller has the rule's role in the request's namespaces."""
        assert rule.role is not None
        namespaces = None if rule.scope is Scope.CLUSTER else rule.namespaces(subject)
        if namespaces is None:
            self._check_anywhere(call, rule, caller)
            return
        for namespace in sorted(namespaces):
            if not rbac.grants(caller.bindings, rule.role, namespace):
                self._deny_role(call, rule, namespace)

    def _check_anywhere(self, call: Call, rule: Rule, caller: Principal) -> None:
        """Denies the call unless the caller could make some request of this method."""
        assert rule.role is not None
        if rule.scope is Scope.CLUSTER:
            if not caller.may(rule.role, EVERYWHERE):
                self._deny_role(call, rule, EVERYWHERE)
        elif not caller.may_anywhere(rule.role):
            self._deny(call, f"{_who(caller)} needs role {rule.role} or higher in some namespace", "RoleRequired")

    def _deny_role(self, call: Call, rule: Rule, namespace: str) -> NoReturn:
        """Raises PermissionDenied, naming the role that the caller lacks in the namespace."""
        self._deny(
            call,
            f"{_who(call.caller)} needs {described(rule, namespace)} for {call.method.rpartition('/')[2]}",
            "RoleRequired",
        )

    def _deny(self, call: Call, message: str, reason: str) -> NoReturn:
        """Counts and logs the denial, and raises PermissionDenied."""
        DENIED.labels(call.method, reason).inc()
        log.warning("security.authz_denied", caller=call.caller.actor, reason=reason, detail=message)
        remedy = _REMEDIES.get(reason, "")
        raise PermissionDenied(message, reason=reason, remedy=remedy)


def _who(caller: Principal) -> str:
    """Names the token in a denial, because a token may lack a role that its owner has."""
    return f"this token of {caller.actor}" if caller.token_id else caller.actor


async def _first(stream: Any) -> Any:
    """Returns the first message of a client's stream, and leaves it in place for the handler."""
    try:
        async with asyncio.timeout(_FIRST_MESSAGE_S):
            first = await stream.peek()
    except TimeoutError:
        raise InvalidArgument("the first message did not arrive in time", reason="FirstMessageMissing") from None
    if first is None:
        raise InvalidArgument("the stream ended before its first message", reason="FirstMessageMissing")
    return first
