"""Sends one request to an endpoint, as the proxy would. Any HTTP status is an answer."""

import asyncio
import contextlib
import errno
import re
import ssl
from typing import Final

from cloudless.agent.ingress.health.ledger import Outcome
from cloudless.agent.ingress.health.targets import Target
from cloudless.agent.network.quiet_ports import quiet_socket
from cloudless.resources.ingress import backend_checks as checks
from cloudless.resources.ingress.model import H2C, HTTP, HTTPS, PASSTHROUGH

USER_AGENT: Final = "cloudless-ingress-probe"
_CONNECT_S: Final = 5.0
_ANSWER_S_MAX: Final = 25.0
_GUESS_S: Final = 1.0
_STATUS: Final = re.compile(rb"HTTP/1\.[01] (\d{3})")
_STATUS_BYTES: Final = 12
_H2_PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes((0, 0, 0, 4, 0, 0, 0, 0, 0))  # with empty SETTINGS
_H2_SETTINGS: Final = bytes((4, 0, 0, 0, 0, 0))  # the header of a server's first frame, after its length
_GATEWAY_ERRORS: Final = ("502", "503", "504")
_BAD_REQUEST: Final = "400"


async def probe(target: Target, *, thorough: bool) -> Outcome:
    """Probes an endpoint, and guesses its protocol after a doubtful answer. The first request is OPTIONS, for which an
    application runs none of its handlers; a `thorough` one is GET."""
    timeout_s = min(target.timeout_ms / 1000, _ANSWER_S_MAX)
    outcome = await _attempt(target, target.protocol, "GET" if thorough else "OPTIONS", timeout_s)
    # nginx, Apache and Go answer plain HTTP on a TLS port with 400.
    is_doubtful = outcome.cause in (checks.CLOSED, checks.PROTOCOL) or outcome.detail == _BAD_REQUEST
    if is_doubtful and not thorough:
        return await probe(target, thorough=True)
    if is_doubtful:
        for other in (HTTPS,) if not outcome.cause else (HTTP, HTTPS, H2C):
            if other != target.protocol and await _speaks(target, other):
                return Outcome(checks.PROTOCOL, other)
    if not outcome.cause:
        return Outcome(checks.ERRORS, outcome.detail) if outcome.detail in _GATEWAY_ERRORS else Outcome()
    return outcome


async def _speaks(target: Target, protocol: str) -> bool:
    """Returns whether an endpoint answers an OPTIONS request in the given protocol."""
    outcome = await _attempt(target, protocol, "OPTIONS", _GUESS_S)
    return outcome.cause in ("", checks.CERTIFICATE) and (protocol, outcome.detail) != (HTTP, _BAD_REQUEST)


async def _attempt(target: Target, protocol: str, method: str, timeout_s: float) -> Outcome:
    """Sends one request in the given protocol. The `detail` of an answer is its status, if it has one."""
    try:
        reader, writer = await _connect(target)
    except ConnectionRefusedError:
        return Outcome(checks.REFUSED)
    except OSError as error:
        return Outcome(checks.UNREACHABLE, errno.errorcode.get(error.errno or errno.ETIMEDOUT, ""))
    try:
        async with asyncio.timeout(timeout_s):
            return await _exchange(target, protocol, method, reader, writer)
    except TimeoutError:
        return Outcome(checks.TIMEOUT)
    except ssl.SSLCertVerificationError as error:
        return Outcome(checks.CERTIFICATE, error.verify_message)
    except ssl.SSLError:
        return Outcome(checks.PROTOCOL)
    except OSError, asyncio.IncompleteReadError:
        return Outcome(checks.CLOSED)
    finally:
        writer.transport.abort()


async def _connect(target: Target) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Opens a TCP connection with a timeout, through a quiet socket if the target may sleep."""
    async with asyncio.timeout(_CONNECT_S):
        if target.may_sleep:
            return await asyncio.open_connection(sock=await quiet_socket(target.address, target.port))
        return await asyncio.open_connection(target.address, target.port)


async def _exchange(
    target: Target, protocol: str, method: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> Outcome:
    """Sends one probe over an open connection in the given protocol, and returns its outcome."""
    if protocol == PASSTHROUGH:  # the handshake is the client's own, and may need its certificate
        return Outcome()
    if protocol == HTTPS:
        name = (target.tls.server_name if target.tls else "") or target.host
        await writer.start_tls(await asyncio.to_thread(_context, target, name), server_hostname=name or None)
        if writer.get_extra_info("ssl_object").selected_alpn_protocol() == "h2":
            protocol = H2C
    if protocol == H2C:
        writer.write(_H2_PREFACE)
        return Outcome() if (await reader.readexactly(9))[3:] == _H2_SETTINGS else Outcome(checks.PROTOCOL)
    head = f"Host: {target.host or target.address}\r\nUser-Agent: {USER_AGENT}\r\nConnection: close"
    writer.write(f"{method} {target.path} HTTP/1.1\r\n{head}\r\n\r\n".encode())
    if (status := _STATUS.match(await reader.readexactly(_STATUS_BYTES))) is None:
        return Outcome(checks.PROTOCOL)
    with contextlib.suppress(OSError):  # a server logs an error if its client leaves in the middle of the answer
        async with asyncio.timeout(_GUESS_S / 4):
            for _ in range(16):
                if not await reader.read(2**16):
                    break
    return Outcome(detail=status[1].decode())


def _context(target: Target, name: str) -> ssl.SSLContext:
    """Builds the TLS context for an endpoint. Blocks."""
    context, tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), target.tls
    context.set_alpn_protocols(["http/1.1", "h2"])
    context.check_hostname = bool(name and tls and not tls.insecure_skip_verify)
    if tls is None or tls.insecure_skip_verify:
        context.verify_mode = ssl.CERT_NONE
    elif tls.ca:
        context.load_verify_locations(cadata=tls.ca)
    else:
        context.load_default_certs()
    return context
