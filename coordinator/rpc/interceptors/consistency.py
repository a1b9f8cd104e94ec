"""Makes reads linearizable: a read sees every write that was acknowledged before it, on any coordinator.

A `READ` method first waits until this coordinator has caught up with the leader (`Store.read_barrier`). The metadata
`cloudless-consistency: stale` skips the barrier, so any coordinator answers from its own state, even without a leader.
On a single coordinator the barrier costs nothing.

Other methods do not wait. If a follower rejects such a call for a reason that replication lag could explain, it runs
the call once more after the barrier.
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, Final, Protocol

from prometheus_client import Counter

from cloudless.coordinator.rpc.access import LOGIN
from cloudless.coordinator.rpc.call import Call, Principal, Signature
from cloudless.coordinator.rpc.method import READ, Method
from cloudless.coordinator.rpc.pipeline import Proceed
from cloudless.errors import InvalidArgument, NotFound, PermissionDenied, Unauthenticated, Unavailable
from cloudless.identity.channel import CONSISTENCY_METADATA, LINEARIZABLE, STALE
from cloudless.identity.spiffe import COORDINATOR, NODE
from cloudless.observe.counters import LoopCounter

if TYPE_CHECKING:
    from google.protobuf.message import Message

_UNKNOWN: Final = frozenset({"UserUnknown", "TokenUnknown"})
# Reasons that a lagging coordinator may give wrongly.
_LAG_REASONS: Final = frozenset(
    {
        *_UNKNOWN,
        "NodeRemoved",
        "CertificateSuperseded",
        "RoleRequired",
        "PolicyDenied",
        "SecretNotAssigned",
        "ReplicaNotAssigned",
    }
)

_STOPPING: Final = frozenset({"StoreClosed", "ShuttingDown"})

WAITED = LoopCounter(
    "cloudless_read_barriers_total", "Reads that waited until the state was current.", ["result"], zeros=["passed"]
)
REPEATED = Counter("cloudless_calls_looked_at_again_total", "Calls refused by a state that lagged behind.", ["method"])


class ReplicatedStore(Protocol):
    @property
    def leading(self) -> bool: ...

    async def read_barrier(self) -> int: ...


class Consistency:
    """Applies the read barrier. It runs before authentication, so that access is checked against the state that the
    read will see. Callers that no newer state could admit are refused first, so that they cause the leader no work.
    `identify` returns the caller for a context, or raises Unauthenticated. Raises Unavailable (NoLeader),
    InvalidArgument (BadConsistency)."""

    def __init__(
        self, methods: Mapping[str, Method], store: ReplicatedStore, identify: Callable[[object], Principal]
    ) -> None:
        self._methods = methods
        self._store = store
        self._identify = identify

    def __call__(self, method: Signature, proceed: Proceed) -> Proceed:
        """Returns a wrapper that puts a barrier before reads, and on followers retries writes after one."""

        def read(call: Call, request: Any) -> Awaitable[Any]:
            return self._read(call, request, proceed)

        def write(call: Call, request: Any) -> Awaitable[Any]:
            return proceed(call, request) if self._store.leading else self._retry_after_barrier(call, request, proceed)

        declared = self._methods.get(method.name)
        if declared is None or declared.consistency is not READ:
            return write
        return proceed if declared.own_barrier else read

    async def _read(self, call: Call, request: Any, proceed: Proceed) -> object:
        """Runs the read after a read barrier, unless the client asked for stale consistency."""
        wanted = call.metadata.get(CONSISTENCY_METADATA, LINEARIZABLE)
        if wanted == STALE:
            return await self._stale(call, request, proceed)
        if wanted != LINEARIZABLE:
            raise InvalidArgument(
                f"metadata {CONSISTENCY_METADATA} must be {LINEARIZABLE} or {STALE}", reason="BadConsistency"
            )
        if self._methods[call.method].access is LOGIN or self._may_be_admitted(call):
            await self._barrier()
        return await proceed(call, request)

    async def _stale(self, call: Call, request: Message | None, proceed: Proceed) -> object:
        """Serves a stale read. Waits for the leader only for an unknown caller: a restarted coordinator knows no users
        until it has heard from a leader."""
        try:
            return await proceed(call, request)
        except Unauthenticated as error:
            if error.reason not in _UNKNOWN or self._store.leading:
                raise
        await self._barrier(
            "restore a majority of the coordinators: `cloudlessctl cluster doctor` shows which are missing"
        )
        return await proceed(call, request)

    def _may_be_admitted(self, call: Call) -> bool:
        """Returns whether a newer state could admit the caller. A revocation is permanent and a node never becomes a
        user, but an unknown caller may have just been added."""
        try:
            kind = self._identify(call.context).kind
            return kind not in (NODE, COORDINATOR) or kind in self._methods[call.method].access.kinds
        except Unauthenticated as error:
            if error.reason not in _UNKNOWN:
                raise
            return True

    async def _retry_after_barrier(self, call: Call, request: object, proceed: Proceed) -> object:
        """Runs the call, and repeats it after a read barrier if it failed in a way that lag explains."""
        try:
            return await proceed(call, request)
        except (NotFound, Unauthenticated, PermissionDenied) as error:
            # A stream cannot be replayed once its handler has started.
            begun = call.principal is not None and call.streaming
            if begun or not (isinstance(error, NotFound) or error.reason in _LAG_REASONS):
                raise
        # A write is retried under its request id, so it is applied only once.
        REPEATED.labels(call.method).inc()
        await self._barrier()
        return await proceed(call, request)

    async def _barrier(
        self, remedy: str = "try again in a moment, or read this coordinator's local state with --stale"
    ) -> None:
        """Waits for a read barrier, and raises Unavailable with NoLeader if no leader confirms it."""
        try:
            await self._store.read_barrier()
        except Unavailable as error:
            if error.reason in _STOPPING:
                raise
            WAITED.inc("no_leader")
            raise Unavailable(
                "no leader is available to confirm that this state is current: the coordinators have no quorum",
                reason="NoLeader",
                remedy=remedy,
            ) from None
        WAITED.inc("passed")
