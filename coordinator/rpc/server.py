"""Runs the two gRPC listeners: the API listener (certificate or token) and the enrollment listener (no credential)."""

import asyncio
import contextlib
from collections.abc import Sequence
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

import grpc
import structlog
from grpc_health.v1 import health_pb2

from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.cluster.member_certificates import CertificateRecorder
from cloudless.coordinator.rpc import registry
from cloudless.coordinator.rpc.access import API, LOGIN
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.connections import addresses
from cloudless.coordinator.rpc.connections.probation import Probation, ProtocolFactory
from cloudless.coordinator.rpc.grpcio_server import GrpcioServer
from cloudless.coordinator.rpc.http2 import session
from cloudless.coordinator.rpc.http2.server import Http2Server
from cloudless.coordinator.rpc.interceptors.audit import Auditing
from cloudless.coordinator.rpc.interceptors.authentication import Authentication
from cloudless.coordinator.rpc.interceptors.authorization import Authorization
from cloudless.coordinator.rpc.interceptors.consistency import Consistency
from cloudless.coordinator.rpc.interceptors.deadlines import Deadlines
from cloudless.coordinator.rpc.interceptors.enrollment_limits import ConcurrencyLimit
from cloudless.coordinator.rpc.interceptors.member_hints import MemberHints
from cloudless.coordinator.rpc.interceptors.observation import Observation
from cloudless.coordinator.rpc.join_downloads import JoinDownloads
from cloudless.coordinator.rpc.method import Servicer
from cloudless.coordinator.rpc.pipeline import Pipeline
from cloudless.coordinator.rpc.services import published_console
from cloudless.coordinator.rpc.tls_proxy import ProxiedServer
from cloudless.errors import Unauthenticated, Unavailable
from cloudless.identity.channel import (
    SERVER_OPTIONS,
    Option,
    ServerCertificate,
    server_credentials,
)
from cloudless.identity.keys import load_key_pem, public_key_sha256
from cloudless.identity.tls import accepting

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.gateway.listener import Gateway

log = structlog.get_logger(__name__)

ENROLL_MESSAGE_BYTES: Final = 64 * 1024
ENROLL_DEADLINE_MS: Final = 15_000
ENROLL_CALLS: Final = 1024
ENROLL_CALLS_PER_ADDRESS: Final = 64

_FIRST_MESSAGE_S: Final = 1.0

# Bounds how long a client that does not finish the TLS handshake holds a connection.
_HANDSHAKE: Final[Option] = ("grpc.server_handshake_timeout_ms", 10_000)
_API_OPTIONS: Final[Sequence[Option]] = (*SERVER_OPTIONS, _HANDSHAKE, ("grpc.max_concurrent_streams", 1024))
_ENROLL_OPTIONS: Final[Sequence[Option]] = (
    *(option for option in SERVER_OPTIONS if option[0] != "grpc.max_receive_message_length"),
    _HANDSHAKE,
    ("grpc.max_receive_message_length", ENROLL_MESSAGE_BYTES),
    ("grpc.max_concurrent_streams", ENROLL_CALLS_PER_ADDRESS),
    # Unauthenticated clients can connect here. A device needs only one call, and other listeners need file descriptors
    # too.
    ("grpc.max_allowed_incoming_connections", 4096),
    ("grpc.max_connection_idle_ms", 10_000),
    ("grpc.max_connection_age_ms", 30_000),
    ("grpc.max_connection_age_grace_ms", ENROLL_DEADLINE_MS),
)

_HEALTH_CHECKED: Final = sorted(
    {path.split("/")[1] for path in (*registry.METHODS, *registry.OPEN_METHODS) if path.startswith(API)}
)


class RpcServer:
    """Binds both listeners, then serves. `api_address` and `enroll_address` have the ports actually bound."""

    def __init__(self, backend: Backend, certificate: ServerCertificate) -> None:
        """Builds the interceptor pipelines and servers of the API and enrollment, without binding them."""
        self._backend = backend
        self._certificate = certificate
        self._health: Any = registry.HEALTH.create(backend)
        store, clock = backend.store, backend.clock
        state = partial(attrgetter("snapshot.state"), store)
        self.recorder = CertificateRecorder(store)
        self._probation = Probation()
        authentication = Authentication(
            trust_domain=backend.trust_domain,
            state=state,
            clock=clock,
            verifiers=[servicer.verifier(backend) for servicer in registry.SERVICERS if servicer.verifier],
            login={path for path, method in registry.METHODS.items() if method.access is LOGIN},
            admit=self._probation.admit,
            authority=backend.authority,
            saw=self.recorder.saw,
            sightings=backend.sightings,
        )
        self._authorization = Authorization(registry.METHODS, authentication, state=state, clock=clock)
        observation = Observation()
        self._auditing = auditing = Auditing((*registry.SERVICERS, registry.ENROLLMENT), backend.audit_recorder, store)
        api = (
            observation,
            auditing,
            Deadlines(),
            MemberHints(backend.directory.api_addresses, backend.authority, authentication.root_of),
            authentication.failures,
            Consistency(registry.METHODS, store, authentication.caller),
            authentication,
            self._authorization,
            auditing.authorized,
        )
        enroll = (
            observation,
            ConcurrencyLimit(per_address=ENROLL_CALLS_PER_ADDRESS, total=ENROLL_CALLS),
            auditing,
            Deadlines(default_ms=ENROLL_DEADLINE_MS, max_ms=ENROLL_DEADLINE_MS),
        )
        self._api_services = Pipeline(api, known=registry.METHODS)
        self._enroll_services = Pipeline(enroll, known=registry.OPEN_METHODS, early=True)
        self._downloads = JoinDownloads(backend, self._probation.admit)
        self._api: Http2Server | ProxiedServer
        tls = accepting(lambda: certificate.current, protocols=("h2",), require_client=False)
        if why_not := session.why_not():
            log.info("rpc.slower_server", cause=why_not)
            self._api = ProxiedServer(self._api_services, _API_OPTIONS, tls, self._probation, self._downloads.connect)
        else:
            self._api = Http2Server(
                self._api_services, tls, probation=self._probation, without_h2=self._downloads.connect
            )
        self._enroll = GrpcioServer(self._enroll_services, _ENROLL_OPTIONS)
        self._watcher: asyncio.Task[None] | None = None
        self._authentication = authentication
        self._gateway: Gateway | None = None
        self.api_address = ""
        self.enroll_address = ""
        self.http_address = ""  # empty if the HTTP listener is disabled

    async def start(self) -> None:
        """Binds and serves. Raises FailedPrecondition (PortInUse), InvalidArgument (BadSetting)."""
        listen = self._backend.config.listen
        self.api_address = self._bind(self._api, listen.api, "listen.api")
        self.enroll_address = self._bind(self._enroll, listen.enroll, "listen.enroll")
        self._backend.directory.listening(
            api=tuple(addresses.advertised(listen.advertise, self.api_address)),
            enroll=tuple(addresses.advertised(listen.advertise_enroll, self.enroll_address)),
            member=self._backend.directory.own_member,
        )
        self._backend.directory.own_key_sha256 = public_key_sha256(
            load_key_pem(self._certificate.current.key_pem).public_key()
        )
        self._serve_api()
        self._serve_enrollment()
        await self.ready(False)
        await self._api.start()
        await self._enroll.start()
        if listen.http:
            await self._serve_http(listen.http)
        self._watcher = asyncio.create_task(self._authorization.watch_streams(), name="rpc.watch_streams")

    async def ready(self, serving: bool) -> None:
        """Sets the status that the health service reports."""
        status = health_pb2.HealthCheckResponse.SERVING if serving else health_pb2.HealthCheckResponse.NOT_SERVING
        for service in ("", *_HEALTH_CHECKED):
            await self._health.set(service, status)

    def roots_changed(self) -> None:
        """Ends the streams whose certificates are no longer accepted."""
        self._authentication.forget()
        self._authorization.check_streams()

    async def stop(self, *, grace_s: float) -> None:
        """Stops accepting calls and ends open streams at once, so that their clients reconnect. Gives other calls
        `grace_s`, then cancels them. Safe to call twice."""
        self._authorization.end_streams(
            Unavailable("the coordinator is stopping", reason="ShuttingDown", remedy="connect again in a moment")
        )
        if self._watcher is not None:
            self._watcher.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._watcher
            self._watcher = None
        gateway = () if self._gateway is None else (self._gateway.stop(grace_s=grace_s),)
        await asyncio.gather(self._api.stop(grace_s), self._enroll.stop(grace_s), *gateway)
        await self._downloads.stop()

    async def _serve_http(self, address: str) -> None:
        """Starts the HTTP gateway with the console at the address, and records where it listens."""
        # Imported here, so that a coordinator without this listener spends neither time nor memory on it.
        from cloudless.console.server import Console
        from cloudless.coordinator.rpc.gateway.console import CoordinatorHost
        from cloudless.coordinator.rpc.gateway.listener import Gateway

        pipeline, authentication = self._api_services, self._authentication
        console = Console(CoordinatorHost(self._backend, pipeline, authentication, self._certificate))
        self._gateway = Gateway(pipeline, authentication, self._probation, self._auditing.denied_early, console)
        await self._gateway.start(address, self._certificate)
        self.http_address = self._backend.directory.own_http = self._gateway.address

    def _bind(self, server: Http2Server | ProxiedServer | GrpcioServer, address: str, setting: str) -> str:
        """Binds the server and returns its address with the actual port; a failure names the setting."""
        host, port = addresses.split(address, setting)
        try:
            if not isinstance(server, GrpcioServer):
                bound = server.bind(host, port)
            else:
                credentials = server_credentials(self._certificate, require_client=False)
                bound = server.bind(address, credentials)
        except (RuntimeError, OSError) as error:
            raise addresses.in_use(address, setting) from error
        return addresses.joined(host, bound if port == 0 else port)

    def _serve_api(self) -> None:
        """Registers the handlers of all servicers with the API pipeline."""
        self._api_services.add_generic_rpc_handlers(entry.bind(self._handlers(entry)) for entry in registry.SERVICERS)

    def _handlers(self, servicer: Servicer) -> object:
        """Creates the servicer's handlers, reusing the health ones and giving tunnels their console."""
        handlers = self._health if servicer is registry.HEALTH else servicer.create(self._backend)
        if isinstance(handlers, published_console.Tunnels):
            handlers.create_server = self._published_console
        return handlers

    def _published_console(self) -> ProtocolFactory:
        """Returns the HTTP server of the console that is published through an ingress."""
        from cloudless.coordinator.rpc.gateway.published import PublishedHost, server_of  # see `_serve_http`

        return server_of(PublishedHost(self._backend, self._api_services, self._authentication, self._certificate))

    def _serve_enrollment(self) -> None:
        """Registers the enrollment and health handlers, and one that refuses all other calls."""
        self._enroll_services.add_generic_rpc_handlers(
            (
                registry.ENROLLMENT.bind(registry.ENROLLMENT.create(self._backend)),
                registry.OPEN_HEALTH.bind(self._health),
                _NeedsCertificate(self._backend.directory),
            )
        )


class _NeedsCertificate(grpc.GenericRpcHandler):  # type: ignore[misc]
    """Answers every other call on the enrollment listener, whatever its name and kind."""

    def __init__(self, directory: Directory) -> None:
        self._directory = directory
        self._handler = grpc.stream_stream_rpc_method_handler(self._refuse)

    def service(self, handler_call_details: Any) -> Any:
        return self._handler

    async def _refuse(self, stream: Any, context: object) -> None:
        """Waits briefly for the first message, then raises an error that names the mTLS listener."""
        # Clients that are still sending when the answer comes may lose it.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_FIRST_MESSAGE_S):
                await stream.receive()
        where = ", ".join(self._directory.api_addresses())
        raise Unauthenticated(
            f"this call needs a client certificate; use the mTLS listener at {where}",
            reason="CertificateMissing",
            remedy=f"dial {where} with the certificate that enrolment or an administrator gave you",
        )
