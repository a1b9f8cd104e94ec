"""Implements the polling loop behind `LocalFabric.wait_for` and the waits of the tests."""

import time
from collections.abc import Callable

TIMEOUT_S = 60.0

_POLL_S = 0.02
_POLL_S_MAX = 0.5  # a poll through cloudlessctl costs 10 to 200 ms of CPU, which the awaited work then lacks
_SHOWN_CHARS_MAX = 4_000


def poll[T](
    probe: Callable[[], T],
    holds: Callable[[T], object],
    *,
    what: str,
    timeout_s: float,
    poll_s: float | None,
    retry: tuple[type[Exception], ...],
    failure: Callable[[str], Exception],
    check: Callable[[], None] = lambda: None,
) -> T:
    """Returns the first result of `probe` that `holds` accepts, or raises `failure` after `timeout_s`.

    `check` runs after each miss, and raises to end the wait early. `retry` does not apply to it.
    """
    began = time.monotonic()
    last: object
    while True:
        try:
            last = value = probe()
            if holds(value):
                return value
        except retry as error:
            last = error
        check()
        waited_s = time.monotonic() - began
        if waited_s > timeout_s:
            raise failure(gave_up(what, timeout_s, last)) from (last if isinstance(last, Exception) else None)
        time.sleep(min(_POLL_S + waited_s / 5, _POLL_S_MAX) if poll_s is None else poll_s)


def gave_up(what: str, timeout_s: float, last: object) -> str:
    """Returns the message of a wait that timed out. `last` is the probe's last result or exception."""
    seen = f"last error: {type(last).__name__}: {last}" if isinstance(last, Exception) else f"last value: {last!r}"
    if len(seen) > _SHOWN_CHARS_MAX:  # keeps both ends, because the end of a log matters most
        seen = f"{seen[: _SHOWN_CHARS_MAX // 2]} ... {seen[-_SHOWN_CHARS_MAX // 2 :]}"
    return f"gave up waiting for {what} after {timeout_s:g} s ({seen})"
