"""`Client.map`."""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

from cloudless.api.call import Call
from cloudless.batch.model import MapOptions, MapResult, MapSummary, Observer
from cloudless.errors import InvalidArgument

__all__ = ["MapOptions", "MapResult", "MapSummary", "run"]

log = logging.getLogger("cloudless.map")


class _Calls(Observer):
    def __init__(self, on_result: Callable[[MapResult], object] | None) -> None:
        self._on_result = on_result

    def note(self, text: str) -> None:
        log.log(logging.WARNING if text.startswith(("warning:", "note:")) else logging.INFO, "%s", text)

    def result(self, result: MapResult) -> None:
        if self._on_result is not None:
            self._on_result(result)


def run(
    send: Callable[[Call], Any],
    namespace: str,
    inputs: Iterable[str | Path | Sequence[str | Path]],
    command: Sequence[str],
    results: Path | None,
    options: MapOptions | None,
    on_result: Callable[[MapResult], object] | None,
) -> MapSummary:
    # Most programs never need these.
    from cloudless.batch import batch
    from cloudless.batch.inputs import Given, Values
    from cloudless.workflow import value_lists

    if isinstance(inputs, str) or isinstance(command, str):
        raise InvalidArgument("inputs and command are lists", remedy='write a shell script as ["gzip < {} | wc -c"]')
    if results is None and on_result is None:
        raise InvalidArgument("the outputs of the batch would be lost", remedy="pass results, on_result, or both")
    listed, options = list(inputs), options or MapOptions()
    given: list[Given]
    if any(isinstance(each, tuple | list) for each in listed):
        rows = (each if isinstance(each, tuple | list) else (each,) for each in listed)
        given = [Values((tuple(map(str, row)),)) for row in rows]
        options = dataclasses.replace(options, form=options.form or value_lists.LIST)
    else:
        given = [each if isinstance(each, Path) else str(each) for each in listed]
    directory = None if results is None else Path(results)
    return batch.run(send, namespace, given, command, results=directory, options=options, observer=_Calls(on_result))
