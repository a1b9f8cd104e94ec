"""Holds the state of one call, and its authenticated caller."""

import dataclasses
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, NamedTuple

import msgspec

from cloudless.aio import work_pool
from cloudless.coordinator.access.core import rbac
from cloudless.core.model import CredentialUse, Role, RoleBinding
from cloudless.errors import Internal
from cloudless.observe.log import SERVED


@dataclasses.dataclass(frozen=True, slots=True)
class Principal:
    """Describes the caller, according to the certificate or bearer token. `bindings` come from the replicated state at
    the moment of the call. Every caller with bindings is of kind `user`, whatever its credential, so `name` is a key of
    `state.users` only if `token_id` is empty. `public_key_sha256` and `issued_at_ms` come from the certificate."""

    kind: str  # node, user, coordinator, anonymous, or a kind that a verifier defines
    name: str
    spiffe_id: str
    certificate_expires_at_ms: int  # for a bearer token: the token's expiry
    certificate_ttl_ms: int = 0  # the certificate's total lifetime
    bindings: tuple[RoleBinding, ...] = ()
    public_key_sha256: str = ""
    issued_at_ms: int = 0
    token_id: str = ""  # names the bearer token, and is not secret; empty for a certificate
    actor: str = ""  # the caller's name in log entries and events; by default `kind/name`
    root_sha256: str = ""  # the root under which the certificate was issued
    claims: Any = None  # data that a verifier passes to the handlers of its own RPCs
    groups: tuple[str, ...] = ()  # for a login: the user's groups at the identity provider
    logouts: int | None = None  # how often the console sessions of its API token were ended; None: not an API token
    by_password: bool = False  # the token is the session of a login by password
    made_with: tuple[CredentialUse, ...] = ()  # the lineage of an API token

    def __post_init__(self) -> None:
        """Sets the actor to `KIND/NAME` unless one was given."""
        if not self.actor:
            object.__setattr__(self, "actor", f"{self.kind}/{self.name}")

    @property
    def in_person(self) -> bool:
        """Returns whether the credential stands for one of the fabric's own users as a whole, and not for a script."""
        return self.kind == "user" and (self.by_password or not self.token_id)

    @property
    def share(self) -> str:
        """Returns the work pool share that a request uses until its namespace is known."""
        return work_pool.share_of(self.actor, (binding.namespace for binding in self.bindings))

    def may(self, role: Role, namespace: str) -> bool:
        """Returns whether a binding grants `role` or more in `namespace` (`*`: cluster-wide)."""
        return rbac.grants(self.bindings, role, namespace)

    def may_anywhere(self, role: Role) -> bool:
        return rbac.grants_somewhere(self.bindings, role)


ANONYMOUS: Final = Principal("anonymous", "", "", 0, actor="anonymous")  # the caller of a login RPC


class Signature(NamedTuple):
    """Holds the name of an RPC, and which of its sides stream."""

    name: str  # /package.Service/Method
    request_streaming: bool = False
    response_streaming: bool = False

    @property
    def streaming(self) -> bool:
        return self.request_streaming or self.response_streaming


class Call(msgspec.Struct, weakref=True):  # takes half as long to construct as a dataclass
    """Holds the pipeline's state for a call. `principal` is None until authentication has run, and stays None on the
    enrollment listener."""

    method: str
    context: Any  # grpc.aio.ServicerContext
    request_streaming: bool
    response_streaming: bool
    metadata: Mapping[str, Any]
    request_id: str = ""
    sent_s: float | None = None  # for a retry: when it was first sent, by `time.perf_counter` (the store's timer)
    principal: Principal | None = None
    code: str = "OK"
    reason: str = ""  # the error's reason, if the call failed
    exemplar: dict[str, str] | None = None  # the call's trace, if it is traced
    request: Any = None  # the request message, or a stream's first message, once it was read
    audit: Any = None  # private to the audit interceptor
    audit_notes: dict[str, str] | None = None  # see `note_for_audit`
    hints: tuple[tuple[str, str], ...] = ()  # the trailers of `MemberHints`
    findings: bytes = b""  # the trailer of `review.report`

    @property
    def streaming(self) -> bool:
        return self.request_streaming or self.response_streaming

    @property
    def caller(self) -> Principal:
        """Returns the authenticated caller. Raises Internal if the pipeline ran without authentication."""
        if self.principal is None:
            raise Internal(f"{self.method} ran without an authenticated caller")
        return self.principal


class Unread:
    """Stands for a request that has not been read yet. Reading has a cost, so an unauthorized caller is refused
    first."""

    def __init__(self, read: Callable[[], Awaitable[object]]) -> None:
        self._read = read
        self.message: Any = None  # None until it was read

    async def read(self) -> Any:
        """Reads the message once and caches it. Raises if it is invalid."""
        if self.message is None:
            self.message = await self._read()
        return self.message


# The call that this task serves. Each gRPC call runs in its own task, so the variable never needs a reset.
current: Final[Callable[[], Call]] = SERVED.get
enter: Final[Callable[[Call], object]] = SERVED.set


def current_or_none() -> Call | None:
    """Returns the call that this task serves, or None outside a call."""
    call: Call | None = SERVED.get(None)
    return call


def note_for_audit(
    *, actor: str = "", token_id: str = "", namespace: str = "", resource: str = "", detail: str = ""
) -> None:
    """Adds details that the request lacks to the current call's audit records; call it before a write. Pass only
    verified identities, and never a secret. `resource` has the form `kind/name`. Does nothing outside a call."""
    if (call := current_or_none()) is not None:
        given = {"actor": actor, "token_id": token_id, "namespace": namespace, "resource": resource, "detail": detail}
        call.audit_notes = (call.audit_notes or {}) | {name: text for name, text in given.items() if text}
