"""Hosts the console in the coordinator. A session's credential is a bearer token, and its calls pass through the normal
pipeline, with the browser's address. A browser's client certificate is never passed on."""

import ipaddress
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web
from cryptography import x509

from cloudless.api.v1 import auth_pb2, control_pb2
from cloudless.changes.finding import Finding
from cloudless.console.host import Api
from cloudless.coordinator.rpc.access import API, DEFAULT_NAMESPACE
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.connections.sources import peer_name
from cloudless.coordinator.rpc.gateway import inner_calls
from cloudless.coordinator.rpc.gateway.context import HttpContext
from cloudless.coordinator.rpc.interceptors.authentication import Authentication
from cloudless.coordinator.rpc.pipeline import Pipeline
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.errors import CloudlessError, Unauthenticated
from cloudless.identity.bearer import AUTHORIZATION_METADATA
from cloudless.identity.channel import REQUEST_AGE_METADATA, REQUEST_ID_METADATA, ServerCertificate

if TYPE_CHECKING:
    from google.protobuf.message import Message

_PATHS: Final = {method.name: path for path, method in METHODS.items() if path.startswith(API)}


class _PipelineApi:
    def __init__(self, pipeline: Pipeline, request: web.BaseRequest, token: str | None) -> None:
        self._pipeline = pipeline
        self._metadata = {} if token is None else {AUTHORIZATION_METADATA: f"Bearer {token}"}
        address = request.get_extra_info("peername") or (request.remote, 0)  # a tunnel has no peer
        self.context = HttpContext(certificate=b"", metadata=self._metadata, peer=peer_name(address))

    async def call(
        self,
        method: str,
        request: Any,
        *,
        request_id: str = "",
        age_ms: int = 0,
        on_finding: Callable[[Finding], None] = lambda _: None,
    ) -> Any:
        """Calls the RPC through the pipeline in this process, reports its findings, and returns the response."""
        named = {REQUEST_ID_METADATA: request_id, REQUEST_AGE_METADATA: str(age_ms)} if request_id else {}
        context = self.context.another({**self._metadata, **named})
        response = await inner_calls.call(self._pipeline, _PATHS[method], request, context)
        for finding in context.findings():
            on_finding(finding)
        return response

    def stream(self, method: str, request: Message | AsyncIterator[Message]) -> AsyncGenerator[Any]:
        return inner_calls.stream(self._pipeline, _PATHS[method], request, self.context.another(self._metadata))


class CoordinatorHost:
    namespace = DEFAULT_NAMESPACE
    context = ""

    def __init__(
        self, backend: Backend, pipeline: Pipeline, authentication: Authentication, certificate: ServerCertificate
    ) -> None:
        self._backend, self._pipeline = backend, pipeline
        self._authentication, self._certificate = authentication, certificate
        self.methods: tuple[str, ...] = ("password", "token", *(["oidc"] if backend.config.oidc.issuer else []))

    def secret(self) -> bytes:
        return self._backend.signer.derive("cloudless console sessions")

    def trust_bundle(self) -> str:
        return self._backend.authority.trust_bundle_pem.decode()

    def is_named(self, name: str) -> bool:
        """Returns whether a host name is an IP address, or a DNS name in the coordinator's certificate."""
        try:
            ipaddress.ip_address(name)  # an IP address cannot be used for DNS rebinding
        except ValueError:
            return name in _dns_names(self._certificate.current.chain_pem)
        return True

    async def log_in(self, request: web.BaseRequest, secret: str) -> str:
        """Verifies an API token, and returns the session credential derived from it."""
        api = _PipelineApi(self._pipeline, request, secret)
        await api.call("WhoAmI", control_pb2.WhoAmIRequest())
        if (logouts := self._authentication.caller(api.context).logouts) is None:  # a logout could not end its session
            raise Unauthenticated(
                "only an API token can log in to the console",
                reason="TokenUnknown",
                remedy="create one with `cloudlessctl user token create`",
            )
        return self._for_session(secret.partition(".")[0], logouts)

    async def log_out(self, api: Api, credential: str) -> None:
        """Ends the user's console sessions."""
        await api.call("EndConsoleSessions", auth_pb2.EndConsoleSessionsRequest())

    def anonymous(self, request: web.BaseRequest) -> Api:
        return _PipelineApi(self._pipeline, request, None)

    async def api(self, request: web.BaseRequest, credential: str) -> Api:
        """Authenticates the session's credential, and returns an API that calls the pipeline with it."""
        # The cookie of an OIDC login, or of an earlier release, has the plain token.
        api = _PipelineApi(self._pipeline, request, self._for_session(credential, 0))
        try:
            self._authentication.caller(api.context)  # also ends the connection's probation, before a body is read
        except CloudlessError:  # let the pipeline refuse: it first catches up with the leader, and audits the denial
            await api.call("WhoAmI", control_pb2.WhoAmIRequest())
        return api

    def _for_session(self, token: str, logouts: int) -> str:
        """Appends the count of logouts to a token, which then works until the next one."""
        return f"{token}.{logouts}" if "." not in token else token


@lru_cache(maxsize=2)
def _dns_names(chain_pem: bytes) -> frozenset[str]:
    """Returns the lowercased DNS names in the first certificate's subject alternative names."""
    names = x509.load_pem_x509_certificate(chain_pem).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    return frozenset(name.lower() for name in names.value.get_values_for_type(x509.DNSName))
