"""Serves `/metrics` to a remote Prometheus over mutual TLS, for users who may read all namespaces."""

import ssl
from collections.abc import Callable

from cloudless.aio.clock import Clock
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.interceptors.authentication import Authentication
from cloudless.core.model import Role
from cloudless.errors import CloudlessError
from cloudless.identity.channel import ServerCertificate
from cloudless.identity.csr import read_certificate
from cloudless.identity.tls import accepting
from cloudless.observe.metrics import Guard


def guard(certificate: ServerCertificate, *, trust_domain: str, state: Callable[[], State], clock: Clock) -> Guard:
    """Admits clients that are viewers of all namespaces at the time of the request. Raises ssl.SSLError, OSError."""
    authentication = Authentication(trust_domain=trust_domain, state=state, clock=clock)

    def refusal(certificate_der: bytes) -> str:
        """Returns why the client with this certificate is refused, or "" if it is admitted."""
        try:
            caller = authentication.principal(read_certificate(ssl.DER_cert_to_PEM_cert(certificate_der).encode()))
        except CloudlessError as error:
            return str(error)
        return "" if caller.may(Role.VIEWER, EVERYWHERE) else f"{caller.actor} is not a viewer of all namespaces"

    return Guard(accepting(lambda: certificate.current), refusal)
