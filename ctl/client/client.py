"""Defines the CLI's client: the library's blocking transport, with the CLI's signal handling and hints."""

import sys
from collections.abc import Callable, Iterable
from typing import Any

from cloudless.client._calls.retries import deadline as deadline
from cloudless.client._calls.transport import Transport
from cloudless.ctl.terminal import signals
from cloudless.errors import CloudlessError, Unavailable


class Client(Transport):
    timeout_hint = "--request-timeout gives it more time"
    note_wait: Callable[[str], None] | None = None  # if set, the first call waits for a local coordinator that starts

    def call(self, service: str, method: str, request: Any, **options: Any) -> Any:
        """Makes the call, and repeats it once after waiting for a local coordinator that is starting."""
        note = self.note_wait if sys.platform == "linux" and not self._accepted else None
        try:
            return super().call(service, method, request, **options)
        except Unavailable as error:
            # A write that may have arrived ends with another error, so a repeat does nothing twice.
            if note is None or error.reason != "CoordinatorUnreachable" or options.get("at_most_once"):
                raise
            self.note_wait = None
            if not self._wait_for_local_coordinator(note):
                raise
        return super().call(service, method, request, **options)

    def _wait_for_local_coordinator(self, note: Callable[[str], None]) -> bool:
        """Waits for a starting local coordinator and resets the channels; returns false if there is none."""
        from cloudless.ctl.client.local_coordinator import wait_if_starting

        port = self.answering.rpartition(":")[2]
        if not (
            port.isdecimal() and wait_if_starting(int(port), clock=self._clock, timeout_ms=self.timeout_ms, note=note)
        ):
            return False
        with self._lock:
            self._replaced += self._channels.values()  # they would wait before they connect again
            self._channels = {}
            self._search_at_ms = None  # the computer may have a new address
        return True

    def _abandons(self, held: object) -> bool:
        """Returns whether a signal has arrived, and if so defers the cleanup of `held` until the program exits; see
        `signals.keep`."""
        if not signals.has_arrived():
            return False
        signals.keep(held)
        return True


def gather(functions: Iterable[Callable[[], Any]], *, threads: int = 16) -> list[Any]:
    """Runs the calls concurrently. Returns each result, or the CloudlessError that it raised, in order."""

    def run(function: Callable[[], Any]) -> Any:
        """Returns the function's result, or the `CloudlessError` that it raised."""
        try:
            return function()
        except CloudlessError as error:
            return error

    calls = list(functions)
    if len(calls) <= 1:
        return list(map(run, calls))
    from concurrent.futures import ThreadPoolExecutor

    with ThreadPoolExecutor(threads) as pool:
        return list(pool.map(run, calls))


def gather_all(functions: Iterable[Callable[[], Any]]) -> list[Any]:
    """Runs the calls concurrently like `gather`, but raises the first error once all have ended."""
    results = gather(functions)
    for result in results:
        if isinstance(result, CloudlessError):
            raise result
    return results
