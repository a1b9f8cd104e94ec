"""Pushes replica output to Loki and to an OTLP collector. Only the agent's own settings name these addresses."""

import asyncio
import gzip
import re
import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from cloudless import __version__
from cloudless.agent.logs import encodings
from cloudless.agent.logs.chunks import LogChunk
from cloudless.agent.logs.follower import LogFollower
from cloudless.agent.logs.outbox import Outbox
from cloudless.config.log_shipping import LogShippingConfig
from cloudless.errors import FailedPrecondition, InvalidArgument, Unavailable
from cloudless.host.tls_clients import client_context
from cloudless.observe import redaction

if TYPE_CHECKING:
    import httpx

INTERVAL_S: Final = 1.0
TIMEOUT_S: Final = 60.0
_ANSWER_BYTES_MAX: Final = 4096
_HEADERS_BYTES_MAX: Final = 16 * 1024
_HEADER: Final = re.compile(rb"([\w!#$%&'*+.^`|~-]+):[ \t]*([ -~]+)")
# These statuses concern the lines. Any other failure, such as a wrong path or token, must not lose them.
_REJECTED: Final = (400, 413, 422)


@dataclass(frozen=True, slots=True)
class PushProtocol:
    name: str  # of the outbox, and the start of the setting's name
    path: str  # for a URL without one
    content_type: str
    encode: Callable[[Sequence[LogChunk], str], bytes]
    rejection: Callable[[bytes], str]


LOKI: Final = PushProtocol("loki", "/loki/api/v1/push", "application/json", encodings.loki, lambda _: "")
OTLP: Final = PushProtocol("otlp", "/v1/logs", "application/x-protobuf", encodings.otlp, encodings.otlp_rejection)


class Pusher:
    """Sends to one destination. The files are read when they are needed, so a mistake in one does not stop the agent,
    and a new token needs no restart."""

    def __init__(self, protocol: PushProtocol, url: str, *, headers_file: Path, ca_file: Path, node: str) -> None:
        parts = urlsplit(url)
        self.protocol = protocol
        self.url = url if parts.path.strip("/") else parts._replace(path=protocol.path).geturl()
        self._headers_file, self._ca_file, self._node = headers_file, ca_file, node
        self._client: httpx.AsyncClient | None = None

    async def close(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            await client.aclose()

    async def send(self, chunks: Sequence[LogChunk], *, timeout_s: float = TIMEOUT_S) -> None:
        """Posts one batch of chunks, as `outbox.Send` requires. Raises InvalidArgument if the lines are rejected."""
        import httpx

        body = await asyncio.to_thread(lambda: gzip.compress(self.protocol.encode(chunks, self._node), 3))
        own = await asyncio.to_thread(self._headers)
        headers = httpx.Headers({"User-Agent": f"cloudless-agent/{__version__}", **own})
        headers.update({"Content-Type": self.protocol.content_type, "Content-Encoding": "gzip"})
        headers["Accept-Encoding"] = "identity"  # the answer is read raw, in bounded memory
        if self._client is None:
            self._client = httpx.AsyncClient(verify=await asyncio.to_thread(self._context), trust_env=False)
        answer = b""
        try:
            async with (
                asyncio.timeout(timeout_s),
                self._client.stream("POST", self.url, content=body, headers=headers, timeout=timeout_s) as response,
            ):
                async for part in response.aiter_raw():
                    if len(answer := answer + part) >= _ANSWER_BYTES_MAX:
                        break
        except (httpx.HTTPError, OSError) as error:
            await self.close()  # the next attempt reads the certificates again
            remedy = "set log_shipping.ca_file" if "CERTIFICATE_VERIFY_FAILED" in str(error) else self._remedy
            cause = str(error) or "it did not answer in time"
            raise Unavailable(f"cannot send to {self.url}: {cause}", reason="LogPushFailed", remedy=remedy) from None
        self._judge(response, answer[:_ANSWER_BYTES_MAX], list(own.values()))

    @property
    def _remedy(self) -> str:
        return f"check log_shipping.{self.protocol.name}_url, and that the server runs"

    def _judge(self, response: httpx.Response, answer: bytes, credentials: list[str]) -> None:
        """Checks the response. Raises InvalidArgument if it rejects the lines, and Unavailable for any other
        failure."""

        def shown(text: str) -> str:  # a server may quote the request
            """Returns the server's text for a message: without credentials, on one line, and truncated."""
            secrets = redaction.SecretValues(value.rpartition(" ")[2].encode() for value in credentials)
            text = redaction.redact(text, [secrets])
            return " ".join("".join(char if char.isprintable() else " " for char in text).split())[:300]

        status = response.status_code
        is_page = response.headers.get("Content-Type", "").startswith("text/html")  # a login page, or a proxy's error
        if response.is_success and not is_page:
            if rejection := self.protocol.rejection(answer):
                raise InvalidArgument(f"{self.url} rejected {shown(rejection)}", reason="LogsRejected")
            return
        what = f"{self.url} answered {status}: {'a web page' if is_page else shown(answer.decode(errors='ignore'))}"
        if status in _REJECTED and not is_page and b"HTTP request to an HTTPS server" not in answer:
            raise InvalidArgument(what, reason="LogsRejected")
        remedy = f"check log_shipping.{self.protocol.name}_headers_file" if status in (401, 403) else self._remedy
        raise Unavailable(what, reason="LogPushFailed", remedy=remedy)

    def _headers(self) -> dict[str, str]:
        """Returns the HTTP headers read from the configured headers file, or {} without one."""
        if self._headers_file == Path():
            return {}
        remedy = f"set log_shipping.{self.protocol.name}_headers_file to a file with one `Name: value` per line"
        try:
            with self._headers_file.open("rb") as file:
                data = file.read(_HEADERS_BYTES_MAX + 1)
        except OSError as error:
            message = f"cannot read {self._headers_file}: {error.strerror}"
            raise FailedPrecondition(message, reason="BadHeadersFile", remedy=remedy) from None
        if len(data) > _HEADERS_BYTES_MAX:
            raise FailedPrecondition(f"{self._headers_file} exceeds 16 KiB", reason="BadHeadersFile", remedy=remedy)
        headers = {}
        for number, line in enumerate(map(bytes.strip, data.splitlines()), 1):
            if not line or line.startswith(b"#"):
                continue
            if (found := _HEADER.fullmatch(line)) is None:
                message = f"line {number} of {self._headers_file} is not a header"
                raise FailedPrecondition(message, reason="BadHeadersFile", remedy=remedy)
            headers[found[1].decode()] = found[2].decode()
        return headers

    def _context(self) -> ssl.SSLContext:
        """Returns a TLS client context that trusts the system's or certifi's CAs, and the CA file."""
        import certifi

        context = client_context()
        if not context.get_ca_certs():  # the device has no CA store
            context.load_verify_locations(cafile=certifi.where())
        if self._ca_file != Path():
            try:
                context.load_verify_locations(cafile=self._ca_file)
            except OSError as error:
                raise FailedPrecondition(
                    f"cannot use the certificates in {self._ca_file}: {error}",
                    reason="BadCaFile",
                    remedy="set log_shipping.ca_file to a file of PEM certificates",
                ) from None
        return context


def pushers(config: LogShippingConfig, node: str) -> list[Pusher]:
    """Returns a Pusher for each of Loki and OTLP whose URL is configured."""
    settings = ((LOKI, config.loki_url, config.loki_headers_file), (OTLP, config.otlp_url, config.otlp_headers_file))
    return [
        Pusher(protocol, url, headers_file=headers_file, ca_file=config.ca_file, node=node)
        for protocol, url, headers_file in settings
        if url
    ]


def failing(outboxes: Sequence[Outbox]) -> tuple[str, ...]:
    """Returns the names of the failing push destinations. It omits causes, which quote the URL: more users can see a
    node's problems than its settings."""
    return tuple(outbox.name for outbox in outboxes if outbox.failure and outbox.name in (LOKI.name, OTLP.name))


async def run(follower: LogFollower, configured: Sequence[Pusher]) -> None:
    """Delivers output to the configured destinations, until cancelled. Start it before the follower, so that a new
    destination gets the existing output."""
    outboxes = {target: follower.open(target.protocol.name) for target in configured}
    for protocol in {LOKI, OTLP} - {target.protocol for target in configured}:
        await follower.close(protocol.name)
    try:
        async with asyncio.TaskGroup() as tasks:
            for pusher, outbox in outboxes.items():
                tasks.create_task(outbox.deliver(pusher.send, interval_s=INTERVAL_S))
            await asyncio.Event().wait()
    finally:
        for pusher in configured:
            await pusher.close()
