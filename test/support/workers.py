"""Shares the seeds of a simulation among processes."""

from __future__ import annotations

import gc
import multiprocessing
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from typing import TypeVar

T = TypeVar("T")
R = TypeVar("R")


@contextmanager
def mapped(run: Callable[[T], R], work: Iterable[T], jobs: int) -> Iterator[Iterator[R]]:
    """Provides the results in order. If a worker is killed, as for lack of memory, the iterator raises
    `BrokenProcessPool`, where a `multiprocessing.Pool` would wait for ever."""
    others = set(multiprocessing.active_children())
    # Frozen, the program's own objects are skipped by the collection after each seed.
    with ProcessPoolExecutor(jobs, multiprocessing.get_context("spawn"), initializer=gc.freeze) as pool:
        try:
            yield pool.map(run, work)
        finally:
            for worker in set(multiprocessing.active_children()) - others:
                worker.terminate()  # a caller that leaves early does not wait for the other seeds
