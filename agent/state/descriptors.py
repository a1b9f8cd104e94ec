"""Holds the sockets and devices that must stay open while the agent restarts (see `agent.stand_in`).

While any process has a copy of a descriptor, the kernel queues its packets and connections instead of refusing them.
"""

import os
import socket
from collections.abc import Callable, Mapping
from typing import NamedTuple


class Kept(NamedTuple):
    settings: str  # the settings with which it was opened
    number: int


class Descriptors:
    """Owns one copy of each descriptor, by name."""

    def __init__(self) -> None:
        self.kept: dict[str, Kept] = {}
        self._sharers: list[Callable[[], None]] = []
        self._unused: set[str] = set()

    def share(self, evict: Callable[[], None]) -> None:
        """Registers another holder of copies. `evict` makes it close them, before a descriptor is opened again."""
        self._sharers.append(evict)

    def open(self, name: str, settings: str, create: Callable[[], int]) -> int:
        """Returns a copy of the descriptor, which the caller owns. Calls `create` if none has this name and these
        settings."""
        if name in self.kept and self.kept[name].settings != settings:
            self.drop(name)
        self._unused.discard(name)
        if name not in self.kept:
            self.kept[name] = Kept(settings, create())
        return os.dup(self.kept[name].number)

    def socket(self, name: str, settings: str, create: Callable[[], socket.socket]) -> socket.socket:
        """Returns a non-blocking copy of a kept socket, as `open` does for a descriptor."""
        copy = socket.socket(fileno=self.open(name, settings, lambda: create().detach()))
        copy.setblocking(False)
        return copy

    def drop(self, name: str) -> None:
        """Closes a descriptor, after making the other holders close their copies."""
        if (gone := self.kept.pop(name, None)) is not None:
            for evict in self._sharers:
                evict()
            os.close(gone.number)

    def inherit(self, received: Mapping[str, Kept]) -> None:
        """Replaces all descriptors with those of another process."""
        self.close()
        self.kept, self._unused = dict(received), set(received)

    def close_unused(self) -> None:
        """Closes the inherited descriptors that nothing has opened."""
        for name in self._unused & self.kept.keys():
            os.close(self.kept.pop(name).number)

    def close(self) -> None:
        """Closes and forgets every kept file descriptor."""
        while self.kept:
            os.close(self.kept.popitem()[1].number)
