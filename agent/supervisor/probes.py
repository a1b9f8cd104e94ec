"""Runs one probe: HTTP, TCP, exec or gRPC. `core.probes` schedules probes and applies their thresholds.

No probe blocks the event loop or outlives its timeout. A response costs at most a few kilobytes, because nothing after
the status is read. A hanging probe does not delay others: only process creation for exec probes has a concurrency
limit, and the wait for it does not count against the timeout.
"""

import asyncio
import contextlib
import errno
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

from cloudless.agent.core.model import Check, RunProbe
from cloudless.agent.core.probes import ProbeKind, timeout_ms
from cloudless.agent.runtime.variables import probe_command
from cloudless.agent.runtime_api import ExecRequest, Runtime
from cloudless.core.containers.loopback import listening_port
from cloudless.core.model import Assignment
from cloudless.core.spec import Container, GrpcProbe, HttpProbe, all_containers
from cloudless.errors import CloudlessError, NotFound, Unavailable
from cloudless.observe.replica_text import OutputTail, ReplicaMask

if TYPE_CHECKING:
    import ssl

type Prober = Callable[[str, Assignment, Check], Awaitable[tuple[bool | None, str]]]

_STATUS_LINE_BYTES: Final = 4096
_SERVING: Final = 1
_SERVING_STATUS: Final = ("UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN")  # grpc.health.v1's statuses
_STARTS_AT_ONCE: Final = 8
_START_TIMEOUT_MS: Final = 30_000
_DETAIL_MAX: Final = 256  # the length limit of a program's output or a server's error
# The container or the runtime is gone. That is not a probe result; the next observation handles it.
_NOT_A_VERDICT: Final = frozenset({"ContainerNotRunning", "RuntimeUnavailable", "ReplicaNotFound"})


def port_of(container: Container, port: str) -> int | None:
    """Returns a probe's port number, given as a number or as the name of a container's port; None if unknown."""
    if port.isdigit():
        return int(port)
    return next((entry.container_port for entry in container.ports if entry.name == port), None)


def _place(container: Container, check: Check) -> str:
    """Returns the HOST:PORT that a check connects to, or "" if it connects to none."""
    probe = check.probe
    wanted = probe.http or probe.tcp or probe.grpc
    port = port_of(container, wanted.port) if wanted is not None and probe.exec is None else None
    host = f"[{check.address}]" if ":" in check.address else check.address
    return f"{host}:{port}" if port is not None else ""


_WORDS: Final = {
    errno.ECONNREFUSED: "connection refused at",
    errno.ECONNRESET: "connection reset by",
    errno.EPIPE: "connection closed by",
    errno.EHOSTUNREACH: "no route to",
    errno.ENETUNREACH: "no route to",
}


def _words(error: OSError, place: str) -> str:
    """Returns a readable description of the error, without Python's error numbers and tuples."""
    words = _WORDS.get(error.errno or 0)
    if place and words:
        return f"{words} {place}"
    reason = error.strerror or str(error) or type(error).__name__
    if tls := getattr(error, "reason", None):  # an ssl.SSLError
        reason = f"TLS failed ({str(tls).replace('_', ' ').lower()})"
    return f"{reason} at {place}" if place else reason


class NetworkProber:
    """Checks containers over the network, and through the runtime's exec. A `Prober`."""

    def __init__(self, runtime: Runtime, *, connecting: Callable[[str, int], None] = lambda *_: None) -> None:
        """Creates the prober. `connecting` gets the replica's id and the port before each check over the network."""
        self._connecting = connecting
        self._runtime = runtime
        self._starts = asyncio.Semaphore(_STARTS_AT_ONCE)
        self._tls: ssl.SSLContext | None = None

    async def __call__(self, replica_id: str, assignment: Assignment, check: Check) -> tuple[bool | None, str]:
        """Returns whether the check passed, and details if not. The result is None if the check could not run because
        the runtime does not respond or the container is not running. Raises only on cancellation."""
        container = next((item for item in all_containers(assignment.spec) if item.name == check.container), None)
        if container is None:
            return False, "no such container"
        limit_ms = timeout_ms(check.probe)
        try:
            async with asyncio.timeout(limit_ms / 1000) as limit:
                if check.probe.exec is not None:
                    command = check.probe.exec.command
                    written = (container.startup_probe, container.liveness_probe, container.readiness_probe)
                    if isinstance(check, RunProbe) and check.probe in written:  # not a hook, nor a health check
                        command = tuple(probe_command(container, command))
                    # Docker does not count the time that it takes to start a health check.
                    is_readiness = isinstance(check, RunProbe) and check.kind is ProbeKind.READINESS
                    start_ms = _START_TIMEOUT_MS if is_readiness and container.health_check is not None else 0
                    request = ExecRequest(replica_id, container.name, command, kill_descendants=True)
                    tail = OutputTail(ReplicaMask(replica_id, assignment))
                    return await self._exec(request, tail, limit, limit_ms, start_ms=start_ms)
                return await self._check(replica_id, container, check)
        except TimeoutError:
            place = _place(container, check)
            return False, f"no response{f' from {place}' if place else ''} within {limit_ms} ms"
        except (Unavailable, NotFound) as error:
            return None, error.message
        except OSError as error:
            return False, _words(error, _place(container, check))
        except CloudlessError as error:
            return (None if error.reason in _NOT_A_VERDICT else False), error.message
        except (ValueError, OverflowError) as error:  # OverflowError: a port out of range
            return False, str(error) or type(error).__name__

    async def _check(self, replica_id: str, container: Container, check: Check) -> tuple[bool, str]:
        """Runs an HTTP, gRPC or TCP check, and returns whether it passed, with details."""
        probe = check.probe
        wanted = probe.http or probe.tcp or probe.grpc
        if wanted is None:
            return False, "the probe specifies no check"
        port = port_of(container, wanted.port)
        if port is None:
            return False, f"the container has no port named {wanted.port}"
        if not check.address:
            return False, "the replica has no address"
        self._connecting(replica_id, port)
        port = listening_port(check.address, port)
        if probe.http is not None:
            return await self._http(probe.http, check.address, port)
        if probe.grpc is not None:
            return await _grpc(probe.grpc, check.address, port, place=_place(container, check))
        _, writer = await asyncio.open_connection(check.address, port)
        await _hang_up(writer)
        return True, ""

    async def _http(self, probe: HttpProbe, host: str, port: int) -> tuple[bool, str]:
        """Sends the probe's GET, and returns whether its status is 200 to 399, with a description."""
        tls = self._context() if probe.scheme.upper() == "HTTPS" else None
        reader, writer = await asyncio.open_connection(host, port, ssl=tls, limit=_STATUS_LINE_BYTES)
        try:
            headers = {"Host": f"{host}:{port}", "User-Agent": "cloudless-probe/1", "Accept": "*/*"}
            given = {name.lower() for name in probe.headers}
            lines = [f"{k}: {v}" for k, v in headers.items() if k.lower() not in given]
            lines += [f"{k}: {v}" for k, v in probe.headers.items()]
            if any("\r" in line or "\n" in line for line in lines) or any(
                char in (probe.path or "/") for char in " \r\n"
            ):
                return False, "the probe's path or headers contain a line break or space"
            head = "\r\n".join([f"GET {probe.path or '/'} HTTP/1.1", *lines, "Connection: close"])
            writer.write(head.encode() + b"\r\n\r\n")
            await writer.drain()
            parts = (await reader.readline()).split(None, 2)
            if len(parts) < 2 or not parts[0].startswith(b"HTTP/") or not parts[1].isdigit():
                return False, "the response is not HTTP"
            status = int(parts[1][:4])
            return 200 <= status <= 399, f"HTTP status {status}"
        finally:
            await _hang_up(writer)

    def _context(self) -> ssl.SSLContext:
        """Returns the TLS context for HTTPS probes, which verifies no certificate."""
        if self._tls is None:
            import ssl

            from cloudless.host.tls_clients import client_context

            # A probe checks health, not identity, and the certificate is not issued for this address.
            self._tls = client_context()
            self._tls.check_hostname = False
            self._tls.verify_mode = ssl.CERT_NONE
        return self._tls

    async def _exec(
        self,
        request: ExecRequest,
        tail: OutputTail,
        limit: asyncio.Timeout,
        limit_ms: int,
        *,
        start_ms: int,
    ) -> tuple[bool, str]:
        """Runs an exec check, and returns whether it exited with 0, with its exit code and last output.

        `start_ms` is a separate time limit for starting the process; with 0, the start counts against `limit_ms`.
        """
        limit.reschedule(None)
        async with self._starts:
            limit.reschedule(asyncio.get_running_loop().time() + (start_ms or limit_ms) / 1000)
            session = await self._runtime.exec(request)
        try:
            if start_ms and not limit.expired():
                limit.reschedule(asyncio.get_running_loop().time() + limit_ms / 1000)

            async def drain() -> None:
                """Reads the command's output to its end, keeping the tail."""
                async for _, data in session.output():
                    tail.add(data)

            draining = asyncio.ensure_future(drain())
            try:
                code = await session.wait()
                # A child process that keeps the output open must not delay the result.
                await asyncio.wait([draining], timeout=0.1)
            finally:
                draining.cancel()
                with contextlib.suppress(asyncio.CancelledError, CloudlessError):
                    await draining
            words = tail.line(_DETAIL_MAX)
            return code == 0, f"exit code {code}" + (f": {words}" if words else "")
        finally:
            await session.close()


async def _hang_up(writer: asyncio.StreamWriter) -> None:
    """Aborts the connection and waits until it has closed, ignoring OS errors."""
    # Abort instead of closing: a peer that never answers the TLS shutdown would hold up a task.
    writer.transport.abort()
    with contextlib.suppress(OSError):
        await writer.wait_closed()


async def _grpc(probe: GrpcProbe, host: str, port: int, *, place: str) -> tuple[bool, str]:
    """Calls the gRPC health check without TLS, and returns whether it is SERVING, with a description."""
    import grpc
    import grpc.aio

    async with grpc.aio.insecure_channel(f"{host}:{port}", options=[("grpc.enable_http_proxy", 0)]) as channel:
        call = channel.unary_unary(
            "/grpc.health.v1.Health/Check", request_serializer=_encode_health, response_deserializer=_decode_health
        )
        try:
            status = await call(probe.service, wait_for_ready=False)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.UNAVAILABLE and "onnection refused" in (error.details() or ""):
                return False, f"connection refused at {place}"
            return False, f"gRPC {error.code().name}: {(error.details() or '')[:_DETAIL_MAX]}".strip(": ")
    known = status < len(_SERVING_STATUS)
    return status == _SERVING, f"health status {_SERVING_STATUS[status] if known else status}"


def _encode_health(service: str) -> bytes:
    """Encodes HealthCheckRequest without its package: StringValue has the same single field."""
    from google.protobuf.wrappers_pb2 import StringValue

    return bytes(StringValue(value=service).SerializeToString())


def _decode_health(data: bytes) -> int:
    """Returns HealthCheckResponse.status, its one enum field; if absent, 0 (UNKNOWN)."""
    return data[1] if len(data) >= 2 and data[0] == 0x08 else 0
