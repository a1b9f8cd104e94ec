"""Defines what both kinds of view offer, and the trace that an item leaves.

Once an item has left its slot, `ITEM/work` in the views' directory has what it wrote, as the upper directory of an
overlay would, and `ITEM/trace` has pairs of a path and a state, each ended by NUL. An item that touched nothing has
neither.
"""

import contextlib
import os
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

from cloudless.agent.steps.shared_files import entered, regular
from cloudless.batch.core.facts import Refusal

WORK, TRACE = "work", "trace"
COPIES: Final = 10_000  # is added to the number of a slot for the view in which it runs copies of slow items
DELETED, LISTED, NETWORKED = "-", "*", "@"  # the last has no path
CLOSED: Final = "#"  # has a port in place of a path
_REFUSED: Final = "!"
_TRACE_BYTES_MAX: Final = 256 * 2**20


class Views(Protocol):
    """Holds the views of a replica's slots. `given` has the paths that came with an item. The methods raise OSError."""

    directory: Path
    is_mounted: bool  # at the user's own paths
    takes_copies: bool
    has_models: bool  # it can show the user's caches

    def path_of(self, slot: int) -> tuple[str, ...]:
        """Returns where the item in the slot writes, below `directory`."""

    def is_ready(self, slot: int, given: Collection[str]) -> bool:
        """Returns whether an item can start without `enter`."""

    async def enter(self, slot: int, given: Collection[str]) -> None: ...

    def start(self, slot: int, line: str) -> bool:
        """Sends the line to the slot's own shell loop, and returns False if it has none."""

    def is_untouched(self, slot: int) -> bool:
        """Returns whether the item that has just ended needs no `leave`."""

    async def leave(self, slot: int, item: str, given: Collection[str]) -> bool:
        """Takes the item's work and trace from the slot. Returns False if the item must start again."""

    async def adopt(self, slot: int) -> None:
        """Takes over a slot in which an earlier agent has started an item."""

    async def close(self) -> None: ...


def refused(refusal: Refusal) -> str:
    """Returns the state that stands for a refusal in a trace."""
    return f"{_REFUSED}{refusal.code} {refusal.message}"


@dataclass(slots=True)
class Trace:
    """Lists what an item has seen, by the states of `facts`, what it has deleted, and what it could not get."""

    seen: dict[str, str] = field(default_factory=dict)
    deleted: list[str] = field(default_factory=list)
    listed: list[str] = field(default_factory=list)
    refusals: list[Refusal] = field(default_factory=list)
    is_networked: bool = False  # it, or another item of its replica, has opened a connection
    closed_ports: list[str] = field(default_factory=list)  # of localhost, to which one of them has tried to connect


def write_trace(place: int, states: Iterable[tuple[str, str]]) -> None:
    with open(os.open(TRACE, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=place), "wb") as file:
        file.write(os.fsencode("".join(f"{path}\0{state}\0" for path, state in states)))


def trace_of(directory: int, item: str) -> Trace | None:
    data = None
    with contextlib.suppress(FileNotFoundError), entered(directory, item) as place, regular(place, TRACE) as file:
        data = os.read(file, min(os.fstat(file).st_size, _TRACE_BYTES_MAX))
    if data is None:
        return None
    trace, words = Trace(), os.fsdecode(data).split("\0")
    for path, state in zip(words[::2], words[1::2], strict=False):
        if state == DELETED:
            trace.deleted.append(path)
        elif state == LISTED:
            trace.listed.append(path)
        elif state == CLOSED:
            trace.closed_ports.append(path)
        elif state == NETWORKED:
            trace.is_networked = True
        elif state.startswith(_REFUSED):
            code, _, message = state.removeprefix(_REFUSED).partition(" ")
            trace.refusals += [Refusal(code, message)] if code else []
        elif path not in trace.seen or ":" not in state:  # a digest says more than a stamp
            trace.seen[path] = state
    return trace
