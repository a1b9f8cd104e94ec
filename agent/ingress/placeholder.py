"""Provides a self-signed certificate for the hosts that need HTTPS and have no certificate yet.

Without it, a redirect would lead to a refused handshake. Serving plain HTTP instead would expose passwords.
"""

import contextlib
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from cloudless.agent.ingress.routes import Certificate, Route, Routing
from cloudless.host.files import write_private
from cloudless.resources.ingress.hosts import wildcard_of

_FILE: Final = "placeholder.pem"  # kept, so that a browser's exception and the running proxy stay valid
_NAME: Final = "No certificate yet: see cloudlessctl describe ingress"


def with_placeholder(routing: Routing, directory: Path) -> Routing:
    """Returns the routing with the placeholder certificate for the hosts that need it. Blocks. Raises OSError."""
    certified = {host for cert in routing.certificates for host in cert.hosts}
    wanted = {route.host for route in routing.routes if _needs_https(route)}
    hosts = tuple(sorted(host for host in wanted if certified.isdisjoint((host, wildcard_of(host), ""))))
    if not hosts:
        return routing
    return replace(routing, certificates=(*routing.certificates, Certificate(_FILE, hosts, _pem(directory / _FILE))))


def _needs_https(route: Route) -> bool:
    """Returns whether the route redirects to HTTPS, or does not accept plain HTTP."""
    redirects = (step.redirect for step in route.middlewares if step.redirect is not None)
    return (
        route.redirect_to_https
        or any((redirect.scheme or redirect.to).startswith("https") for redirect in redirects)
        or not route.takes_scheme("http")
    )


def _pem(file: Path) -> str:
    """Returns the placeholder's certificate and key from the file, which it creates if needed."""
    with contextlib.suppress(FileNotFoundError):
        return file.read_text()
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, _NAME)])
    validity = datetime(2020, 1, 1, tzinfo=UTC), datetime(9999, 12, 31, tzinfo=UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), *validity)
    pem = builder.sign(key, SHA256()).public_bytes(Encoding.PEM)
    pem += key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    write_private(file, pem)
    return pem.decode()
