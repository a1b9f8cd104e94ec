"""Stores the node's generation, by which the fabric tells this disk from a clone or a restored image of it.

The file also has the generation that each volume was last marked with, so that a volume whose disk alone was restored
is noticed, and why the fabric holds this device back, so that a reboot without a coordinator starts no stale writer.
"""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec
import structlog

from cloudless.core.storage.generations import UNKNOWN
from cloudless.host.files import make_private_directory, write_private

FILE: Final = "generation.json"  # in the identity's directory, with which it must be copied and deleted
_FORMAT: Final = 1
_RETRY_S: Final = 30.0

log = structlog.get_logger(__name__)


class Contents(msgspec.Struct, frozen=True):
    generation: int = 0
    volumes: dict[str, int] = {}  # by uid
    held: str = ""
    format: int = _FORMAT


def read(directory: Path) -> Contents:
    """Reads the generation file. A damaged file is no evidence of an older disk, so its generation is unknown."""
    try:
        found = msgspec.json.decode((directory / FILE).read_bytes(), type=Contents)
    except FileNotFoundError:
        return Contents()
    except (OSError, msgspec.DecodeError) as error:
        log.warning("generation.unreadable", file=str(directory / FILE), cause=str(error))
        return Contents(UNKNOWN)
    return found if found.format == _FORMAT else Contents(UNKNOWN)


class Generation:
    """Writes the generation file in the background. `stored` is durable; `wanted` is what `run` writes next. Event loop
    only."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.stored = self.wanted = read(directory)
        self._due = asyncio.Event()
        self._written = asyncio.Event()

    def advance(self, generation: int) -> None:
        self._schedule_write(generation=max(generation, self.wanted.generation))

    def note_volumes(self, marks: Mapping[str, int]) -> None:
        """Schedules a write of the volumes' marks. Each mark must already be durable in its volume."""
        self._schedule_write(volumes=dict(marks))

    def note_held(self, cause: str) -> None:
        """Schedules a write of the reason why the fabric holds this node back."""
        self._schedule_write(held=cause)

    async def beyond(self, generation: int) -> int:
        """Returns the stored generation once it is greater."""
        while self.stored.generation <= generation:
            self._written.clear()
            await self._written.wait()
        return self.stored.generation

    async def run(self) -> None:
        """Writes each change until cancelled, and retries failures. On a full disk the generation stays, and so does
        the fabric's record of it."""
        while True:
            await self._due.wait()
            self._due.clear()
            wanted = self.wanted
            try:
                await asyncio.to_thread(self._write, wanted)
            except OSError as error:
                log.warning("generation.write_failed", cause=str(error))
                await asyncio.sleep(_RETRY_S)
                self._due.set()
            else:
                self.stored = wanted
                self._written.set()

    def _schedule_write(self, **changes: object) -> None:
        """Applies the changes to the wanted contents, and wakes the writer if they differ."""
        if (wanted := msgspec.structs.replace(self.wanted, **changes)) != self.wanted:
            self.wanted = wanted
            self._due.set()

    def _write(self, contents: Contents) -> None:
        make_private_directory(self._directory)
        write_private(self._directory / FILE, msgspec.json.encode(contents))
