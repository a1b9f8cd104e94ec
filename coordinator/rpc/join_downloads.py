"""Serves a release to `curl` and `wget` on a device that is about to enrol (see `cloudless.identity.join_line`).

    GET /j/CODE[+LETTERS]                                   the full join command, with the JWT
    GET /join/TOKEN_ID/RELEASES/TICKET/                     the script
    GET /join/TOKEN_ID/RELEASES/TICKET/FILE                 a file for a Mac or a Windows PC (`host_program.bootstrap`)
    GET /join/TOKEN_ID/RELEASES/TICKET/ARCHITECTURE/FILE    a file of that architecture's release
    GET /join/TOKEN_ID/RELEASES/TICKET/ARCHITECTURE/FILE/N  its first N bytes: the part of a bundle that a node needs

The API listener hands over the connections that do not speak HTTP/2. The ticket is a MAC of the token's id and the
releases. It is valid while the token is usable, and cannot enrol a device. The code is the token's id and another MAC
of it, and is as secret as the JWT. Each connection serves one request, of which only the first line matters, so
unauthenticated clients reach no HTTP parser.
"""

import asyncio
import base64
import hashlib
import hmac
import re
import shlex
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final

import structlog

from cloudless.api.v1 import control_pb2
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.apply.tokens import usable_token
from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.releases.core.losses import lost_releases
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.connections.sources import peer_name
from cloudless.core.model import JoinToken
from cloudless.errors import CloudlessError, NotFound, ResourceExhausted, TokenRefused
from cloudless.host_program import bootstrap
from cloudless.identity.join_line import LETTERS, MACOS, WINDOWS, host_lines_for, line_for, script_for
from cloudless.release.metadata import ARCHITECTURES, FILE_BYTES_MAX, INSTALLER, ROOT, TARGETS, bundle_name

BYTES_PER_S_MAX: Final = 32 * 2**20  # of all downloads together
AT_ONCE_MAX: Final = 16
AT_ONCE_PER_USE_MAX: Final = 2  # a retry may overlap a connection that has died
REQUESTS_PER_USE_MAX: Final = 100  # an installation makes six
# An invitation depends on one coordinator, whose key changes when it restarts. A lasting token gets the full command.
INVITATION_TTL_MS_MAX: Final = 3_600_000

_HEAD_BYTES_MAX: Final = 8192
_HEAD_TIMEOUT_S: Final = 10
_STALL_S: Final = 60
_REQUEST: Final = re.compile(
    r"GET /join/([\w-]{1,64})/([\w.+-]{1,128})/([\w-]{22})/([\w./-]{0,160}) HTTP/1\.[01]\r\n", re.ASCII
)
_INVITED: Final = re.compile(r"GET /j/(\w{1,32})([\w-]{22})(?:\+([a-z]{1,4}))? HTTP/1\.[01]\r\n", re.ASCII)
_TOKEN_PREFIX: Final = "jt-"  # noqa: S105 (of a token's id)
_PREFIX: Final = re.compile(r"(.+)/(\d{1,10})", re.ASCII)
_STATUS: Final[Mapping[type[CloudlessError], HTTPStatus]] = {
    TokenRefused: HTTPStatus.FORBIDDEN,
    NotFound: HTTPStatus.NOT_FOUND,
    ResourceExhausted: HTTPStatus.TOO_MANY_REQUESTS,
}

log = structlog.get_logger(__name__)


def offer(backend: Backend, token_id: str) -> control_pb2.JoinDownload | None:
    """Returns the download details for a join token, or None if the fabric has no release for new devices."""
    lost = lost_releases(backend.state, backend.config.id, backend.releases.missing)
    current = [catalog.current(backend.state, arch, lost=lost) for arch in ARCHITECTURES]
    if not any(current):
        return None
    ids = "+".join(release.id if release else "" for release in current)
    digests = {name: hashlib.sha256(data).hexdigest() for name, data in _scripts(_files(backend.state, ids)).items()}
    return control_pb2.JoinDownload(
        addresses=backend.api_addresses,
        path=f"/join/{token_id}/{ids}/{_ticket(backend, token_id, ids)}/",
        sha256=digests[""],
        macos_sha256=digests[MACOS],
        windows_sha256=digests[WINDOWS],
        architectures=[arch for arch, release in zip(ARCHITECTURES, current, strict=True) if release],
    )


def invite(backend: Backend, token: JoinToken) -> control_pb2.JoinInvitation | None:
    """Returns where the short join command gets the full one, or None if the token lasts too long for that."""
    if token.expires_at_ms - token.created_at_ms > INVITATION_TTL_MS_MAX:
        return None
    return control_pb2.JoinInvitation(
        addresses=backend.directory.own_api,
        path=f"/j/{token.id.removeprefix(_TOKEN_PREFIX)}{_code(backend, token.id)}",
        key_sha256=backend.directory.own_key_sha256,
    )


class JoinDownloads:
    """Serves the downloads of joining devices. `admit` gets the peer name of a client that has shown a valid ticket."""

    def __init__(self, backend: Backend, admit: Callable[[str], None]) -> None:
        self._backend, self._admit = backend, admit
        self._tasks: set[asyncio.Task[Any]] = set()
        self._open: Counter[str] = Counter()  # by token
        self._requests: Counter[str] = Counter()  # by token, since this process started
        self._busy_until_s = 0.0

    def connect(self) -> asyncio.Protocol:
        return asyncio.StreamReaderProtocol(asyncio.StreamReader(_HEAD_BYTES_MAX), self._accept)

    async def stop(self) -> None:
        """Cancels the downloads in progress, and waits for them to end."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve(reader, writer), name="releases.join_download")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Reads one HTTP request, answers it or sends the error as text, and closes the connection."""
        try:
            with suppress(OSError, EOFError, asyncio.LimitOverrunError):  # the client notices a short response
                head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), _HEAD_TIMEOUT_S)
                try:
                    await self._respond(head.decode("latin-1"), writer)
                except CloudlessError as error:
                    text = f"{error}\n".encode()
                    writer.write(_head(_STATUS.get(type(error), HTTPStatus.SERVICE_UNAVAILABLE), len(text)) + text)
                writer.close()
                await asyncio.wait_for(writer.wait_closed(), _STALL_S)
        finally:
            writer.transport.abort()

    async def _respond(self, head: str, writer: asyncio.StreamWriter) -> None:
        """Checks a request's ticket, and sends the script or file. Raises CloudlessError only before it has written."""
        if invited := _INVITED.match(head):
            token_id = _TOKEN_PREFIX + invited[1]
            words = [choice for choice, letter in LETTERS.items() if letter in (invited[3] or "")]
            if not hmac.compare_digest(invited[2], _code(self._backend, token_id)):
                raise TokenRefused("the join command is not valid", remedy="copy the whole command")
            try:
                line = self._full_line(token_id, words, writer)
            except CloudlessError as error:  # curl and wget would not show the body of a refusal
                line = f"echo {shlex.quote(str(error))} >&2; exit 1"
            writer.write(_head(HTTPStatus.OK, len(line.encode())) + line.encode())
            return
        if not (request := _REQUEST.match(head)):
            raise NotFound("this port serves gRPC, and the downloads of `cloudlessctl join`")
        token_id, ids, ticket, path = request.groups()
        backend, state = self._backend, self._backend.state
        if not hmac.compare_digest(ticket, _ticket(backend, token_id, ids)):
            raise TokenRefused("the download ticket is not valid", remedy="copy the whole command")
        token = self._admitted(token_id, writer)
        files = _files(state, ids)
        if "/" not in path and (script := _scripts(files).get(path)):
            writer.write(_head(HTTPStatus.OK, len(script)) + script)
            return
        prefix = _PREFIX.fullmatch(path)
        path = prefix[1] if prefix else path
        if path not in files:
            raise NotFound(f"there is no file {path}")
        if self._open.total() >= AT_ONCE_MAX or self._open[token_id] >= AT_ONCE_PER_USE_MAX * token.max_uses:
            raise ResourceExhausted("too many downloads are in progress", remedy="try again in a moment")
        release, name = files[path]
        backend.releases.path(release, name)  # this coordinator may still be copying it
        log.info("release.join_download", token=token_id, file=name)
        size_bytes = min(release.file(name).size_bytes, int(prefix[2]) if prefix else FILE_BYTES_MAX)
        writer.write(_head(HTTPStatus.OK, size_bytes))
        self._open[token_id] += 1
        try:
            async for block in backend.releases.read(release, name, length=size_bytes):
                await self._pace(len(block))
                writer.write(block)
                await asyncio.wait_for(writer.drain(), _STALL_S)
        except CloudlessError as error:
            raise ConnectionAbortedError from error
        finally:
            self._open -= Counter([token_id])

    def _full_line(self, token_id: str, words: Sequence[str], writer: asyncio.StreamWriter) -> str:
        """Returns the full join command for the fabric's present releases. Raises TokenRefused or NotFound."""
        token = self._admitted(token_id, writer)
        if (download := offer(self._backend, token_id)) is None:
            raise NotFound("the fabric has no release for new devices", remedy="run `cloudlessctl join` again")
        log.info("security.join_token_fetched", token=token_id, peer=peer_name(writer.get_extra_info("peername")))
        jwt, node = self._backend.signed(token), "" if token.node_pattern == "*" else token.node_pattern
        flags = {"dedicated": "dedicated" in words, "new_identity": "new_identity" in words}
        if MACOS in words:
            return host_lines_for(jwt, download, node=node, **flags)[MACOS]
        return line_for(jwt, node=node, archive="", user="user" in words, download=download, **flags)

    def _admitted(self, token_id: str, writer: asyncio.StreamWriter) -> JoinToken:
        """Counts a request that has a valid ticket or code, and returns its token. Raises TokenRefused."""
        state = self._backend.state
        token = usable_token(state, token_id, now_ms=self._backend.clock.now_ms(), fresh="cloudlessctl join")
        self._count(token_id, uses=token.max_uses, state=state)
        self._admit(peer_name(writer.get_extra_info("peername")))
        return token

    def _count(self, token_id: str, *, uses: int, state: State) -> None:
        """Counts a request of a token, and raises TokenRefused once it has had too many."""
        if self._requests[token_id] >= REQUESTS_PER_USE_MAX * uses:
            raise TokenRefused(f"join token {token_id} has had too many downloads", remedy="create a new command")
        if token_id not in self._requests:
            self._requests = Counter({known: count for known, count in self._requests.items() if known in state.tokens})
        self._requests[token_id] += 1

    async def _pace(self, size_bytes: int) -> None:
        """Reserves bandwidth for the bytes, and sleeps until the shared rate limit allows them."""
        now_s = asyncio.get_running_loop().time()
        start_s = max(self._busy_until_s, now_s)
        self._busy_until_s = start_s + size_bytes / BYTES_PER_S_MAX
        await asyncio.sleep(start_s - now_s)


def _ticket(backend: Backend, token_id: str, ids: str) -> str:
    return _mac(backend, purpose="cloudless join downloads", text=f"{token_id}/{ids}")


def _code(backend: Backend, token_id: str) -> str:
    return _mac(backend, purpose="cloudless join invitations", text=token_id)


def _mac(backend: Backend, *, purpose: str, text: str) -> str:
    """Returns 132 bits of an HMAC, as 22 characters."""
    mac = hmac.digest(backend.signer.derive(purpose), text.encode(), "sha256")
    return base64.urlsafe_b64encode(mac).decode()[:22]


def _files(state: State, ids: str) -> dict[str, tuple[catalog.Release, str]]:
    """Returns the release and name of each ARCHITECTURE/FILE. Raises NotFound if the fabric has dropped a release."""
    files = {}
    for architecture, release_id in zip(ARCHITECTURES, ids.split("+"), strict=False):
        if release_id:
            release = catalog.find(state, release_id)
            for name in (ROOT, TARGETS, INSTALLER, bundle_name(release.version, architecture)):
                files[f"{architecture}/{name}"] = release, name
    return files


def _scripts(files: Mapping[str, tuple[catalog.Release, str]]) -> dict[str, bytes]:
    """Returns the files that install these releases, by name. The script for Linux has the empty name."""
    linux = script_for({path: release.file(name).sha256 for path, (release, name) in files.items()})
    architectures = sorted({path.partition("/")[0] for path in files})
    return {"": linux, **bootstrap.files_for(hashlib.sha256(linux).hexdigest(), architectures)}


def _head(status: HTTPStatus, size_bytes: int) -> bytes:
    """Returns an HTTP response's status line and headers, with Retry-After for 429 and 503."""
    retry = "Retry-After: 10\r\n" if status in (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE) else ""
    fields = f"Content-Type: text/plain\r\nContent-Length: {size_bytes}\r\nCache-Control: no-store\r\n{retry}"
    return f"HTTP/1.1 {status.value} {status.phrase}\r\n{fields}Connection: close\r\n\r\n".encode()
