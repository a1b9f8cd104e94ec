"""Issues a certificate to a member that has no usable one, because it has expired or its root was replaced.

The signature of the request proves possession of the member's key, and the certificate is useless without that key.
"""

import structlog

from cloudless.coordinator.access.core import readmission
from cloudless.coordinator.cluster.member_certificates import record_issued, record_of
from cloudless.coordinator.core.authority import MemberCertificate, authority_of, is_certified, recorded, reissuable
from cloudless.coordinator.core.commands import RecordEvent, RenewCertificate
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import note_for_audit
from cloudless.coordinator.rpc.services.users import ISSUED
from cloudless.coordinator.sessions import duplicate_identity
from cloudless.core.model import Node, Severity
from cloudless.errors import FailedPrecondition, Unauthenticated, Unavailable
from cloudless.identity import ca_files
from cloudless.identity.ca import IssuedCertificate
from cloudless.identity.csr import CertificateInfo, CsrInfo, read_certificate, read_csr
from cloudless.identity.spiffe import NODE, USER
from cloudless.wording import span

log = structlog.get_logger(__name__)


async def reissue(backend: Backend, csr_der: bytes, held_pem: str) -> IssuedCertificate | None:
    """Issues a new certificate, or returns None if the member needs an administrator. `held_pem` is the caller's last
    certificate; older callers send none. Raises Unauthenticated (NodeUnknown) and FailedPrecondition
    (IdentityInUse)."""
    request = read_csr(csr_der)
    held = read_certificate(held_pem.encode()) if held_pem else None
    if held is not None and (held.spiffe_id, held.public_key_sha256) != (request.spiffe_id, request.public_key_sha256):
        held = None
    await backend.store.read_barrier()  # a member that was just removed must not return at a follower
    if request.spiffe_id.trust_domain != backend.trust_domain:
        return None
    if request.spiffe_id.kind == NODE:
        return await _reissue_for_node(backend, csr_der, request, held)
    if request.spiffe_id.kind == USER:
        is_ours = held is not None and backend.authority.has_signed(held_pem.encode())
        return await _for_user(backend, csr_der, request, held if is_ours else None)
    return None


def enrolled_node(backend: Backend, name: str, public_key_sha256: str) -> Node:
    """Returns the node with this name and key. Raises Unauthenticated (NodeUnknown), which tells a caller without the
    key nothing, not even that the node exists."""
    node = backend.state.nodes.get(name)
    if node is None or node.public_key_sha256 != public_key_sha256:
        raise Unauthenticated(
            "no node has this name and key", reason="NodeUnknown", remedy="enrol the device with a new join token"
        )
    return node


async def _reissue_for_node(
    backend: Backend, csr_der: bytes, request: CsrInfo, held: CertificateInfo | None
) -> IssuedCertificate | None:
    """Issues and records a node's new certificate, or returns `None` outside the readmission window."""
    node = enrolled_node(backend, request.spiffe_id.name, request.public_key_sha256)
    member, settings, now_ms = f"node/{node.id}", backend.config.identity, backend.clock.now_ms()
    ttl_ms, expired_ms = settings.node_certificate_ttl_ms, now_ms - node.certificate_expires_at_ms
    missed_rotation = reissuable(backend.state, member, node.public_key_sha256) is not None
    window_ms = settings.node_readmission_window_ms
    if not missed_rotation:
        if not readmission.within_window(node.certificate_expires_at_ms, window_ms=window_ms, now_ms=now_ms):
            return None
        if expired_ms < 0 and node.id in backend.hub.connected():
            if readmission.is_settled(node, ttl_ms=ttl_ms, at_ms=now_ms):
                await _report_copy(backend, node, "was refused a certificate, because the node is connected")
            raise FailedPrecondition(
                f"another agent with the identity of node {node.id} is connected",
                reason="IdentityInUse",
                remedy="if two devices have the same data directory, enrol one of them again under its own name",
            )
    issued = _sign(backend, csr_der, request, ttl_ms)
    # The events come first, so that no failure can leave a readmission unreported.
    if readmission.is_copy(node, held_until_ms=held.expires_at_ms if held else 0, ttl_ms=ttl_ms):
        await _report_copy(backend, node, "returned with a certificate that another device has since renewed")
    if expired_ms >= 0:
        await _report_return(backend, request, node.certificate_expires_at_ms)
    renewal = RenewCertificate(
        node_id=node.id,
        public_key_sha256=issued.public_key_sha256,
        certificate_serial=issued.serial,
        certificate_expires_at_ms=issued.expires_at_ms,
    )
    await backend.store.propose(renewal, actor=member)
    return _counted(issued, request)


async def _for_user(
    backend: Backend, csr_der: bytes, request: CsrInfo, held: CertificateInfo | None
) -> IssuedCertificate | None:
    """Issues a certificate to a returning user, or returns None. `held` stands in for a key that the fabric has not
    recorded, such as that of the first admin."""
    state, settings, now_ms = backend.state, backend.config.identity, backend.clock.now_ms()
    member, key = f"user/{request.spiffe_id.name}", request.public_key_sha256
    record = recorded(state, member, key)
    if record is not None and (reissuable(state, member, key) or is_certified(state, member, key, now_ms=now_ms)):
        return _counted(_sign(backend, csr_der, request, record.ttl_ms), request)
    known: list[MemberCertificate] = [record] if record is not None else []
    known += [record_of(held, backend.authority.root_sha256)] if held is not None else []
    if not known:
        return None
    last = max(known, key=lambda cert: cert.expires_at_ms)  # still valid if a copy of the context has renewed it
    if not readmission.user_returns(
        state,
        last,
        default_ttl_ms=settings.user_certificate_ttl_ms,
        window_ms=settings.user_readmission_window_ms,
        now_ms=now_ms,
    ):
        return None
    issued = _sign(backend, csr_der, request, last.ttl_ms)
    if last.expires_at_ms <= now_ms:
        await _report_return(backend, request, last.expires_at_ms)
    await record_issued(backend.store, read_certificate(issued.chain_pem), backend.authority.root_sha256)
    return _counted(issued, request)


def check_in_current_phase(backend: Backend) -> None:
    """Raises Unavailable (AuthorityBehind) until this coordinator has the keys of the log's rotation phase."""
    if ca_files.as_stored(authority_of(backend.state)) != backend.authority.rotation:
        raise Unavailable(
            f"coordinator {backend.config.id} has not reached the current phase of the CA rotation yet",
            reason="AuthorityBehind",
            remedy="repeat in a moment; if this persists, see authority.rotation_delayed in its log",
        )


def _member(request: CsrInfo) -> str:
    return f"{request.spiffe_id.kind}/{request.spiffe_id.name}"


def _sign(backend: Backend, csr_der: bytes, request: CsrInfo, ttl_ms: int) -> IssuedCertificate:
    """Notes the member for the audit log, checks the rotation's phase, and signs its request."""
    note_for_audit(actor=_member(request), resource=_member(request))
    check_in_current_phase(backend)
    return backend.authority.sign_csr(csr_der, request.spiffe_id, ttl_ms)


def _counted(issued: IssuedCertificate, request: CsrInfo) -> IssuedCertificate:
    """Counts and logs a reissued certificate, and returns it."""
    ISSUED.labels(request.spiffe_id.kind).inc()
    log.info(
        "security.cert_reissued", member=_member(request), serial=issued.serial, expires_at_ms=issued.expires_at_ms
    )
    return issued


async def _report_return(backend: Backend, request: CsrInfo, expired_at_ms: int) -> None:
    """Records one event per expired certificate, across retries and coordinators."""
    member, ago = _member(request), span(backend.clock.now_ms() - expired_at_ms)
    text = f"readmitted with its key, {ago} after its certificate expired"
    note_for_audit(detail=text)
    event = RecordEvent("security.readmitted", Severity.INFO, member, description=text)
    await backend.store.propose(event, actor=member, request_id=f"readmitted/{member}/{expired_at_ms}")


async def _report_copy(backend: Backend, node: Node, what: str) -> None:
    """Records a warning event that another device has used the node's key."""
    member = f"node/{node.id}"
    text = (
        f"a device with the key of {node.id} {what}: its data directory was copied, or restored from an image; "
        f"if you did neither, run: cloudlessctl node remove {node.id}"
    )
    event = RecordEvent(duplicate_identity.EVENT, Severity.WARNING, member, description=text)
    await backend.store.propose(event, actor=member, request_id=f"copied/{node.id}/{node.certificate_serial}")
