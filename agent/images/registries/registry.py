"""Fetches manifests and blobs from the first host that serves them (OCI distribution specification 1.1, "Pull")."""

import asyncio
import contextlib
import random
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

import structlog
from prometheus_client import Counter

from cloudless.agent.images.documents import (
    DOCUMENT_BYTES_MAX,
    INDEXES,
    MANIFESTS,
    BadDocument,
    check_digest,
    digest_of,
)
from cloudless.agent.images.reference import PullSecrets, Reference
from cloudless.agent.images.registries import challenge, registry_errors
from cloudless.agent.images.registries.credentials import (
    SECRET_MISSING,
    SECRETS_UNAVAILABLE,
    Anonymous,
    AskSecrets,
    Credentials,
    FileCredentials,
    WorkloadCredentials,
)
from cloudless.agent.images.registries.login import UNAUTHORIZED, RegistryAuth, denied_after_redirect
from cloudless.agent.images.registries.manifest_cache import ManifestCache
from cloudless.agent.images.registries.settings import Host, hosts_of
from cloudless.agent.images.registries.transport import UNAVAILABLE, Transport, read_all, redirect_target, unreachable
from cloudless.agent.images.slow_source import ThroughputMonitor
from cloudless.aio.backoff import exponential_delay
from cloudless.config import RegistriesConfig
from cloudless.core.access.signatures import SIGNATURE_INVALID, SIGNATURE_MISSING
from cloudless.core.rules.image import BUILT_REGISTRY, is_digest
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable

if TYPE_CHECKING:
    from httpx._models import Response

log = structlog.get_logger(__name__)
RETRIES = Counter("cloudless_image_request_retries_total", "Registry requests that were retried.", ["kind"])

FRAME_BYTES: Final = 2**20
NOT_FOUND: Final = "ImageNotFound"
MISMATCH: Final = "DigestMismatch"
BAD_MANIFEST: Final = "BadManifest"
# The failure reasons after which another host is tried.
ELSEWHERE: Final = (
    *(NOT_FOUND, MISMATCH, UNAUTHORIZED, UNAVAILABLE, BAD_MANIFEST, SIGNATURE_MISSING, SIGNATURE_INVALID),
    *(SECRET_MISSING, SECRETS_UNAVAILABLE),  # the next host may need no credentials
)
ACCEPT: Final = ", ".join((*MANIFESTS, *INDEXES))
_ATTEMPTS: Final = 4
_MIRROR_ATTEMPTS: Final = 2
_LOGINS_MAX: Final = 2  # for one request and host: the first token may expire
_AVOIDED_S: Final = 60.0
_AVOIDED_MAX: Final = 256
_DELAY_S: Final = 0.5
_DELAY_S_MAX: Final = 10.0
_TOO_MANY: Final = 429
_PARTIAL: Final = 206
_RANGE_REFUSED: Final = 416


@dataclass(frozen=True, slots=True)
class Document:
    """Holds a manifest or an index that was checked against its digest."""

    digest: str
    media_type: str
    data: bytes


class Registry:
    """Requests manifests and blobs from registries and their mirrors. Event loop only. `credentials`: the node's
    credentials, by default from the configured file. `ask_secrets` fetches workloads' credentials. Without a `cache`,
    each manifest is downloaded. `jitter` gives numbers in [0, 1), `now_s` is monotonic."""

    def __init__(
        self,
        config: RegistriesConfig,
        *,
        credentials: Credentials | None = None,
        ask_secrets: AskSecrets | None = None,
        cache: ManifestCache | None = None,
        jitter: Callable[[], float] = random.random,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        """Sets up the transport and the credentials: given, from a file or anonymous, after pull secrets."""
        self._config = config
        self._now_s = now_s
        self._cache = cache
        self._refused: dict[
            tuple[str, Reference, str], CloudlessError
        ] = {}  # by host URL and name: its last GET's error
        self._avoided: dict[str, tuple[float, CloudlessError]] = {}  # by host URL: avoided until when, and why
        # Hosts paused by a long Retry-After. Rate limits are per account, so other secrets are not affected.
        self._paused: dict[tuple[str, PullSecrets | None], tuple[float, CloudlessError]] = {}
        has_file, has_authority = config.credentials_file.name != "", config.ca_file.name != ""
        if credentials is None:
            credentials = FileCredentials(config.credentials_file) if has_file else Anonymous()
        if ask_secrets is not None:
            credentials = WorkloadCredentials(ask_secrets, credentials)
        self._transport = Transport(config.ca_file if has_authority else None)
        self._login = RegistryAuth(self._transport, credentials)
        self._jitter = jitter

    async def close(self) -> None:
        self._login.close()
        await self._transport.close()

    def hosts(self, reference: Reference) -> tuple[Host, ...]:
        """Returns the hosts to try, in order, with the registry itself last. Recently unreachable mirrors are
        omitted."""
        *mirrors, own = hosts_of(reference, self._config)
        return (*(host for host in mirrors if self.unreachable_error(host) is None), own)

    def unreachable_error(self, host: Host) -> CloudlessError | None:
        """Returns the error of a recently unreachable host, and None for any other host."""
        until_s, why = self._avoided.get(host.url, (0.0, None))
        return why if self._now_s() < until_s else None

    def mark_unreachable(self, host: Host, error: CloudlessError) -> None:
        """Prefers other hosts to this one for a minute."""
        if len(self._avoided) >= _AVOIDED_MAX:
            self._avoided.clear()
        self._avoided[host.url] = self._now_s() + _AVOIDED_S, error.copy()

    def skip_mirror(self, host: Host, reference: Reference, error: CloudlessError) -> bool:
        """Returns whether to try another host after this error. An unreachable mirror is avoided for a minute."""
        if not host.mirrors or error.reason not in ELSEWHERE:
            return False
        if error.reason == UNAVAILABLE:
            self.mark_unreachable(host, error)
        log.info("image.mirror_passed_over", mirror=host.address, image=str(reference), cause=error.message)
        return True

    async def credentials_changed(self, reference: Reference) -> bool:
        """Returns whether a host would get other credentials than at its last challenge."""
        return any([await self._login.changed(host, reference) for host in hosts_of(reference, self._config)])

    async def digest(self, reference: Reference) -> str:
        """Resolves the name to a digest without fetching its document; empty if the registry gives none. One attempt
        per host."""
        if reference.digest:
            return reference.digest

        async def ask(host: Host) -> str:
            """Returns the manifest's digest from a HEAD request to one host."""
            async with self._get(host, reference, f"manifests/{reference.wanted}", method="HEAD", accept=ACCEPT) as got:
                return _header_digest(got)

        return await self.first(reference, ask, attempts=1)

    async def manifest(self, reference: Reference, wanted: str = "", *, fail_fast: bool = False) -> Document:
        """Fetches the manifest or index with the digest `wanted`, or else with the reference's own tag or digest. With
        `fail_fast`, each host is tried once, and a recently unreachable registry not at all. Raises FailedPrecondition
        (ImageNotFound, RegistryUnauthorized, DigestMismatch, BadManifest) or Unavailable."""
        wanted = wanted or reference.wanted
        return await self.first(reference, lambda host: self._manifest_at(host, reference, wanted), fail_fast=fail_fast)

    async def _manifest_at(self, host: Host, reference: Reference, name: str, *, accept: str = ACCEPT) -> Document:
        """Returns the document with this tag or digest at `host`. It is downloaded only if its digest is not cached,
        but the host is always asked, because it decides who may have it. Raises as `manifest` does."""
        if self._cache is None:
            return await self._download(host, reference, name, accept)
        key = (host.url, reference, name)
        earlier = self._refused.get(key)
        if earlier is not None or await asyncio.to_thread(self._cache.knows, reference):  # or else a HEAD saves nothing
            try:
                async with self._get(host, reference, f"manifests/{name}", method="HEAD", accept=accept) as response:
                    digest, media_type = name if is_digest(name) else _header_digest(response), _media_type(response)
            except CloudlessError as error:
                if error.reason != BAD_MANIFEST:  # which is also the answer of a host without HEAD
                    if earlier is not None and earlier.message.startswith(error.message):
                        raise earlier.copy() from None  # only a GET has the registry's explanation
                    raise
            else:
                if digest and (data := await asyncio.to_thread(self._cache.get, reference, digest)) is not None:
                    return Document(digest, media_type, data)
        try:
            document = await self._download(host, reference, name, accept)
        except FailedPrecondition as error:
            if len(self._refused) >= _AVOIDED_MAX:
                self._refused.clear()
            self._refused[key] = error.copy()
            raise
        self._refused.pop(key, None)
        await asyncio.to_thread(self._cache.put, reference, document.data)
        return document

    async def _download(self, host: Host, reference: Reference, name: str, accept: str) -> Document:
        """Fetches a manifest from one host, and raises unless it has the requested or announced digest."""
        async with self._get(host, reference, f"manifests/{name}", accept=accept) as response:
            data = await read_all(host, response, limit=DOCUMENT_BYTES_MAX)
            announced, media_type = _header_digest(response), _media_type(response)
        digest = digest_of(data)
        expected = name if is_digest(name) else announced or digest
        if digest != expected:
            raise mismatch(f"the manifest of {reference} from {host.address} is {digest}, not {expected}")
        return Document(digest, media_type, data)

    async def small_blob(self, reference: Reference, *, digest: str, size: int, fail_fast: bool = False) -> bytes:
        """Fetches and verifies a document that a manifest names. Raises as `manifest` does."""
        if size > DOCUMENT_BYTES_MAX:
            raise FailedPrecondition(f"the document {digest} of {reference} is too large", reason="BadManifest")

        return await self.first(reference, lambda host: self.read_blob(host, reference, digest), fail_fast=fail_fast)

    async def read_blob(
        self, host: Host, reference: Reference, digest: str, *, limit: int = DOCUMENT_BYTES_MAX
    ) -> bytes:
        """Fetches a small blob from `host`, and checks it against its digest. Raises as `manifest` does."""
        data = await self.read(host, reference, f"blobs/{digest}", limit=limit)
        if digest_of(data) != digest:
            raise mismatch(f"the data from {host.address} for {digest} of {reference} does not match its digest")
        return data

    async def blob(
        self, reference: Reference, host: Host, *, digest: str, size: int, offset: int = 0, fail_fast: bool = False
    ) -> AsyncGenerator[bytes]:
        """Yields a blob's bytes from `offset`, in frames of at most 1 MiB, without verifying the digest. A broken
        connection resumes at its position, until `_ATTEMPTS` consecutive attempts bring no data. With `fail_fast`, it
        gives up after fewer attempts, or if the host is very slow. Raises as `manifest` does."""
        position, failures, slow = offset, 0, False
        attempts = _MIRROR_ATTEMPTS if fail_fast or host.mirrors else _ATTEMPTS
        pace = ThroughputMonitor(self._now_s()) if fail_fast else None
        while position < size:
            cut: CloudlessError | None = None
            frame = bytearray()
            try:
                async with self._get(host, reference, f"blobs/{digest}", start=position) as response:
                    skip = 0 if response.status_code == _PARTIAL else position  # the host ignored the range
                    async for piece in _pieces(host, response):
                        if skip:
                            skipped = min(skip, len(piece))
                            skip, piece = skip - skipped, piece[skipped:]
                        frame += piece
                        if pace is not None and not pace.keeps(len(piece), self._now_s()):
                            slow = True
                            raise Unavailable(f"{host.address} sends {digest} too slowly", reason=UNAVAILABLE)
                        if position + len(frame) > size:
                            raise mismatch(
                                f"{digest} of {reference} from {host.address} is longer than its declared size"
                            )
                        while len(frame) >= FRAME_BYTES:
                            position, failures = position + FRAME_BYTES, 0
                            full = bytes(frame[:FRAME_BYTES])
                            del frame[:FRAME_BYTES]
                            before_s = self._now_s()
                            yield full
                            if pace is not None:
                                pace.excuse(self._now_s() - before_s)
            except Unavailable as error:
                cut = error
            if frame:
                position, failures = position + len(frame), 0
                yield bytes(frame)
            if position < size:
                failures += 1
                cut = cut or Unavailable(f"{host.address} sent only part of {digest}", reason=UNAVAILABLE)
                if slow or failures >= attempts or self._pause(host, reference) is not None:
                    raise cut
                RETRIES.labels("blob").inc()
                log.info("image.blob_resumed", blob=digest, offset=position, cause=cut.message)
                await self._wait(failures, cut)

    async def read(self, host: Host, reference: Reference, what: str, *, limit: int, accept: str = "") -> bytes:
        """Fetches `manifests/TAG` or `blobs/DIGEST` from `host`, unchecked and of at most `limit` bytes. Raises as
        `manifest` does."""
        if what.startswith("manifests/"):
            return (await self._manifest_at(host, reference, what.removeprefix("manifests/"), accept=accept)).data
        async with self._get(host, reference, what, accept=accept) as response:
            return await read_all(host, response, limit=limit)

    async def first[T](
        self,
        reference: Reference,
        ask: Callable[[Host], Awaitable[T]],
        *,
        attempts: int = _ATTEMPTS,
        fail_fast: bool = False,
    ) -> T:
        """Calls `ask` on each host, and returns the first successful answer. A mirror is tried once; the registry
        itself is retried unless `fail_fast`. If all fail, the registry's error is raised."""
        hosts = self.hosts(reference)
        for host in hosts[:-1]:
            try:
                return await ask(host)
            except CloudlessError as error:
                if not self.skip_mirror(host, reference, error):
                    raise
        if fail_fast and (why := self.unreachable_error(hosts[-1])) is not None:
            raise why.copy()
        failures = 0
        while True:
            try:
                answer = await ask(hosts[-1])
                self._avoided.pop(hosts[-1].url, None)
                return answer
            except Unavailable as error:
                failures += 1
                self.mark_unreachable(hosts[-1], error)
                if fail_fast or failures >= attempts or error.remedy:  # with a remedy, a user must act first
                    raise
                RETRIES.labels("manifest").inc()
                await self._wait(failures, error)

    async def _wait(self, failures: int, error: CloudlessError) -> None:
        """Sleeps for an exponential backoff with jitter, or for as long as the registry asks."""
        asked_s = getattr(error, "retry_after_s", 0.0)
        delay_s = exponential_delay(failures - 1, first=_DELAY_S, limit=_DELAY_S_MAX) * (0.75 + 0.5 * self._jitter())
        await asyncio.sleep(max(delay_s, min(asked_s, registry_errors.WAIT_S_MAX)))

    def _pause(self, host: Host, reference: Reference) -> CloudlessError | None:
        """Returns the error whose Retry-After has not passed yet, or None if the host may be asked."""
        until_s, why = self._paused.get((host.url, reference.secrets), (0.0, None))
        return why if self._now_s() < until_s else None

    @contextlib.contextmanager
    def _observing_pauses(self, host: Host, reference: Reference) -> Iterator[None]:
        """Wraps a request. Raises the host's last error during a pause, and records a new pause."""
        if (why := self._pause(host, reference)) is not None:
            raise why.copy()
        try:
            yield
        except registry_errors.Busy as error:
            if error.retry_after_s > registry_errors.WAIT_S_MAX:
                if len(self._paused) >= _AVOIDED_MAX:
                    del self._paused[min(self._paused, key=lambda key: self._paused[key][0])]
                self._paused[host.url, reference.secrets] = self._now_s() + error.retry_after_s, error.copy()
            raise

    @contextlib.asynccontextmanager
    async def _get(
        self, host: Host, reference: Reference, what: str, *, method: str = "GET", accept: str = "", start: int = 0
    ) -> AsyncIterator[Response]:
        """Yields a response with status 200 (or 206 for a range), after authenticating if required. Raises for any
        other status."""
        if reference.registry == BUILT_REGISTRY:
            remedy = "start a node that has it, or run `cloudlessctl apply` again to send it"
            what = "the image was built by `cloudlessctl apply` and is in no registry"
            raise Unavailable(what, reason=UNAVAILABLE, remedy=remedy)
        url = f"{host.url}/v2/{reference.repository}/{what}"
        if host.mirrors:
            url += f"?ns={host.mirrors}"
        wanted = {"Accept": accept} if accept else {}
        if start:
            wanted["Range"] = f"bytes={start}-"

        def for_redirect(target: str) -> str:
            return self._login.header(redirect_target(host, target), reference)

        logins: dict[Host, int] = {}
        with self._observing_pauses(host, reference):
            while True:
                own = self._login.header(host, reference)
                headers = {**wanted, "Authorization": own} if own else wanted
                async with self._transport.request(host, method, url, headers=headers, authorize=for_redirect) as got:
                    asker, shown = redirect_target(host, str(got.url)), got.request.headers.get("Authorization", "")
                    earlier, exhausted = logins.get(asker, 0), sum(logins.values()) >= 2 * _LOGINS_MAX
                    logins[asker] = earlier + 1
                    if got.status_code == 403 and shown and not (earlier or exhausted):
                        self._login.forget(asker, reference)  # the token may have expired, or its rights changed
                        continue
                    if got.status_code != 401 or earlier == _LOGINS_MAX or exhausted:
                        if got.status_code not in (200, _PARTIAL):
                            secrets = (*self._login.secrets(host, reference), *self._login.secrets(asker, reference))
                            text = await registry_errors.explanation(asker, got, secrets)
                            raise _refusal(asker, reference, what, got, text)
                        yield got
                        return
                    asked = challenge.parse(", ".join(got.headers.get_list("www-authenticate")))
                await self._login.answer(asker, reference, asked, refused=shown)


def _media_type(response: Any) -> str:
    return str(response.headers.get("content-type", "")).partition(";")[0].strip()


def _header_digest(response: Any) -> str:
    """Returns the digest in a response's header, or "" if it is missing or invalid."""
    try:
        return check_digest(response.headers.get("docker-content-digest"))
    except BadDocument:
        return ""


def _refusal(host: Host, reference: Reference, what: str, response: Any, text: str) -> CloudlessError:
    """Returns the error for a response's status. `text` comes from `registry_errors.explanation`."""
    status = response.status_code
    if status == 404:
        kind = "image" if what.startswith("manifests/") else "layer"
        return FailedPrecondition(
            f"{host.address} has no {kind} {what.partition('/')[2]} of {reference.repository}{text}",
            reason=NOT_FOUND,
            remedy="check the name and the tag",
        )
    if status in (401, 403) and host.redirected_from:
        return denied_after_redirect(host, reference.repository, f" ({status}){text}")
    if status in (401, 403):
        return FailedPrecondition(
            f"{host.address} denies access to {reference.repository} ({status}){text}",
            reason=UNAUTHORIZED,
            remedy="check imagePullSecrets of the workload, or registries.credentials_file of the node",
        )
    if status == _TOO_MANY or status >= 500 or status == 408:
        return registry_errors.busy(f"the registry {host.address} returned {status}{text}", response)
    return FailedPrecondition(
        f"the registry {host.address} returned {status} for {what} of {reference.repository}"
        + (": the requested range is beyond the end of the blob" if status == _RANGE_REFUSED else text),
        reason="BadManifest",
    )


def mismatch(message: str) -> FailedPrecondition:
    """Returns the error for content that does not match its digest."""
    return FailedPrecondition(
        message, reason=MISMATCH, remedy="the image is not used: check whether the registry or a proxy alters it"
    )


async def _pieces(host: Host, response: Any) -> AsyncIterator[bytes]:
    """Yields the response's raw body in pieces, and reports a broken transfer as an unreachable host."""
    import httpx

    try:
        async for piece in response.aiter_raw():
            yield piece
    except (httpx.HTTPError, OSError) as error:
        raise unreachable(host, error) from None
