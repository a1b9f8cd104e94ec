"""How a test waits for a condition: `until` blocks, and `eventually` is for asyncio.

Both return the first result of `probe` that `holds` accepts, by default the first truthy one. On a timeout they raise
AssertionError with the last result, or with the last exception in `retry`. Put a comparison into `holds`, so that the
failure shows the value instead of `False`:

    until(fabric.ready_nodes, lambda nodes: len(nodes) == 3)
    await eventually(lambda: replica.phase, lambda phase: phase is Phase.RUNNING)

The deadline only ends a test that would hang. To assert a duration, use virtual time (`simloop`). Polling backs off
unless `poll_s` is given: give it to catch a transient state.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cloudless.dev.polling import TIMEOUT_S, gave_up, poll

# Shorter than the blocking intervals, because these probes mostly read this process's memory.
_POLL_S = 0.01
_POLL_S_MAX = 0.05


def until(
    probe: Callable[[], Any],
    holds: Callable[[Any], object] = bool,
    *,
    what: str = "",
    timeout_s: float = TIMEOUT_S,
    poll_s: float | None = None,
    retry: tuple[type[Exception], ...] = (),
) -> Any:
    """Polls on real time. A probe that can block needs its own timeout."""
    __tracebackhide__ = True
    what = what or _name(probe)
    return poll(probe, holds, what=what, timeout_s=timeout_s, poll_s=poll_s, retry=retry, failure=AssertionError)


async def eventually(
    probe: Callable[[], Any],
    holds: Callable[[Any], object] = bool,
    *,
    what: str = "",
    timeout_s: float = TIMEOUT_S,
    poll_s: float | None = None,
    retry: tuple[type[Exception], ...] = (),
) -> Any:
    """Polls on the running loop's clock, real or virtual. An async probe is awaited, and cancelled at the deadline."""
    __tracebackhide__ = True
    loop = asyncio.get_running_loop()
    began = loop.time()
    last: object = TimeoutError("the probe never returned")
    try:
        async with asyncio.timeout(timeout_s) as deadline:
            while True:
                try:
                    value = probe()
                    # A task or future is a result: the caller waits for it to exist, not to finish.
                    last = await value if inspect.isawaitable(value) and not asyncio.isfuture(value) else value
                    if holds(last):
                        return last
                except retry as error:
                    last = error
                if deadline.expired():  # the probe swallowed its cancellation
                    break
                backoff_s = min(_POLL_S + (loop.time() - began) / 100, _POLL_S_MAX)
                await asyncio.sleep(backoff_s if poll_s is None else poll_s)
    except TimeoutError:
        if not deadline.expired():
            raise
    cause = last if isinstance(last, Exception) else None
    raise AssertionError(gave_up(what or _name(probe), timeout_s, last)) from cause


def _name(probe: Callable[[], Any]) -> str:
    name = getattr(probe, "__name__", "the condition")
    if name == "<lambda>":
        return f"the condition at {Path(probe.__code__.co_filename).name}:{probe.__code__.co_firstlineno}"
    return name
