"""Authenticates a call: checks the bearer token or the verified client certificate against the replicated state."""

import dataclasses
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import TYPE_CHECKING, Any

from cachetools import FIFOCache
from prometheus_client import Counter

from cloudless.aio.clock import Clock
from cloudless.coordinator.access.core import lineage
from cloudless.coordinator.core.authority import certificate_id, is_key_revoked
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc import bearer
from cloudless.coordinator.rpc.call import ANONYMOUS, Call, Principal, Signature
from cloudless.coordinator.rpc.interceptors.failure_limit import FailureLimit
from cloudless.coordinator.rpc.pipeline import Proceed
from cloudless.coordinator.rpc.sightings import Sighting, Sightings
from cloudless.core.model import Node, RoleBinding
from cloudless.errors import CloudlessError, Unauthenticated, Unavailable
from cloudless.identity.ca import CertificateAuthority, issued_at_ms
from cloudless.identity.credentials import NEW_FOR_A_PERSON
from cloudless.identity.csr import CertificateInfo, read_certificate
from cloudless.identity.spiffe import COORDINATOR, NODE, USER

if TYPE_CHECKING:
    from google.protobuf.message import Message

REFUSED = Counter("cloudless_auth_failed_total", "Calls and enrolments whose caller was refused.", ["reason"])

_CACHE_SIZE = 20_000
_SWEEP_SIZE_MIN = 256
# Certificate times are in whole seconds, and log entry times in milliseconds.
_ROUNDING_MS = 2000


class _CachedCertificate:
    """Holds a parsed certificate. `principal` is its user, valid while the state's `users` are unchanged."""

    __slots__ = ("certificate", "principal", "root_sha256", "sighting", "users")

    def __init__(self, certificate: CertificateInfo, root_sha256: str) -> None:
        self.root_sha256 = root_sha256
        self.certificate = certificate
        self.principal: Principal | None = None
        self.users: Any = None
        self.sighting: Sighting | None = None  # set with `principal`


class Authentication:
    """Sets `call.principal`. Raises Unauthenticated with a reason: CertificateMissing, CertificateInvalid,
    CertificateExpired (TLS checks it at the handshake only), WrongTrustDomain, UserRevoked, UserUnknown, NodeRemoved,
    CredentialRevoked, CertificateSuperseded, CoordinatorRemoved; or a token verifier's reason. A token takes precedence
    over a certificate. `admit` is called with the peer of each valid token. The methods in `login` need no credential.

    After a CA rotation, a certificate of a retired root is refused (CertificateRetired) on open connections too. `saw`
    is called with each accepted certificate and its root.

    Parsed certificates are cached by their bytes, together with the user that each resolved to. The user is resolved
    again whenever any user changes.
    """

    def __init__(
        self,
        *,
        trust_domain: str,
        state: Callable[[], State],
        clock: Clock,
        verifiers: Sequence[bearer.Verifier] = (),
        login: Collection[str] = (),
        admit: Callable[[str], None] = lambda peer: None,
        authority: CertificateAuthority | None = None,
        saw: Callable[[CertificateInfo, str], None] = lambda certificate, root_sha256: None,
        sightings: Sightings | None = None,
    ) -> None:
        self._sightings = sightings or Sightings()
        self._authority = authority
        self._saw = saw
        self._verifiers = verifiers
        self._login = login
        self._admit = admit
        self.failures = FailureLimit(clock)
        self._trust_domain = trust_domain
        self._state = state
        self._clock = clock
        self._known = FIFOCache[bytes, _CachedCertificate](_CACHE_SIZE)
        self._sweep_at = _SWEEP_SIZE_MIN  # the cache size that triggers the next sweep

    def __call__(self, method: Signature, proceed: Proceed) -> Proceed:
        """Returns a wrapper that sets the call's principal: anonymous for logins, else the verified caller."""

        def authenticate(call: Call, request: object) -> Awaitable[Any]:
            call.principal = self.caller(call.context)
            return proceed(call, request)

        def anonymous(call: Call, request: Message) -> Awaitable[Any]:
            call.principal = ANONYMOUS
            return proceed(call, request)

        return anonymous if method.name in self._login else authenticate

    def caller(self, context: Any) -> Principal:
        """Authenticates a call's context against the current local state."""
        pems = context.auth_context().get("x509_pem_cert")
        try:
            if (token := bearer.presented(context)) is not None:
                principal = bearer.verify(token, self._verifiers)
                self._admit(context.peer())
                if principal.logouts is not None:  # an API token
                    self._sightings.saw_token(principal.token_id, self._clock.now_ms())
                return principal
            if not pems:
                raise Unauthenticated(
                    "the call has neither a client certificate nor a bearer token",
                    reason="CertificateMissing",
                    remedy="use the certificate that enrolment or an administrator gave you, or an API token",
                )
        except Unauthenticated as error:
            REFUSED.labels(error.reason).inc()
            self.failures.check(context.peer())
            raise
        known = self._known.get(pems[0]) or self._read(pems[0])
        users, now_ms = self._state().users, self._clock.now_ms()
        if known.users is users and known.certificate.expires_at_ms > now_ms:
            assert known.principal is not None
            assert known.sighting is not None
            known.sighting.used_at_ms = now_ms
            return known.principal
        principal = self.principal(known.certificate, known.root_sha256)
        self._saw(known.certificate, known.root_sha256)
        if principal.kind == USER:
            known.principal, known.users = principal, users
            known.sighting = self._sightings.of_certificate(known.certificate, known.root_sha256)
            known.sighting.used_at_ms = now_ms
        return principal

    def root_of(self, context: Any) -> str:
        """Returns the root of a call's certificate; "" if it has none."""
        pems = context.auth_context().get("x509_pem_cert")
        return (self._known.get(pems[0]) or self._read(pems[0])).root_sha256 if pems else ""

    def forget(self) -> None:
        """Clears the certificate cache, after a step of a CA rotation."""
        self._known.clear()

    def bearer_now(self, context: object) -> Principal:
        """Verifies the token of an open stream again, and returns its caller. Raises Unauthenticated."""
        return bearer.verify(bearer.presented(context) or "", self._verifiers)

    def principal(self, certificate: CertificateInfo, root_sha256: str = "") -> Principal:
        """Returns the caller that a verified certificate currently identifies."""
        try:
            return self._principal(certificate, root_sha256)
        except CloudlessError as error:
            REFUSED.labels(error.reason).inc()
            raise

    def current_until_ms(self, principal: Principal) -> int:
        """Returns the time until which a stream that `principal` opened may stay open. A node's renewal since then
        extends it. Raises Unauthenticated if the stream must end now."""
        state = self._state()
        if principal.root_sha256:
            self._check_root(principal.root_sha256)
        if principal.kind == NODE:
            node = _node(state, principal)
            return max(principal.certificate_expires_at_ms, node.certificate_expires_at_ms)
        if principal.kind == USER:
            self._user_bindings(state, principal.name)
            _check_key(state, principal)
        elif principal.kind == COORDINATOR:
            _check_coordinator(state, principal.name)
        return principal.certificate_expires_at_ms

    def refreshed(self, principal: Principal) -> Principal:
        """Returns the principal with its current bindings. Raises Unauthenticated for a revoked user."""
        if principal.kind != USER:
            return principal
        return dataclasses.replace(principal, bindings=self._user_bindings(self._state(), principal.name))

    def _read(self, pem: bytes) -> _CachedCertificate:
        """Parses a certificate and adds it to the cache."""
        certificate = read_certificate(pem)
        known = self._known[pem] = _CachedCertificate(
            certificate, self._authority.root_of(pem) if self._authority else ""
        )
        if len(self._known) >= self._sweep_at:
            self._forget_expired()
        return known

    def _forget_expired(self) -> None:
        """Drops expired certificates, which nodes replace daily. Runs whenever the cache has doubled in size."""
        now_ms = self._clock.now_ms()
        for pem, known in list(self._known.items()):
            if known.certificate.expires_at_ms <= now_ms:
                del self._known[pem]
        self._sweep_at = max(_SWEEP_SIZE_MIN, 2 * len(self._known))

    def _check_root(self, root_sha256: str) -> None:
        """Raises an error if a CA rotation has retired the root, or this coordinator does not know it."""
        if self._authority is None or not (rotation := self._authority.rotation).step or rotation.accepts(root_sha256):
            return
        if not root_sha256:  # this coordinator may be behind, so the caller should try another
            raise Unavailable(
                "this coordinator does not know the CA that issued the certificate", reason="UnknownIssuer"
            )
        raise Unauthenticated(
            "the client certificate was issued under a root that has been retired",
            reason="CertificateRetired",
            remedy="reconnect with the new certificate; a current agent or cloudlessctl obtains it automatically",
        )

    def _principal(self, certificate: CertificateInfo, root_sha256: str) -> Principal:
        """Checks the certificate's root, expiry, trust domain and member, and returns its principal."""
        self._check_root(root_sha256)
        who = certificate.spiffe_id
        if certificate.expires_at_ms <= self._clock.now_ms():
            raise expired(who.kind)
        if who.trust_domain != self._trust_domain:
            raise Unauthenticated(
                f"{who} does not belong to the trust domain {self._trust_domain}", reason="WrongTrustDomain"
            )
        bindings: tuple[RoleBinding, ...] = ()
        if who.kind == USER:
            bindings = self._user_bindings(self._state(), who.name)
        elif who.kind == COORDINATOR:
            _check_coordinator(self._state(), who.name)
        principal = Principal(
            kind=who.kind,
            name=who.name,
            spiffe_id=str(who),
            certificate_expires_at_ms=certificate.expires_at_ms,
            certificate_ttl_ms=certificate.expires_at_ms - issued_at_ms(certificate),
            bindings=bindings,
            public_key_sha256=certificate.public_key_sha256,
            issued_at_ms=issued_at_ms(certificate),
            root_sha256=root_sha256,
        )
        if who.kind == NODE:
            _node(self._state(), principal)
        elif who.kind == USER:
            _check_key(self._state(), principal)
        return principal

    @staticmethod
    def _user_bindings(state: State, name: str) -> tuple[RoleBinding, ...]:
        """Returns the user's role bindings, and raises Unauthenticated for an unknown or revoked user."""
        user = state.users.get(name)
        if user is None:
            raise Unauthenticated(
                f"user {name} is not known here", reason="UserUnknown", remedy="ask an administrator for a context"
            )
        if user.revoked:
            raise Unauthenticated(f"user {name} has been revoked", reason="UserRevoked", remedy="ask an administrator")
        return user.bindings


def expired(kind: str) -> Unauthenticated:
    """Returns the refusal of a certificate that has expired since the handshake."""
    remedy = "reconnect with the renewed certificate" if kind != USER else NEW_FOR_A_PERSON
    return Unauthenticated("the client certificate has expired", reason="CertificateExpired", remedy=remedy)


def _check_key(state: State, principal: Principal) -> None:
    """Raises an error if the key of the user's certificate has been revoked."""
    key = principal.public_key_sha256
    if is_key_revoked(state, state.users[principal.name], key, issued_at_ms=principal.issued_at_ms):
        raise lineage.revoked(certificate_id(key), principal.name)


def _removed(name: str) -> Unauthenticated:
    """Returns the `NodeRemoved` error for a node that is not a member of the fabric."""
    return Unauthenticated(
        f"node {name} is not a member of this fabric",
        reason="NodeRemoved",
        remedy="to enrol it again, remove identity/ from its data directory and start it with a new join token",
    )


def is_superseded(principal: Principal, node: Node) -> bool:
    """Returns whether the certificate belongs to an earlier device, after a new one was enrolled under the node's
    name."""
    # The earlier device's certificate may not have expired yet. A key rotated by renewal differs too, but its
    # certificate is newer than the enrollment.
    earlier = principal.issued_at_ms + _ROUNDING_MS < node.enrolled_at_ms
    return earlier and principal.public_key_sha256 != node.public_key_sha256


def _node(state: State, principal: Principal) -> Node:
    """Returns the principal's node. Raises Unauthenticated (NodeRemoved, CertificateSuperseded)."""
    node = state.nodes.get(principal.name)
    if node is None:
        raise _removed(principal.name)
    if is_superseded(principal, node):
        raise Unauthenticated(
            f"node {node.id} was enrolled again with another key; this certificate belongs to the previous device",
            reason="CertificateSuperseded",
            remedy="enrol this device under a name of its own with a new join token",
        )
    return node


def _check_coordinator(state: State, name: str) -> None:
    """Rejects a removed coordinator. An unknown coordinator passes, because it has a fabric certificate and its
    enrollment may not be applied here yet."""
    record = state.coordinators.get(name)
    if record is not None and record.removed:
        raise Unauthenticated(
            f"coordinator {name} was removed from this fabric",
            reason="CoordinatorRemoved",
            remedy="join again under another id and with an empty data directory",
        )
