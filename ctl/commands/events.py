"""Implements `events`, which lists and watches events."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.client import watch as watching
from cloudless.ctl.output import formats, table
from cloudless.ctl.resources import Query, TableContext
from cloudless.ctl.resources.event.resource import EVENT
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import DeadlineExceeded, Unavailable

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

LIMIT: Final = 100
LIMIT_WATCHED: Final = 10  # past events shown before a watch
LIMIT_MAX: Final = 5_000
_WHOLE_ENTRY: Final = 2**31  # greater than the sequence of any event
# Minimum column widths, to fit events that arrive later.
_WIDTHS_MIN: Final = {"SEVERITY": 8, "TYPE": 27, "RESOURCE": 26}


@command("events")
def events(
    app: App,
    *,
    resource: Annotated[str, typer.Option("--for", metavar="TYPE/NAME", help="Only events about this resource.")] = "",
    type_prefix: Annotated[
        str, typer.Option("--type", metavar="PREFIX", help="Only event types with this prefix, such as node.")
    ] = "",
    all_namespaces: options.AllNamespaces = False,
    limit: Annotated[
        int | None,
        typer.Option(
            "--limit",
            metavar="COUNT",
            min=1,
            max=LIMIT_MAX,
            help=f"Show only the newest COUNT events.  [default: {LIMIT}; with -w {LIMIT_WATCHED}]",
        ),
    ] = None,
    watch: options.Watch = False,
    format: options.Output = "table",
    no_headers: options.NoHeaders = False,
) -> None:
    """List events, or watch them with -w.

    Events about nodes and other resources without a namespace need -A or --for.

    \b
    cloudlessctl events --for workload/web
    cloudlessctl events -A --type node -w
    """
    wanted, everywhere = _resource(app, resource)
    everywhere = everywhere or all_namespaces
    query = Query("" if everywhere else app.namespace, everywhere)
    filters = {"type_prefix": type_prefix, "resource": wanted}
    limit = limit or (LIMIT_WATCHED if watch else LIMIT)
    request = control_pb2.ListEventsRequest(
        namespace=query.namespace, all_namespaces=everywhere, limit=limit, **filters
    )
    answer = rpc.ListEvents(app.client, request)
    if watch:
        app.flush_lines()
        _begin(app, answer.events, query, format, no_headers)
        watch_events(app, query, answer.revision, shown=answer.events, format=format, **filters)
    else:
        _list(app, answer.events, query, format, no_headers)


def _list(app: App, events: Sequence[types_pb2.Event], query: Query, format: str, no_headers: bool) -> None:
    """Prints the events as a table or in the requested data format."""
    if format not in ("table", "wide"):
        formats.show_data(app, format, events, single=False, data=EVENT.data, name=EVENT.full_name)
        return
    if not events:
        app.note("no events" + (f" in namespace {query.namespace}" if query.namespace else ""))
        return
    header, rows = _table(app, events, query, format)
    table.show(app, header, rows, show_header=not no_headers)


def _table(app: App, events: Sequence[types_pb2.Event], query: Query, format: str) -> tuple[list[str], list[list[str]]]:
    """Returns the header and the rows of the events' table, without printing them."""
    moment = TableContext(app.clock.now_ms())
    return EVENT.table(events, moment, wide=format == "wide", with_namespace=query.all_namespaces)


def _widths(app: App, events: Sequence[types_pb2.Event], query: Query, format: str) -> list[int]:
    """Returns the column widths for a watch's initial table and its later rows."""
    header, rows = _table(app, events, query, format)
    needed = table.columns(header, rows)
    return [max(width, _WIDTHS_MIN.get(name, 0)) for name, width in zip(header, needed, strict=True)]


def _begin(app: App, events: Sequence[types_pb2.Event], query: Query, format: str, no_headers: bool) -> None:
    """Prints the past events that a watch starts with, in the same layout as later ones."""
    if format not in ("table", "wide"):
        for event in events:
            _show(app, event, query, format, [])
        return
    header, rows = _table(app, events, query, format)
    widths = _widths(app, events, query, format)
    for cells in rows if no_headers else [header, *rows]:
        app.print(table.row(cells, widths))


def watch_events(
    app: App,
    query: Query,
    revision: int,
    *,
    shown: Sequence[Any],
    format: str,
    type_prefix: str = "",
    resource: str = "",
) -> None:
    """Prints each event after `revision` until interrupted, continuing the table of the events already `shown`. Warns
    if some may no longer be retained."""
    app.flush_lines()
    widths = _widths(app, shown, query, format)

    asked: dict[str, Any] = {
        "namespace": query.namespace,
        "all_namespaces": query.all_namespaces,
        "type_prefix": type_prefix,
        "resource": resource,
    }
    place = (revision, _WHOLE_ENTRY)  # index and sequence of the last event shown

    def request(from_index: int) -> Any:
        """Returns the watch request that resumes from the index, or after the last event seen."""
        # Index 0 would start from now and skip the events in between.
        index = from_index or place[0]
        within = place[1] if index == place[0] and place[1] != _WHOLE_ENTRY else None
        return control_pb2.WatchEventsRequest(from_index=index, from_sequence=within, **asked)

    def catch_up() -> None:
        """Lists the retained events since the last one shown, because the watch cannot resume there."""
        nonlocal place
        try:
            answer = rpc.ListEvents(app.client, control_pb2.ListEventsRequest(limit=LIMIT_MAX, **asked))
        except Unavailable, DeadlineExceeded:
            return  # the reopened watch fails again and retries this
        missed = [event for event in answer.events if (event.index, event.sequence) > place]
        if missed and len(missed) == len(answer.events):
            app.note("the watch was interrupted for a long time: events may be missing here")
        for event in missed:
            _show(app, event, query, format, widths)
        place = (answer.revision, _WHOLE_ENTRY)

    for message in watching.follow(
        app.client,
        rpc.WatchEvents,
        request,
        from_revision=revision,
        revision_of=lambda message: int(message.event.index),
        on_relist=catch_up,
    ):
        place = (message.event.index, message.event.sequence)
        _show(app, message.event, query, format, widths)


def _show(app: App, event: types_pb2.Event, query: Query, format: str, widths: list[int]) -> None:
    """Prints one watched event, as a table row with the given widths or in a data format."""
    if format in ("table", "wide"):
        app.print(table.row(_table(app, [event], query, format)[1][0], widths))
    else:
        formats.print_change(app, format, event, data=EVENT.data, name=EVENT.full_name)


def _resource(app: App, text: str) -> tuple[str, bool]:
    """Parses `--for`. Returns the resource as events name it, and whether it lies outside namespaces."""
    if not text:
        return "", False
    kind, slash, name = text.partition("/")
    if not slash or not name:
        raise usage(f"--for: {text!r} is not of the form TYPE/NAME")
    resource = resources.find(kind)
    if resource is WORKLOAD and "/" not in name:
        name = f"{app.namespace}/{name}"
    return f"{resource.singular}/{name}", not resource.namespaced
