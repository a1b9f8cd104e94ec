"""Closes the WebSockets and event streams of a session that has ended. The proxy checks a request only as it begins."""

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from cloudless.agent.ingress.auth.sessions import Sessions, Visit
from cloudless.errors import CloudlessError

_POLL_INTERVAL_S: Final = 1.0
_ROUNDS_BETWEEN_SWEEPS: Final = 30  # listing the proxy's streams is costly
_STREAM: Final = re.compile(r"^(0x[0-9a-f]+): proto=\S+ src=(\S+) ", re.MULTILINE)

Ask = Callable[[str], Awaitable[str]]  # sends a command to one HAProxy process; raises OSError


class OpenStreams:
    """Tracks the open streams of sessions. `processes` returns the present HAProxy process, and the replaced ones that
    still have clients. Event loop only."""

    def __init__(self, sessions: Sessions, processes: Callable[[], Sequence[Ask]]) -> None:
        self._sessions, self._processes = sessions, processes
        self._visits: dict[str, Visit] = {}  # by the client's ADDRESS:PORT
        self._added = asyncio.Event()

    def add(self, peer: str, visit: Visit) -> None:
        """Registers a peer's open stream with its visit, so that its session is checked periodically."""
        self._visits[peer] = visit
        self._added.set()

    async def run(self) -> None:
        """Checks the tracked visits at intervals, with an occasional sweep, and idles while there are none."""
        rounds = 0
        while await self._added.wait():
            await asyncio.sleep(_POLL_INTERVAL_S)
            rounds += 1
            await self.step(sweep=rounds % _ROUNDS_BETWEEN_SWEEPS == 0)
            if not self._visits:
                self._added.clear()

    async def step(self, *, sweep: bool) -> None:
        """Closes the streams of ended sessions. With `sweep`, it also forgets the clients that have gone."""
        known = dict(self._visits)
        visits = list(set(known.values()))
        verdicts = await asyncio.gather(*map(self._has_ended, visits))
        ended = {visit for visit, has_ended in zip(visits, verdicts, strict=True) if has_ended}
        if not (ended or sweep):
            return
        present, is_complete = set(), True
        for ask in self._processes():
            try:
                for stream, peer in _STREAM.findall(await ask("show sess")):
                    present.add(peer)
                    if self._visits.get(peer) in ended:
                        await ask(f"shutdown session {stream}")
            except OSError:  # the next round tries again
                is_complete = False
        for peer, visit in known.items() if is_complete else ():
            if peer not in present and self._visits.get(peer) is visit:
                del self._visits[peer]

    async def _has_ended(self, visit: Visit) -> bool:
        """Returns whether a session is no longer admitted; False while no coordinator answers, or after the ingress has
        lost its login."""
        with contextlib.suppress(CloudlessError):
            return not (await self._sessions.check(visit)).admitted
        return False
