"""Checks whether a coordinator of this fabric listens at an address. Sends nothing but a TLS handshake."""

from __future__ import annotations

import asyncio
import ssl
from typing import Final

from cloudless.discovery.choice import host_of
from cloudless.identity.spiffe import server_name
from cloudless.identity.tls import NO_CHECK_TIME

TIMEOUT_S: Final = 3.0


async def coordinator_at(address: str, *, roots_pem: bytes, trust_domain: str) -> str:
    """Returns the id of the coordinator at host:port whose certificate leads to one of these roots, or ""."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # In TLS 1.3, the handshake completes here before the server checks for a client certificate.
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.load_verify_locations(cadata=roots_pem.decode("ascii"))
    context.verify_flags |= NO_CHECK_TIME  # clocks may be wrong after a power failure
    context.set_alpn_protocols(["h2"])
    try:
        async with asyncio.timeout(TIMEOUT_S):
            _, writer = await asyncio.open_connection(
                host_of(address),
                int(address.rpartition(":")[2]),
                ssl=context,
                server_hostname=server_name(trust_domain),
            )
    except (OSError, ValueError, OverflowError):
        return ""
    names = writer.get_extra_info("peercert")["subjectAltName"]
    writer.transport.abort()
    return next((str(value).rpartition("/")[2] for kind, value in names if kind == "URI"), "")
