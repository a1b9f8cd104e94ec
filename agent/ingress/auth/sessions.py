"""Asks a coordinator about the sessions of sites, and remembers its answers briefly."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple

from cachetools import FIFOCache

from cloudless.api.v1 import site_pb2 as pb
from cloudless.errors import CloudlessError, DeadlineExceeded, ResourceExhausted, Unavailable

FRESH_MS: Final = 2_000  # how long a revocation may take
GRACE_MS: Final = 30_000  # the same while no coordinator answers; it outlasts an election
SESSIONS_MAX: Final = 4096
ANONYMOUS_CALLS_MAX: Final = 32
_PATIENCE_S: Final = 1.0  # after this, a silent coordinator counts as unreachable

Call = Callable[[str, Any], Awaitable[Any]]


class Visit(NamedTuple):
    origin: str
    ingress: str
    session: str


class Sessions:
    """Checks and caches site sessions. `call` calls a method of SiteService. Event loop only."""

    def __init__(self, call: Call, monotonic_ms: Callable[[], int]) -> None:
        self._call, self._monotonic_ms = call, monotonic_ms
        self._known = FIFOCache[Visit, tuple[int, pb.CheckSiteSessionResponse]](SESSIONS_MAX)
        self._asking: dict[Visit, asyncio.Task[pb.CheckSiteSessionResponse | CloudlessError]] = {}
        self._anonymous = 0

    async def call_anonymously(
        self, method: str, request: pb.CheckSiteSessionRequest | pb.FinishSiteLoginRequest | pb.StartSiteLoginRequest
    ) -> Any:
        """Calls the coordinator for a client without a known session. Such calls are limited, so that a flood leaves
        known sessions and the node's own calls alone. Raises the coordinator's error, or ResourceExhausted."""
        if self._anonymous >= ANONYMOUS_CALLS_MAX:
            raise ResourceExhausted("too many logins are in progress", reason="TooManyLogins", remedy="try again")
        self._anonymous += 1
        try:
            return await self._call(method, request)
        finally:
            self._anonymous -= 1

    async def check(self, visit: Visit) -> pb.CheckSiteSessionResponse:
        """Returns the verdict on a session, from the cache or a coordinator. Concurrent requests share one call. Raises
        as `call_anonymously` does."""
        if (known := self._younger(visit, FRESH_MS)) is not None:
            return known
        if visit not in self._asking:
            self._asking[visit] = asyncio.create_task(self._ask(visit), name="site-session")
        asking = self._asking[visit]
        await asyncio.wait([asking], timeout=_PATIENCE_S)
        if not asking.done() and (known := self._younger(visit, GRACE_MS)) is not None:
            return known
        answer = await asyncio.shield(asking)
        if not isinstance(answer, CloudlessError):
            return answer
        if isinstance(answer, Unavailable | DeadlineExceeded) and (known := self._younger(visit, GRACE_MS)) is not None:
            return known
        raise answer

    async def end(self, visit: Visit) -> None:
        """Ends the visit's session at a coordinator and drops its cached answers, if it is logged in."""
        if (await self.check(visit)).user:
            await self._call("EndSiteSession", pb.EndSiteSessionRequest(origin=visit.origin, session=visit.session))
            for ended in [cached for cached in self._known if cached.session == visit.session]:
                del self._known[ended]

    def _younger(self, visit: Visit, age_ms: int) -> pb.CheckSiteSessionResponse | None:
        """Returns the cached answer if it is younger than `age_ms`, or else None."""
        asked_ms, answer = self._known.get(visit, (0, None))
        return answer if self._monotonic_ms() - asked_ms < age_ms else None

    async def _ask(self, visit: Visit) -> pb.CheckSiteSessionResponse | CloudlessError:
        """Asks a coordinator about a session, caches a valid answer, and returns the answer or the error."""
        asked_ms, call = self._monotonic_ms(), self._call if visit in self._known else self.call_anonymously
        request = pb.CheckSiteSessionRequest(**visit._asdict())
        try:
            answer: pb.CheckSiteSessionResponse = await call("CheckSiteSession", request)
        except CloudlessError as error:
            return error
        finally:
            del self._asking[visit]
        self._known.pop(visit, None)
        if answer.user:
            self._known[visit] = asked_ms, answer
        return answer
