"""Forwards external DNS queries to the node's own name servers and caches the answers.

A query is forwarded unchanged, except for a random id and source port. The cache is keyed by the query's bytes, honours
the records' TTLs, and holds a fixed maximum number of answers.
"""

import asyncio
import secrets
import socket
import struct
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from functools import partial
from pathlib import Path
from typing import Final

from cachetools import LRUCache
from prometheus_client import Counter

from cloudless.agent.core.routing import dns
from cloudless.agent.network import namespaces

FORWARDED = Counter(
    "cloudless_dns_forwarded_total", "DNS queries forwarded to upstream servers, by result.", ["result"]
)

CACHE_MAX: Final = 2048
CACHE_BYTES_MAX: Final = 1232  # per response; longer ones are rarely requested twice
_TTL_S_MAX: Final = 300
_NEGATIVE_S_MAX: Final = 30
_PENDING_MAX: Final = 256  # concurrent queries
_REPLICA_PENDING_MAX: Final = 32
_ATTEMPT_S: Final = 2.0
_ROUNDS: Final = 2
_CHECK_S: Final = 5.0
_SERVERS_MAX: Final = 3  # the limit of resolv.conf(5)
RESOLV_CONF: Final = Path("/etc/resolv.conf")


def nameservers(text: str) -> tuple[str, ...]:
    """Returns the servers of a resolv.conf, in order."""
    words = (line.split() for line in text.splitlines())
    return tuple(word[1] for word in words if len(word) > 1 and word[0] == "nameserver")[:_SERVERS_MAX]


class HostServers:
    """Returns, when called, the current servers in the host's resolv.conf, except this resolver, which would loop."""

    def __init__(self, is_own: Callable[[str], bool], *, now_s: Callable[[], float], path: Path = RESOLV_CONF) -> None:
        self._is_own = is_own
        self._now_s = now_s
        self._path = path
        self._known: tuple[str, ...] = ()
        self._until_s = -1.0

    def __call__(self) -> tuple[str, ...]:
        """Returns the host's name servers other than this resolver, rereading their file at intervals."""
        now_s = self._now_s()
        if now_s >= self._until_s:
            self._until_s = now_s + _CHECK_S
            try:
                found = nameservers(self._path.read_text(errors="replace"))
            except OSError:
                found = ()
            self._known = tuple(server for server in found if not self._is_own(server))
        return self._known


@dataclass(eq=False, repr=False)
class Upstream:
    """Asks upstream servers and caches their answers. Event loop only. `servers` gives IP addresses, asked one after
    the other. `namespace` is the network namespace to ask from; None means the node's."""

    servers: Callable[[], Sequence[str]]
    _: KW_ONLY
    now_s: Callable[[], float]
    port: int = 53
    namespace: Path | None = None

    def __post_init__(self) -> None:
        # One replica's server must not exhaust the shared resolver.
        self._pending_max = _PENDING_MAX if self.namespace is None else _REPLICA_PENDING_MAX
        # The two times are when the entry was cached and when it expires.
        self._cache = LRUCache[bytes, tuple[bytes, dns.UpstreamResponse, float, float]](CACHE_MAX)
        self._pending = 0

    def remembered(self, message: bytes) -> bytes | None:
        """Returns the cached response to this query, unless it has expired."""
        found = self._cache.get(message[2:])
        if found is None:
            return None
        answer, foreign, since_s, until_s = found
        now_s = self.now_s()
        if now_s >= until_s:
            del self._cache[message[2:]]
            return None
        (number,) = struct.unpack_from("!H", message)
        return dns.aged(answer, foreign, number=number, age_s=int(now_s - since_s))

    async def ask(self, message: bytes, query: dns.Query, *, tcp: bool) -> bytes:
        """Returns the upstream servers' response, or SERVFAIL if none answers in time."""
        if self._pending >= self._pending_max:
            FORWARDED.labels("refused").inc()
            return dns.answer(query, code=dns.SERVER_FAILURE, authoritative=False)
        self._pending += 1
        try:
            for server in (*self.servers(),) * _ROUNDS:
                try:
                    async with asyncio.timeout(_ATTEMPT_S):
                        answer = await self._exchange(server, message, query, tcp=tcp)
                        foreign = dns.read_upstream(answer)
                except OSError, TimeoutError, ValueError, EOFError:
                    continue
                if foreign.code in (dns.SERVER_FAILURE, dns.REFUSED):
                    continue
                self._remember(message, answer, foreign)
                FORWARDED.labels("answered").inc()
                return message[:2] + answer[2:]
        finally:
            self._pending -= 1
        FORWARDED.labels("failed").inc()
        return dns.answer(query, code=dns.SERVER_FAILURE, authoritative=False)

    def _remember(self, message: bytes, answer: bytes, foreign: dns.UpstreamResponse) -> None:
        """Caches a complete positive or negative answer for its capped TTL, evicting the oldest."""
        life_s = min(foreign.ttl_s, _TTL_S_MAX if foreign.code == dns.NO_ERROR else _NEGATIVE_S_MAX)
        lasting = foreign.code in (dns.NO_ERROR, dns.NO_SUCH_NAME) and not foreign.truncated and life_s > 0
        if not lasting or len(answer) > CACHE_BYTES_MAX:
            return
        now_s = self.now_s()
        self._cache[message[2:]] = (answer, foreign, now_s, now_s + life_s)

    async def _exchange(self, server: str, message: bytes, query: dns.Query, *, tcp: bool) -> bytes:
        """Sends one query to one server, and returns the response that matches it."""
        number = secrets.token_bytes(2)
        asked = number + message[2:]
        if tcp:
            return await self._over_tcp(server, asked)
        loop = asyncio.get_running_loop()
        with self._socket(server, socket.SOCK_DGRAM) as asking:
            # A connected socket receives only from this server, and reports ICMP errors.
            asking.connect((server, self.port))
            await loop.sock_sendall(asking, asked)
            while True:
                answer = await loop.sock_recv(asking, dns.MESSAGE_MAX)
                same = answer[12 : 12 + len(query.question)].lower() == query.question.lower()
                if answer[:2] == number and same:
                    return answer

    def _socket(self, server: str, kind: int) -> socket.socket:
        """Creates an unconnected socket of the server's family, in the network namespace if one is set."""
        family = socket.AF_INET6 if ":" in server else socket.AF_INET
        make = partial(socket.socket, family, kind | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
        return make() if self.namespace is None else namespaces.inside(self.namespace, make)

    async def _over_tcp(self, server: str, asked: bytes) -> bytes:
        asking = self._socket(server, socket.SOCK_STREAM)
        try:
            await asyncio.get_running_loop().sock_connect(asking, (server, self.port))
            reader, writer = await asyncio.open_connection(sock=asking, limit=2**16)
        except BaseException:
            asking.close()
            raise
        try:
            writer.write(struct.pack("!H", len(asked)) + asked)
            (length,) = struct.unpack("!H", await reader.readexactly(2))
            answer = await reader.readexactly(length)
        finally:
            writer.transport.abort()
        if answer[:2] != asked[:2]:
            raise ValueError("the response does not match the query")
        return answer
