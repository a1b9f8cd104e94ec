"""Implements `Client.map`."""

from __future__ import annotations

import dataclasses
import inspect
import logging
import numbers
import os
from collections.abc import Callable, Collection, Iterable, Sequence
from concurrent.futures import CancelledError
from pathlib import Path

from cloudless.api.call import Call
from cloudless.batch.model import MapOptions, MapResult, MapSummary, Observer
from cloudless.errors import InvalidArgument

__all__ = ["MapOptions", "MapResult", "MapSummary", "run"]

log = logging.getLogger("cloudless.map")


class _Calls(Observer):
    def __init__(self, on_result: Callable[[MapResult], object] | None) -> None:
        self._on_result = on_result
        self.summary: MapSummary | None = None

    def activity(self, summary: MapSummary | None, text: str) -> None:
        self.summary = summary or self.summary

    def note(self, text: str) -> None:
        log.log(logging.WARNING if text.startswith(("warning:", "note:")) else logging.INFO, "%s", text)

    def result(self, result: MapResult) -> None:
        """Passes the result to `on_result`, and raises InvalidArgument if that returns a coroutine."""
        if self._on_result is not None and inspect.iscoroutine(returned := self._on_result(result)):
            returned.close()
            raise _not_awaited()


def _not_awaited() -> InvalidArgument:
    remedy = "pass a plain function, which can reach the event loop with loop.call_soon_threadsafe"
    return InvalidArgument("on_result is called in a thread and is not awaited", remedy=remedy)


def _checked(value: object) -> str | Path:
    """Returns an input as a path or text. A number, a date or the like stands for its text, and a `repr` does not."""
    if isinstance(value, Path):
        return value
    has_text = type(value).__str__ is not object.__str__ and not isinstance(value, Collection) and not callable(value)
    if isinstance(value, str | numbers.Number) or has_text:
        return str(value)
    if isinstance(value, os.PathLike):
        return Path(os.fsdecode(value))
    raise InvalidArgument(
        f"an input is text or a path, not {type(value).__name__}",
        reason="BadInput",
        remedy="encode it, as with json.dumps, or pass objects to a function with cloudless.dask",
    )


def run(
    send: Callable[[Call], object],
    namespace: str,
    inputs: Iterable[str | Path | Sequence[str | Path]],
    command: Sequence[str],
    results: Path | None,
    options: MapOptions | None,
    on_result: Callable[[MapResult], object] | None,
) -> MapSummary:
    """Validates the arguments, runs the command on each input as a batch, and returns its summary."""
    # Most programs never need these.
    from cloudless.batch import batch
    from cloudless.batch.core import value_lists
    from cloudless.batch.items.inputs import Given, Values

    if callable(inputs) or callable(command):
        remedy = "to map a function, use a Dask cluster: from cloudless.dask import Cluster"
        raise InvalidArgument("map runs a command, not a Python function", reason="BadCommand", remedy=remedy)
    if isinstance(inputs, str) or isinstance(command, str):
        raise InvalidArgument("inputs and command are lists", remedy='write a shell script as ["gzip < {} | wc -c"]')
    if results is None and on_result is None:
        raise InvalidArgument("the outputs of the batch would be lost", remedy="pass results, on_result, or both")
    if inspect.iscoroutinefunction(on_result):
        raise _not_awaited()
    listed, options = list(inputs), options or MapOptions()
    given: list[Given]
    if any(isinstance(item, tuple | list) for item in listed):
        rows = (item if isinstance(item, tuple | list) else (item,) for item in listed)
        given = [Values((tuple(str(_checked(value)) for value in row),)) for row in rows]
        options = dataclasses.replace(options, form=options.form or value_lists.LIST)
    else:
        given = list(map(_checked, listed))
    directory, calls = None if results is None else Path(results), _Calls(on_result)
    try:
        return batch.run(send, namespace, given, command, results=directory, options=options, observer=calls)
    except (KeyboardInterrupt, SystemExit, CancelledError):
        if calls.summary is not None and calls.summary.needs_client:
            calls.note(f"warning: {calls.summary.outlook}; the same call sends what is missing")
        raise
