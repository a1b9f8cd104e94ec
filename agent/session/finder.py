"""Searches for a coordinator at a new address while the agent has no session.

The search runs beside the session's own attempts, and only adds addresses to them. Found addresses stay in memory: the
journal stores what the coordinator advertises in the session that follows. All I/O is injected, so a simulator can run
this unchanged.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

import structlog

from cloudless.agent.session.client import Session
from cloudless.aio.waiting import wait_for_event
from cloudless.discovery import choice
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

type Source = Callable[[], Awaitable[Iterable[str]]]


@dataclass(eq=False, kw_only=True)
class Finder:
    """Finds and verifies coordinator addresses. Event loop only. `learnt` returns what a coordinator last advertised.
    `verify` checks that a coordinator of this fabric is at an address. `sources` return hints, by method, and may raise
    CloudlessError or OSError."""

    configured: Sequence[str]
    learnt: Callable[[], Sequence[str]]
    verify: Callable[[str], Awaitable[bool]]
    sources: Mapping[str, Source]
    jitter: Callable[[], float]

    def __post_init__(self) -> None:
        self._found: tuple[str, ...] = ()
        self._calls: list[str] = []
        self._called = asyncio.Event()
        self._established = asyncio.Event()

    def addresses(self) -> tuple[str, ...]:
        return choice.to_dial(configured=self.configured, learnt=self.learnt(), found=self._found)

    def established(self, address: str) -> None:
        """Stops the search and forgets the found addresses, except one that is in use and not advertised. Call it after
        each Welcome."""
        self._found = tuple(found for found in self._found if found == address and found not in self.learnt())
        self._established.set()

    def called(self, address: str) -> None:
        """Takes the hint from a coordinator's call."""
        self._calls = [address, *self._calls][: choice.HINTS_MAX]
        self._called.set()

    async def run(self, session: Session) -> None:
        """Searches until cancelled. Each method has its own task, so that a slow one delays no other."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._answer_calls(session))
            for method, source in self.sources.items():
                group.create_task(self._search(session, method, source))

    async def _answer_calls(self, session: Session) -> None:
        """Verifies the addresses from coordinators' calls, also during a session, which may have fallen silent."""
        while True:
            await self._called.wait()
            self._called.clear()
            hints, self._calls = self._calls, []
            await self._try(session, choice.CALLS, hints)
            await asyncio.sleep(1.0)  # bounds the handshakes that replayed calls can cause

    async def _search(self, session: Session, method: str, source: Source) -> None:
        """Tries the source's addresses with backoff whenever the session is disconnected, forever."""
        searches = 0
        while True:
            await session.wait_disconnected()
            self._established.clear()
            await wait_for_event(self._established, choice.search_delay_s(searches) * (0.75 + 0.5 * self.jitter()))
            if self._established.is_set():
                searches = 0
                continue
            searches += 1
            try:
                await self._try(session, method, await source())
            except (CloudlessError, OSError) as error:
                (log.warning if searches == 1 else log.debug)("discovery.failed", method=method, cause=str(error))
            if self._established.is_set():
                searches = 0

    async def _try(self, session: Session, method: str, hints: Iterable[str]) -> None:
        """Verifies the hints, and makes the session prefer each new address that has a coordinator."""

        async def one(address: str) -> None:
            """Verifies one address, and offers it to the session if it is new."""
            if await self.verify(address) and address not in self.addresses():
                log.info("discovery.found", coordinator=address, method=method)
                self._found = choice.with_found(self._found, address)
                session.prefer(address)

        await asyncio.gather(*map(one, choice.to_verify(hints, known=self.addresses(), jitter=self.jitter)))
