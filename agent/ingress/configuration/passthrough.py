"""Writes the rules for TLS passthrough by name. Pure.

While a node has such a route, a TCP frontend holds its HTTPS port, and hands all other names to the HTTPS frontend.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.agent.ingress.configuration.selection import Selection, site_rules
from cloudless.agent.ingress.routes import Route

BACKEND: Final = ("mode tcp", "retry-on conn-failure")
SOCKET: Final = "tls.sock"


def sites_map(routes: Iterable[Route], selection: Selection) -> str:
    """Returns the text of the map file from site key to backend, for the passthrough routes."""
    return "".join(f"{selection.sites[route.host]} {route.backend}\n" for route in routes if route.passthrough)


def frontend(connections_max: int) -> Iterator[str]:
    """Yields the lines of the TCP frontend that routes by SNI, and by default terminates TLS."""
    yield "mode tcp"
    yield f"maxconn {connections_max // 2}"  # each may need a second connection, to the HTTPS frontend
    yield "tcp-request inspect-delay 30s"
    yield "tcp-request content reject unless { req.ssl_hello_type 1 }"
    yield "tcp-request content set-var(txn.client) src,lower"
    yield "tcp-request content set-var(txn.host) req.ssl_sni,lower"
    yield from site_rules("tcp-request content")
    yield "use_backend %[var(txn.site),map_str(passthrough.map)]"
    yield "default_backend terminate"
