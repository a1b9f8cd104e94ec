"""Asks the coordinators for peers that a partial map lacks, and defers the work that needs them."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

type Key = str | int  # a node id, or a block of addresses (`routing.block_of`)
# Calls back once the firewall knows the new peers' addresses. Until then it would drop their first packets.
type WhenAdmitted = Callable[[Callable[[], None]], None]

TIMEOUT_S: Final = 3.0
KEYS_MAX: Final = 256  # of each type, so that a replica that scans addresses cannot keep peers out
WAITING_MAX: Final = 16  # for each key


class Lookups:
    """Tracks pending peer lookups. Event loop only. `enabled` means that the map is partial. `changed` is called when
    the pending keys change."""

    def __init__(
        self, changed: Callable[[], None] = lambda: None, *, when_admitted: WhenAdmitted = lambda then: then()
    ) -> None:
        self.enabled = False
        self.when_admitted = when_admitted
        self._changed = changed
        self._pending: dict[Key, tuple[asyncio.TimerHandle, list[Callable[[], None]]]] = {}

    @property
    def nodes(self) -> list[str]:
        return [key for key in self._pending if isinstance(key, str)]

    @property
    def blocks(self) -> list[int]:
        return [key for key in self._pending if isinstance(key, int)]

    def ask(self, key: Key, then: Callable[[], None]) -> bool:
        """Calls `then` once the peer is known or the time is up. Returns False, without a call, if the map is whole or
        too much is waiting."""
        if not self.enabled:
            return False
        if key not in self._pending:
            if len(self.nodes if isinstance(key, str) else self.blocks) >= KEYS_MAX:
                return False
            self._pending[key] = asyncio.get_running_loop().call_later(TIMEOUT_S, self._finish, key), []
            self._changed()
        _, waiting = self._pending[key]
        if len(waiting) >= WAITING_MAX:
            return False
        waiting.append(then)
        return True

    def is_pending(self, key: Key) -> bool:
        return key in self._pending

    def settle(self, is_known: Callable[[Key], bool]) -> None:
        """Resumes the work whose peers are now known."""
        for key in list(filter(is_known, self._pending)):
            self.when_admitted(partial(self._finish, key))

    def _finish(self, key: Key) -> None:
        """Ends a pending lookup, and runs the callbacks that waited for it."""
        if key not in self._pending:  # the time was up before the firewall was ready
            return
        timer, waiting = self._pending.pop(key)
        timer.cancel()
        self._changed()
        for then in waiting:
            then()
