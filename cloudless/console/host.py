"""Defines what the console needs from the program that serves it."""

from collections.abc import AsyncGenerator, AsyncIterator, Callable
from typing import TYPE_CHECKING, Any, Protocol

from aiohttp import web

from cloudless.changes.finding import Finding

if TYPE_CHECKING:
    from google.protobuf.message import Message


class Api(Protocol):
    """Calls the public API as one user. `method` is an RPC's name. Failures are raised as CloudlessError."""

    async def call(
        self,
        method: str,
        request: Message,
        *,
        request_id: str = "",
        age_ms: int = 0,
        on_finding: Callable[[Finding], None] = ...,
    ) -> Any:
        """Calls a unary RPC. A page that retries a write repeats its `request_id`, with the time since its first
        attempt."""
        ...

    def stream(self, method: str, request: Any | AsyncIterator[Any]) -> AsyncGenerator[Any]:
        """Yields the responses of a streaming RPC. Use `contextlib.aclosing`, which ends the call."""
        ...


class Host(Protocol):
    """Describes the program that serves the console. A credential is the text that a session keeps, sealed, in its
    cookie. Only the host knows what it means."""

    methods: tuple[str, ...]  # of login: "key", "password", "token", "oidc"
    namespace: str  # the default one
    context: str  # its name; empty on a coordinator

    def secret(self) -> bytes:
        """Returns the key that seals sessions. Hosts with the same secret accept each other's."""
        ...

    def trust_bundle(self) -> str:
        """Returns the CA certificates, as PEM, that verify the S3 gateways."""
        ...

    def is_named(self, name: str) -> bool:
        """Returns whether a browser may use this host name or IP address."""
        ...

    async def log_in(self, request: web.BaseRequest, secret: str) -> str:
        """Returns the credential for a key or a token. Raises Unauthenticated."""
        ...

    async def log_out(self, api: Api, credential: str) -> None:
        """Ends the session, also for a copy of its cookie."""
        ...

    def anonymous(self, request: web.BaseRequest) -> Api:
        """Returns the API without a credential, for the login RPCs."""
        ...

    async def api(self, request: web.BaseRequest, credential: str) -> Api:
        """Returns the API as the credential's user. Raises Unauthenticated if the credential is no longer valid."""
        ...
