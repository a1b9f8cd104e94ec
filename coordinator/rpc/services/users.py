"""Implements UserService: users, their role bindings and their certificates. `people.accounts` serves RevokeUser."""

from typing import Final

import structlog
from prometheus_client import Counter

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.cluster.member_certificates import described, record_issued
from cloudless.coordinator.core.authority import RecordCertificates, certificate_id, is_member, recorded
from cloudless.coordinator.core.commands import PutUser
from cloudless.coordinator.rpc import origin
from cloudless.coordinator.rpc.access import ADMIN_IN_PERSON, ANY_USER, CERTIFIED_USER, CLUSTER_ADMIN
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import LOCAL, READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.validation import user_violations
from cloudless.core.model import RoleBinding, User
from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition, PermissionDenied, Unavailable
from cloudless.identity.ca import IssuedCertificate
from cloudless.identity.csr import read_certificate
from cloudless.identity.spiffe import COORDINATOR, NODE, USER, SpiffeId
from cloudless.observe.counters import from_zero

ISSUED = from_zero(
    Counter("cloudless_certificates_issued_total", "Certificates signed.", ["kind"]), NODE, USER, COORDINATOR
)

log = structlog.get_logger(__name__)


class Users(BaseHandlers):
    async def PutUser(self, request: pb.PutUserRequest, context: object) -> pb.PutUserResponse:
        """Creates or updates a user's roles, and also issues a certificate if the request has a CSR."""
        backend = self._backend
        bindings = tuple(from_proto(binding, RoleBinding) for binding in request.bindings)
        user = User(name=request.name, bindings=bindings, created_at_ms=backend.clock.now_ms())
        refuse_violations(user_violations(user, ttl_ms=request.ttl_ms))
        issued, root_sha256 = None, backend.authority.root_sha256
        if request.csr_der and current().caller.token_id:
            raise PermissionDenied(
                "only a caller with a certificate can have one issued",
                reason="CertificateRequired",
                remedy="use a context with a client certificate",
            )
        if request.csr_der:
            # Sign before proposing, so that a bad request changes nothing. Return the certificate only afterwards.
            issued = self._sign(request.csr_der, request.name, request.ttl_ms, request.description)
        await backend.write(PutUser(user=user))
        response = pb.PutUserResponse(
            user=to_proto(backend.state.users.get(request.name, user), types_pb2.User),
            trust_bundle_pem=backend.authority.trust_bundle_pem.decode(),
        )
        if issued is not None:
            _log_issued(issued, request.name)
            await self._record(issued, root_sha256)
            response.certificate_chain_pem = issued.chain_pem.decode()
            response.expires_at_ms = issued.expires_at_ms
        return response

    async def ListUsers(self, request: pb.ListUsersRequest, context: object) -> pb.ListUsersResponse:
        users = sorted(self._backend.state.users.values(), key=lambda user: user.name)
        return pb.ListUsersResponse(users=[to_proto(user, types_pb2.User) for user in users])

    async def WhoAmI(self, request: pb.WhoAmIRequest, context: object) -> pb.WhoAmIResponse:
        caller = current().caller
        return pb.WhoAmIResponse(
            id=caller.spiffe_id,
            bindings=[to_proto(binding, types_pb2.RoleBinding) for binding in caller.bindings],
            certificate_expires_at_ms=0 if caller.token_id else caller.certificate_expires_at_ms,
            actor=caller.actor,
            token_id=caller.token_id,
            token_expires_at_ms=caller.certificate_expires_at_ms if caller.token_id else 0,
            in_person=caller.in_person,
        )

    async def RenewUserCertificate(
        self, request: pb.RenewUserCertificateRequest, context: object
    ) -> pb.RenewUserCertificateResponse:
        """Renews the caller's certificate with its current lifetime, so that an hour's access cannot become a
        month's."""
        name = current().caller.name
        issued = self._sign(request.csr_der, name, current().caller.certificate_ttl_ms)
        _log_issued(issued, name)
        # Record the certificate under the caller's current root, because this response may be lost.
        await self._record(issued, current().caller.root_sha256)
        return pb.RenewUserCertificateResponse(
            certificate_chain_pem=issued.chain_pem.decode(), expires_at_ms=issued.expires_at_ms
        )

    async def _record(self, issued: IssuedCertificate, root_sha256: str) -> None:
        """Records an issued certificate. One for another key than the caller's is handed out only once the log knows
        what made it."""
        backend, caller, certificate = self._backend, current().caller, read_certificate(issued.chain_pem)
        record = replace(described(certificate, root_sha256), made_with=origin.of_caller(backend))
        if not is_member(backend.state, record):
            raise FailedPrecondition("this key was revoked", reason="KeyRevoked", remedy="create a new key")
        is_renewal = (record.member, record.public_key_sha256) == (caller.actor, caller.public_key_sha256)
        if is_renewal or not record.made_with:
            await record_issued(backend.store, certificate, root_sha256)
            return
        await backend.write(RecordCertificates((record,)), suffix=f"/{certificate_id(record.public_key_sha256)}")
        if recorded(backend.state, record.member, record.public_key_sha256) is None:
            raise Unavailable("the new key could not be recorded", reason="KeyNotRecorded", remedy="try again")

    def _sign(self, csr_der: bytes, name: str, ttl_ms: int, description: str = "") -> IssuedCertificate:
        """Signs the CSR as the named user's certificate, with the default lifetime if none is given."""
        backend = self._backend
        expected = SpiffeId(backend.trust_domain, USER, name)
        ttl_ms = ttl_ms or backend.config.identity.user_certificate_ttl_ms
        return backend.authority.sign_csr(csr_der, expected, ttl_ms, description=description)


def _log_issued(issued: IssuedCertificate, name: str) -> None:
    """Counts an issued user certificate in the metrics, and logs it."""
    ISSUED.labels(USER).inc()
    log.info("security.cert_issued", user=name, serial=issued.serial, expires_at_ms=issued.expires_at_ms)


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["UserService"],
    Users,
    (
        Method("PutUser", ADMIN_IN_PERSON, WRITE, "PUT /v1/users/{name}"),
        Method("ListUsers", CLUSTER_ADMIN, READ, "GET /v1/users"),
        Method("WhoAmI", ANY_USER, READ, "GET /v1/whoami"),
        Method("RenewUserCertificate", CERTIFIED_USER, LOCAL, "POST /v1/whoami:renew", audit=Audit.CALLS),
    ),
)
