"""Makes one attempt to deliver a message to a channel. Callers retry, from replicated state."""

import asyncio
import contextlib
import json
import sys
from collections.abc import AsyncIterator
from typing import Final

from prometheus_client import Counter

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.notifications.channels import http
from cloudless.coordinator.notifications.channels.failures import not_delivered
from cloudless.coordinator.notifications.channels.target import bad_url, host_of, target_of
from cloudless.coordinator.notifications.core.channel import Message, NotificationChannel
from cloudless.coordinator.rpc.backend import Backend
from cloudless.errors import CloudlessError
from cloudless.notifications import text
from cloudless.notifications.services import WEBHOOK, service_of

TIMEOUT_S: Final = 45.0
_PROCESSES_MAX: Final = 3  # of one sender; each takes about 40 MB
_PROGRAM: Final = f"{__package__}.apprise_process"
_APPRISE_TYPES: Final = {"critical": "failure", "error": "failure", "warning": "warning", "resolved": "success"}

ATTEMPTS = Counter(
    "cloudless_notification_attempts_total",
    "Attempts to reach a channel, by result (ok or failed).",
    ["service", "result"],
)


class Sender:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._envelope = Envelope.of(backend.keyring)
        self._processes = asyncio.Semaphore(_PROCESSES_MAX)

    async def send(self, channel: NotificationChannel, message: Message) -> None:
        """Sends a message, and returns once the service has accepted it. An attempt takes at most `TIMEOUT_S`.

        Raises FailedPrecondition (NotDelivered), after which the message may still have arrived, and as `target_of`.
        No error contains a secret.
        """
        if channel.service == WEBHOOK:
            async with _attempt(channel):
                target = target_of(self._backend.state, self._envelope, channel.name)
                await http.post(target, message, now_ms=self._backend.clock.now_ms())
            return
        title, body = text.literal(channel.service, title=message.title, text=message.body, link=message.link)
        kind = _APPRISE_TYPES.get(message.type) or _APPRISE_TYPES.get(message.severity, "info")
        async with self._processes, _attempt(channel):
            url = target_of(self._backend.state, self._envelope, channel.name).url
            if cause := (await _apprise(url=url, title=title, body=body, type=kind)).get("cause"):
                raise not_delivered(cause)

    async def ping(self, channel: NotificationChannel) -> None:
        """Sends one heartbeat. Raises as `send`."""
        async with _attempt(channel):
            await http.ping(target_of(self._backend.state, self._envelope, channel.name))

    async def address_of(self, url: str) -> str:
        """Checks a URL without calling it, and returns a part that may be shown. Raises InvalidArgument."""
        if (service := service_of(url)) is None:
            return host_of(url)
        async with self._processes:
            answer = await _apprise(url=url)
        if "cause" in answer:
            raise bad_url(answer["cause"], f"use {service.example}")
        return answer["address"]


@contextlib.asynccontextmanager
async def _attempt(channel: NotificationChannel) -> AsyncIterator[None]:
    """Limits the block to TIMEOUT_S, and counts its result in the metrics."""
    try:
        try:
            async with asyncio.timeout(TIMEOUT_S):
                yield
        except TimeoutError:
            raise not_delivered("the server did not answer in time") from None
    except CloudlessError:
        ATTEMPTS.labels(channel.service, "failed").inc()
        raise
    ATTEMPTS.labels(channel.service, "ok").inc()


async def _apprise(**request: str) -> dict[str, str]:
    """Runs the Apprise process with a request, and returns its answer. The URL goes through a pipe, not the command
    line. A traceback could quote it, so stderr is discarded."""
    pipe, discard = asyncio.subprocess.PIPE, asyncio.subprocess.DEVNULL
    try:
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-P", "-m", _PROGRAM, stdin=pipe, stdout=pipe, stderr=discard
        )
    except OSError as error:
        raise not_delivered(f"the coordinator cannot start Apprise: {error.strerror}") from None
    try:
        output, _ = await process.communicate(json.dumps(request).encode())
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    if process.returncode:
        raise not_delivered(f"Apprise exited with status {process.returncode}; check the coordinator's installation")
    answer: dict[str, str] = json.loads(output)
    return answer
