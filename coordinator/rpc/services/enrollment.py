"""Implements EnrollmentService, which exchanges a join token and a signing request for a first certificate."""

import dataclasses
import hashlib
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import structlog
from opentelemetry import trace
from prometheus_client import Counter

from cloudless.api.v1 import control_pb2 as pb
from cloudless.coordinator.core.commands import EnrollCoordinator, EnrollNode, RecordEvent, RenewCertificate
from cloudless.coordinator.fsm.apply.coordinators import admitting_coordinator_token, enrolled
from cloudless.coordinator.fsm.apply.nodes import admitting_token
from cloudless.coordinator.fsm.apply.tokens import approving_token
from cloudless.coordinator.rpc.access import OPEN
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.interceptors.authentication import REFUSED
from cloudless.coordinator.rpc.method import WRITE, Method, Servicer
from cloudless.coordinator.rpc.services.reissue import enrolled_node, reissue
from cloudless.coordinator.rpc.services.users import ISSUED
from cloudless.core.model import JoinToken, Node, NodeState, Severity
from cloudless.errors import CloudlessError, FailedPrecondition, PermissionDenied, TokenRefused
from cloudless.identity.ca import IssuedCertificate
from cloudless.identity.csr import read_csr
from cloudless.identity.spiffe import COORDINATOR, NODE, SpiffeId, server_name
from cloudless.identity.tokens import TokenClaims, audience_of
from cloudless.observe import tracing

ENROLLMENTS = Counter("cloudless_node_enrollments_total", "Enrolments by result.", ["result"])
JOINS = Counter("cloudless_coordinator_joins_total", "Coordinators that asked to join, by result.", ["result"])

log = structlog.get_logger(__name__)
tracer = trace.get_tracer("cloudless.enrollment")


class Enrollment:
    """Handles EnrollmentService. It refuses with TokenRefused (its reason says why), InvalidArgument (BadSpiffeId,
    CsrInvalid, CsrIdMismatch) or FailedPrecondition; a readmission also with Unauthenticated (NodeUnknown) and
    PermissionDenied (ApprovalNeeded). A retry with the same token, name and key does not use the token again."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        # (node, certificate expiry) of the readmission requests already reported
        self._reported: set[tuple[str, int]] = set()

    async def Enroll(self, request: pb.EnrollRequest, context: object) -> pb.EnrollResponse:
        """Enrolls a node and returns its first certificate, or only checks the request in a dry run."""
        if request.dry_run:
            with _observed_refusal(ENROLLMENTS, node=request.node_name[:64]):
                self._check_new_device(request)
            return pb.EnrollResponse()
        with _observed("enroll", ENROLLMENTS, "enrolled", NODE, node=request.node_name[:64]):
            return await self._enroll(request)

    async def Readmit(self, request: pb.ReadmitRequest, context: object) -> pb.ReadmitResponse:
        with _observed("readmit", ENROLLMENTS, "readmitted", NODE, node=request.node_name[:64]):
            return await self._readmit(request)

    async def JoinCoordinator(self, request: pb.JoinCoordinatorRequest, context: object) -> pb.JoinCoordinatorResponse:
        with _observed("join_coordinator", JOINS, "admitted", COORDINATOR, coordinator=request.coordinator_id[:64]):
            return await self._join(request)

    def _check_new_device(self, request: pb.EnrollRequest) -> None:
        """Raises an error unless the join token would admit a new key under the requested node name."""
        command = EnrollNode(self._claims(request.token).id, request.node_name, public_key_sha256="a new key")
        admitting_token(self._backend.state, command, now_ms=self._backend.clock.now_ms())

    async def _enroll(self, request: pb.EnrollRequest) -> pb.EnrollResponse:
        """Checks the join token, signs the node's request, records the enrollment, and returns the result."""
        backend = self._backend
        claims = self._claims(request.token)
        spiffe_id = SpiffeId(backend.trust_domain, NODE, request.node_name)
        key = read_csr(request.csr_der).public_key_sha256
        request_id = _request_id(claims.id, request.node_name, key)
        # Another coordinator may have just created the token; apply decides in that case.
        if claims.id in backend.state.tokens and not self._is_retry(request_id, request.node_name, key):
            # Check here too, so that a spent token cannot make this coordinator sign a certificate or fill its log.
            command = EnrollNode(claims.id, request.node_name, public_key_sha256=key)
            admitting_token(backend.state, command, now_ms=backend.clock.now_ms())
        # Sign first, because the log stores the serial. The certificate is returned only after the token's use is
        # counted.
        issued = backend.authority.sign_csr(request.csr_der, spiffe_id, backend.config.identity.node_certificate_ttl_ms)
        await self._admit(claims.id, request.node_name, issued, request_id=request_id)
        log.info(
            "security.cert_issued", node=request.node_name, serial=issued.serial, expires_at_ms=issued.expires_at_ms
        )
        return pb.EnrollResponse(
            certificate_chain_pem=issued.chain_pem.decode(),
            trust_bundle_pem=backend.authority.trust_bundle_pem.decode(),
            expires_at_ms=issued.expires_at_ms,
            node_id=request.node_name,
            trust_domain=backend.trust_domain,
            coordinators=backend.api_addresses,
        )

    async def _readmit(self, request: pb.ReadmitRequest) -> pb.ReadmitResponse:
        """Issues a certificate to a node whose own has expired, if it is within the window or approved. It requires the
        node's key, so that other clients learn nothing, not even which nodes exist."""
        backend, name = self._backend, request.node_name
        key = read_csr(request.csr_der).public_key_sha256
        node = enrolled_node(backend, name, key)
        is_node = read_csr(request.csr_der).spiffe_id.kind == NODE
        if is_node and (again := await reissue(backend, request.csr_der, request.held_chain_pem)):
            return pb.ReadmitResponse(certificate_chain_pem=again.chain_pem.decode(), expires_at_ms=again.expires_at_ms)
        token = self._approval(node)
        if token is None:
            await self._report_approval_needed(node)
            raise PermissionDenied(
                f"the certificate of {name} has been expired for longer than identity.node_readmission_window, and its "
                "readmission is not approved yet",
                reason="ApprovalNeeded",
                remedy=f"ask an administrator to run: cloudlessctl node approve {name}",
            )
        spiffe_id = SpiffeId(backend.trust_domain, NODE, name)
        issued = backend.authority.sign_csr(request.csr_der, spiffe_id, backend.config.identity.node_certificate_ttl_ms)
        await self._admit(token.id, name, issued, request_id=_request_id(token.id, name, key))
        log.info("security.node_readmitted", node=name, serial=issued.serial, expires_at_ms=issued.expires_at_ms)
        return pb.ReadmitResponse(certificate_chain_pem=issued.chain_pem.decode(), expires_at_ms=issued.expires_at_ms)

    def _approval(self, node: Node) -> JoinToken | None:
        """Returns the token that approves the node's readmission. Normally it is an unused token. The token that the
        node already used counts if the last response was probably lost: the node is not ready, and the certificate
        issued then is still valid."""
        state, now_ms = self._backend.state, self._backend.clock.now_ms()
        last = state.tokens.get(node.token_id)
        if last is not None and last.node_pattern == node.id and not last.revoked:
            lost = node.state is not NodeState.READY and now_ms < node.certificate_expires_at_ms
            if lost and _request_id(last.id, node.id, node.public_key_sha256) in state.results:
                return last
        return approving_token(state, node.id, now_ms=now_ms)

    async def _report_approval_needed(self, node: Node) -> None:
        """Records the event once per expired certificate, across all retries and coordinators."""
        asked = (node.id, node.certificate_expires_at_ms)
        if asked in self._reported:
            return
        event = RecordEvent(
            type="security.approval_needed",
            severity=Severity.WARNING,
            resource=f"node/{node.id}",
            description=f"{node.id} is back after its certificate had expired: cloudlessctl node approve {node.id}",
        )
        await self._backend.store.propose(event, actor=f"node/{node.id}", request_id=f"readmit/{asked[0]}/{asked[1]}")
        self._reported.add(asked)

    async def _join(self, request: pb.JoinCoordinatorRequest) -> pb.JoinCoordinatorResponse:
        """Enrols a coordinator and issues its certificate. A retry with the same token, id and key does not use the
        token again."""
        backend = self._backend
        name = request.coordinator_id
        claims = self._claims(request.token)
        spiffe_id = SpiffeId(backend.trust_domain, COORDINATOR, name)
        command = EnrollCoordinator(
            token_id=claims.id,
            coordinator_id=name,
            public_key_sha256=read_csr(request.csr_der).public_key_sha256,
            version=request.version,
            log_schema=request.log_schema,
        )
        self._check_joining(command)
        issued = backend.authority.sign_csr(
            request.csr_der,
            spiffe_id,
            backend.config.identity.node_certificate_ttl_ms,
            dns_names=(server_name(backend.trust_domain), "localhost"),
            ip_addresses=("127.0.0.1", "::1"),
        )
        command = dataclasses.replace(command, certificate_serial=issued.serial)
        await backend.store.propose(command, actor=f"coordinator/{name}", request_id=_unique_id("join"))
        log.info("security.cert_issued", coordinator=name, serial=issued.serial, expires_at_ms=issued.expires_at_ms)
        return pb.JoinCoordinatorResponse(
            certificate_chain_pem=issued.chain_pem.decode(),
            trust_bundle_pem=backend.authority.trust_bundle_pem.decode(),
            expires_at_ms=issued.expires_at_ms,
            trust_domain=backend.trust_domain,
            coordinators=backend.api_addresses,
            store_engine=backend.config.store.engine,
        )

    def _check_joining(self, command: EnrollCoordinator) -> None:
        """Checks the token before proposing, so that a bad token cannot make this coordinator sign a certificate."""
        state = self._backend.state
        token = state.tokens.get(command.token_id)
        if token is None or enrolled(state, command) is not None:
            return  # a retry, or a token just created elsewhere, which apply checks
        known = state.coordinators.get(command.coordinator_id)
        if command.coordinator_id in token.used_by and known is not None and not known.removed:
            raise FailedPrecondition(
                f"coordinator {known.id} joined with this token before, from another data directory: this member "
                "lost its disk",
                reason="MemberLostDisk",
                remedy=f"remove {command.coordinator_id} with `cloudlessctl cluster remove`, then join with an empty "
                "directory under a new id with `cloudlessctl cluster add`",
            )
        if token.coordinator_id and token.coordinator_id != command.coordinator_id:
            raise TokenRefused(
                f"join token {token.id} admits coordinator {token.coordinator_id}, not {command.coordinator_id}",
                reason="CoordinatorNotAllowed",
                remedy=f"start the coordinator with --id {token.coordinator_id}, or make a token for this id with "
                "`cloudlessctl cluster add`",
            )
        admitting_coordinator_token(state, command, now_ms=self._backend.clock.now_ms())

    def _claims(self, token: str) -> TokenClaims:
        """Verifies the join token, notes its id for the audit log, and returns its claims."""
        backend = self._backend
        audience = audience_of(backend.trust_domain)
        claims = backend.signer.verify(token, audience=audience, now_ms=backend.clock.now_ms())
        note_for_audit(token_id=claims.id)
        return claims

    def _is_retry(self, request_id: str, name: str, key: str) -> bool:
        """Returns whether this enrollment already admitted the device, and the device still holds this node name."""
        state = self._backend.state
        node = state.nodes.get(name)
        return request_id in state.results and node is not None and node.public_key_sha256 == key

    async def _admit(self, token_id: str, name: str, issued: IssuedCertificate, *, request_id: str) -> None:
        """Counts one use of the token and admits the node, once for each `request_id`."""
        backend = self._backend
        before = backend.state.nodes.get(name)
        certificate: dict[str, Any] = {
            "node_id": name,
            "public_key_sha256": issued.public_key_sha256,
            "certificate_serial": issued.serial,
            "certificate_expires_at_ms": issued.expires_at_ms,
        }
        command = EnrollNode(token_id=token_id, **certificate)
        actor = f"node/{name}"
        if before is not None and before.public_key_sha256 != issued.public_key_sha256:
            # This is refused until the old node is removed. Use a fresh request id, so that a retry does not get the
            # cached refusal.
            request_id = _unique_id()
        await backend.store.propose(command, actor=actor, request_id=request_id)
        after = backend.state.nodes.get(name)
        if after is None:
            # That was the cached result of an earlier enrollment, and the node has been removed since. Enroll it again.
            await backend.store.propose(command, actor=actor, request_id=_unique_id())
        elif after.certificate_serial != issued.serial:
            await backend.store.propose(RenewCertificate(**certificate), actor=actor, request_id=_unique_id())


@contextmanager
def _observed(span: str, results: Counter, success: str, kind: str, **who: str) -> Iterator[None]:
    """Traces and counts a request for a certificate of this `kind`, and logs its refusal."""
    with tracing.span(tracer, span), _observed_refusal(results, **who):
        yield
    results.labels(success).inc()
    ISSUED.labels(kind).inc()


@contextmanager
def _observed_refusal(results: Counter, **who: str) -> Iterator[None]:
    """Counts and logs a `CloudlessError` from the block as a failed authentication, and reraises it."""
    try:
        yield
    except CloudlessError as error:
        results.labels("refused").inc()
        REFUSED.labels(error.reason).inc()
        peer = current().context.peer()
        log.warning("security.auth_failed", reason=error.reason, detail=error.message, peer=peer, **who)
        raise


def _request_id(token_id: str, name: str, public_key_sha256: str) -> str:
    """Derives a request id from the token, name and key, so that a repeated enrollment is recognized."""
    same = hashlib.sha256(f"{token_id}\0{name}\0{public_key_sha256}".encode()).hexdigest()[:32]
    return f"enroll/{same}"


def _unique_id(kind: str = "enroll") -> str:
    return f"{kind}/{secrets.token_hex(16)}"


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["EnrollmentService"],
    Enrollment,
    (
        Method("Enroll", OPEN, WRITE, None),
        Method("Readmit", OPEN, WRITE, None),
        Method("JoinCoordinator", OPEN, WRITE, None),
    ),
)
