"""Removes the directories of test restores, so that none outlives its check or a crash."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final
from weakref import WeakValueDictionary

from cloudless.aio.waiting import run_to_completion
from cloudless.host.trees import remove_tree

DIRECTORY: Final = "restore-test"  # among a volume's own files on the node's disk

_locks: WeakValueDictionary[Path, asyncio.Lock] = WeakValueDictionary()


def remove(work: Path) -> None:
    """Deletes the scratch directory inside `work`, and ignores errors."""
    remove_tree(work / DIRECTORY, ignore_errors=True)


@contextlib.asynccontextmanager
async def reserved(work: Path) -> AsyncIterator[None]:
    """Lets one check at a time use the volume's scratch directory, and removes it even if the worker was killed."""
    async with _locks.setdefault(work, asyncio.Lock()):
        try:
            yield
        finally:
            await run_to_completion(asyncio.to_thread(remove, work))
