"""Turns a command line of `map` into the inputs and the options of a batch."""

import contextlib
import dataclasses
import os
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from cloudless.batch import definition, slots, state
from cloudless.batch.core import placeholders
from cloudless.batch.core.invocation import Invoker
from cloudless.batch.items import groups, inputs
from cloudless.batch.model import MapOptions
from cloudless.batch.state import STATE
from cloudless.ctl.app import App
from cloudless.ctl.commands.map import lacking, reading
from cloudless.ctl.commands.map.grammar import Line


class Request(NamedTuple):
    """Holds a batch's inputs and options. `record` is a file that is needed only while the batch goes on."""

    given: Sequence[inputs.Given]
    options: MapOptions
    record: Path | None = None


@contextlib.contextmanager
def opened(
    app: App, line: Line, flags: reading.Flags, options: MapOptions, results: Path | None, *, is_dry: bool
) -> Iterator[Request]:
    """Reads the inputs and provides the batch's Request. Raises InvalidArgument.

    With `is_dry`, it neither asks the fabric nor records anything.
    """
    options = dataclasses.replace(options, form=flags.form(line))
    with contextlib.ExitStack() as stack:
        if flags.pipe:
            request = Request(stack.enter_context(reading.piped(line, flags)), options)
        elif options.form:
            request = _grouped(app, line, flags, options, results, is_dry=is_dry)
        else:
            request = Request(reading.single(app, line, flags, results), options)
        columns = request.options.columns
        lacking.check(line.command, options.form, columns, flags.literal)
        counts = (sum(map(len, item.rows)) for item in request.given if isinstance(item, inputs.Values))
        for text in lacking.warnings(line.command, columns, max(counts, default=0)) if options.form else ():
            app.note(f"warning: {text}")
        yield request


def _grouped(
    app: App, line: Line, flags: reading.Flags, options: MapOptions, results: Path | None, *, is_dry: bool
) -> Request:
    """Returns a Request whose items are groups of rows: of a fixed size, or spread over the slots and recorded."""
    columns, rows = reading.table(line, flags, results)
    options = dataclasses.replace(options, columns=columns)
    if not flags.spreads:
        return Request(list(map(inputs.Values, groups.of_size(rows, flags.size or 1))), options)
    is_lasting = results is not None or options.merge
    if is_lasting:
        record = (
            groups.Record(results / STATE, line.command)
            if results
            else groups.Record(state.directory_of("groups"), [os.getcwd(), line.command])
        )
    else:
        cache = Path(app.environment.get("XDG_CACHE_HOME") or Path.home() / ".cache")
        record = groups.Record(cache / "cloudless/map", [os.getcwd(), line.command, rows])

    def count() -> int:
        """Returns the number of slots to spread over: the fabric's, or in a dry run this machine's."""
        if is_dry:
            return slots.local(options)
        return slots.of_pool(lambda method, request: method(app.client, request), options)

    found = groups.spread(rows, count, record.read())
    if not is_dry:
        record.write(found)
    return Request(list(map(inputs.Values, found)), options, None if is_lasting else record.path)


def commands(request: Request, command: Sequence[str]) -> Iterator[str]:
    """Yields each item's command as a line for a shell. Raises InvalidArgument as the batch would."""
    invoker, items = Invoker(definition.command_of(command, request.options)), inputs.inputs_of(request.given)
    for item in items:
        invoker.check(item.text, item.rows)
    for item in items:
        words = invoker.spelled(item.text, item.rows, item.number)
        yield words[2] if placeholders.is_script(command) and words[:2] == ["sh", "-c"] else shlex.join(words)
