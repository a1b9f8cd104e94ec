"""The CLI's client: the library's blocking transport, with the CLI's signal handling and hints."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from cloudless.client._calls.retries import deadline as deadline
from cloudless.client._calls.transport import Transport
from cloudless.ctl.terminal import signals
from cloudless.errors import CloudlessError


class Client(Transport):
    timeout_hint = "--request-timeout gives it more time"

    def _abandons(self, held: object) -> bool:
        """After a signal, cleanup is deferred until the program exits: see `signals.keep`."""
        if not signals.has_arrived():
            return False
        signals.keep(held)
        return True


def gather(functions: Iterable[Callable[[], Any]], *, threads: int = 16) -> list[Any]:
    """Runs the calls concurrently. Returns each result, or the CloudlessError that it raised, in order."""

    def run(function: Callable[[], Any]) -> Any:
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
    """Like `gather`, but raises the first error once all calls have ended."""
    results = gather(functions)
    for result in results:
        if isinstance(result, CloudlessError):
            raise result
    return results
